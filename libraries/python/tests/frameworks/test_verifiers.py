"""Each public way in which Flask-JWT-Extended, FastAPI and the MCP SDK verify a token. Django's are in project/."""

import asyncio
import contextlib
import time
import uuid
from typing import Annotated
from unittest import mock
from urllib.parse import urlencode

import fastapi
import flask
import flask_jwt_extended as extended
import jwt
import pytest
from mcp.server.auth import provider as oauth
from mcp.server.auth.settings import AuthSettings, RevocationOptions
from mcp.shared.auth import OAuthClientInformationFull, OAuthToken
from rig import SECRET, Node, sign

from revokd import Revokd, mcp
from revokd.fastapi import Bearer
from revokd.flask import JWTManager
from revokd.testing import FakeNode

try:
    from mcp.server.mcpserver import MCPServer
except ImportError:  # version 1 of the SDK
    from mcp.server.fastmcp import FastMCP as MCPServer


@pytest.fixture(scope="module")
def revokd(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("node")) as node, Revokd(node.url, timeout=60) as client:
        yield client


@contextlib.contextmanager
def outage():
    with FakeNode() as node, node.outage():
        yield


def required(**arguments):
    return lambda _: extended.jwt_required(**arguments)(dict)()


FLASK_VERIFIERS = {
    **{place: ("access", required(locations=place)) for place in ("headers", "cookies", "query_string", "json")},
    "optional": ("access", required(optional=True)),
    "fresh": ("access", required(fresh=True)),
    "refresh": ("refresh", required(refresh=True)),
    "any type": ("refresh", required(verify_type=False)),
    "verify_jwt_in_request": ("access", lambda _: extended.verify_jwt_in_request()),
    "decode_token": ("access", extended.decode_token),
    "decode_token, bytes": ("access", lambda token: extended.decode_token(token.encode())),
    "decode_token, refresh": ("refresh", extended.decode_token),
    "decode_token, allow_expired": ("access", lambda token: extended.decode_token(token, allow_expired=True)),
}
FLASK_READERS = {
    "jwt_required": required(skip_revocation_check=True),
    "verify_jwt_in_request": lambda _: extended.verify_jwt_in_request(skip_revocation_check=True),
    "get_jti": extended.get_jti,
    "get_csrf_token": extended.get_csrf_token,
    "get_unverified_jwt_headers": extended.get_unverified_jwt_headers,
    "set_access_cookies": lambda token: extended.set_access_cookies(flask.Response(), token),
    "set_refresh_cookies": lambda token: extended.set_refresh_cookies(flask.Response(), token),
}


def flask_route(revokd, use, token):
    """Returns a function that sends the token, in every location, to a view that uses it."""
    app = flask.Flask(__name__)
    app.config.update(JWT_SECRET_KEY=SECRET, JWT_TOKEN_LOCATION=["headers", "cookies"])
    JWTManager(app, revokd=revokd, remember=300)

    @app.get("/")
    def view():
        use(token)
        return {}

    client = app.test_client(use_cookies=False)
    headers = {"Authorization": "Bearer " + token, "Cookie": "access_token_cookie=" + token}
    return lambda: client.get("/?jwt=" + token, headers=headers, json={"access_token": token}).status_code


@pytest.mark.parametrize("name", FLASK_VERIFIERS)
def test_flask_checks_once_wherever_it_verifies(revokd, name):
    kind, verify = FLASK_VERIFIERS[name]
    token, spy = sign(type=kind, fresh=True), mock.Mock(wraps=revokd)
    status = flask_route(spy, verify, token)
    assert status() == 200
    assert [call[0] for call in spy.method_calls] == ["allow_now" if kind == "refresh" else "allow"]
    with outage():
        assert status() == 503
    revokd.revoke(token)
    assert status() == 401


@pytest.mark.parametrize("name", FLASK_READERS)
def test_flask_does_not_check_for_an_opt_out_or_to_read_a_claim(revokd, name):
    with outage():
        assert flask_route(revokd, FLASK_READERS[name], sign(csrf="c"))() == 200


