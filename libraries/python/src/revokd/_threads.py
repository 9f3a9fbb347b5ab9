"""The driver for threads. It looks up sockets and events late, so that gevent's patches count."""

import socket
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from ._driver import Driver
from ._http import Response
from ._running import SLICE, RunningClock

T = TypeVar("T")


def run(work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine whose driver is Threads. That driver blocks and never suspends, so one step is enough."""
    try:
        work.send(None)
    except StopIteration as end:
        value: T = end.value
        return value
    raise RuntimeError("a blocking call has waited for a loop")


class _Connection:
    def __init__(self, opened: socket.socket, clock: RunningClock) -> None:
        self._socket, self._clock = opened, clock

    async def exchange(self, request: bytes, response: Response, deadline: float, held: float) -> None:
        # Slices would be most of an idle process's work, and a stall while the node holds a poll does no harm.
        first = max(held, SLICE)
        while request:
            request = request[self.patiently(deadline, first, self._socket.send, request) :]
        while not response.feed(self.patiently(deadline, first, self._socket.recv, 16384)):
            first = SLICE

    def patiently(self, deadline: float, step: float, operation: Callable[..., T], *args: object) -> T:
        """Repeats an operation of the socket in slices of time, until it succeeds or the deadline has come.

        step is the length of the first slice.
        """
        while True:
            left = self._clock.left(deadline)
            seconds = min(left, step)
            if self._socket.gettimeout() != seconds:  # Setting it takes a system call.
                self._socket.settimeout(seconds)
            try:
                return operation(*args)
            except TimeoutError as error:
                if error.errno:  # The kernel has given up on the connection.
                    raise
                self._clock.reach(deadline - left + seconds)
                step = SLICE

    def close(self) -> None:
        self._socket.close()


class Threads(Driver):
    def blocks_loop(self) -> bool:
        try:  # An import of asyncio would import ssl before gevent has patched it.
            return sys.modules["asyncio"].get_running_loop() is not None
        except (KeyError, AttributeError, RuntimeError):
            return False

    def signal(self) -> threading.Event:
        return threading.Event()

    async def wait(self, signal: threading.Event, seconds: float, step: float = SLICE) -> None:
        now = self.clock.now()
        deadline = now + seconds
        # In gevent, a wait for an event that is already set has no timeout, and can miss its wake-up.
        while now < deadline and not signal.is_set():
            woken = signal.wait(min(deadline - now, step))
            if woken:
                return
            self.clock.reach(min(deadline, now + SLICE))
            now = self.clock.now()

    async def connect(self, node: int, deadline: float) -> _Connection:
        address, context = self.nodes.addresses[node], self.nodes.tls()
        seconds = self.clock.left(deadline)
        try:  # The kernel connects during a stall too, so this needs no slices.
            opened = socket.create_connection((address.host, address.port), seconds)
        except TimeoutError:
            self.clock.reach(deadline)
            raise
        try:
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if context is None:
                return _Connection(opened, self.clock)
            opened = context.wrap_socket(opened, server_hostname=address.host, do_handshake_on_connect=False)
            connection = _Connection(opened, self.clock)
            connection.patiently(deadline, SLICE, opened.do_handshake)
            return connection
        except BaseException:
            opened.close()
            raise
