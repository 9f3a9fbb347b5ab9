"""What the examples do not show."""

import asyncio
import subprocess
import sys
import time
from datetime import datetime, timedelta, timezone

import flask
import flask_jwt_extended
import jwt
import pytest
from fastapi import HTTPException
from rig import EXAMPLES, SECRET, Node, sign
from starlette.requests import HTTPConnection

from revokd import Refused, Revokd, Revoked
from revokd.fastapi import Bearer
from revokd.flask import JWTManager


@pytest.fixture
def revokd(node):
    with Revokd(node.url, timeout=60) as client:
        yield client


def flask_app(revokd, remember, **config):
    app = flask.Flask(__name__)
    app.config.update(JWT_SECRET_KEY=SECRET, **config)
    manager = JWTManager(revokd=revokd, remember=remember)
    manager.init_app(app)

    @app.post("/")
    @flask_jwt_extended.jwt_required()
    def index():
        claims = flask_jwt_extended.get_jwt()
        claims["roles"].append("changed")
        return {"roles": claims["roles"], "token": manager.token}

    return app.test_client(use_cookies=False), manager


@pytest.mark.parametrize(("remember", "verifications"), [(0, 3), (300, 1)])
def test_flask_verifies_once_and_keeps_the_own_blocklist(revokd, remember, verifications):
    client, manager = flask_app(revokd, remember)
    keys, listed = [], []
    manager.decode_key_loader(lambda *_: keys.append(1) or SECRET)
    manager.token_in_blocklist_loader(lambda _, claims: claims["sub"] in listed)
    token = sign(roles=[])
    headers = {"Authorization": "Bearer " + token}
    for _ in range(3):
        assert client.post("/", headers=headers).json == {"roles": ["changed"], "token": token}
    assert len(keys) == verifications
    listed.append("ann")
    assert client.post("/", headers=headers).status_code == 401
    listed.clear()
    revokd.revoke(token)
    assert client.post("/", headers=headers).status_code == 401


def test_flask_compares_the_csrf_token_of_a_remembered_cookie(revokd):
    client, _ = flask_app(revokd, 300, JWT_TOKEN_LOCATION=["cookies"])
    cookie = "access_token_cookie=" + sign(roles=[], csrf="right")
    for csrf, status in [("right", 200), ("wrong", 401), ("right", 200)]:
        assert client.post("/", headers={"Cookie": cookie, "X-CSRF-TOKEN": csrf}).status_code == status


def test_fastapi_takes_every_kind_of_verifier(revokd):
    def plain(token):
        return jwt.decode(token, SECRET, ["HS256"])

    async def coroutine(token):
        return plain(token)

    def status(verify, token):
        request = HTTPConnection({"type": "http", "headers": [(b"authorization", b"bearer " + token.encode())]})
        try:
            assert asyncio.run(Bearer(revokd, verify, invalid=jwt.InvalidTokenError)(request))["sub"] == "ann"
        except HTTPException as error:
            return error.status_code
        return 200

    for verify in plain, coroutine, lambda token: coroutine(token):
        assert (status(verify, sign()), status(verify, sign("another secret"))) == (200, 401)
    assert (status(lambda _: None, sign()), status(lambda _: False, sign())) == (401, 401)


ROTATION = """
import asyncio, django_app
from django.test import AsyncClient
from rest_framework_simplejwt import serializers
from revokd import Revokd

Revokd.__init__.__kwdefaults__["timeout"] = 60
django_app.settings.ALLOWED_HOSTS += ["testserver"]
serializers.api_settings.ROTATE_REFRESH_TOKENS = serializers.api_settings.BLACKLIST_AFTER_ROTATION = True

async def main():
    client = AsyncClient()
    old = (await client.post("/login", {"username": "ann", "password": "tulip"})).json()
    new = (await client.post("/refresh", old)).json()
    assert (await client.post("/refresh", old)).status_code == 401
    assert (await client.post("/refresh", new, headers={"Revokd-After": "x" * 3000})).status_code == 503
    assert (await client.post("/refresh", new)).status_code == 200

asyncio.run(main())
"""


def test_django_under_asgi_revokes_a_rotated_refresh_token(node, tmp_path):
    environment = {**node.environment, "REVOKD_URL": node.url, "JWT_SECRET": SECRET, "PYTHONPATH": str(EXAMPLES)}
    subprocess.run([sys.executable, "-c", ROTATION], cwd=tmp_path, env=environment, check=True)


def test_writes_of_every_kind(revokd):
    def kinds(*tokens):
        return [revokd.check(token).kind for token in tokens]

    one, two, three = sign(sid="s1"), sign(sid="s1"), sign(sid=2)
    assert kinds(one, two, three) == ["active"] * 3
    assert revokd.revoke_session(one, reason="logout").outcome == "revoked"
    assert kinds(two, three) == ["revoked", "active"]
    revokd.revoke_session(id=2)
    assert kinds(three) == ["revoked"]

    large = sign(sub=2**53 + 1)
    end = datetime.now(timezone(timedelta(hours=2))).replace(microsecond=0) + timedelta(days=1)
    rule = revokd.block(user=2**53 + 1, until=end).answer["rule"]
    assert datetime.fromisoformat(rule["expiresAt"].replace("Z", "+00:00")) == end
    with pytest.raises(Revoked):
        revokd.allow_claims(jwt.decode(large, options={"verify_signature": False}))
    assert revokd.unblock(user=2**53 + 1).outcome == "unblocked"
    assert kinds(large) == ["active"]
    assert "not_blocked" in [note.kind for note in revokd.unblock(user="nobody").notes]

    receipt = revokd.revoke_user("ann", wait=True)
    assert time.time() >= receipt.usable_after.timestamp()
    assert kinds(sign()) == ["active"]

    # More texts of Revokd-After than one call takes.
    tokens = [sign() for _ in range(40)]
    revokd.revoke(*tokens)
    assert kinds(*tokens, sign()) == ["revoked"] * 40 + ["active"]

    with pytest.raises(Refused) as refusal:
        revokd.write("Revoke", {"match": {}})
    assert refusal.value.kind == "confirm"
    revokd.write("Revoke", {"match": {}, "options": {"confirmation": refusal.value.details[1]["code"]}})
    assert kinds(large) == ["revoked"]


def test_tls_files(tmp_path):
    with Node(tmp_path, tls=True) as node:
        url, admin = f"https://127.0.0.1:{node.port}", tmp_path / "cluster/admin"
        files = {"ca_file": admin / "ca.crt", "cert_file": admin / "admin.crt", "key_file": admin / "admin.key"}
        for settings, words in [(files, ""), ({"ca_file": files["ca_file"]}, "401"), ({}, "CERTIFICATE_VERIFY_FAILED")]:
            with Revokd(url, timeout=60, follow=False, **settings) as client:
                for verdict in client.check(sign()), asyncio.run(client.aio.check(sign())):
                    assert verdict.kind == ("unknown" if words else "active")
                    assert words in verdict.hint
