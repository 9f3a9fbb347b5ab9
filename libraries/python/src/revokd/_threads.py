"""The driver for threads. It looks up sockets, events and sleep late, so that gevent's patches count."""

import socket
import threading
import time
from typing import Any

from ._http import Response
from ._nodes import Nodes
from ._steps import Driver, Post, Steps, T


class Threads(Driver[socket.socket]):
    def __init__(self, nodes: Nodes) -> None:
        super().__init__(len(nodes.addresses))
        self._nodes = nodes

    def signal(self) -> threading.Event:
        return threading.Event()

    def run(self, steps: Steps[T]) -> T:
        try:
            step = next(steps)
            while True:
                result: Any = None
                if isinstance(step, Post):
                    try:
                        result = self._post(step)
                    except OSError as error:
                        step = steps.throw(error)
                        continue
                elif step.flight:
                    step.flight.signal.wait(step.seconds)
                else:
                    time.sleep(step.seconds)
                step = steps.send(result)
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            steps.close()

    def _post(self, post: Post) -> Response:
        deadline = time.monotonic() + post.timeout
        idle = self.take(post.node)
        while True:
            connection = idle or self._connect(post.node, deadline)
            response = Response()
            try:
                # A timeout is set with a system call. The last one will do if it is a little shorter.
                left = _left(deadline)
                if not 0.95 * left < (connection.gettimeout() or 0) <= left:
                    connection.settimeout(0.98 * left)
                connection.sendall(post.request)
                while not response.feed(connection.recv(16384)):
                    connection.settimeout(_left(deadline))
            except BaseException as error:
                connection.close()
                if not idle or response.received or not isinstance(error, OSError) or isinstance(error, TimeoutError):
                    raise
                idle = None  # The node has closed the connection while it was idle.
            else:
                post.connection = connection
                return response

    def _connect(self, node: int, deadline: float) -> socket.socket:
        address, context = self._nodes.addresses[node], self._nodes.tls()
        connection = socket.create_connection((address.host, address.port), _left(deadline))
        try:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if context is None:
                return connection
            connection.settimeout(_left(deadline))
            return context.wrap_socket(connection, server_hostname=address.host)
        except BaseException:
            connection.close()
            raise


def _left(deadline: float) -> float:
    left = deadline - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left
