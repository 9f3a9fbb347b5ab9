"""Without a lease, memory counts only while there is evidence of an outage. See docs/contributing/sync.md."""

import contextlib
import errno
import threading
import time
from collections.abc import Callable
from os import getpid
from typing import Literal, NamedTuple

from . import _clock, _hosts
from ._memory import NEVER
from ._nodes import Nodes
from ._protocol import Answer
from ._running import SLICE, RunningClock

SILENT = 1.0  # seconds that one attempt must have had
IN_VAIN = 2.0  # seconds of asking before silence counts, because a process that wakes up needs new handshakes
_STILL = 1.0  # seconds without running or asking, after which the nodes may have come back unnoticed
_WANTED = 10.0  # seconds for which an inquiry goes on after the latest call that has needed it
_WANING = 0.4  # seconds by which a lease must have become shorter. A node renews its own every 0.25 s.
_TIMELY = 1.3  # seconds. A poll that has taken longer says more about this process than about the lease.
_STARVED = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS)  # These say nothing about a node.

_Finding = Literal["failed", "silent", "no_quorum"]


class Attempt(NamedTuple):
    """The beginning of a request."""

    node: int
    held: float  # seconds for which the node may hold it
    turn: int
    sent: float
    clock: RunningClock
    began: float  # by that clock


