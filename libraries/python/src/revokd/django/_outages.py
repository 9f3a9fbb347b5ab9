"""Many authentication classes catch every exception. The 401 that follows in an outage would end the login."""

import sys
from collections.abc import Callable
from typing import Any

from rest_framework.exceptions import APIException, AuthenticationFailed, NotAuthenticated, PermissionDenied

from .._results import OUTAGE, RevokdError, Unknown
from . import _request
from ._wrap import wrap


def install() -> None:
    """Waits for the project to import APIView. That loads its classes, which may start threads or use the database."""
    if view := getattr(sys.modules.get("rest_framework.views"), "APIView", None):
        # Errors of the view's own code do not count: the 401 for a wrong password has nothing to do with an outage.
        wrap(view, "initial", _admit)
        wrap(view, "permission_denied", _admit)  # for the permissions of an object
        wrap(view, "handle_exception", _handle_exception)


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
