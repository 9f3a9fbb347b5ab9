"""The driver for threads. It looks up sockets and events late, so that gevent's patches count."""

import socket
import threading
from collections.abc import Coroutine
from typing import Any, TypeVar

from ._driver import Driver, left
from ._http import Response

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
    def __init__(self, opened: socket.socket) -> None:
        self._socket = opened

    async def exchange(self, request: bytes, response: Response, deadline: float) -> None:
        opened, seconds = self._socket, left(deadline)
        # A timeout is set with a system call. The last one will do if it is a little shorter.
        if not 0.95 * seconds < (opened.gettimeout() or 0) <= seconds:
            opened.settimeout(0.98 * seconds)
        opened.sendall(request)
        while not response.feed(opened.recv(16384)):
            opened.settimeout(left(deadline))

    def close(self) -> None:
        self._socket.close()


class Threads(Driver):
    def signal(self) -> threading.Event:
        return threading.Event()

    async def wait(self, signal: threading.Event, seconds: float) -> None:
        signal.wait(seconds)

    async def connect(self, node: int, deadline: float) -> _Connection:
        address, context = self.nodes.addresses[node], self.nodes.tls()
        opened = socket.create_connection((address.host, address.port), left(deadline))
        try:
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if context is None:
                return _Connection(opened)
            opened.settimeout(left(deadline))
            return _Connection(context.wrap_socket(opened, server_hostname=address.host))
        except BaseException:
            opened.close()
            raise
