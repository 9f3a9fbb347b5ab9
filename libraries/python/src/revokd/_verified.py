"""Verify once: what a framework's verifier has made of a token, kept for a short time."""

import base64
import json
import math
import pickle
import time
from collections.abc import Hashable
from typing import Any

from . import _clock
from ._memory import MAX_KEY

_MAX_SECONDS = 300
_MAX_BYTES = 4 << 20


class Verified:
    """Results by the whole token, with its signature. There is no lock, so a fork cannot leave one held."""

    def __init__(self, seconds: float) -> None:
        if isinstance(seconds, bool) or not 0 <= seconds <= _MAX_SECONDS:
            raise ValueError(f"remember: out of range: 0 to {_MAX_SECONDS} seconds")
        self._seconds = seconds
        self._entries: dict[tuple[str, Hashable], tuple[bytes, float, float]] = {}
        self._size = 0

    def get(self, token: str, context: Hashable = None) -> Any:
        """Returns a copy of the result, which a request may change, or None."""
        entry = self._entries.get((token, context)) if self._seconds else None
        if entry and _clock.now() < entry[1] and time.time() < entry[2]:
            return pickle.loads(entry[0])
        return None

    def put(self, token: str, result: object, context: Hashable = None) -> None:
        if not self._seconds or len(token) > MAX_KEY or (expires := _expires(token)) is None:
            return
        data = pickle.dumps(result)
        size = len(token) + len(data) + 400
        self._size += size
        if self._size > _MAX_BYTES:  # Entries live for seconds, so an order among them would gain little.
            self._entries, self._size = {}, size
        self._entries[token, context] = (data, _clock.now() + self._seconds, expires)


def _expires(token: str) -> float | None:
    """Returns the exp of a verified token, or None if that cannot be read."""
    try:
        _, payload, _ = token.split(".")
        return float(json.loads(base64.urlsafe_b64decode(payload + "==")).get("exp", math.inf))
    except (ValueError, TypeError, AttributeError, OverflowError):
        return None
