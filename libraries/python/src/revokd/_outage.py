"""Calls wait while an outage is young, so that a restart of the only node fails none. See docs/contributing/sync.md."""

import math
from itertools import islice

from ._driver import Driver
from ._memory import NEVER
from ._process import Process

_PROBE = 0.1  # seconds between probes
_POLLERS = 2  # While one of them probes a silent node, the other watches the outage and keeps the clock running.
_MAX_WAITING = 1024
_MAX_RETRIES = 3  # A call can fail although probes succeed, for example for lack of a quorum.


class Retries:
    """The retries of one call. The deadline is a time of the driver's clock."""

    def __init__(self, process: Process, driver: Driver, deadline: float) -> None:
        self._process, self._driver, self.deadline = process, driver, deadline
        self._left = _MAX_RETRIES

    async def wait(self) -> bool:
        """Waits for the end of a young outage. Reports whether the call should be made again."""
        process, outage = self._process, self._process.outage
        with process.lock:
            if not self._left or outage.waiting >= _MAX_WAITING or self._driver.blocks_loop():
                return False
            self._left -= 1
            outage.waiting += 1
        try:
            while outage.worth_waiting() and self._driver.clock.now() < self.deadline:
                if outage.began is None:
                    process.rest_until = NEVER
                    return True
                await self._pause()
            return False
        finally:
            self._leave()

    def _leave(self) -> None:
        """Wakes the calls that poll from now on, or all if the wait is over."""
        outage, waiters = self._process.outage, self._driver.waiters
        over = outage.began is None or not outage.worth_waiting()
        with self._process.lock:
            outage.waiting -= 1
            waiters.pop(self, None)
            signals = list(islice(waiters.values(), None if over else _POLLERS))
            if over:
                waiters.clear()
        for signal in signals:
            signal.set()

    async def _pause(self) -> None:
        """Only the oldest calls poll, because a thousand that did would occupy the interpreter."""
        driver = self._driver
        signal = driver.signal()
        with self._process.lock:
            driver.waiters[self] = signal
            polls = self in islice(driver.waiters, _POLLERS)
        if polls:
            await self._poll()
        else:
            await driver.wait(signal, self.deadline - driver.clock.now(), step=math.inf)

    async def _poll(self) -> None:
        """One waiting call probes for all of its driver."""
        process, driver = self._process, self._driver
        probes = driver.probing.acquire(blocking=False)
        try:
            await driver.sleep(min(_PROBE, self.deadline - driver.clock.now()))
            now = driver.clock.now()
            if probes and now < self.deadline:
                await process.sync(driver, [], min(now + process.settings.timeout, self.deadline))
        finally:
            if probes:
                driver.probing.release()
