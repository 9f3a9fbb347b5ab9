"""Nodes without the application's key, and forged tokens. project/keyless.py has more for Django."""

import asyncio
import contextlib
import hashlib
import json
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from copy import copy
from datetime import datetime, timedelta, timezone

import flask
import flask_jwt_extended as extended
import jwt
import pytest
from fastapi import HTTPException
from mcp.server.auth import provider as oauth
from rig import SECRET, Node, free_port, patient, sign, until
from starlette.requests import HTTPConnection
from test_logins import COMMANDS, Login
from test_logouts import active
from test_verifiers import CLIENT, OwnProvider, mcp_app, mcp_renew, post

from revokd import Refused, Revokd, Unknown, mcp, verified
from revokd.fastapi import Bearer
from revokd.flask import JWTManager

FORMER = "the secret that the application had before this one"
SECRETS = {"no key": None, "former key": FORMER, "same key": SECRET}
STRANGER = "the secret with which a stranger signs his tokens"


@pytest.fixture(scope="module", params=["no key", "former key"])
def revokd(request, tmp_path_factory):
    node = Node(tmp_path_factory.mktemp("node"), secret=SECRETS[request.param])
    with node, Revokd(node.url, timeout=60) as client:
        yield client


def forge(token):
    return jwt.encode(jwt.decode(token, options={"verify_signature": False}), STRANGER)


def key_decides(framework, key):
    """A node cannot tell a former key from a partner's. Only the example for FastAPI calls verified itself."""
    return key == "former key" and framework != "fastapi"


def strangers_change_nothing(app, framework, key):
    victim, stranger = Login(app), Login(app, "bob", "daisy")
    forged = copy(victim)
    forged.access, forged.refresh = forge(victim.access), forge(victim.refresh)
    paths = ["/logout", "/logout-everywhere", "/password", *(["/blacklist"] if framework == "django" else [])]
    undecided = (framework, key) == ("django", "no key")  # end_session raises, and the view answers 401.
    for path in paths:
        assert forged.post(path, current="tulip", password="rose").status in (401, 422), path
    assert forged.renew() in (401, 422)

    stranger.refresh = forged.refresh
    if key_decides(framework, key):
        assert (stranger.post("/logout").status, stranger.me(), victim.me()) == (400, 200, 200)
        return
    assert (stranger.post("/logout").status, stranger.me()) == (401 if undecided else 200, 401)
    assert (victim.me(), victim.renew(), victim.me()) == (200, 200, 200)
    assert jwt.decode(victim.refresh, options={"verify_signature": False})["gen"] == 1


def logouts_and_renewals_are_refused(app):
    login = Login(app)
    assert (login.post("/logout").status, login.post("/logout-everywhere").status) == (400, 400)
    assert (login.renew(), login.me()) == (503, 200)


def logouts_and_renewals_work(app):
    phone, laptop, tablet, owner = (Login(app) for _ in range(4))
    assert (phone.renew(), phone.post("/logout").status, phone.me(), phone.renew()) == (200, 200, 401, 401)
    thief = copy(owner)
    assert (owner.renew(), owner.renew(), thief.renew(), owner.me(), tablet.me()) == (200, 200, 401, 401, 200)
    changed = laptop.post("/password", current="tulip", password="tulip")
    assert (changed.status, tablet.me(), laptop.renew()) == (200, 401, 200)
    assert (laptop.post("/logout-everywhere").status, laptop.me(), laptop.renew()) == (200, 401, 401)


def test_the_examples_need_no_key_and_trust_no_stranger(tmp_path):
    def run(framework):
        (directory := tmp_path / framework).mkdir()
        port = free_port()
        with patient(directory, f"http://127.0.0.1:{port}", *COMMANDS[framework]) as app:
            for key, secret in SECRETS.items():
                with Node(directory, secret=secret, port=port):
                    until(lambda: Login(app).me() == 200)
                    strangers_change_nothing(app, framework, key)
                    if key_decides(framework, key):
                        logouts_and_renewals_are_refused(app)
                    elif key != "same key":  # test_logins.py has that.
                        logouts_and_renewals_work(app)

    with ThreadPoolExecutor() as pool:  # Most of the time is spent waiting for the next second.
        list(pool.map(run, COMMANDS))


