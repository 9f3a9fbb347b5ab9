"""The inferred logout with a spent refresh token, as when a client renews and then repeats its request.

SimpleJWT rejects that token in its constructor, so a view never reaches its call of blacklist(). Not every rejection
may end the session: another view may just have parsed the token of a second tab.

Until that rejection both views have done the same, so only their code tells them apart. Letting the token pass, to see
what follows, would make each view accept spent tokens. An error that asks for end_session would fail the second tab.
"""

import contextlib
import functools
import inspect
import traceback
from typing import Any

from rest_framework.serializers import BaseSerializer
from rest_framework_simplejwt.exceptions import TokenError
from rest_framework_simplejwt.serializers import TokenRefreshSerializer

from .. import simplejwt
from .._results import log
from . import _request, _rotations


def rejected(token: Any) -> None:
    """Ends the session of a blacklisted token if the client has sent it to code that was to blacklist it.

    In a renewal, the token of a second tab goes on instead. Its session ends unless it reaches the renewal.
    """
    request, jti = _request.current(), simplejwt._jti(token)
    if request.stated or jti in request.spent or jti not in request.sent:
        return

    in_grace = _rotations.in_grace(token, simplejwt._grace())
    calls = _calls_of_view(skip_renewal=False)
    if "blacklist" not in calls or "set_jti" in calls:  # Both together are a renewal.
        if in_grace:
            _warn()
        return

    if in_grace and "blacklist" not in _calls_of_view(skip_renewal=True):
        with contextlib.suppress(TokenError), simplejwt._api_errors():  # An outage ends no session.
            simplejwt._rotate(token)  # The view may give a login for the token, so the node must rule out a reuse.
            vars(token)["_revokd_repeated"] = True
            request.repeated.add(jti)
            request.afterwards[f"spent {jti}"] = functools.partial(_end_if_undecided, token, request)
            return
    with contextlib.suppress(TokenError):  # The view gets SimpleJWT's own error.
        simplejwt._end_unless_revoked(token)


def _end_if_undecided(token: Any, request: _request.State) -> None:
    """A logout may have stopped short of its call of blacklist(), because the token is already blacklisted."""
    accepted = any(other is token for other in request.verified)
    if accepted and not request.stated and simplejwt._jti(token) in request.repeated:
        simplejwt._end_session(token)


def _calls_of_view(*, skip_renewal: bool) -> set[str]:
    """Returns the names that the running functions of the view use, and the method save of its serializer."""
    names: set[str] = set()
    saving: set[str] = set()
    for frame, _ in traceback.walk_stack(inspect.currentframe()):
        module = frame.f_globals.get("__name__", "")
        if module.startswith(("rest_framework.views", "django.core.handlers.")):
            break
        if module != "rest_framework_simplejwt.tokens":  # The constructor also makes new tokens.
            names.update(frame.f_code.co_names)
        if module == BaseSerializer.__module__ and isinstance(owner := frame.f_locals.get("self"), BaseSerializer):
            saving.update(inspect.unwrap(owner.save).__code__.co_names)
            if skip_renewal and frame.f_code.co_name == "is_valid" and _renews(type(owner)):
                names.clear()
    return names | saving


def _renews(kind: type) -> bool:
    """Reports whether a serializer goes on to SimpleJWT's renewal. Logouts derive from that class too."""
    own = (c for c in kind.__mro__ if "validate" in vars(c) and c not in TokenRefreshSerializer.__mro__)
    return issubclass(kind, TokenRefreshSerializer) and all(
        "validate" in inspect.unwrap(vars(c)["validate"]).__code__.co_names for c in own
    )


@functools.cache
def _warn() -> None:
    log.warning(
        "a view has parsed a spent refresh token, whose session goes on. "
        "If that view is a logout, call revokd.simplejwt.end_session"
    )
