"""With several addresses, a single node that is not of their cluster must not be believed."""

import errno
import socket
from collections.abc import Callable

from . import _clock

MISDIRECTED = 421  # what a single node answers to a call that demands a cluster

_TRUST = 5.0  # seconds for which a single node counts after no other address has answered


class Cluster:
    """What a process knows about the cluster behind its addresses."""

    def __init__(self, warn: Callable[[str, str], None], forget: Callable[[], None]) -> None:
        self.seen = False
        self.warn = warn
        self._forget = forget
        self._trusted: dict[int, float] = {}  # until when

    def see(self) -> None:
        """Notes for good that there is a cluster. What a single node has said before no longer counts."""
        first, self.seen = not self.seen, True
        if first and self._trusted:
            self._forget()

    def trust(self, node: int) -> None:
        self._trusted[node] = _clock.now() + _TRUST

    def trusts(self, node: int) -> bool:
        return not self.seen and node in self._trusted and _clock.now() < self._trusted[node]


def is_absent(error: OSError) -> bool:
    """Reports whether nothing runs at an address. A resolver that fails says nothing."""
    if isinstance(error, socket.gaierror):
        return error.errno in (socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME))
    # For a name with several IP addresses, asyncio gives only text.
    return isinstance(error, ConnectionRefusedError) or f"[Errno {errno.ECONNREFUSED}]" in str(error)
