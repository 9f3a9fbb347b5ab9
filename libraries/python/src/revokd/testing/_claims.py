"""How a node reads tokens and compares their claims. See docs/api/who.md."""

import base64
import json
import re
import unicodedata
from typing import Any

from .._blocks import USER_FALLBACKS
from .._renewal import SESSION_FALLBACKS

Claims = dict[str, Any]
Match = dict[str, str | int]

# Stands for the token without its signature. A check of claims lacks it.
TEXT = "token.sha256"

# The first of these counts in a token that lacks the usual claim.
FALLBACKS = {
    "sub": USER_FALLBACKS,
    "sid": SESSION_FALLBACKS,
    "client_id": ["azp", "appid", "cid", "clientId", "clientID", "ClientId"],
    "tenant_id": """tid org_id /o/id /firebase/tenant urn:zitadel:iam:user:resourceowner:id tenantId tenantID TenantId
        tenantid tId http://schemas.microsoft.com/identity/claims/tenantid tenant orgId orgID OrgID orgid org_code
        organization_id organizationId""".split(),  # noqa: SIM905
}
_SOMEBODY = {"sub", "client_id", "tenant_id"}.union(*FALLBACKS.values())
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_INTEGER = re.compile(r"0|-?[1-9][0-9]{0,18}")
_NULLS = {"undefined", "null", "NaN", "None", "<nil>", "(null)", "[object Object]"}
# A node cleans up or refuses such an id: white space, quotes, floats, templates, mail programs' forms, whole tokens.
_UNCLEAN = re.compile(
    r"""^(\W(?<![-+_/@.#])|bearer\b|mailto:)|[\s"'`,;>]$|eyJ.*\..*\.|^-?[0-9]+(\.0+|(\.[0-9]+)?e[-+][0-9]+|\.[0-9]+e[0-9]+)$""",
    re.IGNORECASE,
)


class NotImitated(NotImplementedError):
    """The test needs something that only a real node does. It is no RevokdError, so no adapter answers it with 503."""

    def __init__(self, what: str) -> None:
        super().__init__(f"revokd.testing does not imitate {what}: test this against a real node")


class Refusal(Exception):
    """An error answer of the node."""

    def __init__(self, code: str, kind: str, message: str, **detail: str) -> None:
        super().__init__(message)
        self.code, self.detail = code, {"kind": kind, **detail}


def of_token(field: str, text: object, parts: int = 3) -> Claims:
    """Returns the claims of a token. Its signature is not verified."""
    if not text:
        raise Refusal("invalid_argument", "missing", f"{field}: missing")
    if isinstance(text, str) and re.fullmatch(r"[\w=-]+(\.[\w=-]*)*", text) is None and "eyJ" in text:
        raise NotImitated("finding a token inside a header, a cookie or other text")
    try:
        pieces = str(text).split(".")
        if len(pieces) == parts and isinstance(json.loads(base64.urlsafe_b64decode(pieces[0] + "==")), dict):
            return {**of_payload(base64.urlsafe_b64decode(pieces[1] + "==")), TEXT: ".".join(pieces[:2])}
    except ValueError:
        pass
    raise Refusal("invalid_argument", "malformed", f"{field}: malformed: want a signed JWT")


def of_payload(payload: str | bytes) -> Claims:
    claims = json.loads(payload)
    if not isinstance(claims, dict):
        raise ValueError("the payload is no object")
    if "act" in claims:
        raise NotImitated("delegated tokens, which have the claim act")
    if "orig_iat" in claims and ("iat" not in claims or "identity" in claims):
        raise NotImitated("tokens that are dated by orig_iat")
    for name in "iat", "exp", "nbf":
        if name in claims and (type(claims[name]) not in (int, float) or not 0 <= claims[name] < 1e11):
            raise NotImitated(f"an {name} that is no number of seconds")
    for name in FALLBACKS:
        find(claims, name)  # so that a test fails at the first check, and not only after a write
    return claims


def lookup(claims: Claims, name: str) -> str | int | None:
    """Returns a claim, or a member as in /user/id, if it is an id."""
    value = _raw(claims, name)
    if value is None or value == "":
        return None
    if not _is_id(value):
        raise NotImitated(f"a claim {name} that is neither a string nor an integer")
    return value  # type: ignore[no-any-return]


def find(claims: Claims, name: str) -> str | int | None:
    """Is lookup, with the claims that stand in for a user, a session, a client or a tenant."""
    found = lookup(claims, name)
    if found is not None:
        return found
    others = {other: _raw(claims, other) for other in FALLBACKS.get(name, ())}
    for value in others.values():
        if _is_id(value) and value != "":
            return value  # type: ignore[no-any-return]
    for other, value in others.items():
        if isinstance(value, list):
            raise NotImitated(f"a claim {other} that is a list")
    return None


def _raw(claims: Claims, name: str) -> Any:
    if not name.startswith("/"):
        return claims.get(name)
    value: Any = claims
    for member in name[1:].split("/"):
        if isinstance(value, list):
            return value  # The member may be somewhere in it.
        value = value.get(member.replace("~1", "/").replace("~0", "~")) if isinstance(value, dict) else None
    return value


def _is_id(value: object) -> bool:
    return type(value) is str or (type(value) is int and -(2**63) <= value < 2**63)


def written(name: str, value: object) -> str:
    """Checks an id that a write names."""
    if not isinstance(value, str):
        raise NotImitated(f"a value for {name} that is no string")
    if value in _NULLS or (not value and name != "iss"):
        raise Refusal("invalid_argument", "malformed" if value else "missing", f"{name}: this is no id")
    if _UNCLEAN.search(value) or not value.isprintable() or len(value.encode()) > 512:
        raise NotImitated(f"cleaning up a value for {name} that has spaces, quotes or the like around it")
    return value


def spellings(name: str, value: str | int, user_claim: str) -> set[str | int]:
    """Returns the values that are the same id."""
    found = {value}
    text = str(value)
    if name in ("jti", "sid") and _UUID.fullmatch(text):
        found.add(text.lower())
    if name in ("iss", "jti"):
        return found
    if _INTEGER.fullmatch(text):
        found |= {text, int(text)}
    if name in _SOMEBODY or name == user_claim:
        found |= {unicodedata.normalize("NFC", text), unicodedata.normalize("NFD", text)}
        if _UUID.fullmatch(text):
            found |= {text.lower(), text.upper()}
    return found
