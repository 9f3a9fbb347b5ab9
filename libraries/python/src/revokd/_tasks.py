"""The driver for the tasks of one asyncio loop."""

import asyncio
import contextlib
import contextvars
import ipaddress
import socket
import threading
import time
from collections.abc import Callable, Coroutine
from types import BuiltinFunctionType
from typing import Any, cast

from ._driver import Driver
from ._http import Response
from ._nodes import Nodes
from ._results import Receipt, log
from ._running import SLICE, RunningClock, gives_up

_MAX_SHIELDED = 4096  # writes of a loop. Further ones end with their callers.


class _Alarm:
    """Calls back in the running loop at a deadline of the running clock, which it reads in every step."""

    def __init__(self, clock: RunningClock, deadline: float, ring: Callable[[], object], step: float = SLICE) -> None:
        self._loop, self._clock, self._deadline, self._ring = asyncio.get_running_loop(), clock, deadline, ring
        self._timer: asyncio.TimerHandle | threading.Timer | None = None
        self._step = step
        self._set(clock.now())

    def cancel(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = None

    def _set(self, now: float) -> None:
        seconds = min(self._deadline - now, self._step)
        if isinstance(time.monotonic, BuiltinFunctionType):
            self._timer = self._loop.call_later(seconds, self._tick)
        else:  # freezegun has stopped the loop's clock, and its timers with it.
            self._timer = threading.Timer(seconds, contextvars.copy_context().run, [self._wake, now + seconds])
            self._timer.daemon = True
            self._timer.start()

    def _wake(self, reached: float) -> None:
        self._clock.reach(reached)
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self._tick)

    def _tick(self) -> None:
        if self._timer is None:
            return
        now = self._clock.now()
        if now < self._deadline and not gives_up():
            self._set(now)
        else:
            self._ring()


class _Connection(asyncio.Protocol):
    def __init__(self, clock: RunningClock) -> None:
        self._loop, self._clock = asyncio.get_running_loop(), clock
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

    async def exchange(self, request: bytes, response: Response, deadline: float, held: float) -> None:
        if self._transport.is_closing():
            raise ConnectionError("the node has closed the connection")
        alarm = _Alarm(self._clock, deadline, lambda: self.fail(TimeoutError))
        try:
            self._response, self._whole = response, self._loop.create_future()
            self._transport.write(request)
            await self._whole
        finally:
            alarm.cancel()

    def close(self) -> None:
        self._transport.abort()


class Tasks(Driver):
    def __init__(self, nodes: Nodes, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(nodes)
        self._loop = loop
        self._shielded = 0

    async def shield(self, write: Coroutine[Any, Any, Receipt], method: str) -> Receipt:
        task = self._loop.create_task(write)
        self._shielded += 1
        self.writing.add(task)  # at once, for close. It also keeps the task alive.
        if method == "Block":
            self.blocks.add(task)
        task.add_done_callback(self._ended)
        return await (asyncio.shield(task) if self._shielded <= _MAX_SHIELDED else task)

    def _ended(self, task: asyncio.Task[Receipt]) -> None:
        """The write has logged any other failure itself."""
        self._shielded -= 1
        self.writing.discard(task)
        self.blocks.discard(task)
        if task.cancelled():
            log.error("a write was cancelled, so its tokens may still be accepted: await aio.close() at shutdown")
        else:
            task.exception()  # or asyncio would log it again

    def signal(self) -> asyncio.Event:
        return asyncio.Event()

    async def wait(self, signal: asyncio.Event, seconds: float, step: float = SLICE) -> None:
        await self._run_until(self._loop.create_task(signal.wait()), self.clock.now() + seconds, step)

    async def connect(self, node: int, deadline: float) -> _Connection:
        opening = self._loop.create_task(self._open(node))
        try:
            await self._run_until(opening, deadline)
        except asyncio.CancelledError:
            if opening.done() and not opening.cancelled() and opening.exception() is None:
                opening.result().close()
            raise
        if opening.cancelled():
            raise TimeoutError
        return opening.result()

    async def _open(self, node: int) -> _Connection:
        """Takes three steps, because uvloop logs errors if one call that takes them all is cancelled between two."""
        address, context, connection = self.nodes.addresses[node], self.nodes.tls(), _Connection(self.clock)
        plain = await self._dial(await self._resolve(address.host, address.port), address.port, connection)
        if context:
            try:
                secure = await self._loop.start_tls(plain, connection, context, server_hostname=address.host)
            except BaseException:
                plain.abort()
                raise
            if secure is None:
                raise ConnectionError("the node has closed the connection")
            connection.connection_made(secure)
        return connection

    async def _resolve(self, host: str, port: int) -> list[str]:
        with contextlib.suppress(ValueError):  # asyncio would queue for a thread even with an address.
            return [str(ipaddress.ip_address(host))]
        return [str(found[4][0]) for found in await self._loop.getaddrinfo(host, port, type=socket.SOCK_STREAM)]

    async def _dial(self, hosts: list[str], port: int, connection: _Connection) -> asyncio.Transport:
        errors = []
        for host in hosts:
            try:
                return (await self._loop.create_connection(lambda: connection, host, port))[0]
            except OSError as error:
                errors.append(error)
        raise errors[0] if len(errors) == 1 else OSError(", ".join(map(str, errors)))

    async def _run_until(self, task: asyncio.Task[Any], deadline: float, step: float = SLICE) -> None:
        """Waits for a task, and cancels it at the deadline."""
        alarm = _Alarm(self.clock, deadline, task.cancel, step)
        try:
            await asyncio.wait([task])
        finally:
            alarm.cancel()
            task.cancel()

    def close_soon(self) -> None:
        """Closes the driver from any thread."""
        with contextlib.suppress(RuntimeError):  # The loop has ended.
            self._loop.call_soon_threadsafe(self.close)
