"""What the hooks know about the current request. The middleware sets it."""

from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any


@dataclass(slots=True)
class State:
    after: str | None = None  # the header Revokd-After
    ended: set[str] = field(default_factory=set)  # the sid of each session that was revoked
    spent: set[str] = field(default_factory=set)  # the jti of each refresh token that was rotated
    new_users: set[Any] = field(default_factory=set)  # primary keys
    new_tokens: list[Any] = field(default_factory=list)


state: ContextVar[State] = ContextVar("revokd_request")


def current() -> State:
    """Outside a request nothing is remembered, because nothing would reset it."""
    return state.get(None) or State()
