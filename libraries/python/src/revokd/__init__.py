"""Revocation of JWTs with revokd.

The library verifies no signature. Call it behind the code that does::

    revokd = Revokd()  # reads REVOKD_URL
    claims = jwt.decode(token, key, algorithms=["HS256"])
    revokd.allow(token)  # raises Revoked, Expired or Unknown
    revokd.logout(verified(token))  # the node needs no key

The adapters are revokd.flask, revokd.django with revokd.simplejwt, revokd.fastapi and revokd.mcp. Tests use
revokd.testing in place of a node.
"""

from ._client import AsyncRevokd, Revokd
from ._renewal import Next
from ._results import (
    Denied,
    Expired,
    FilterStatus,
    Note,
    Receipt,
    Refused,
    Reused,
    RevokdError,
    Revoked,
    Status,
    Unavailable,
    Unknown,
    Verdict,
)
from ._rows import AsyncRows, Rows
from ._statement import verified
from ._writes import Reason

__all__ = [
    "AsyncRevokd",
    "AsyncRows",
    "Denied",
    "Expired",
    "FilterStatus",
    "Next",
    "Note",
    "Reason",
    "Receipt",
    "Refused",
    "Reused",
    "Revokd",
    "RevokdError",
    "Revoked",
    "Rows",
    "Status",
    "Unavailable",
    "Unknown",
    "Verdict",
    "verified",
]
