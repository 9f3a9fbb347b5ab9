"""The tokens that one request makes for one user share a sid, although it calls for_user once for each."""

import collections
import functools
import uuid
from collections.abc import Callable
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from rest_framework_simplejwt import tokens

from .. import _logins, simplejwt
from .._renewal import SESSION_FALLBACKS
from . import _request, _rotations

_APART = (
    "the response has a refresh token whose logout would leave its access token valid. Make each access token right "
    "after its refresh token. If the access token has a session claim of your own, such as session_id, add this line: "
    'refresh["sid"] = access["session_id"]'
)

_Made = list[tuple[tokens.Token, int]]


class _Lent(str):
    """A sid that for_user has put into an access token, unlike one that the project has set."""


class _Prolonged(_Lent):
    """The sid of the caller's access token."""

    lifetime: float


def note(token: tokens.Token, user: Any) -> None:
    """Gives a new token its session. Outside a request, nothing tells which login an access token belongs to."""
    request = _request.current()
    if request.running and _is_for_login(token):
        earlier = request.by_user.setdefault(_identity(user, token), [])
        if simplejwt._has_session(token):
            _begin(token, earlier)
        else:
            _join(token, earlier)
        request.afterwards["logins"] = functools.partial(_refuse_if_apart, request)
        earlier.append((token, request.writes))
    elif simplejwt._has_session(token):
        simplejwt._begin_session(token)


def payload(token: tokens.Token) -> Any:
    """Is Token.payload. A view changes a token after for_user, and may sign it without SimpleJWT."""
    claims = vars(token).get("payload")
    if claims is None:
        raise AttributeError("payload")
    if isinstance(sid := claims.get("sid"), _Lent) and not simplejwt._has_session(token):
        if _own_session(claims):  # A sid would hide that claim from the node.
            del claims["sid"]
        elif isinstance(sid, _Prolonged) and not _logins.prolongs(sid.lifetime, _logins.lifetime(claims)):
            claims["sid"] = _Lent(uuid.uuid4().hex)
    return claims


def sign(original: Callable[[tokens.Token], str], token: tokens.Token) -> str:
    text = original(token)
    first, sid = vars(token).setdefault("_revokd_signed", (text, token.get("sid")))
    if sid != token.get("sid") and token.token is None and simplejwt._has_session(token) and _rotations.ENABLED:
        # Later, because an asynchronous view cannot use the database.
        _request.current().afterwards[first] = functools.partial(_rotations.replace, token, first, text)
    return text


def _join(access: tokens.Token, earlier: _Made) -> None:
    """It joins the latest login that the request has made or renews, or else the caller's. One may still follow."""
    if "sid" in access:
        return
    request = _request.current()
    known = [*((one, 0) for one in request.verified), *earlier][::-1]
    choice = [one for one in known if simplejwt._has_session(one[0])]
    choice += [one for one in known if one[0] is request.auth]
    choice += [one for one in known if _is_lent(one[0])]
    old = next((one for one, writes in choice if _may_join(access, one, writes)), None)
    if old is not None and old is request.auth and not simplejwt._has_session(old) and old["sid"] is not None:
        access["sid"] = sid = _Prolonged(old["sid"])
        sid.lifetime = _logins.lifetime(old)
    else:
        _lend(access, uuid.uuid4().hex if old is None else old["sid"])


def _begin(refresh: tokens.Token, earlier: _Made) -> None:
    """Two refresh tokens get two sessions: they may be for two devices, or the view may blacklist one."""
    taken = [one.get("sid") for one, _ in earlier if simplejwt._has_session(one)]
    waiting = [(one, writes) for one, writes in earlier if _is_lent(one) and one["sid"] not in taken]
    lone = [one for one, writes in waiting if _may_join(refresh, one, writes)]
    request, prolonged = _request.current(), [one for one, _ in waiting if isinstance(one["sid"], _Prolonged)]
    signed = [one for one in prolonged if hasattr(one, "_revokd_signed") and _user_of(one) == _user_of(refresh)]
    lone = [one for one in lone if one not in signed]
    if signed and not taken:
        request.followed.append((signed, refresh))
    # A spent token that still has its jti has no successor yet.
    renewals = [one for one in request.verified if isinstance(one, simplejwt.RenewedToken)]
    spent = [one for one in renewals if simplejwt._jti(one) in request.spent and one.get("sid") not in taken]
    joined = [one for one in lone if hasattr(one, "_revokd_signed")]
    if joined := joined + [one for one in spent if _may_join(refresh, one, 0)]:
        refresh.payload.setdefault("sid", str(joined[0]["sid"]))
    simplejwt._begin_session(refresh)
    _logins.refresh_made = True
    for renewed in request.verified:
        if renewed.get("sid") == refresh["sid"] and "gen" in renewed:  # Without it, the next rotation is a reuse.
            refresh["gen"] = renewed["gen"]
    for access in lone:
        _lend(access, refresh["sid"])


def _lend(access: tokens.Token, sid: Any) -> None:
    access["sid"] = _Lent(sid) if type(sid) is str else sid


def _is_lent(token: tokens.Token) -> bool:
    return isinstance(token.get("sid"), _Lent)


def _own_session(claims: Any) -> Any:
    return next((claims[name] for name in SESSION_FALLBACKS if claims.get(name) not in (None, "")), None)


def _is_for_login(token: tokens.Token) -> bool:
    """A token of another kind, such as that of a link in an e-mail, must outlive the logout."""
    usual = isinstance(token, tokens.AccessToken | tokens.RefreshToken | tokens.SlidingToken)
    return usual or type(token) in simplejwt._token_setting("AUTH_TOKEN_CLASSES")  # type: ignore[operator]  # no text


def _identity(user: Any, token: tokens.Token) -> object:
    """Users of two models or two databases can have the same id."""
    model = getattr(getattr(user, "_meta", None), "concrete_model", type(user))
    return model, getattr(getattr(user, "_state", None), "db", None), _user_of(token)


def _user_of(claims: Any) -> str:
    return str(claims.get(simplejwt._token_setting("USER_ID_CLAIM")))


def _may_join(token: tokens.Token, other: tokens.Token, writes: int) -> bool:
    """The view may have changed the other token. If it has revoked anything since, only a node knows what is left."""
    if "sid" not in other or _user_of(other) != _user_of(token):
        return False
    return writes == _request.current().writes or simplejwt.client().check(str(other)).kind == "active"


def _refuse_if_apart(request: _request.State) -> None:
    """Only the response tells, because many logins make a pair of tokens and then replace it."""
    answered = {simplejwt._jti(one): str(one.get("sid") or _own_session(one)) for one in request.answered.values()}
    sizes = collections.Counter(answered.values())

    for earlier in request.by_user.values():
        made = [(token, sizes[answered[jti]]) for token, _ in earlier if (jti := simplejwt._jti(token)) in answered]
        unpaired = any(size != 2 and (_is_lent(token) or "sid" not in token) for token, size in made)
        if unpaired and any(size == 1 and simplejwt._has_session(token) for token, size in made):
            raise ImproperlyConfigured(_APART)
        logins = [one.get("sid") for one in (*request.verified, *(one for one, _ in earlier)) if not _is_lent(one)]
        if any(_is_lent(token) and token["sid"] not in logins for token, _ in made):
            _logins.note_lone()
