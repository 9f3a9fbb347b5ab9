"""Checks and writes are coroutines, so they exist once. A driver does their I/O, with threads or with asyncio."""

import threading
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, Protocol

from ._cluster import MISDIRECTED, is_absent
from ._http import Response, refusal, with_header
from ._nodes import Nodes
from ._protocol import Answer, Key
from ._results import Receipt
from ._running import SLICE, RunningClock, giving_up

_MAX_IDLE = 16  # connections to each node
_IDLE = 30.0  # seconds after which a connection is not used again, because a firewall may have forgotten it
_MAX_OPENING = 4  # connections to a node that are opened at once
_WINDOW = 1.0  # seconds for a write to begin, at first: a proxy may give up on a frozen node before the timeout
_URGENT = 2.0  # A call with at most this many seconds left, such as a check, is exempt from that limit.


class Signal(Protocol):
    def set(self) -> None: ...


class Connection(Protocol):
    async def exchange(self, request: bytes, response: Response, deadline: float, held: float) -> None:
        """Sends a request, and feeds the whole answer to response. held is that of Driver.post."""

    def close(self) -> None: ...


class Flight:
    """A call for tokens, which other checks of the same driver can wait for."""

    __slots__ = ("answer", "done", "keys", "signal")

    def __init__(self, key: Key) -> None:
        self.keys = [key]
        self.answer: Answer | None = None  # stays None if the call has failed, or its caller was cancelled
        self.done = False
        self.signal: Signal | None = None  # made by the first that waits


