"""The driver for the tasks of one asyncio loop."""

import asyncio
import contextlib
from typing import Any, cast

from ._http import Response
from ._nodes import Nodes
from ._steps import Driver, Post, Steps, T


class _Connection(asyncio.Protocol):
    def __init__(self) -> None:
        self._transport: asyncio.Transport
        self._response = Response()
        self._whole: asyncio.Future[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        if self._whole is None or self._whole.done():
            self.close()  # Nothing was asked, so these bytes must not pass for the next answer.
            return
        try:
            if self._response.feed(data):
                self._whole.set_result(None)
        except ConnectionError as error:
            self.fail(error)

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None:
            self.data_received(b"")
        else:
            self.fail(exc if isinstance(exc, OSError) else ConnectionError(exc))

    def fail(self, error: OSError | type[OSError]) -> None:
        if self._whole and not self._whole.done():
            self._whole.set_exception(error)

    def send(self, request: bytes, response: Response, whole: "asyncio.Future[None]") -> None:
        if self._transport.is_closing():
            raise ConnectionError("the node has closed the connection")
        self._response, self._whole = response, whole
        self._transport.write(request)

    def close(self) -> None:
        self._transport.abort()


class Tasks(Driver[_Connection]):
    def __init__(self, nodes: Nodes, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(len(nodes.addresses))
        self._nodes = nodes
        self._loop = loop

    def signal(self) -> asyncio.Event:
        return asyncio.Event()

    def close_soon(self) -> None:
        """Closes the driver from any thread."""
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self.close)

    async def run(self, steps: Steps[T]) -> T:
        try:
            step = next(steps)
            while True:
                result: Any = None
                if isinstance(step, Post):
                    try:
                        result = await self._post(step)
                    except OSError as error:
                        step = steps.throw(error)
                        continue
                elif step.flight:
                    with contextlib.suppress(asyncio.TimeoutError):
                        await asyncio.wait_for(step.flight.signal.wait(), step.seconds)
                else:
                    await asyncio.sleep(step.seconds)
                step = steps.send(result)
        except StopIteration as end:
            value: T = end.value
            return value
        finally:
            steps.close()

    async def _post(self, post: Post) -> Response:
        loop = self._loop
        deadline = loop.time() + post.timeout
        idle = self.take(post.node)
        while True:
            connection = idle or await self._connect(post.node, deadline)
            response, whole = Response(), loop.create_future()
            timer = loop.call_at(deadline, connection.fail, TimeoutError)
            try:
                connection.send(post.request, response, whole)
                await whole
            except BaseException as error:
                connection.close()
                if not idle or response.received or not isinstance(error, OSError) or isinstance(error, TimeoutError):
                    raise
                idle = None  # The node has closed the connection while it was idle.
            else:
                post.connection = connection
                return response
            finally:
                timer.cancel()

    async def _connect(self, node: int, deadline: float) -> _Connection:
        address = self._nodes.addresses[node]
        opening = self._loop.create_connection(_Connection, address.host, address.port, ssl=self._nodes.tls())
        try:
            _, connection = await asyncio.wait_for(opening, deadline - self._loop.time())
        except asyncio.TimeoutError:  # no OSError before Python 3.11
            raise TimeoutError from None
        return connection