@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_flask_allows_an_expired_token_on_request_unless_it_is_revoked(revokd, kind):
    _, verify = FLASK_VERIFIERS["decode_token, allow_expired"]
    now = int(time.time())
    token = sign(type=kind, sid=uuid.uuid4().hex, iat=now - 4000, exp=now - 3600)
    status = flask_route(revokd, verify, token)
    assert status() == 200
    revokd.logout(token)
    assert status() == 401


@pytest.mark.parametrize("double", [contextlib.nullcontext, FakeNode])
@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_flask_refuses_an_expired_token_whose_revocation_may_have_been_evicted(revokd, kind, double):
    _, verify = FLASK_VERIFIERS["decode_token, allow_expired"]
    now, old = int(time.time()), {"sid": uuid.uuid4().hex, "iat": int(time.time()) - 100 * 86400}
    with double():
        for claims, status in ({"exp": now - 60}, 200), ({}, 401), (old, 401), ({"sid": old["sid"]}, 200):
            token = sign(**{"type": kind, "iat": now - 4000, "exp": now - 3600, **claims})
            assert flask_route(revokd, verify, token)() == status, claims
        assert revokd.check(token).kind == "expired"


def test_flask_logs_out_the_token_of_the_request_and_not_a_decoded_one(revokd):
    own, other = sign(), sign()

    def log_out(_):
        extended.verify_jwt_in_request()
        extended.decode_token(other)
        flask.current_app.extensions["flask-jwt-extended"].logout()

    assert flask_route(revokd, log_out, own)() == 200
    assert [revokd.check(token).kind for token in (own, other)] == ["revoked", "active"]


def test_flask_logs_out_under_skip_revocation_check_and_may_repeat_that(revokd):
    own, other = sign(), sign()

    def log_out(_):
        extended.verify_jwt_in_request(skip_revocation_check=True)
        extended.decode_token(other)
        flask.current_app.extensions["flask-jwt-extended"].logout()

    assert [flask_route(revokd, log_out, own)() for _ in range(2)] == [200, 200]
    assert [revokd.check(token).kind for token in (own, other)] == ["revoked", "active"]


def test_flask_detects_a_reuse_behind_decode_token(revokd):
    def renew(token):
        extended.decode_token(token)
        tokens.append(sign(type="refresh", **revokd.rotate(token, grace=300)))

    tokens = [sign(type="refresh")]
    assert [flask_route(revokd, renew, tokens[index])() for index in (0, 0, 1, 0, -1)] == [200, 200, 200, 401, 401]


def answer(app, path, bearer="", **form):
    """Returns the status and the body with which an ASGI application answers."""
    headers = [(b"authorization", b"Bearer " + bearer.encode())] if bearer else []
    headers += [(b"content-type", b"application/x-www-form-urlencoded")]
    scope = {"type": "http", "method": "POST", "path": path, "query_string": b"", "headers": headers}
    receive = mock.AsyncMock(return_value={"type": "http.request", "body": urlencode(form).encode()})
    send = mock.AsyncMock()
    asyncio.run(app(scope, receive, send))

    start, *chunks = (call.args[0] for call in send.call_args_list)
    return start["status"], b"".join(chunk.get("body", b"") for chunk in chunks)


def post(*arguments, **form):
    return answer(*arguments, **form)[0]


@pytest.mark.parametrize("declare", [fastapi.Depends, fastapi.Security])
def test_fastapi_checks_once_however_often_the_dependency_is_named(revokd, declare):
    """FastAPI has no verifier: its security classes only extract the token."""
    auth = declare(Bearer(revokd, lambda token: jwt.decode(token, SECRET, ["HS256"])))
    app, token = fastapi.FastAPI(dependencies=[auth]), sign()

    @app.post("/", dependencies=[auth])
    def view(_: Annotated[dict, auth]):
        return {}

    with mock.patch.object(revokd.aio, "allow", wraps=revokd.aio.allow) as allow:
        assert (post(app, "/", token), allow.call_count) == (200, 1)
    revokd.revoke(token)
    assert post(app, "/", token) == 401


