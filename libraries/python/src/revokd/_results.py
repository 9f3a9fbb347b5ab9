"""What the library returns and raises."""

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, NoReturn

log = logging.getLogger("revokd")

OUTAGE = ("unanswered", "not_ready", "stale")  # the causes of unknown verdicts in an outage
PERMANENT = "Logins cannot be checked or changed. The server's log says why."


class RevokdError(Exception):
    """The base of the library's errors. The text is for the developer: it may name the nodes."""

    status = 503
    """The HTTP status for the application's own answer."""
    public = "Logins cannot be checked or changed now. Try again later."
    """A text for the application's user."""


class Denied(RevokdError):
    """The user has to log in again."""

    status = 401


class Revoked(Denied):
    """The token is revoked."""

    public = "The token is revoked."


class Reused(Revoked):
    """A spent refresh token has come back after its grace period. It may be stolen, so its session is revoked now."""


class Expired(Denied):
    """The token expired so long ago that its revocation may be forgotten."""

    public = "The token has expired."


class Unknown(RevokdError):
    """The token cannot be judged. Refuse the request, but do not end the login."""

    def __init__(self, message: str, cause: str = "") -> None:
        super().__init__(message)
        self.cause = cause
        if cause not in (*OUTAGE, "after", ""):
            self.public = PERMANENT


class Unavailable(RevokdError):
    """No node has confirmed a write. It may have been carried out, and repeating it is safe."""


class Refused(RevokdError):
    """A node has refused a write. docs/api/refusals.md lists the kinds."""

    public = PERMANENT

    def __init__(self, message: str, code: str = "", kind: str = "", details: tuple[Any, ...] = ()) -> None:
        super().__init__(message)
        self.code = code
        self.kind = kind
        self.details = details
        if code == "invalid_argument":
            self.status = 400
            self.public = "The request names no valid token or user."

    @property
    def _unverified(self) -> bool:
        """The node has no key at all, so the refused token may be genuine."""
        return any(isinstance(detail, dict) and detail.get("valueKind") == "unverified" for detail in self.details)

    @property
    def _lacks_issuer(self) -> bool:
        return self.kind == "not_allowed" and self.details[0].get("field") == "match.iss"


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result of a check."""

    kind: Literal["active", "revoked", "expired", "unknown"]
    cause: str = ""
    """Why the verdict is unknown: a cause of the node, or "unanswered"."""
    hint: str = ""
    _permanent: bool = field(default=False, repr=False, compare=False)
    # Of an expired token: a logout of its session or user would still be known, and there is none.
    _retained: bool = field(default=False, repr=False, compare=False)

    def __bool__(self) -> NoReturn:
        raise TypeError('a verdict is no boolean: compare its kind with "active", or call allow')

    def error(self) -> RevokdError:
        """Returns the error for a verdict that is not active."""
        if self.kind == "revoked":
            return Revoked("the token is revoked")
        if self.kind == "expired":
            return Expired("the token has expired")
        error = Unknown(": ".join(filter(None, ["the token cannot be judged", self.cause, self.hint])), self.cause)
        if self._permanent:
            error.public = PERMANENT
        return error


# Every active verdict is this object, so that the fast path compares identities.
ACTIVE = Verdict("active")
REVOKED = Verdict("revoked")
EXPIRED = Verdict("expired")


@dataclass(frozen=True, slots=True)
class Note:
    """Advice or a warning of the node about a write."""

    kind: str
    message: str


@dataclass(frozen=True, slots=True)
class Receipt:
    """The result of a write."""

    outcome: str
    """One of "revoked", "covered", "already_expired" and "unblocked"."""
    after: str
    """The text for the header Revokd-After. A check with it includes the write, also with max_lag or in an outage."""
    usable_after: datetime | None
    """For a revoked user: the time from which new tokens count."""
    notes: tuple[Note, ...]
    answer: Mapping[str, Any]
    """The node's whole answer."""


LeaseState = Literal["full", "short", "none"]
FilterState = Literal["loading", "on", "role", "too_large", "unsupported"]


@dataclass(frozen=True, slots=True)
class FilterStatus:
    """What the filter does in this process."""

    state: FilterState
    reason: str | None
    """Why the state is not "on", or else why some of the latest new tokens have needed a call."""
    cleared: int
    """Checks that the filter has answered."""
    unmatched: int
    """Checks of tokens that fitted no stencil."""
    stencils: int
    bytes: int


@dataclass(frozen=True, slots=True)
class Status:
    """What the library has done in this process."""

    hits: int
    """Checks that were answered from memory."""
    calls: int
    """Calls of /v1/sync, with those of the follower."""
    remembered: int
    """Tokens that have a verdict of a node, or that the filter has cleared."""
    memory: int
    """Bytes that the remembered tokens take."""
    age: float | None
    """Seconds since the latest answered call was sent."""
    last_error: str | None
    following: bool
    filter: FilterStatus | None = None
    """None with filter=False, and by default until a node sends a filter or refuses one."""
    name: str = ""
    """The name of this process in `revokd followers`."""
    lease: LeaseState = "none"
    """Without a lease each check asks a node, unless max_lag is stated. A short one is renewed more often."""
    limit: str | None = None
    """Why the lease is short or withheld, such as "expired" or "late". It is "frozen" if the host stops threads."""
