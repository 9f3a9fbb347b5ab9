"""Revocation of JWTs with revokd.

The library verifies no signature. Call it behind the code that does::

    revokd = Revokd()  # reads REVOKD_URL
    claims = jwt.decode(token, key, algorithms=["HS256"])
    revokd.allow(token)  # raises Revoked, Expired or Unknown

The adapters are revokd.flask, revokd.simplejwt, revokd.fastapi and revokd.mcp.
"""

from ._client import AsyncRevokd, Revokd
from ._results import (
    Denied,
    Expired,
    Note,
    Receipt,
    Refused,
    RevokdError,
    Revoked,
    Status,
    Unavailable,
    Unknown,
    Verdict,
)

__all__ = [
    "AsyncRevokd",
    "Denied",
    "Expired",
    "Note",
    "Receipt",
    "Refused",
    "Revokd",
    "RevokdError",
    "Revoked",
    "Status",
    "Unavailable",
    "Unknown",
    "Verdict",
]