class Evidence:
    """What each address has shown since the last sign of a quorum.

    The attempts of a check may be too short to show anything. So an inquiry asks all addresses in the background.
    """

    def __init__(self, nodes: Nodes, probe: Callable[[int], None]) -> None:
        self._nodes, self._probe = nodes, probe
        self._lock = threading.Lock()
        self._findings: dict[int, _Finding] = {}
        self._in_vain = [0.0 for _ in nodes.addresses]  # seconds in which the process ran
        self._asked = NEVER  # when it was last seen running and asking
        self._awake = self._seen = NEVER  # the beginning and the end of its latest attempts without a gap
        self._turn, self._ended = 0, NEVER  # how often the evidence has ended, and when last
        self._usual = 0.0  # the most that a lease had left when it arrived, since one last waned
        self._wanes_until = NEVER  # Until then, a quorum may be only the rest of a lease that the nodes cannot renew.
        self._wanted_until = NEVER
        self._full_lease = NEVER, ""  # when a limited lease would have ended without its limit, and its granter's run
        self._running = False
        self._pid: int | None = getpid()  # gevent's threads live on in a forked child.

    def holds(self) -> bool:
        """Reports whether there is evidence of an outage."""
        with self._lock:
            current = _clock.now() - self._asked <= _STILL
            return current and all(node in self._findings for node in self._nodes.tour())

    def is_early(self) -> bool:
        """With a limited lease, writes return sooner. A fault that a full one would have outlasted must hide none."""
        return _clock.now() < self._full_lease[0]

    def note_lease(self, answer: Answer, sent: float) -> None:
        """Takes the answer to a poll for a lease. A node that recalls it or stops names no limit."""
        if answer.limit:
            self._full_lease = max(self._full_lease, (sent + answer.full_lease, answer.run))
        elif answer.lease or answer.run == self._full_lease[1]:
            self._full_lease = NEVER, ""

    def some_node_answers(self) -> bool:
        with self._lock:
            return "no_quorum" in self._findings.values()

    def end(self) -> None:
        with self._lock:
            self._clear_locked()
            self._turn, self._ended = self._turn + 1, _clock.now()
            self._wanted_until = self._wanes_until = NEVER

    def close(self) -> None:
        self._pid = None

    def begin(self, node: int, held: float, clock: RunningClock) -> Attempt:
        return Attempt(node, held, self._turn, _clock.now(), clock, clock.now())

    def answered(self, attempt: Attempt, answer: Answer) -> None:
        self._note_awake(attempt)
        if not (answer.quorum or answer.behind):
            self._note(attempt, "no_quorum")
            return
        now = _clock.now()
        took = now - attempt.sent
        tells = answer.cluster and answer.full_lease > 0 and took <= _TIMELY  # A sidecar's leases vary too much.
        renewed = tells and attempt.sent + answer.full_lease > self._wanes_until
        with self._lock:
            news = now >= self._wanes_until or attempt.node in self._findings
            self._in_vain[attempt.node] = 0.0  # also while a lease wanes: one slow probe must not make it silent
        if answer.behind or renewed or news:
            self.end()
            if tells:
                self._take_lease(answer.full_lease - took)

    def _take_lease(self, left: float) -> None:
        """A lease that wanes begins an inquiry, so that there can be evidence by its end."""
        with self._lock:
            if left >= self._usual - _WANING:
                self._usual = max(self._usual, left)
                return
            self._asked = _clock.now()
            # The time that the lease has lost was spent in vain, as far as the process ran.
            lost = min(self._usual - left, self._asked - self._awake, IN_VAIN - SILENT)
            self._in_vain = [lost] * len(self._in_vain)
            self._usual, self._wanes_until = left, self._asked + left + _WANING
        self.inquire()

    def _note_awake(self, attempt: Attempt) -> None:
        ran = max(attempt.clock.now() - attempt.began, _TIMELY - _STILL)  # A poll that is held has no slices.
        with self._lock:
            now = _clock.now()
            if now - attempt.sent - ran > _STILL:
                self._awake = now
            elif attempt.sent - self._seen > _STILL:
                self._awake = attempt.sent
            else:
                self._awake = min(self._awake, attempt.sent)
            self._seen = now

    def failed(self, attempt: Attempt, error: OSError) -> None:
        self._note_awake(attempt)
        if error.errno not in _STARVED:
            self._note(attempt, "silent" if isinstance(error, TimeoutError) else "failed")

    def _note(self, attempt: Attempt, finding: _Finding) -> None:
        ran = round(attempt.clock.now() - attempt.began, 2)  # A timer may fire a little early.
        with self._lock:
            now = _clock.now()
            stood_still, overtaken = now - attempt.sent - ran > _STILL, attempt.turn != self._turn
            if stood_still or (overtaken and finding != "silent"):
                return
            self._note_asking_locked(attempt.sent, now)
            if finding != "silent":
                self._findings[attempt.node] = finding
                return
            ran = min(ran, now - self._ended) if overtaken else ran
            # A process that polls is in touch, and must know of an outage by the end of its lease.
            if attempt.held:
                self._in_vain = [max(seconds, ran) for seconds in self._in_vain]
            elif ran >= IN_VAIN:  # After a shorter one, the next attempt begins anew and needs the whole time.
                self._in_vain[attempt.node] = ran
            self._note_silence_locked(attempt.node, ran - attempt.held)

    def _note_silence_locked(self, node: int, seconds: float) -> None:
        if seconds >= SILENT and self._in_vain[node] >= IN_VAIN:
            self._findings[node] = "silent"

    def _note_asking_locked(self, since: float, now: float) -> None:
        if since - self._asked > _STILL:
            self._clear_locked()
        self._asked = now

    def _clear_locked(self) -> None:
        self._findings, self._in_vain = {}, [0.0] * len(self._in_vain)

    def inquiring(self) -> bool:
        return self._running and self._pid == getpid() and _clock.now() < self._wanted_until

    def inquire(self) -> None:
        """Has all addresses asked, until one has a quorum or nobody needs to know."""
        with self._lock:
            self._wanted_until = _clock.now() + _WANTED
            if not self._running and not _hosts.before_uwsgi_forks():
                self._running = _start(self._inquire) is not None

    def _inquire(self) -> None:
        """Watches the probes from outside, because neither a lookup of a name nor a connect has slices."""
        clock = RunningClock()
        probes: dict[int, tuple[threading.Thread, float]] = {}  # each with its beginning
        while True:
            before = clock.now()
            if self.inquiring():
                self._start_probes(probes, before)
            time.sleep(SLICE / 2)
            clock.reach(before + SLICE / 2)
            now = clock.now()
            waiting = {node: began for node, (thread, began) in probes.items() if thread.is_alive()}
            with self._lock:
                if self.inquiring():
                    self._note_asking_locked(_clock.now(), _clock.now())
                    self._in_vain = [seconds + now - before for seconds in self._in_vain]
                    for node, began in waiting.items():
                        self._note_silence_locked(node, now - began)
                elif not waiting:  # Otherwise the threads of many inquiries could pile up.
                    self._running = False
                    return

    def _start_probes(self, probes: dict[int, tuple[threading.Thread, float]], now: float) -> None:
        tour = self._nodes.tour()
        if self._nodes.single and self.holds():
            del tour[1:]  # An outage must not multiply the connections.
        for node in tour:
            thread, began = probes.get(node, (None, NEVER))
            due = now - began >= SILENT and not (thread and thread.is_alive())
            if due and (thread := _start(self._probe, node)):
                probes[node] = thread, now


def _start(target: Callable[..., None], *args: object) -> threading.Thread | None:
    with contextlib.suppress(RuntimeError):  # The process has no room for a thread, or is about to end.
        thread = threading.Thread(target=target, args=args, name="revokd", daemon=True)
        thread.start()
        return thread
    return None
