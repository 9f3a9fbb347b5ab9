"""Which failures of a call are permanent, and since when all calls have failed."""

from . import _clock
from ._http import Response, refusal
from ._memory import NEVER

_IDLE = 60.0  # seconds without a failure after which the node may have been back unnoticed


class _Unauthorized(ConnectionError):
    """A node does not accept the credential."""


def failure(response: Response, text: str = "") -> ConnectionError:
    """Returns the error for a status other than 200."""
    return (_Unauthorized if response.status in (401, 403) else ConnectionError)(text or refusal(response))


def is_permanent(error: OSError) -> bool:
    # Naming SSLCertVerificationError would import ssl before gevent has patched it.
    return isinstance(error, _Unauthorized) or hasattr(error, "verify_code")


class Outage:
    """The one window of a process, so that calls fail at once in a long outage."""

    def __init__(self, window: float) -> None:
        self.window = self._young = window  # seconds. With a window of 0, no call waits or retries.
        self.began: float | None = None
        self.permanent = False  # Every address has refused the credential, or shown a wrong certificate.
        self.waiting = 0
        self._latest = NEVER

    def fail(self, permanent: bool) -> None:
        """Notes that a call has failed at all addresses."""
        now = _clock.now()
        if self.began is None or now - self._latest > _IDLE:
            self.began = now
        self._latest, self.permanent = now, permanent

    def end(self) -> None:
        self.began, self.permanent = None, False

    def worth_waiting(self) -> bool:
        began = self.began
        return not self.permanent and (0 if began is None else _clock.now() - began) < self.window

    def is_old(self) -> bool:
        began, now = self.began, _clock.now()
        return began is not None and not self.permanent and now - began >= self._young and now - self._latest <= _IDLE
