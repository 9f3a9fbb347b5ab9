"""What the examples do not show."""

import asyncio
import enum
import sqlite3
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

from revokd import AsyncRows, Expired, Refused, Reused, Revokd, RevokdError, Revoked, Rows, Unknown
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


def test_flask_takes_its_settings_from_the_config(node, monkeypatch):
    monkeypatch.delenv("REVOKD_URL", raising=False)
    manager = JWTManager()
    early = manager.revokd

    def app(**config):
        made = flask.Flask(__name__)
        made.config.update(REVOKD_URL=node.url, REVOKD_TIMEOUT=60, REVOKD_URL_FILE=None, **config)
        manager.init_app(made)

    for _ in range(2):
        app(REVOKD_MAX_LAG=0)
        early.ready()
        asyncio.run(early.aio.ready())
    token = sign()
    early.allow(token)
    early.allow(token)
    assert early.status().hits == 0
    with pytest.raises(ValueError, match="own JWTManager"):
        app(REVOKD_MAX_LAG=1)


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

    def generator(token):
        yield plain(token)

    async def async_generator(token):
        yield plain(token)

    for verify in generator, async_generator:
        with pytest.raises(TypeError, match="yields"):
            status(verify, sign("another secret"))


def test_a_renewal_without_rotation_is_not_answered_from_memory(node):
    with Revokd(node.url, timeout=60, follow=False, max_lag=300) as deaf, Revokd(node.url, timeout=60) as other:
        client, _ = flask_app(deaf, 0)
        client.application.post("/refresh")(flask_jwt_extended.jwt_required(refresh=True)(dict))
        bearer = Bearer(deaf, lambda _: {}, renewal=True)
        token = sign(type="refresh", jti="j")
        request = HTTPConnection({"type": "http", "headers": [(b"authorization", b"bearer " + token.encode())]})
        headers = {"Authorization": "Bearer " + token}
        deaf.allow(token)
        assert (client.post("/refresh", headers=headers).status_code, asyncio.run(bearer(request))) == (200, {})
        other.revoke(token)
        assert client.post("/refresh", headers=headers).status_code == 401
        with pytest.raises(HTTPException, match="401"):
            asyncio.run(bearer(request))
        assert deaf.check_now(jwt.decode(token, SECRET, ["HS256"])).kind == "revoked"


DJANGO = """
import asyncio, django_app
from django.test import AsyncClient
from rest_framework_simplejwt import serializers, tokens
from revokd import Revokd
from revokd.simplejwt import client

django_app.settings.REVOKD.update(timeout=60, follow=False, max_lag=300)
django_app.settings.ALLOWED_HOSTS += ["testserver"]
serializers.api_settings.BLACKLIST_AFTER_ROTATION = True
user = django_app.User.objects.get(username="ann")

def before_revokd():
    token = tokens.RefreshToken.for_user(user)
    token.payload.pop("sid", None)
    return {"refresh": str(token)}

old, plain = before_revokd(), before_revokd()

async def main():
    async def renew(body, status, **headers):
        answer = await AsyncClient().post("/refresh", body, headers=headers)
        assert answer.status_code == status, answer.content
        return answer.json()

    await renew(old, 200)
    newest = await renew(await renew(old, 200), 200)
    await renew(old, 401)
    await renew(newest, 401)

    # A logout with a token that has no sid ends its successor, which another tab or a thief may have.
    for renewals in 0, 1, 2:
        first = successor = before_revokd()
        for _ in range(renewals):
            successor = await renew(successor, 200)
        assert (await AsyncClient().post("/blacklist", first)).status_code == 200
        await renew(successor, 401)
        await renew(first, 401)

    login = (await AsyncClient().post("/login", {"username": "ann", "password": "tulip"})).json()
    for status in 200, 401:
        me = await AsyncClient().get("/me", headers={"Authorization": "Bearer " + login["access"]})
        verify = await AsyncClient().post("/verify", {"token": login["access"]})
        logout = await AsyncClient().post("/blacklist", login)
        assert [answer.status_code for answer in (me, verify, logout)] == [status] * 3

    serializers.api_settings.ROTATE_REFRESH_TOKENS = False
    client().allow(plain["refresh"])
    assert "refresh" not in await renew(plain, 200)
    await renew(plain, 503, **{"Revokd-After": "x" * 3000})
    Revokd(timeout=60).revoke(plain["refresh"])
    await renew(plain, 401)

asyncio.run(main())
"""


def run_django(program, node, directory):
    environment = {**node.environment, "REVOKD_URL": node.url, "JWT_SECRET": SECRET, "PYTHONPATH": str(EXAMPLES)}
    subprocess.run([sys.executable, "-c", program], cwd=directory, env=environment, check=True)


def test_django_under_asgi_renews_tokens_of_an_earlier_login(node, tmp_path):
    run_django(DJANGO, node, tmp_path)


ROLES = """
import time, django_app
from rest_framework_simplejwt import tokens
from rest_framework_simplejwt.exceptions import TokenError

django_app.settings.REVOKD.update(timeout=60)
{recipe}
user = django_app.User.objects.create(id=4711, username="uma")
user.groups.add(Group.objects.create(name="admin"))
login = tokens.RefreshToken.for_user(user)
login["roles"] = ["admin"]
first = RefreshSerializer().validate(dict(refresh=str(login)))
assert tokens.AccessToken(first["access"])["roles"] == ["admin"]

user.groups.set([Group.objects.create(name="reader")])
roles_changed(user)
try:
    tokens.AccessToken(first["access"])
    raise AssertionError("the old roles pass")
except TokenError:
    time.sleep(1.01 - time.time() % 1)  # A token from the second of the cutoff is refused.
assert tokens.AccessToken(RefreshSerializer().validate(first)["access"])["roles"] == ["reader"]
"""


