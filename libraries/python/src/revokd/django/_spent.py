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
from rest_framework_simplejwt.exceptions import InvalidToken, TokenError
from rest_framework_simplejwt.serializers import TokenRefreshSerializer

from .. import simplejwt
from .._results import log
from . import _request, _rotations


class _Spent(InvalidToken, TokenError):
    """Is 401 also outside the try in which the view has parsed the token."""


def rejected(token: Any, error: TokenError) -> None:
    """Ends the session of a blacklisted token if the client has sent it to code that was to blacklist it.

    Projects derive logouts from SimpleJWT's classes for renewals too. So there the token of a second tab is held, and
    the code shows what it is: a logout blacklists the token, and a renewal fails when it makes a new one.
    """
    request, jti = _request.current(), simplejwt._jti(token)
    if request.stated or jti in request.spent or jti not in request.sent:
        return

    calls, outside_renewal = _calls_of_view()
    if "blacklist" not in calls or "set_jti" in calls:  # Both together are a renewal.
        if _rotations.in_grace(token, simplejwt._grace()):
            _warn()
    elif "blacklist" not in outside_renewal and _rotations.in_grace(token, simplejwt._grace()):
        request.held = _Spent(*error.args)
        vars(token).update(_revokd_held=True, _renewal=False)  # A logout also works at a node that has no majority.
    else:
        with contextlib.suppress(TokenError):  # The view gets SimpleJWT's own error.
            simplejwt._end_unless_revoked(token)


def _calls_of_view() -> tuple[set[str], set[str]]:
    """Returns the names that the running functions of the view use, and the method save of its serializer.

    The second set lacks those that only a refresh serializer or view uses, with what it has called.
    """
    from rest_framework_simplejwt.views import TokenRefreshView  # late, because it loads the project's classes

    names: set[str] = set()
    inside: set[str] = set()
    saving: set[str] = set()
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        module = frame.f_globals.get("__name__", "")
        if module.startswith(("rest_framework.views", "django.core.handlers.")):
            break
        if module != "rest_framework_simplejwt.tokens":  # The constructor also makes new tokens.
            names.update(frame.f_code.co_names)
        owner: Any = frame.f_locals.get("self")
        if issubclass(type(owner), TokenRefreshSerializer | TokenRefreshView):  # isinstance would load a lazy user.
            inside, names = inside | names, set()
        if module == BaseSerializer.__module__ and isinstance(owner, BaseSerializer):
            saving.update(inspect.unwrap(owner.save).__code__.co_names)
    return inside | names | saving, names | saving


@functools.cache
def _warn() -> None:
    log.warning(
        "a view has parsed a spent refresh token, whose session goes on. "
        "If that view is a logout, call revokd.simplejwt.end_session"
    )
