"""The setting share_sid: a login may call for_user once for each of its tokens."""

import contextlib
import functools
import uuid
from typing import Any

from rest_framework_simplejwt import tokens

from .. import simplejwt
from .._results import log
from . import _request


def note(token: tokens.Token, user: Any) -> None:
    """Gives a new token the session of the user's other tokens in this request, or prepares the warning."""
    request, wanted = _request.current(), simplejwt._settings().get("share_sid")
    if not request.running or not _is_for_login(token):
        return

    earlier = request.by_user.setdefault(_identity(user, token), [])
    if wanted:
        sids = (other["sid"] for other, writes in reversed(earlier) if _may_join(token, other, writes))
        token.payload.setdefault("sid", next(sids, None) or uuid.uuid4().hex)
    elif wanted is None and earlier:
        request.afterwards["share_sid"] = functools.partial(_warn_if_apart, request)
    earlier.append((token, request.writes))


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
            _warn()


@functools.cache
def _warn() -> None:
    log.warning(
        "a view has answered with tokens of one user that share no sid, so a logout with one leaves the other valid. "
        'Set REVOKD["share_sid"] to True, or to False if they are separate on purpose'
    )
