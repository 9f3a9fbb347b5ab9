"""A check that the memory cannot answer."""

from . import _clock, _unchecked
from ._driver import Driver, Flight
from ._memory import NEVER, length
from ._outage import Retries
from ._process import Process
from ._protocol import MAX_AFTER, MAX_TOKENS, Answer, Key
from ._results import ACTIVE, OUTAGE, REVOKED, Unavailable, Verdict

_MAX_TOKEN = 64 << 10
_MAX_FLYING = 8  # Further checks gather, and share a call.
_MAX_PASSENGER = 4 << 10  # A shared call must stay below 1 MiB, also if JSON doubles every character.
_BOARDING = 0.02  # seconds for which they gather at most
_READY_POLL = 0.2  # seconds
_PAUSE = 0.05  # seconds before a check looks again for a quorum or for evidence
_ON_LOOP = 3.0  # seconds for which a blocking check on an event loop does so: just enough to find the nodes silent

_NO_JWT = Verdict("unknown", "malformed", "want a signed JWT with three parts; for an encrypted one, check its claims")
_TOO_LARGE = Verdict("unknown", "malformed", f"a token has at most {_MAX_TOKEN} bytes")
_BAD_AFTER = Verdict("unknown", "after", f"Revokd-After has at most {MAX_AFTER} characters, all of them ASCII")


def unfit(key: Key) -> Verdict | None:
    """Returns the verdict for a text that must not be sent. An opaque token, for example, is a whole secret."""
    if isinstance(key, str) and (key.count(".") != 1 or not key.isascii()):
        return _NO_JWT
    return _TOO_LARGE if length(key) > _MAX_TOKEN else None


async def check(process: Process, driver: Driver, key: Key, after: str, wait: bool) -> Verdict:
    _unchecked.note_check()
    verdict = unfit(key)
    if verdict is not None:
        return tell(process, verdict)
    if len(after) > MAX_AFTER or not after.isascii():
        return tell(process, _BAD_AFTER)
    settings, clock = process.settings, driver.clock
    end = clock.now() + (settings.given_timeout or settings.outage_window)
    patience = min(end, clock.now() + _ON_LOOP) if driver.blocks_loop() else end
    retries, seconds = Retries(process, driver, end), settings.timeout
    if process.nodes.single and not settings.follows and not process.evidence.holds():
        seconds *= 2  # This attempt alone must tell a slow node from a silent one.
    while True:
        deadline = end if settings.given_timeout else clock.now() + seconds
        verdict, settled = await _ask(process, driver, key, after, deadline, patience if wait else NEVER)
        if settled:
            again = wait and verdict.cause in OUTAGE and await retries.wait()
        else:
            seconds = 2 * settings.timeout  # A node is there, but may be too distant for handshakes in less.
            again = wait and await _pause(driver, patience)
        if not again:
            return tell(process, verdict)


async def ready(process: Process, driver: Driver, timeout: float) -> None:
    """Returns when a node has given a fresh answer. Raises Unavailable after the timeout."""
    if not timeout >= 0:  # also for NaN
        raise ValueError("timeout: out of range: want 0 or more seconds")
    deadline = driver.clock.now() + timeout
    while True:
        answer = await process.sync(driver, [], driver.clock.now() + process.settings.timeout)
        if answer and answer.fresh and not answer.behind:
            return
        left = deadline - driver.clock.now()
        if left <= 0:
            raise Unavailable(f"no node is ready: {process.last_error}")
        await driver.sleep(min(left, _READY_POLL))


def tell(process: Process, verdict: Verdict) -> Verdict:
    """Adapters hide the reason from the caller, so the developer gets it here."""
    if verdict.kind == "unknown" and verdict.cause != "unanswered":  # The failure of the nodes is logged already.
        process.warn(verdict.cause, str(verdict.error()))
    return verdict


