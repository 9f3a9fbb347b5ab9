"""What the adapters on Starlette share."""

from starlette.responses import JSONResponse
from starlette.types import Scope

from ._results import PERMANENT, RevokdError


def after(scope: Scope) -> str:
    """Returns the texts of all headers Revokd-After."""
    return b",".join([value for name, value in scope["headers"] if name == b"revokd-after"]).decode("latin-1")


def headers(error: RevokdError) -> dict[str, str]:
    if error.status == 401:
        return {"WWW-Authenticate": 'Bearer error="invalid_token"'}
    return {"Retry-After": "1"} if error.status == 503 and error.public != PERMANENT else {}


def response(error: RevokdError) -> JSONResponse:
    return JSONResponse({"detail": error.public}, error.status, headers(error))
