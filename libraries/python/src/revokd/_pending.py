"""The writes of this process that no node has been seen to hold yet. No lease covers max_lag or an outage."""

import itertools
import threading
from collections.abc import Callable
from dataclasses import dataclass

from . import _clock
from ._results import log

_AFTER_LIFE = 3600.0  # seconds for which nodes accept a consistency token
_LOST_AFTER = 5.0  # A node that is not lagging is at most 4 s stale, so it has every older write that a quorum has.


@dataclass(eq=False, slots=True)
class Write:
    after: str  # its consistency token
    at: float
    repeat: Callable[[], object] | None  # None for a write that must not be repeated
    blocks: object = None  # whom it names, if it is a block
    repeating: bool = False


class Pending(dict[int, Write]):
    """While there are any, no cached verdict counts. The oldest comes first."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._numbers = itertools.count()
        self._latest = ("", 0.0)  # a consistency token, and its time

    def add(self, after: str, repeat: Callable[[], object] | None, blocks: object) -> None:
        now = _clock.now()
        with self._lock:
            while self and self[oldest := next(iter(self))].at < now - _AFTER_LIFE:
                del self[oldest]
            self[next(self._numbers)] = Write(after, now, repeat, blocks)
            if after:
                self._latest = (after, now)

    def recent(self) -> str:
        """Returns the consistency token of the latest write while a node that seems healthy may still lack it."""
        after, at = self._latest
        return after if _clock.now() - at < _LOST_AFTER else ""

    def listed(self) -> list[tuple[int, str]]:
        """Returns the number and the consistency token of each write."""
        with self._lock:
            return [(number, write.after) for number, write in self.items()]

    def drop(self, number: int) -> None:
        with self._lock:
            self.pop(number, None)

    def lift(self, whom: object) -> None:
        """Keeps the blocks that an unblock has lifted from being repeated."""
        with self._lock:
            for write in self.values():
                if write.blocks == whom:
                    write.repeat = None

    def missed(self, number: int, sent: float) -> None:
        """Takes note that a healthy node lacked the write in a call. If the write is old enough, it is lost."""
        with self._lock:
            write = self.get(number)
            if write is None or write.repeating or sent - write.at < _LOST_AFTER:
                return
            write.repeating = True
        if write.repeat is None:
            log.warning("the cluster has lost a write of this process that cannot be repeated, such as an unblock")
            self.drop(number)
            return
        log.warning("the cluster has lost a write of this process, perhaps by a restore from a backup: repeating it")
        try:
            threading.Thread(target=self._repeat, args=(number, write.repeat), name="revokd", daemon=True).start()
        except RuntimeError:  # There is no room for a thread. The next call tries again.
            write.repeating = False

    def _repeat(self, number: int, repeat: Callable[[], object]) -> None:
        try:
            repeat()
        except Exception as error:
            log.error("a revocation is lost, because it could not be repeated: %s", error)
        finally:
            self.drop(number)