class Driver(ABC):
    """What the threads of a process share, or the tasks of a loop. Deadlines are times of its clock.

    The two do not share flights: a blocking check in a loop's thread would wait for a task that cannot run.
    """

    def __init__(self, nodes: Nodes) -> None:
        self.nodes = nodes
        self.clock = RunningClock()
        self.writing: set[object] = set()  # the writes under way
        self.blocks: set[object] = set()  # those of them that are shielded blocks
        self.flights: dict[Key, Flight] = {}
        self.flying: list[Flight] = []
        self.boarding: Flight | None = None
        self.probing = threading.Lock()  # held by the call that probes in an outage. Nobody waits for it.
        self.waiters: dict[object, Signal] = {}  # the calls that wait in an outage, oldest first
        self._idle: list[list[tuple[Connection, float]]] = [[] for _ in nodes.addresses]
        self._opening: list[deque[Signal]] = [deque(maxlen=_MAX_OPENING) for _ in nodes.addresses]
        self._closed = False

    @abstractmethod
    def signal(self) -> Signal: ...

    @abstractmethod
    async def wait(self, signal: Any, seconds: float, step: float = SLICE) -> None:
        """Waits for a signal of this driver, or for the time. With a longer step, another call must read the clock."""

    @abstractmethod
    async def connect(self, node: int, deadline: float) -> Connection: ...

    async def shield(self, write: Coroutine[Any, Any, Receipt], method: str) -> Receipt:
        """Runs a write that must not end with a cancelled caller. Nothing cancels a thread."""
        return await write

    def blocks_loop(self) -> bool:
        """Reports whether the call holds up an event loop while it waits."""
        return False

    async def sleep(self, seconds: float) -> None:
        await self.wait(self.signal(), seconds)

    async def post(self, node: int, request: bytes, timeout: float, held: float = 0.0) -> Response:
        """Returns the answer, or raises OSError. held is the part of the timeout for which the node may hold it."""
        deadline = self.clock.now() + timeout
        addresses, cluster = self.nodes.addresses, self.nodes.cluster
        if self.nodes.single:
            return await self._send(node, request, deadline, held)
        while True:
            trusted = cluster.trusts(node)
            response = await (self._send if trusted else self._demand)(node, request, deadline, held)
            if response.status != MISDIRECTED:
                return response
            cluster.warn(f"alone {node}", f"{addresses[node]}: {refusal(response)}")
            if trusted or cluster.seen or not await self._is_alone(node, response.body, deadline):
                raise ConnectionError(refusal(response))
            cluster.trust(node)

    async def write(
        self, node: int, request: bytes, timeout: float, first: float, moved: Callable[[], bool] | None = None
    ) -> Response:
        """Is post for a write, which the node must not begin after the timeout. Its first answer has less time.

        A late cutoff would end the user's next login. The deadline is in the node's time, which it reports with each
        check, and when it refuses a write as late. Once the first request can no longer begin, moved ends the wait.
        """
        end, header = self.clock.now() + timeout, b"Revokd-Deadline: %d"
        # On an event loop, only the quick refusal of the deadline 0 tells a slow node from a silent one.
        deadline = 0 if first < timeout else self.nodes.deadline(node, min(timeout, _WINDOW))
        late = self.clock.now() + _WINDOW
        with giving_up(lambda: moved is not None and self.clock.now() >= late and moved()):
            response = await self.post(node, with_header(request, header % deadline), first)
        node_time = response.header(b"revokd-time")
        if not node_time.isdigit():
            return response

        self.nodes.note_time(node, int(node_time[:18]))
        left = end - self.clock.now()
        return await self.post(node, with_header(request, header % self.nodes.deadline(node, left)), left)

    async def _is_alone(self, node: int, body: bytes, deadline: float) -> bool:
        """Reports whether each other address has nothing behind it, or the node that has answered with this body."""
        for other in range(len(self.nodes.addresses)):
            if other == node:
                continue
            request = self.nodes.request(other, b"/v1/sync", b"{}")
            try:
                response = await self._demand(other, request, deadline)
                vacant = (response.status, response.body) == (MISDIRECTED, body)
            except OSError as error:
                vacant = is_absent(error)
            if not vacant:
                return False
        return True

    async def _demand(self, node: int, request: bytes, deadline: float, held: float = 0.0) -> Response:
        response = await self._send(node, with_header(request, b"Revokd-Cluster: 1"), deadline, held)
        if response.status == 200:
            self.nodes.cluster.see()
        return response

    async def _send(self, node: int, request: bytes, deadline: float, held: float) -> Response:
        idle = self._take(node, time.monotonic() - _IDLE)
        while True:
            connection, response = idle or await self._connect_queued(node, deadline), Response()
            try:
                await connection.exchange(request, response, deadline, held)
            except BaseException as error:
                connection.close()
                if not idle or response.received or not isinstance(error, OSError) or isinstance(error, TimeoutError):
                    raise
                idle = None  # The node has closed the connection while it was idle.
            else:
                self._put_back(node, connection, response.reusable)
                return response

    async def _connect_queued(self, node: int, deadline: float) -> Connection:
        """Queues for up to half of the time, because a burst of TLS handshakes would make checks time out."""
        left = deadline - self.clock.now()
        if left <= _URGENT:
            return await self.connect(node, deadline)
        latest, done = self._opening[node], self.signal()
        ahead = latest[0] if len(latest) == _MAX_OPENING else None
        latest.append(done)  # A race of threads only lets one more connect.
        try:
            if ahead:
                await self.wait(ahead, left / 2)
            return await self.connect(node, deadline)
        finally:
            done.set()

    def _put_back(self, node: int, connection: Connection, reuse: bool) -> None:
        if reuse and not self._closed and len(self._idle[node]) < _MAX_IDLE:
            self._idle[node].append((connection, time.monotonic()))
        else:
            connection.close()

    def hang_up(self, node: int) -> None:
        """Closes the connection that has answered last. If another thread has taken it, that one will."""
        if connection := self._take(node, float("-inf")):
            connection.close()

    def drop(self, node: int) -> None:
        self._take(node, float("inf"))

    def close(self) -> None:
        self._closed = True
        for node in range(len(self._idle)):
            self.drop(node)

    def _take(self, node: int, used_after: float) -> Connection | None:
        """Returns an idle connection. Those that are too old are closed."""
        while True:
            try:
                connection, used = self._idle[node].pop()
            except IndexError:
                return None
            if used > used_after:
                return connection
            connection.close()
