"""The rules by which new tokens get their session, as far as Django and Flask share code.

A refresh token begins a session, unless its request renews one. An access token joins the login that its request has
made, or else the token that revokd has accepted for its user. A response with a new token that is revoked is an error.
"""

import contextlib
import functools
import inspect
import math
import re
import traceback
from typing import Any

import jwt

from ._results import log

Claims = dict[str, Any]

REVOKED = "the response has a new token that its request has revoked: log out or save the password before you make it"

_MAX_TOKENS = 100  # of a request or a response that are read
_NEW_LOGIN = re.compile(r"refresh(?!_from_db)|sliding|^logout$|^end_session$", re.IGNORECASE)
_LIBRARIES = ("revokd.", "flask_jwt_extended.", "rest_framework_simplejwt.")
_CALLERS_OF_VIEWS = ("flask.app", "rest_framework.views", "django.core.handlers.", "revokd.simplejwt")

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


def new_login_follows() -> bool:
    """An access token may be signed before its view makes a refresh token or logs out, so only the code can tell.

    After a wrong no the request fails, and after a wrong yes note_lone warns.
    """
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        module = frame.f_globals.get("__name__", "")
        if module.startswith(_CALLERS_OF_VIEWS):
            break
        if not module.startswith(_LIBRARIES) and any(map(_NEW_LOGIN.search, frame.f_code.co_names)):
            return True
    return False


def note_lone() -> None:
    """The node cannot warn at the logout, because it takes each sid for a whole login."""
    if refresh_made:
        _warn()


@functools.cache
def _warn() -> None:
    log.warning(
        "needs_refresh_token: a view has made an access token that joins no login, so its logout leaves the user's "
        "refresh token valid: pass that to the logout, or verify it in the view. Give an API token its own sid"
    )