def in_flask(manager, access, action, **options):
    with manager.app.test_request_context(headers={"Authorization": "Bearer " + access}):
        extended.verify_jwt_in_request(**options)
        return action()


def flask_manager(revokd, kind=JWTManager):
    app = flask.Flask(__name__)
    app.config["JWT_SECRET_KEY"] = SECRET
    manager = kind(app, revokd=revokd, remember=300)
    manager.app = app
    return manager


@pytest.mark.parametrize("revokd", ["former key"], indirect=True)
def test_flask_overrules_a_key_only_with_the_marker(revokd):
    manager, user = flask_manager(revokd), uuid.uuid4().hex
    access, refresh = sign(sub=user), sign(sub=user, type="refresh")
    for logout in manager.logout, manager.logout_everywhere, manager.logout_other_devices:
        with pytest.raises(Refused):
            in_flask(manager, access, lambda logout=logout: logout(refresh))
    assert active(revokd, access, refresh, sign(sub=user)) == [True] * 3

    in_flask(manager, access, lambda: manager.revokd.logout(verified(manager.token), verified(refresh)))
    assert active(revokd, access, refresh) == [False, False]


@pytest.mark.parametrize("revokd", ["no key"], indirect=True)
def test_flask_states_a_refresh_token_only_if_its_verifier_accepts_it(revokd):
    manager, user = flask_manager(revokd), uuid.uuid4().hex
    access, refresh, victim = sign(), sign(type="refresh"), sign(type="refresh", sub=user)
    in_flask(manager, access, lambda: manager.logout(refresh.encode()))
    expired = sign(type="refresh", sid=user, exp=int(time.time()) - 5)
    in_flask(manager, access, lambda: manager.logout(expired), skip_revocation_check=True)
    assert active(revokd, access, refresh, sign(sid=user)) == [False] * 3

    for junk in forge(victim), "junk", {"token": victim, "verified": True}:
        with pytest.raises(Refused):
            in_flask(manager, sign(), lambda junk=junk: manager.logout(junk))
    assert active(revokd, victim) == [True]

    with pytest.raises(Refused):
        in_flask(manager, sign(sub=user), lambda: manager.logout_other_devices(forge(victim)))
    assert active(revokd, victim) == [False], "a forged token is no exemption"


def test_flask_neither_runs_a_key_loader_again_nor_lets_it_override_a_node(revokd, request):
    manager, keys = flask_manager(revokd), []
    manager.decode_key_loader(lambda *_: keys.append(1) or SECRET)
    has_key = request.node.callspec.params["revokd"] == "former key"
    with pytest.raises(Unknown) if has_key else contextlib.nullcontext():
        in_flask(manager, sign(type="refresh"), manager.rotate, refresh=True)
    access, refresh = sign(), sign(type="refresh")
    with pytest.raises(Refused):
        in_flask(manager, access, lambda: manager.logout(refresh))
    assert (len(keys), active(revokd, access, refresh)) == (2, [has_key, True])

    with pytest.raises(Refused) if has_key else contextlib.nullcontext():
        in_flask(manager, sign(), lambda: manager.logout(verified(refresh)))
    assert has_key or active(revokd, refresh) == [False]


def test_flask_states_nothing_for_a_base_class_that_only_decodes(revokd):
    class Lax(extended.JWTManager):
        def _decode_jwt_from_config(self, encoded_token, *_):
            return {"fresh": False, **jwt.decode(encoded_token, options={"verify_signature": False})}

    manager = flask_manager(revokd, type("Both", (JWTManager, Lax), {}))
    access, refresh = sign(type="access"), sign(type="refresh")
    with pytest.raises(Refused):
        in_flask(manager, forge(access), manager.logout)
    with pytest.raises(Unknown):
        in_flask(manager, forge(refresh), manager.rotate, refresh=True)
    assert active(revokd, access, refresh) == [True, True]


