"""What the hooks know about the current request. The middleware sets it."""

import contextlib
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any


@dataclass(slots=True)
class State:
    after: str | None = None  # the header Revokd-After
    ended: set[str] = field(default_factory=set)  # the sid of each session that was revoked
    spent: set[str] = field(default_factory=set)  # the jti of each refresh token that was rotated
    new_users: set[Any] = field(default_factory=set)  # primary keys
    logins: list[Any] = field(default_factory=list)  # the tokens of for_user
    issued: list[Any] = field(default_factory=list)  # all tokens that got a new jti
    verified: list[Any] = field(default_factory=list)  # the tokens that were accepted
    afterwards: dict[str, Callable[[], None]] = field(default_factory=dict)  # by sid, what runs after the view


_state: ContextVar[State] = ContextVar("revokd_request")
# The verifiers call each other. This is the token that an outer one will check, in the way that suits its class.
deferred: ContextVar[object] = ContextVar("revokd_deferred", default=None)


def current() -> State:
    """Outside a request nothing is remembered, because nothing would reset it."""
    return _state.get(None) or State()


@contextlib.contextmanager
def scope(after: str | None) -> Iterator[State]:
    earlier = _state.set(State(after))
    try:
        yield _state.get()
    finally:
        _state.reset(earlier)


def deferring(token: object, method: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    earlier = deferred.set(token)
    try:
        return method(*args, **kwargs)
    finally:
        deferred.reset(earlier)
