"""REVOKD_URL, as "revokd url --help" describes it. The text is a secret, so no error quotes it."""

import base64
import codecs
import ipaddress
import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import unquote

_VARIABLES = ("REVOKD_URL", "REVOKD_URL_FILE")
_MAX_BYTES = 32 << 10
_MAX_ADDRESSES = 64
_ADDRESS = re.compile(r"(?:\[([0-9A-Fa-f:.]+)\]|([A-Za-z0-9_][A-Za-z0-9._-]{0,252}))(?::([0-9]{1,5}))?")
_TOKEN = re.compile(r"[A-Za-z0-9._~+/=-]{1,256}")


@dataclass(frozen=True, slots=True)
class Address:
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return self.host.lower() == "localhost"


@dataclass(frozen=True, slots=True)
class URL:
    tls: bool
    addresses: tuple[Address, ...]
    token: str = field(repr=False)
    authorities: bytes = field(repr=False)  # certificates in DER, one after the other
    file: Path | None = None


# Stands for the URL until the environment names one. It has TLS, so that no other setting conflicts with it.
PENDING = URL(True, (), "", b"")


def find_early(url: str | None, file: str | os.PathLike[str] | None) -> URL:
    """Is find at import time, when the environment may have no URL yet. A wrong one is still refused."""
    named = url is not None or file is not None or any(_bare(os.environ.get(name, "")) for name in _VARIABLES)
    return find(url, file) if named else PENDING


def find(url: str | None, file: str | os.PathLike[str] | None) -> URL:
    """Returns the URL that the arguments name, or else the environment."""
    names = ("url", "url_file")
    if url is None and file is None:
        names = _VARIABLES
        url, file = (os.environ.get(name) for name in names)
    text, path = _bare(url or ""), _bare(os.fspath(file or ""))
    if text and path:
        raise ValueError(f"{names[0]}, {names[1]}: conflict: set only one of them")
    if not text and not path:
        raise ValueError(f"{names[0]}: missing: set it, as in http://127.0.0.1:7950, or set {names[1]}")
    if "://" in path:
        raise ValueError(f"{names[1]}: malformed: want the name of a file; the URL itself belongs in {names[0]}")
    try:
        return parse(text) if text else read(Path(os.path.expanduser(path)).absolute())
    except OSError as error:  # its text has the name, which may be a token
        raise ValueError(f"{names[1]}: cannot read the file: {error.strerror}") from None
    except ValueError as error:
        raise ValueError(f"{names[0] if text else names[1]}: {error}") from None


def read(file: Path) -> URL:
    with file.open("rb") as stream:
        data = stream.read(2 * _MAX_BYTES + 4)
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))  # as PowerShell writes
    return parse(data.decode("utf-16" if wide else "utf-8-sig", "replace"), file)


def parse(text: str, file: Path | None = None) -> URL:
    if len(text) > _MAX_BYTES:
        raise ValueError(f"too large: at most {_MAX_BYTES} bytes")
    text = _bare(text)
    if re.search(r"\s", text):
        raise ValueError("malformed: want one line without blanks; it may have been wrapped when it was copied")
    scheme, _, rest = text.partition("://")
    if scheme.lower() not in ("http", "https"):
        raise ValueError("malformed: must begin with http:// or https://, as in http://127.0.0.1:7950")
    tls = scheme.lower() == "https"
    rest, has_query, query = rest.partition("?")
    user, has_user, hosts = rest.rpartition("@")
    token = unquote(user.split(":", 1)[-1])
    if has_user and not _TOKEN.fullmatch(token):
        raise ValueError("the token before the @: malformed: want up to 256 letters, digits and -._~+/=")
    parts = hosts.removesuffix("/").split(",")
    if len(parts) > _MAX_ADDRESSES:
        raise ValueError(f"out of range: 1 to {_MAX_ADDRESSES} addresses")
    addresses = tuple(dict.fromkeys(_address(part, number) for number, part in enumerate(parts, 1)))
    if token and not tls and not all(address.is_loopback() for address in addresses):
        raise ValueError("a token can be sent only with TLS or to a loopback address")
    return URL(tls, addresses, token, _authorities(query, tls) if has_query else b"", file)


def _bare(text: str) -> str:
    text = text.strip()
    if len(text) >= 2 and text[0] in "\"'" and text[-1] == text[0]:
        return text[1:-1].strip()
    return text


def _address(text: str, number: int) -> Address:
    match = _ADDRESS.fullmatch(text)
    # A URL that was cut off before its @ must not send the token to a resolver.
    if match and not text.startswith("rvk_") and 0 < (port := int(match[3] or 7950)) < 65536:
        try:
            host = match[2] or str(ipaddress.IPv6Address(match[1]))
            host.encode("idna")
            return Address(host, port)
        except ValueError:
            pass
    raise ValueError(f"address {number}: malformed: want host:port or [IPv6]:port, without a scheme or a path")


def _authorities(query: str, tls: bool) -> bytes:
    if not query.startswith("ca=") or "&" in query:
        raise ValueError("malformed: the only parameter is ca")
    if not tls:
        raise ValueError("conflict: http has no TLS, so it takes no ca")
    certificates = b""
    for text in query[3:].split(","):
        digits = text.rstrip("=")
        try:
            der = base64.b64decode(digits + "=" * (-len(digits) % 4), b"-_", validate=True)
        except ValueError:
            der = b""
        # A certificate begins with its own length, which shows whether it is whole.
        if der[:2] != b"\x30\x82" or int.from_bytes(der[2:4], "big") != len(der) - 4:
            raise ValueError("ca: malformed: want the certificate of an authority in base64url; is the URL cut off?")
        certificates += der
    return certificates
