"""The inferred logout with a spent refresh token, as when a client renews and then repeats its request.

SimpleJWT rejects that token in its constructor, so a view never reaches its call of blacklist(). Not every rejection
may end the session: another view may just have parsed the token of a second tab.
"""

import contextlib
import functools
import inspect
import traceback
from typing import Any

from rest_framework.serializers import BaseSerializer
from rest_framework_simplejwt.exceptions import TokenError

from .. import simplejwt
from .._results import log
from . import _request, _rotations


def rejected(token: Any) -> None:
    """Ends the session of a blacklisted token if the client has sent it to code that was to blacklist it."""
    request, jti = _request.current(), simplejwt._jti(token)
    if request.stated or jti in request.spent or jti not in request.sent:
        return

    calls = _calls_of_view()
    if "blacklist" in calls and "set_jti" not in calls:  # Both together are a renewal.
        with contextlib.suppress(TokenError):  # The view gets SimpleJWT's own error.
            simplejwt._end_unless_revoked(token)
    elif _rotations.in_grace(token, simplejwt._grace()):
        _warn()


def _calls_of_view() -> set[str]:
    """Returns the names that the running functions of the view use, and the method save of its serializer."""
    names: set[str] = set()
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        module = frame.f_globals.get("__name__", "")
        if module.startswith(("rest_framework.views", "django.core.handlers.")):
            break
        if module != "rest_framework_simplejwt.tokens":  # The constructor also makes new tokens.
            names.update(frame.f_code.co_names)
        if module == BaseSerializer.__module__ and isinstance(owner := frame.f_locals.get("self"), BaseSerializer):
            names.update(inspect.unwrap(owner.save).__code__.co_names)
    return names


@functools.cache
def _warn() -> None:
    log.warning(
        "a view has parsed a spent refresh token, whose session goes on. "
        "If that view is a logout, call revokd.simplejwt.end_session"
    )