def test_the_recipe_of_the_readme_renews_the_roles_in_django(node, tmp_path):
    page = (EXAMPLES.parent / "README.md").read_text()
    recipe = page.split("<!-- roles test -->\n```python\n")[1].partition("```")[0]
    run_django(ROLES.format(recipe=recipe), node, tmp_path)


def test_rotate(revokd):
    first = sign()
    claims = jwt.decode(first, SECRET, ["HS256"])
    following = revokd.rotate(first, grace=300)
    assert following == {"sid": following["sid"], "gen": 1, "auth_time": claims["iat"]}
    assert asyncio.run(revokd.aio.rotate(claims, grace=300)) == following
    assert revokd.rotate(first, grace=400 * 86400) == following
    second = sign(**following)
    revokd.allow(second)
    assert revokd.rotate(second)["gen"] == 2
    with pytest.raises(Reused):
        revokd.rotate(first)
    assert revokd.check(second).kind == "revoked"
    for token, error in (second, Revoked), (sign(exp=1), Expired), (sign("another"), Unknown), ("opaque", Unknown):
        for call in revokd.rotate, revokd.allow_now:
            with pytest.raises(RevokdError) as raised:
                call(token)
            assert raised.type is error


@pytest.mark.parametrize("style", ["threads", "asyncio"])
def test_rows_are_read_again_after_a_revocation(revokd, node, style):
    database = sqlite3.connect(":memory:")
    database.execute("CREATE TABLE keys AS SELECT 7 AS id, 'key' AS secret, 'write' AS scope")
    reads, meanwhile = [], []

    def load(key):
        reads.append(key)
        row = database.execute("SELECT id, scope FROM keys WHERE secret = ?", [key]).fetchone()
        while meanwhile:
            meanwhile.pop()()
        return row and (row[1], {"api_key_id": row[0], "sub": f"user-{row[0]}", "tenant_id": f"tenant-{row[0]}"})

    async def load_async(key):
        return load(key)

    rows = Rows(revokd, load) if style == "threads" else AsyncRows(revokd, load_async)
    done = (lambda result: result) if style == "threads" else asyncio.run
    with Revokd(node.url, timeout=60) as other:
        changes = [
            lambda: Rows(other, load).revoke({"api_key_id": 7}),
            lambda: other.revoke_user("user-8"),
            lambda: other.write("Revoke", {"who": {"tenant": "tenant-9"}}),
        ]
        for change in changes:
            before, _ = done(rows.get("key")), reads.clear()
            assert ([done(rows.get("key")) for _ in range(3)], reads) == ([before] * 3, [])
            database.execute("UPDATE keys SET scope = scope || '!', id = id + 1")
            assert done(rows.get("key", after=change().after)) == before + "!"

    # The change overtakes the read.
    database.execute("INSERT INTO keys VALUES (20, 'new', 'read')")
    meanwhile.append(lambda: (database.execute("DELETE FROM keys"), Rows(revokd, load).revoke({"api_key_id": 20})))
    assert [done(rows.get(key)) for key in ("new", "new", "", None)] == ["read", None, None, None]
    done(rows.revoke({"api_key_id": 10}))
    assert done(rows.get("key")) is None


def test_the_credential_of_setup_revokes_a_key_with_its_user(tmp_path):
    database, names = {"key": "write"}, {"api_key_id": 7, "sub": "ann"}
    with Node(tmp_path, tls=True) as node, Revokd(node.url, timeout=60) as revokd:
        rows = Rows(revokd, lambda key: (database[key], {**names, "tenant_id": "acme"}))
        assert rows.get("key") == "write"
        database["key"] = "read"
        with pytest.raises(Refused, match="wide"):
            rows.revoke({"api_key_id": 7})
        assert rows.get("key") == "write"
        rows.revoke(names)
        assert rows.get("key") == "read"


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

    # A bad token does not stop the others. The id of an Enum is its value.
    good, member = sign(), sign(sub="carl")
    with pytest.raises(Refused):
        revokd.revoke("a.b.c", good)
    revokd.block(user=enum.Enum("User", {"CARL": "carl"}, type=str).CARL)
    assert kinds(good, member) == ["revoked"] * 2

    # More texts of Revokd-After than one call takes.
    tokens = [sign() for _ in range(40)]
    revokd.revoke(*tokens)
    assert kinds(*tokens, sign()) == ["revoked"] * 40 + ["active"]

    with pytest.raises(Refused) as refusal:
        revokd.write("Revoke", {"match": {}})
    assert refusal.value.kind == "confirm"
    revokd.write("Revoke", {"match": {}, "options": {"confirmation": refusal.value.details[1]["code"]}})
    assert kinds(large) == ["revoked"]


def test_a_refused_write_is_logged(revokd, caplog):
    """The adapters answer with the public words alone, so only the log tells the developer why."""
    with pytest.raises(Refused) as refusal:
        revokd.revoke_session("a.b.c")
    assert str(refusal.value) in caplog.text


def test_tls_files(tmp_path):
    with Node(tmp_path, tls=True) as node:
        url, admin = f"https://127.0.0.1:{node.port}", tmp_path / "cluster/admin"
        files = {"ca_file": admin / "ca.crt", "cert_file": admin / "admin.crt", "key_file": admin / "admin.key"}
        for settings, words in [(files, ""), ({"ca_file": files["ca_file"]}, "401"), ({}, "CERTIFICATE_VERIFY_FAILED")]:
            with Revokd(url, timeout=60, follow=False, **settings) as client:
                for verdict in client.check(sign()), asyncio.run(client.aio.check(sign())):
                    assert verdict.kind == ("unknown" if words else "active")
                    assert words in verdict.hint
