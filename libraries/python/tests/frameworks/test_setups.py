"""Usual set-ups log out beside a node with a key, one without, and its double. project/setups.py has Django's."""

import asyncio
import contextlib
import time
import uuid
from typing import Annotated

import fastapi
import flask_jwt_extended as extended
import jwt
import pytest
from mcp.server.auth import provider as oauth
from rig import SECRET, Node, sign
from test_keyless import StrictProvider, flask_manager, forge, in_flask
from test_logouts import active
from test_verifiers import CLIENT, mcp_app, post

from revokd import Refused, Revokd, RevokdError, mcp, verified
from revokd.fastapi import Bearer, bearer_token, handle_error
from revokd.testing import FakeNode

keyless = pytest.mark.parametrize("revokd", ["no key", "double"], indirect=True)


@pytest.fixture(scope="module")
def nodes(tmp_path_factory):
    with Node(tmp_path_factory.mktemp("key")) as key, Node(tmp_path_factory.mktemp("none"), secret=None) as none:
        yield {"key": key, "no key": none, "double": none}


@pytest.fixture(params=["key", "no key", "double"])
def revokd(request, nodes):
    double = FakeNode(no_issuer=True) if request.param == "double" else contextlib.nullcontext()
    with double, Revokd(nodes[request.param].url, timeout=60) as client:
        yield client


@pytest.fixture
def no_refusal(nodes, caplog):
    before = [node.refusals() for node in nodes.values()]
    yield
    assert [node.refusals() for node in nodes.values()] == before
    assert [record.message for record in caplog.get_records("call") if "refused" in record.message] == []


@pytest.fixture(params=["settings", "key loader"])
def manager(request, revokd):
    made = flask_manager(revokd)
    if request.param == "key loader":
        made.decode_key_loader(lambda *_: SECRET)
    return made


def test_flask_logs_out_with_only_a_refresh_token(revokd, manager, no_refusal):
    for options in {"refresh": True}, {"verify_type": False}:
        refresh = sign(type="refresh")
        in_flask(manager, refresh, manager.logout, **options)
        assert active(revokd, refresh) == [False]


def test_flask_logs_out_both_cookies_after_it_has_verified_each(revokd, manager, no_refusal):
    access, refresh = sign(type="access"), sign(type="refresh")
    manager.app.config.update(JWT_TOKEN_LOCATION="cookies", JWT_COOKIE_CSRF_PROTECT=False)
    cookies = f"access_token_cookie={access}; refresh_token_cookie={refresh}"
    with manager.app.test_request_context(headers={"Cookie": cookies}):
        extended.verify_jwt_in_request(refresh=True)
        extended.verify_jwt_in_request()
        manager.logout(refresh)
    assert active(revokd, access, refresh) == [False, False]


def test_flask_logs_out_an_expired_access_token_beside_the_refresh_token(revokd, manager, no_refusal):
    sid = uuid.uuid4().hex
    access, refresh = sign(type="access", sid=sid, exp=int(time.time()) - 5), sign(type="refresh")

    def view():
        extended.decode_token(access, allow_expired=True)
        extended.get_jti(refresh)
        manager.logout(access)

    in_flask(manager, refresh, view, refresh=True)
    assert active(revokd, sign(sid=sid), refresh) == [False, False]


@keyless
@pytest.mark.parametrize("manager", ["key loader"], indirect=True)
def test_flask_names_the_line_for_a_key_loader(revokd, manager, caplog):
    with pytest.raises(Refused) as raised:
        in_flask(manager, sign(), lambda: manager.logout(sign(type="refresh")))
    line = str(raised.value).rpartition("before the logout: ")[2]
    assert line in caplog.text

    def view(refresh):
        exec(line, {"contextlib": contextlib, "decode_token": extended.decode_token, "refresh": refresh})
        manager.logout(refresh)

    good, victim = sign(type="refresh"), sign(type="refresh")
    for refresh in good, good, sign(type="refresh", exp=int(time.time()) - 5):
        in_flask(manager, access := sign(), lambda refresh=refresh: view(refresh))
        assert active(revokd, access) == [False]
    with pytest.raises(Refused):
        in_flask(manager, access := sign(), lambda: view(forge(victim)))
    assert active(revokd, good, access, victim) == [False, False, True]


def fastapi_app(revokd, mark):
    auth = Bearer(revokd, lambda text: jwt.decode(text, SECRET, ["HS256"]), invalid=jwt.PyJWTError, renewal=True)
    app = fastapi.FastAPI(exception_handlers={RevokdError: handle_error})

    @app.post("/logout", dependencies=[fastapi.Depends(auth)])
    async def logout(token: Annotated[str, fastapi.Depends(bearer_token)]):
        await revokd.aio.logout(mark(token))

    return app


def test_fastapi_logs_out_with_only_a_refresh_token(revokd, no_refusal):
    refresh = sign(type="refresh")
    assert (post(fastapi_app(revokd, verified), "/logout", refresh), active(revokd, refresh)) == (200, [False])


@keyless
def test_a_logout_that_forgets_to_mark_its_token_fails_and_names_the_call(revokd, caplog):
    token = sign()
    assert (post(fastapi_app(revokd, str), "/logout", token), active(revokd, token)) == (400, [True])
    assert "revokd.verified(token)" in caplog.text


@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_mcp_revokes_either_token(revokd, kind, no_refusal):
    app, token = mcp_app("auth_server_provider", mcp.Provider(revokd, StrictProvider())), sign(type=kind)
    assert (post(app, "/revoke", token=token, **CLIENT), active(revokd, token)) == (200, [False])


def test_mcp_revokes_both_tokens_after_it_has_loaded_each(revokd, no_refusal):
    provider, access, refresh = mcp.Provider(revokd, StrictProvider()), sign(type="access"), sign(type="refresh")

    async def logout():
        for token in await provider.load_access_token(access), await provider.load_refresh_token(None, refresh):
            await provider.revoke_token(token)

    asyncio.run(logout())
    assert active(revokd, access, refresh) == [False, False]


@keyless
def test_mcp_names_the_calls_for_a_token_that_it_has_not_loaded(revokd):
    provider, token = mcp.Provider(revokd, StrictProvider()), sign(type="access")
    with pytest.raises(Refused, match="load_access_token or load_refresh_token"):
        asyncio.run(provider.revoke_token(oauth.AccessToken(token=token, client_id="agent", scopes=[])))
