"""The rules by which new tokens get their session, as far as Django and Flask share code.

A refresh token begins a session, unless its request renews one. An access token joins the login that its request has
made, or else the token that revokd has accepted for its user. A response with a new token that is revoked is an error.

When an access token is signed, nothing tells whether it prolongs the caller's login or a refresh token will follow. So
it joins the caller. If one does follow, the response gets a copy with the sid of the new login. An error instead would
fail each login whose client still sends its former token.
"""

import contextlib
import functools
import math
import re
from typing import Any

import jwt

from ._results import log

Claims = dict[str, Any]

REVOKED = "the response has a new token that its request has revoked: log out or save the password before you make it"
HIDDEN = "an access token has joined the caller's login, and is not in the response: make its refresh token before it"

_MAX_TOKENS = 100  # of a request or a response that are read

refresh_made = False  # Without refresh tokens, an access token is a whole login.


def tokens_in(message: str) -> dict[str, Claims]:
    """Returns each token in a text with its claims, unverified."""
    found = {}
    for text in re.findall(r"eyJ[\w.-]+", message)[:_MAX_TOKENS]:
        with contextlib.suppress(jwt.InvalidTokenError):
            found[text] = jwt.decode(text, options={"verify_signature": False})
    return found


def lifetime(claims: Any) -> float:
    try:
        return float(claims.get("exp", math.inf) - claims.get("iat", 0))
    except TypeError:  # PyJWT also signs a datetime.
        return math.nan


def prolongs(old: float, new: float) -> bool:
    """A token with another lifetime is for an API or a link. SimpleJWT reads the clock twice for one token."""
    return math.isclose(old, new, abs_tol=5)


def note_lone() -> None:
    """The node cannot warn at the logout, because it takes each sid for a whole login."""
    if refresh_made:
        _warn()


@functools.cache
def note_moved() -> None:
    log.warning(
        "a view has made a refresh token after an access token that had joined the caller's login, so the response "
        "has a copy of that token with the new sid. If you keep the token's text, make the refresh token first"
    )


@functools.cache
def _warn() -> None:
    log.warning(
        "needs_refresh_token: a view has made an access token that joins no login, so its logout leaves the user's "
        "refresh token valid: pass that to the logout, or verify it in the view. Give an API token its own sid"
    )
