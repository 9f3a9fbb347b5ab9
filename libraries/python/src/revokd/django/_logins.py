"""The setting share_sid: a login may call for_user once for each of its tokens."""

import contextlib
import functools
import uuid
from collections.abc import Callable
from typing import Any

from rest_framework_simplejwt import tokens

from .. import simplejwt
from .._renewal import SESSION_FALLBACKS
from .._results import log
from . import _request

_APART = (
    "a view has answered with tokens of one user that share no sid, so a logout with one leaves the other valid. "
    'Set REVOKD["share_sid"] to True, or to False if they are separate on purpose'
)
_SIGNED = (
    "a view has signed an access token before it made the refresh token, so they share no sid, and a logout with one "
    "leaves the other valid: make the refresh token first. If they are separate on purpose, give the access token a "
    "sid of its own"
)
_MISMATCHED = (
    "a view has made several refresh tokens, and answers with one whose sid no access token has, so its logout leaves "
    "the access token valid. Make each access token right after its refresh token"
)
_OWN_CLAIM = (
    "an access token with a session claim of the project does not get the sid of its refresh token, so a logout with "
    'one leaves the other valid. Pass both to the logout, and set REVOKD["share_sid"] to False'
)


class _Lent(str):
    """A sid that share_sid has put into an access token, unlike one that the project has set."""


def note(token: tokens.Token, user: Any) -> None:
    """Gives an access token the session of the user's refresh token in this request, or prepares the warning."""
    request, wanted = _request.current(), simplejwt._settings().get("share_sid")
    if not request.running or not _is_for_login(token):
        return

    earlier = request.by_user.setdefault(_identity(user, token), [])
    if wanted:
        _share(token, earlier)
    elif wanted is None and earlier:
        request.afterwards["share_sid"] = functools.partial(_warn_if_apart, request)
    earlier.append((token, request.writes))


def sign(original: Callable[[tokens.Token], str], token: tokens.Token) -> str:
    """A sid would hide the project's own session claim from the node. A view sets that claim after for_user."""
    if isinstance(token.get("sid"), _Lent) and _has_own_claim(token):
        del token["sid"]
        _warn(_OWN_CLAIM)
    vars(token)["_revokd_signed"] = True
    return original(token)


def _share(token: tokens.Token, earlier: list[tuple[tokens.Token, int]]) -> None:
    """Only access tokens get another's sid. Two refresh tokens may be for two devices, or one may be dropped.

    An access token alone gets no sid: the node would take its logout for that of the whole login.
    """
    latest = next((one for one in reversed(earlier) if simplejwt._has_session(one[0])), None)
    if not simplejwt._has_session(token):
        if latest and _may_join(token, *latest):
            _lend(token, latest[0]["sid"])
        return

    token.payload.setdefault("sid", uuid.uuid4().hex)
    for other, _ in earlier:
        if not simplejwt._has_session(other) and _user_of(other) == _user_of(token):
            _lend(other, token["sid"])
    if latest:
        _request.current().afterwards["share_sid"] = functools.partial(_warn_if_mismatched, _request.current())


def _lend(access: tokens.Token, sid: Any) -> None:
    if "sid" in access:
        return
    if _has_own_claim(access):
        _warn(_OWN_CLAIM)
    elif hasattr(access, "_revokd_signed"):
        _warn(_SIGNED)
    else:
        access["sid"] = _Lent(sid) if isinstance(sid, str) else sid


def _has_own_claim(token: tokens.Token) -> bool:
    return any(token.get(name) not in (None, "") for name in SESSION_FALLBACKS)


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


def _warn_if_apart(request: _request.State) -> None:
    """Only the response tells, because many logins make a pair of tokens and then replace it."""
    with contextlib.suppress(Exception):  # A response that cannot be read must not fail the login.
        answered = _request.claims_in(simplejwt._text_of(request.response))
        if len({(_user_of(one), one.get("sid")) for one in answered}) > len({*map(_user_of, answered)}):
            _warn(_APART)


def _warn_if_mismatched(request: _request.State) -> None:
    """Of several refresh tokens, an access token may have got the sid of one that is not its own."""
    made = [token for earlier in request.by_user.values() for token, _ in earlier]
    with contextlib.suppress(Exception):  # as in _warn_if_apart
        answered = [one.get("sid") for one in _request.claims_in(simplejwt._text_of(request.response))]
        lent = any(isinstance(token.get("sid"), _Lent) and token["sid"] in answered for token in made)
        if lent and any(simplejwt._has_session(token) and answered.count(token["sid"]) == 1 for token in made):
            _warn(_MISMATCHED)


@functools.cache
def _warn(message: str) -> None:
    log.warning(message)