@pytest.mark.parametrize("revokd", ["former key"], indirect=True)
def test_a_key_at_the_node_still_stops_a_verify_that_only_decodes(revokd):
    bearer = Bearer(revokd, lambda text: jwt.decode(text, options={"verify_signature": False}), renewal=True)
    request = HTTPConnection({"type": "http", "headers": [(b"authorization", b"bearer " + forge(sign()).encode())]})
    with pytest.raises(HTTPException, match="503"):
        asyncio.run(bearer(request))


@pytest.mark.parametrize("revokd", ["no key"], indirect=True)
def test_fastapi_reads_freshly(revokd):
    bearer = Bearer(revokd, lambda text: jwt.decode(text, SECRET, ["HS256"]), invalid=jwt.PyJWTError, renewal=True)

    def renew(token):
        request = HTTPConnection({"type": "http", "headers": [(b"authorization", b"bearer " + token.encode())]})
        return asyncio.run(bearer(request))

    token = sign()
    assert renew(token)["sub"] == "ann"
    with pytest.raises(HTTPException, match="401"):
        renew(forge(token))
    revokd.revoke(verified(token))
    with pytest.raises(HTTPException, match="401"):
        renew(token)


class StrictProvider(OwnProvider):
    def load(self, *arguments):
        try:
            return super().load(*arguments)
        except jwt.InvalidTokenError:
            return None


@pytest.mark.parametrize("revokd", ["no key"], indirect=True)
@pytest.mark.parametrize("kind", ["access", "refresh"])
def test_mcp_states_what_its_provider_has_loaded(revokd, kind):
    provider, sid = mcp.Provider(revokd, StrictProvider()), uuid.uuid4().hex
    app = mcp_app("auth_server_provider", provider)
    tokens = {name: sign(type=name, sid=sid) for name in ("access", "refresh")}
    forged = forge(tokens[kind])
    assert (post(app, "/revoke", token=forged, **CLIENT), mcp_renew(app, forged)) == (200, 400)

    async def revoke_another():
        await provider.load_access_token(tokens["access"])
        await provider.revoke_token(oauth.AccessToken(token=forged, client_id="agent", scopes=[]))

    with pytest.raises(Refused):
        asyncio.run(revoke_another())
    assert (mcp_renew(app, tokens["refresh"]), post(app, "/revoke", token=tokens[kind], **CLIENT)) == (200, 200)
    assert (post(app, "/me", tokens["access"]), mcp_renew(app, tokens["refresh"])) == (401, 400)


@pytest.mark.parametrize("key", ["same key", "former key"])
def test_a_credential_for_a_tenant_logs_out_within_it_and_needs_the_key_to_rotate(key, tmp_path):
    node, secret = Node(tmp_path, tls=True, secret=SECRETS[key]), uuid.uuid4().hex * 2
    entry = {"name": "shop", "sha256": hashlib.sha256(secret.encode()).hexdigest(), "role": "subscriber,writer"}
    entry["expires"] = (datetime.now(timezone.utc) + timedelta(days=1)).isoformat()
    entry["grants"] = [{"iss": "", "tenant_id": "acme"}]
    file = tmp_path / "cluster/nodes/n1/credentials.yaml"
    file.write_text(f"{file.read_text()}- {json.dumps(entry)}\n")

    url, ca_file = f"https://{secret}@127.0.0.1:{node.port}", tmp_path / "cluster/admin/ca.crt"
    with node, Revokd(url, ca_file=ca_file, timeout=60) as revokd:
        manager = flask_manager(revokd)
        own, foreign = sign(tenant_id="acme"), sign(tenant_id="other")
        logout = manager.logout if key == "same key" else lambda: revokd.logout(verified(manager.token))
        in_flask(manager, own, logout)
        with pytest.raises(Refused):
            in_flask(manager, foreign, logout)
        assert active(revokd, own, foreign) == [False, True]

        refresh = sign(tenant_id="acme", type="refresh")
        if key == "same key":
            in_flask(manager, refresh, manager.rotate, refresh=True)
        else:
            with pytest.raises(Unknown, match="limited to a part of an issuer"):
                revokd.rotate(verified(refresh))
