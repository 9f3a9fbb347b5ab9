"""The part of HTTP/1.1 that a node, or a proxy before it, speaks. http.client costs several times a Redis GET."""

import json
import re
from typing import Any

_MAX_BYTES = 4 << 20
_STATUS = re.compile(rb"HTTP/1\.[01] [0-9]{3}[ \r]")
# The head of a node's answer to /v1/sync is read in one step. Any other header takes the long way.
_OTHERS = rb"(?:(?:Cache-Control|Content-Type|Date|X-[A-Za-z-]+): [^\r]*\r\n)*"
_USUAL = re.compile(rb"HTTP/1\.1 200 OK\r\n%bContent-Length: ([0-9]{1,8})\r\n%b\r\n" % (_OTHERS, _OTHERS))
_SIZE = re.compile(rb"([0-9A-Fa-f]{1,8})(?:[ \t;].*)?")
_decode = json.JSONDecoder().decode


class Response:
    """An answer that is read piece by piece. One that breaks the protocol raises ConnectionError."""

    __slots__ = ("_buffer", "_chunks", "_head", "_length", "_lower", "body", "received", "reusable", "status")

    def __init__(self) -> None:
        self.status = 0
        self.body = b""
        self.received = 0
        self.reusable = False
        self._buffer = self._head = self._lower = b""
        self._length = -1  # of the body; -1: up to the end of the connection
        self._chunks: list[bytes] | None = None

    def header(self, name: bytes) -> bytes:
        """Returns the value of a header, whose name is given in small letters."""
        start = self._lower.find(b"\r\n%b:" % name)
        if start < 0:
            return b""
        start += len(name) + 3
        return self._head[start : self._head.find(b"\r\n", start)].strip()

    def json(self) -> dict[str, Any]:
        """Returns the body, or nothing if that is no JSON object."""
        try:
            value = _decode(self.body.decode())
        except (ValueError, RecursionError):
            return {}
        return value if isinstance(value, dict) else {}

    def feed(self, data: bytes) -> bool:
        """Takes the next bytes, or none at the end of the connection. Reports whether the answer is whole."""
        if not data:
            if not self.status or self._length >= 0 or self._chunks is not None:
                raise ConnectionError("the connection ended before the answer did")
            self.body, self.reusable = self._buffer, False
            return True
        self.received += len(data)
        if self.received > _MAX_BYTES:
            raise ConnectionError("the answer is too large")
        self._buffer += data
        if not self.status and (usual := _USUAL.match(self._buffer)):
            self.status, self.reusable, self._length = 200, True, int(usual[1])
            self._buffer = self._buffer[usual.end() :]
        elif not self.status and not self._read_head():
            return False
        if self._chunks is not None:
            return self._read_chunks(self._chunks)
        if not 0 <= self._length <= len(self._buffer):
            return False
        self.body = self._buffer[: self._length]
        self.reusable &= len(self._buffer) == self._length
        return True

    def _read_head(self) -> bool:
        while self.status < 200:
            self.status = 0
            if len(self._buffer) > 12 and not _STATUS.match(self._buffer):
                raise ConnectionError("the answer is not HTTP; is this a revokd node?")
            end = self._buffer.find(b"\r\n\r\n")
            if end < 0:
                return False
            if end < 12:
                raise ConnectionError("the answer has no status")
            self._head, self._buffer = self._buffer[: end + 2], self._buffer[end + 4 :]
            self.status = int(self._head[9:12])
        self._lower = lower = self._head.lower()
        self.reusable = lower.startswith(b"http/1.1") and b"close" not in self.header(b"connection").lower()
        if b"\r\ntransfer-encoding:" in lower:
            self._chunks = []
        elif length := self.header(b"content-length"):
            if not length.isdigit() or len(length) > 8:
                raise ConnectionError("the length of the answer is malformed")
            self._length = int(length)
        return True

    def _read_chunks(self, chunks: list[bytes]) -> bool:
        while (end := self._buffer.find(b"\r\n")) >= 0:
            match = _SIZE.fullmatch(self._buffer, 0, end)
            if not match:
                raise ConnectionError("a chunk of the answer is malformed")
            size = int(match[1], 16)
            if size == 0:
                last = self._buffer.find(b"\r\n\r\n", end)
                if last < 0:
                    return False
                self.body = b"".join(chunks)
                self.reusable &= len(self._buffer) == last + 4
                return True
            if len(self._buffer) < end + size + 4:
                return False
            chunks.append(self._buffer[end + 2 : end + 2 + size])
            self._buffer = self._buffer[end + size + 4 :]
        return False


def with_header(request: bytes, line: bytes) -> bytes:
    return request.replace(b"\r\n", b"\r\n%b\r\n" % line, 1)


def refusal(response: Response) -> str:
    """Says in words why an answer does not have the status 200."""
    if response.status == 404:
        return "status 404: name the address of a node's API"
    message = response.json().get("message")
    if not isinstance(message, str):
        message = response.body[:200].decode(errors="replace").strip()
    return f"status {response.status}: {message}"
