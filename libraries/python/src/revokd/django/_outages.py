"""Many authentication classes catch every exception. The 401 that follows in an outage would end the login."""

import functools
from collections.abc import Callable
from typing import Any

from rest_framework.exceptions import APIException, AuthenticationFailed, NotAuthenticated, PermissionDenied

from .._results import OUTAGE, RevokdError, Unknown
from . import _request
from ._wrap import wrap


@functools.cache
def install() -> None:
    """Call it only in a view. The import loads the project's classes, which may start threads or use the database."""
    from rest_framework.views import APIView

    # Errors of the view's own code do not count: the 401 for a wrong password has nothing to do with an outage.
    wrap(APIView, "initial", _admit)
    wrap(APIView, "permission_denied", _admit)  # for the permissions of an object
    wrap(APIView, "handle_exception", _handle_exception)


def note(error: RevokdError) -> None:
    if isinstance(error, Unknown) and error.cause in (*OUTAGE, "after"):  # Otherwise only a new login may help.
        _request.current().outage = error


def api_error(error: RevokdError) -> Any:
    refusal = APIException(error.public, "revokd")
    refusal.status_code, refusal.__cause__ = error.status, error
    return refusal


def _admit(original: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    try:
        return original(*args, **kwargs)
    except (AuthenticationFailed, NotAuthenticated, PermissionDenied) as error:
        _request.current().refusal = error  # It stays as it is for now, because a public page may catch it.
        raise


def _handle_exception(original: Callable[..., Any], view: Any, exc: Exception) -> Any:
    state = _request.current()
    if state.outage and exc is state.refusal and not _accepted(view.request):
        exc = api_error(state.outage)
    return original(view, exc)


def _accepted(request: Any) -> bool:
    """A class for API keys may name no user, and one that has failed may name the anonymous user."""
    return request.auth is not None or bool(getattr(request.user, "is_authenticated", request.user))
