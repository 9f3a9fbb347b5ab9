"""The settings, and what a process needs to reach the nodes."""

import os
from dataclasses import dataclass
from typing import TYPE_CHECKING

from . import _clock, _url
from ._cluster import Cluster
from ._results import log

if TYPE_CHECKING:
    import ssl

File = str | os.PathLike[str]

LAG = 2.5  # seconds

_REREAD = 5.0  # seconds until a new token in the URL's file counts
_SEARCH = 2.0  # seconds between searches for a node that is not lagging
_TIMEOUT = 1.0  # seconds for one attempt of a check, by default
_RESTART = 5.0  # seconds for which an outage may be a restart
_CLOCK_LIFE = 60.0  # seconds for which a node's time is extrapolated
_LANES = 4  # how often a call may try the only address of a cluster


@dataclass(frozen=True, slots=True)
class Settings:
    url: _url.URL
    ca_file: File | None
    cert_file: File | None
    key_file: File | None
    max_lag: float | None
    outage_grace: float
    memory: int
    given_timeout: float | None
    follow: bool
    filter: bool | None = None

    def __post_init__(self) -> None:
        for name, most in (("max_lag", 300), ("outage_grace", 86400), ("timeout", 300)):
            if not 0 <= (getattr(self, name) or 0) <= most:
                raise ValueError(f"{name}: out of range: 0 to {most} seconds")
        if self.timeout == 0:
            raise ValueError("timeout: out of range: a node needs some time to answer")
        if self.memory < 0:
            raise ValueError("memory: out of range: want a number of bytes")
        if self.filter not in (True, False, None):  # The text "false" from an environment must not turn it on.
            raise ValueError("filter: malformed: want True, False or None")
        if not self.url.tls and (self.ca_file or self.cert_file):
            raise ValueError("conflict: http has no TLS, so it takes no ca_file and no cert_file")
        if self.key_file and not self.cert_file:
            raise ValueError("key_file: only with cert_file")

    @property
    def timeout(self) -> float:
        """The time for one attempt of a check."""
        return _TIMEOUT if self.given_timeout is None else self.given_timeout

    @property
    def lag(self) -> float:
        """For how long the latest news from the nodes is taken for their state."""
        return LAG if self.max_lag is None else self.max_lag

    @property
    def follows(self) -> bool:
        return self.follow and self.max_lag != 0

    @property
    def outage_window(self) -> float:
        return max(self.timeout, _RESTART)


class Nodes:
    """The addresses, which are known by their index, and the credentials.

    The only address of a cluster may be a load balancer. It then counts as several, each with connections of its own.
    """

    def __init__(self, settings: Settings, cluster: Cluster) -> None:
        self.single = len(settings.url.addresses) == 1
        self.addresses = settings.url.addresses * (_LANES if self.single else 1)
        self.clustered = False  # A node has said that it has peers, and no call has failed for good since.
        self.cluster = cluster
        self.current = 0
        self._settings = settings
        self._context: ssl.SSLContext | None = None
        self._heads = self._make_heads(settings.url.token)
        self._clocks: dict[int, tuple[int, float]] = {}  # each node's time, and when that arrived
        self._read_at = self._searched_at = float("-inf")

    def tour(self) -> list[int]:
        """Returns all nodes, beginning with the one in use."""
        if self.single and not self.clustered:
            return [self.current]
        return [*range(self.current, len(self.addresses)), *range(self.current)]

    def leave(self, node: int) -> None:
        """Turns to the next node, unless another call has done so."""
        if self.current == node and (self.clustered or not self.single):
            self.current = (node + 1) % len(self.addresses)

    def begin_search(self) -> bool:
        """Reports whether this call may look for a healthier node. Silent nodes must not delay every call."""
        now = _clock.now()
        if now - self._searched_at < _SEARCH:
            return False
        self._searched_at = now
        return True

    def note_time(self, node: int, ms: int) -> None:
        if ms:
            self._clocks[node] = ms, _clock.least()

    def deadline(self, node: int, seconds: float) -> int:
        """Returns the node's Unix milliseconds in so many seconds, or 0 if unknown. It errs on the early side."""
        ms, arrived = self._clocks.get(node, (0, float("-inf")))
        age = _clock.least() - arrived
        return ms + int((age + seconds) * 1000) if 0 <= age < _CLOCK_LIFE else 0

    def request(self, node: int, path: bytes, body: bytes, timeout: float = 0) -> bytes:
        """Returns the text of a request. A timeout tells the node how long the caller waits."""
        file = self._settings.url.file
        if file and (now := _clock.now()) > self._read_at + _REREAD:
            self._read_at = now
            try:
                token = _url.read(file).token
                # The addresses are still those of the start.
                if self._settings.url.tls or all(address.is_loopback() for address in self.addresses):
                    self._heads = self._make_heads(token)
            except (OSError, ValueError) as error:
                log.warning("%s cannot be read, so the earlier token stays in use: %s", file, error)
        head = self._heads[node] + (b"Connect-Timeout-Ms: %d\r\n" % int(timeout * 1000) if timeout else b"")
        return b"POST %b HTTP/1.1\r\n%bContent-Length: %d\r\n\r\n%b" % (path, head, len(body), body)

    def tls(self) -> "ssl.SSLContext | None":
        settings = self._settings
        if settings.url.tls and self._context is None:
            import ssl  # late, because gevent must patch the module first

            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            if settings.ca_file:
                context.load_verify_locations(settings.ca_file)
            elif settings.url.authorities:
                context.load_verify_locations(cadata=settings.url.authorities)
            else:
                context.load_default_certs()
            if settings.cert_file:
                context.load_cert_chain(settings.cert_file, settings.key_file)
            self._context = context
        return self._context

    def _make_heads(self, token: str) -> list[bytes]:
        rest = "Content-Type: application/json\r\n" + (f"Authorization: Bearer {token}\r\n" if token else "")
        return [f"Host: {address}\r\n{rest}".encode() for address in self.addresses]
