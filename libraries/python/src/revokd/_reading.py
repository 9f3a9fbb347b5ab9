"""What the memory keeps of a token that the filter has cleared. Times are in seconds."""

import math
from typing import Any

from ._protocol import integer, number


class Terms:
    """The limits of a stencil. Its readings keep them, but must not keep an evicted pattern in memory."""

    __slots__ = ("earliest", "latest", "life", "newest", "position", "sent", "until", "used")

    def __init__(self, said: Any, position: int, sent: float) -> None:
        self.position, self.sent = position, sent
        self.until = sent + number(said["keep_ms"]) / 1000
        self.life, self.earliest, self.latest = (integer(said[name]) for name in ("life", "earliest", "latest"))
        self.newest = integer(said["newest_ms"]) / 1000 if "newest_ms" in said else math.inf
        self.used = -math.inf  # when the stencil has last cleared a token


class Reading:
    """What a stencil finds in a token, and what the filter has made of that."""

    __slots__ = ("download", "end", "issued", "leased", "tags", "terms", "until")

    def __init__(self, terms: Terms, issued: int, end: int, tags: tuple[int, ...]) -> None:
        self.terms, self.issued, self.end, self.tags = terms, issued, end, tags
        self.download = -1  # the number of the one that has nothing against it
        self.until = -math.inf  # Until then, time alone gives no cause for a call.
        self.leased = -math.inf  # when it was last cleared under a lease
