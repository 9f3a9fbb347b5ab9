"""What the hooks know about the current request. The middleware sets it."""

import contextlib
import functools
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from rest_framework_simplejwt.settings import api_settings

from .._logins import tokens_in
from .._results import Unknown


@dataclass
class State:
    http: Any = None  # Django's request, or that of REST framework once a view has made it
    after: str | None = None  # the header Revokd-After
    answered: dict[str, Any] = field(default_factory=dict)  # the tokens in the response, with their claims
    kept: Any = None  # the refresh token that the view has passed to logout_other_devices
    running: bool = False  # A task that a view has started keeps this state after the request.
    writes: int = 0  # the logouts, revocations and blocks so far, also those that have failed
    stated: bool = False  # The view has called end_session, so nothing else counts as a logout.
    resets: bool = False  # The view has checked the token of a password reset.
    ended: set[str] = field(default_factory=set)  # the sid of each session that was revoked
    spent: set[str] = field(default_factory=set)  # the jti of each refresh token that was rotated
    repeated: set[str] = field(default_factory=set)  # the jti of each spent token that awaits its renewal or logout
    outage: Unknown | None = None  # why a token could not be checked. The application may have caught it.
    refusal: Exception | None = None  # the error of an authentication or permission class
    new_users: set[Any] = field(default_factory=set)  # primary keys
    logging_in: dict[Any, bool] = field(default_factory=dict)  # by those keys: the password was checked, not changed
    logins: list[Any] = field(default_factory=list)  # the tokens of for_user
    by_user: dict[object, list[tuple[Any, int]]] = field(default_factory=dict)  # the same, with the writes before each
    followed: list[tuple[list[Any], Any]] = field(default_factory=list)  # prolonged tokens, and the next refresh token
    issued: list[Any] = field(default_factory=list)  # all tokens that got a new jti
    parsed: list[Any] = field(default_factory=list)  # the tokens that were given to a verifier
    decoded: list[Any] = field(default_factory=list)  # each text whose signature was verified, with its backend
    verified: list[Any] = field(default_factory=list)  # the tokens that were accepted
    afterwards: dict[str, Callable[[], None]] = field(default_factory=dict)  # what runs after the view, once a key

    @property
    def auth(self) -> Any:
        """The token that has authenticated the request. REST framework's own property would authenticate."""
        return getattr(self.http, "_auth", None)

    @functools.cached_property
    def sent(self) -> list[Any]:
        """The jti of each token that the client has sent. A view may also have tokens from the database."""
        # Only what the view has read of the body, which can be read only once.
        parts = [getattr(self.http, name, None) for name in ("headers", "GET", "_post", "_full_data", "_body")]
        return [claims.get(api_settings.JTI_CLAIM) for claims in tokens_in(repr(parts)).values()]


_state: ContextVar[State] = ContextVar("revokd_request")
# The verifiers call each other. This is the token that an outer one will check, in the way that suits its class.
deferred: ContextVar[object] = ContextVar("revokd_deferred", default=None)


def current() -> State:
    """Outside a request nothing is remembered, because nothing would reset it."""
    return _state.get(None) or State()


@contextlib.contextmanager
def scope(http: Any) -> Iterator[State]:
    state = State(http, http.META.get("HTTP_REVOKD_AFTER"), running=True)
    earlier = _state.set(state)
    try:
        yield state
    finally:
        state.running = False
        _state.reset(earlier)


def deferring(token: object, method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    earlier = deferred.set(token)
    try:
        return method(*args, **kwargs)
    finally:
        deferred.reset(earlier)
