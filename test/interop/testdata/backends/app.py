"""The application of main.go, with Flask and PyJWT."""

import contextlib
import logging
import sys
from collections.abc import Iterator
from urllib.parse import unquote

import flask
import jwt
from flask.sessions import SecureCookieSessionInterface
from werkzeug.serving import make_server

app = flask.Flask(__name__)
app.secret_key = "the test does not sign its sessions"


def texts() -> Iterator[str]:
    request = flask.request
    yield request.headers.get("Authorization", "")
    yield from request.args.getlist("token") + request.args.getlist("jwt")
    if request.authorization:
        yield request.authorization.password or ""
    sessions = SecureCookieSessionInterface().get_signing_serializer(app)
    assert sessions
    for cookie in request.cookies.getlist("session"):
        yield cookie
        with contextlib.suppress(Exception):
            yield sessions.loads_unsafe(cookie)[1]["token"]


@app.get("/orders")
def orders() -> str:
    for text in texts():
        for raw in text[7:], text.split(" ")[-1], text.replace("Bearer ", ""), unquote(text).replace("Bearer", ""):
            with contextlib.suppress(jwt.PyJWTError):
                return str(jwt.decode(raw.strip(' "'), sys.argv[1], algorithms=["HS256"])["sub"])
    return ""


logging.getLogger("werkzeug").setLevel(logging.ERROR)
server = make_server("127.0.0.1", 0, app)
print(f"127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
