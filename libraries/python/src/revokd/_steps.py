"""Checks and writes are generators of steps, so they exist once. A driver runs the steps, with threads or asyncio."""

from collections.abc import Generator
from typing import Any, Generic, Protocol, TypeVar

from ._results import Verdict

T = TypeVar("T")

# A token without its signature, or a payload and its key id.
Key = str | tuple[str, str | None]


class Signal(Protocol):
    def set(self) -> None: ...


class Connection(Protocol):
    def close(self) -> None: ...


C = TypeVar("C", bound=Connection)


class Post:
    """Sends a request. The driver answers with a Response, or throws an OSError."""

    __slots__ = ("connection", "node", "request", "timeout")

    def __init__(self, node: int, request: bytes, timeout: float) -> None:
        self.node = node
        self.request = request
        self.timeout = timeout
        self.connection: Connection | None = None  # set by the driver; Driver.release takes it back


class Flight:
    """A call for tokens, which other checks of the same driver can wait for."""

    __slots__ = ("done", "keys", "signal", "verdicts")

    def __init__(self, key: Key) -> None:
        self.keys = [key]
        self.verdicts: list[Verdict] = []  # stays empty if the caller was cancelled
        self.done = False
        self.signal: Any = None  # the driver's kind of Signal, made by the first that waits


class Wait:
    """Waits until a flight is done, or just for the time."""

    __slots__ = ("flight", "seconds")

    def __init__(self, seconds: float, flight: Flight | None = None) -> None:
        self.seconds = seconds
        self.flight = flight


Steps = Generator[Post | Wait, Any, T]

_MAX_IDLE = 16  # connections to each node


class Driver(Generic[C]):
    """What the threads of a process share, or the tasks of a loop.

    The two do not share flights: a blocking check in a loop's thread would wait for a task that cannot run.
    """

    def __init__(self, nodes: int) -> None:
        self.idle: list[list[C]] = [[] for _ in range(nodes)]
        self.closed = False
        self.flights: dict[Key, Flight] = {}
        self.flying: list[Flight] = []
        self.boarding: Flight | None = None

    def signal(self) -> Signal:
        raise NotImplementedError

    def take(self, node: int) -> C | None:
        try:
            return self.idle[node].pop()
        except IndexError:
            return None

    def release(self, post: Post, reuse: bool) -> None:
        connection: Any = post.connection
        if reuse and not self.closed and len(self.idle[post.node]) < _MAX_IDLE:
            self.idle[post.node].append(connection)
        else:
            connection.close()

    def drop(self, node: int) -> None:
        while connection := self.take(node):
            connection.close()

    def close(self) -> None:
        self.closed = True
        for node in range(len(self.idle)):
            self.drop(node)


AnyDriver = Driver[Any]