async def _ask(
    process: Process, driver: Driver, key: Key, after: str, deadline: float, patience: float
) -> tuple[Verdict, bool]:
    """Returns a verdict, and whether it is settled: by a quorum, or by evidence of an outage within the patience."""
    watched = process.settings.follows and process.evidence.inquiring()  # Other calls will notice a recovery.
    if after:
        resting = _clock.now() < process.rest_until
        answer, seat = None if resting else await process.sync(driver, [key], deadline, after), 0
    elif watched and (remembered := process.recall_in_outage(key)) is not None:
        verdict, settled = _by_evidence(process, remembered)
        process.hits += settled
        return verdict, settled
    elif (remembered := await _recall(process, driver, key, deadline)) is not None:
        return remembered, True
    else:
        answer, seat = await _call(process, driver, key, deadline)
    verdict = answer.verdicts[seat] if answer else _unanswered(process)
    refusal = verdict is not ACTIVE and verdict.cause not in OUTAGE
    doubtful = verdict is REVOKED and process.evidence.inquiring()  # A slow node may have an unblock.
    if (answer and answer.quorum) or (refusal and not doubtful):
        return verdict, True

    while not process.evidence.holds():
        if not process.evidence.inquiring() or driver.clock.now() >= patience:
            return verdict if refusal else _unanswered(process), False
        await _pause(driver, patience)
    # Nodes that are not ready give no lease either. A stated max_lag counts from their answers.
    unanswered = answer is None or (verdict.cause in OUTAGE and process.settings.max_lag is None)
    remembered = process.recall_in_outage(key) if unanswered and not after else None
    return _by_evidence(process, verdict if remembered is None else remembered)


def _by_evidence(process: Process, verdict: Verdict) -> tuple[Verdict, bool]:
    early = verdict is ACTIVE and process.evidence.is_early()
    return (_unanswered(process), False) if early else (verdict, True)


async def _pause(driver: Driver, end: float) -> bool:
    """Reports whether time is left afterwards."""
    await driver.sleep(min(_PAUSE, end - driver.clock.now()))
    return driver.clock.now() < end


async def _recall(process: Process, driver: Driver, key: Key, deadline: float) -> Verdict | None:
    """Returns a remembered verdict that needs no call of its own."""
    # A call that is under way was sent before this check began. So its answer counts only by way of the memory.
    flight = driver.flights.get(key)
    if flight and flight is not driver.boarding and process.recalls():
        await _wait(process, driver, flight, deadline - driver.clock.now())
        return process.recall(key)
    return None


async def _call(process: Process, driver: Driver, key: Key, deadline: float) -> tuple[Answer | None, int]:
    """Makes a call, or joins one that has not been sent. Returns the answer, and the index of the token in it."""
    while _clock.now() >= process.rest_until and driver.clock.now() < deadline:
        with process.lock:
            flight = driver.boarding
            if flight and len(flight.keys) < MAX_TOKENS and length(key) <= _MAX_PASSENGER:
                seat = len(flight.keys)
                flight.keys.append(key)
            else:
                flight, seat = Flight(key), 0
                if len(driver.flying) >= _MAX_FLYING:
                    driver.boarding = flight
            driver.flights[key] = flight
        if seat:
            await _wait(process, driver, flight, deadline - driver.clock.now())
        else:
            await _fly(process, driver, flight, deadline)
        if flight.answer or not seat:
            return flight.answer, seat
    return None, 0


async def _fly(process: Process, driver: Driver, flight: Flight, deadline: float) -> None:
    try:
        if driver.boarding is flight:
            for latest in driver.flying[-1:]:
                await _wait(process, driver, latest, _BOARDING)
        with process.lock:
            if driver.boarding is flight:
                driver.boarding = None
            driver.flying.append(flight)
        flight.answer = await process.sync(driver, flight.keys, deadline)
    finally:
        with process.lock:
            if driver.boarding is flight:
                driver.boarding = None
            if flight in driver.flying:
                driver.flying.remove(flight)
            for key in flight.keys:
                if driver.flights.get(key) is flight:
                    del driver.flights[key]
            flight.done = True
        if flight.signal:
            flight.signal.set()


async def _wait(process: Process, driver: Driver, flight: Flight, seconds: float) -> None:
    with process.lock:
        if flight.done:
            return
        flight.signal = flight.signal or driver.signal()
    await driver.wait(flight.signal, max(seconds, 0))


def _unanswered(process: Process) -> Verdict:
    return Verdict("unknown", "unanswered", process.last_error or "timed out", process.outage.permanent)