CLIENT = {"client_id": "agent", "client_secret": "secret"}


class OwnProvider:
    def __init__(self):
        self.revoked = []

    async def get_client(self, _):
        details = {"redirect_uris": ["http://127.0.0.1"], "token_endpoint_auth_method": "client_secret_post"}
        return OAuthClientInformationFull(**CLIENT, **details)

    async def load_access_token(self, token):
        return self.load(oauth.AccessToken, token, "access")

    async def load_refresh_token(self, _, token):
        return self.load(oauth.RefreshToken, token, "refresh")

    def load(self, result, token, kind):
        fits = jwt.decode(token, SECRET, ["HS256"])["type"] == kind
        return result(token=token, client_id="agent", scopes=[]) if fits else None

    async def exchange_refresh_token(self, *_):
        return OAuthToken(access_token=sign())

    async def revoke_token(self, token):
        self.revoked.append(token.token)


def mcp_settings():
    options = RevocationOptions(enabled=True)
    return AuthSettings(issuer_url="http://127.0.0.1", resource_server_url=None, revocation_options=options)


def mcp_app(argument, adapter):
    server = MCPServer("test", auth=mcp_settings(), **{argument: adapter})

    @server.custom_route("/me", ["POST"])
    async def me(request):
        return fastapi.Response(status_code=200 if request.user.is_authenticated else 401)

    return adapter.protect(server.streamable_http_app())


def mcp_renew(app, token):
    return post(app, "/token", grant_type="refresh_token", refresh_token=token, **CLIENT)


@pytest.mark.parametrize("way", ["verify_token", "load_access_token", "load_refresh_token"])
def test_mcp_checks_wherever_it_verifies(revokd, way):
    if way == "verify_token":
        app = mcp_app("token_verifier", mcp.Verifier(revokd, oauth.ProviderTokenVerifier(OwnProvider())))
    else:
        app = mcp_app("auth_server_provider", mcp.Provider(revokd, OwnProvider()))
    renewal = way == "load_refresh_token"
    token = sign(type="refresh" if renewal else "access")

    def status():
        return mcp_renew(app, token) if renewal else post(app, "/me", token)

    assert status() == 200
    with outage():
        assert status() == 503
    revokd.revoke(token)
    assert status() == (400 if renewal else 401)


@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_the_revocation_endpoint_of_mcp_ends_the_session(revokd, kind):
    own, sid = OwnProvider(), uuid.uuid4().hex
    app = mcp_app("auth_server_provider", mcp.Provider(revokd, own))
    tokens = {name: sign(type=name, sid=sid) for name in ("access", "refresh")}
    assert [post(app, "/revoke", token=tokens[kind], **CLIENT) for _ in range(2)] == [200, 200]
    assert (post(app, "/me", tokens["access"]), mcp_renew(app, tokens["refresh"])) == (401, 400)
    assert own.revoked == [tokens[kind]]


@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_the_revocation_endpoint_of_mcp_ends_the_session_of_a_token_that_alone_is_revoked(revokd, kind):
    app, sid = mcp_app("auth_server_provider", mcp.Provider(revokd, OwnProvider())), uuid.uuid4().hex
    token, sibling = sign(type=kind, sid=sid), sign(type="access", sid=sid)
    revokd.revoke(token)
    assert (post(app, "/me", token), mcp_renew(app, token), post(app, "/me", sibling)) == (401, 400, 200)
    assert (post(app, "/revoke", token=token, **CLIENT), post(app, "/me", sibling)) == (200, 401)


@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_the_revocation_endpoint_of_mcp_fails_if_the_node_lacks_the_key(tmp_path, kind):
    with Node(tmp_path, secret=SECRET[::-1]) as node, Revokd(node.url, timeout=60) as revokd:
        app = mcp_app("auth_server_provider", mcp.Provider(revokd, OwnProvider()))
        assert post(app, "/revoke", token=sign(type=kind), **CLIENT) == {"access": 400, "refresh": 503}[kind]
