"""The clock of timeouts, which leaves out the time in which the process or its event loop did not run."""

import contextlib
import time
from collections.abc import Callable, Iterator
from contextvars import ContextVar

SLICE = 0.1  # seconds for which a waiter may go without reading the clock
_STALL = 0.25  # A longer gap between two readings is a stall, or nobody was waiting.
_STALL_COUNTS = 0.02  # so that timeouts also end in a loop that stalls in every turn

_give_up: ContextVar[Callable[[], bool]] = ContextVar("give_up", default=lambda: False)


@contextlib.contextmanager
def giving_up(when: Callable[[], bool]) -> Iterator[None]:
    """Lets the I/O of this thread or task time out early, in the first slice in which the condition holds."""
    token = _give_up.set(when)
    try:
        yield
    finally:
        _give_up.reset(token)


def gives_up() -> bool:
    return _give_up.get()()


class RunningClock:
    """A node cannot be blamed for a stall: its answer may be waiting, or the request may not have left."""

    def __init__(self) -> None:
        self._reading = (time.monotonic(), 0.0)  # one value, so that threads need no lock

    def now(self) -> float:
        real_before, running = self._reading
        real = time.monotonic()
        gap = real - real_before
        running += gap if 0 <= gap <= _STALL else _STALL_COUNTS
        self._reading = (real, running)
        return running

    def reach(self, running: float) -> None:
        """Counts a blocking wait that has timed out in full, also if a test has frozen time.monotonic."""
        running = max(self.now(), running)
        self._reading = (time.monotonic(), running)

    def left(self, deadline: float) -> float:
        """Returns the seconds until a deadline, or raises TimeoutError."""
        seconds = deadline - self.now()
        if seconds <= 0 or gives_up():
            raise TimeoutError("timed out")
        return seconds
