"""The cache for the rows of API keys. docs/guide/api-keys.md has its rules."""

import contextlib
import hashlib
import math
import time
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Generic, NamedTuple, TypeVar

from . import _clock
from ._client import Revokd
from ._results import ACTIVE, Receipt
from ._writes import Body, Id, Reason, id_text, with_reason

Row = TypeVar("Row")
Read = TypeVar("Read")

Names = Mapping[str, Id]
"""The claims by which revocations name a row, such as {"api_key_id": 7, "sub": "ann", "tenant_id": "acme"}."""


class _Held(NamedTuple):
    row: Any
    claims: dict[str, str | int]
    end: float


class _Cache(Generic[Row, Read]):
    """There is no lock, so a fork cannot leave one held. A slow read may replace a later one: it has its own time."""

    def __init__(
        self,
        revokd: Revokd,
        load: Callable[[str], Read],
        *,
        max_rows: int = 10_000,
        max_age: float = 300,
        skew: float = 5,
    ) -> None:
        if max_rows < 1 or not 0 <= max_age <= 86400 or not 0 <= skew <= 86400:
            raise ValueError("out of range: max_rows from 1 on, max_age and skew from 0 to 86400 seconds")
        self._revokd, self._load = revokd, load
        self._max_rows, self._max_age, self._skew = max_rows, max_age, skew
        self._held: OrderedDict[bytes, _Held] = OrderedDict()  # by the hash of the key, which is no secret

    def _find(self, key: str) -> tuple[bytes, _Held | None]:
        digest = hashlib.sha256(key.encode(errors="surrogatepass")).digest()
        held = self._held.get(digest)
        return digest, held if held and _clock.now() < held.end else None

    def _begin_read(self, digest: bytes) -> Callable[[tuple[Row, Names] | None], Row | None]:
        """Notes the time before a read, so that a change which the read misses has a later cutoff."""
        self._held.pop(digest, None)
        iat, end = math.floor(time.time() - self._skew), _clock.now() + self._max_age

        def keep(loaded: tuple[Row, Names] | None) -> Row | None:
            if loaded is None:
                return None
            row, names = loaded
            exp = iat + math.ceil(self._skew + self._max_age)
            self._held[digest] = _Held(row, {**_texts(names), "iat": iat, "exp": exp}, end)
            with contextlib.suppress(KeyError):  # Other threads have emptied it.
                while len(self._held) > self._max_rows:
                    self._held.popitem(last=False)
            return row

        return keep


class Rows(_Cache[Row, tuple[Row, Names] | None]):
    """Keeps the rows of API keys in memory, and reads a row again when its key, user or tenant is revoked.

    Args:
        revokd: the client.
        load: gets a key, and returns its row and the claims of the row, or None.
        max_rows: the row that was read first leaves first.
        max_age: seconds for which a row is used without any revocation.
        skew: seconds that this clock may be ahead of a node's, plus those that the database may be behind.
    """

    def get(self, key: str | None, *, after: str | None = None) -> Row | None:
        """Returns the row of a key. Callers share a row, and must not change it."""
        if not key:
            return None
        digest, held = self._find(key)
        # In an outage the database can answer at once.
        if held and self._revokd.check_claims(held.claims, after=after, _wait=False) is ACTIVE:
            row: Row = held.row
            return row
        keep = self._begin_read(digest)
        return keep(self._load(key))

    def revoke(self, claims: Names, *, reason: Reason | None = None) -> Receipt:
        """Makes every process read the rows with these claims again. Call it after the commit."""
        return self._revokd.write("Revoke", _match(claims, reason))


class AsyncRows(_Cache[Row, Awaitable[tuple[Row, Names] | None]]):
    """Is Rows for asyncio, with a coroutine function as load."""

    async def get(self, key: str | None, *, after: str | None = None) -> Row | None:
        if not key:
            return None
        digest, held = self._find(key)
        if held and await self._revokd.aio.check_claims(held.claims, after=after, _wait=False) is ACTIVE:
            row: Row = held.row
            return row
        keep = self._begin_read(digest)
        return keep(await self._load(key))

    async def revoke(self, claims: Names, *, reason: Reason | None = None) -> Receipt:
        return await self._revokd.aio.write("Revoke", _match(claims, reason))


def _match(claims: Names, reason: Reason | None) -> Body:
    return with_reason({"match": {"claims": _texts(claims)}}, reason)


def _texts(claims: Names) -> dict[str, str]:
    """A node takes the number 7 and the text "7" for one id."""
    if not claims:
        raise ValueError("a row needs claims, or no revocation can name it")
    if "iat" in claims or "exp" in claims:
        raise ValueError("the cache sets iat and exp itself")
    return {name: id_text(name, value) for name, value in claims.items()}
