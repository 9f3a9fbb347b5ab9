"""The driver for the tasks of one asyncio loop."""

import asyncio
import contextlib
from typing import cast

from ._driver import Driver, left
from ._http import Response
from ._nodes import Nodes


class _Connection(asyncio.Protocol):
    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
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

    async def exchange(self, request: bytes, response: Response, deadline: float) -> None:
        if self._transport.is_closing():
            raise ConnectionError("the node has closed the connection")
        timer = self._loop.call_later(left(deadline), self.fail, TimeoutError)
        try:
            self._response, self._whole = response, self._loop.create_future()
            self._transport.write(request)
            await self._whole
        finally:
            timer.cancel()

    def close(self) -> None:
        self._transport.abort()


class Tasks(Driver):
    def __init__(self, nodes: Nodes, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(nodes)
        self._loop = loop

    def signal(self) -> asyncio.Event:
        return asyncio.Event()

    async def wait(self, signal: asyncio.Event, seconds: float) -> None:
        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(signal.wait(), seconds)

    async def connect(self, node: int, deadline: float) -> _Connection:
        address, seconds = self.nodes.addresses[node], left(deadline)
        opening = self._loop.create_connection(_Connection, address.host, address.port, ssl=self.nodes.tls())
        try:
            _, connection = await asyncio.wait_for(opening, seconds)
        except asyncio.TimeoutError:  # no OSError before Python 3.11
            raise TimeoutError from None
        return connection

    def close_soon(self) -> None:
        """Closes the driver from any thread."""
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self.close)
