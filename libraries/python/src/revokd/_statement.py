"""The caller's statement that it has verified a token."""

from typing import Any


# Only the type differs from the plain token. No parser makes it, and no text that is derived from the token has it.
class _Text(str):
    __slots__ = ()


class _Bytes(bytes):
    __slots__ = ()


class _KeylessText(str):
    __slots__ = ()


class _KeylessBytes(bytes):
    __slots__ = ()


def verified(token: str | bytes) -> str | bytes:
    """Marks a token whose signature you have verified, so that the node needs no key for a call that gets the result.

    Never mark a token that your verifier has not accepted, such as a refresh token straight from a cookie: anybody
    could then log anybody out. An expired token with a valid signature may be marked.
    """
    if not isinstance(token, str | bytes):
        raise TypeError(f"want the text of a token, not {type(token).__name__}")
    return _Bytes(token) if isinstance(token, bytes) else _Text(token)


def verified_if_keyless(token: str | bytes) -> str | bytes:
    """Is all that an adapter states, because its token may be a gateway's. It counts only at a node without keys."""
    if isinstance(token, _Text | _Bytes):  # The application has stated more.
        return token
    return _KeylessBytes(token) if isinstance(token, bytes) else _KeylessText(token)


def stated(token: object, text: str, member: str = "token", stating: str = "verified") -> dict[str, Any]:
    """Returns the members of a request for a token with this text. An adapter's mark stays, for keyless_header."""
    if isinstance(token, _KeylessText | _KeylessBytes):
        return {member: _KeylessText(text)}
    return {member: text, stating: True} if isinstance(token, _Text | _Bytes) else {member: text}


def keyless_header(body: Any) -> bytes:
    """Returns the header that lists the tokens which an adapter has marked, if any."""
    if not isinstance(body, dict):  # Revokd.write takes any JSON.
        return b""
    tokens = {name: body.get(name) for name in ("token", "refreshToken")}
    if isinstance(keeps := body.get("keeps"), list):
        tokens |= {f"keeps.{i}": keep.get("token") for i, keep in enumerate(keeps) if isinstance(keep, dict)}

    names = ",".join(name for name, token in tokens.items() if isinstance(token, _KeylessText))
    return f"Revokd-Verified-If-Keyless: {names}".encode() if names else b""
