"""The set-ups of the guide, beside a node without a key. Those for Django and Flask are copied from the examples."""

import os
import re
import subprocess
import sys
import time
import uuid
from copy import copy

import flask
import flask_jwt_extended as extended
import jwt
import pytest
from granter import serve
from rig import EXAMPLES, PATIENCE, SECRET, Node, patient, sign, until
from test_adapters import run_django
from test_keyless import FORMER
from test_logins import COMMANDS, UVICORN, Login
from test_logouts import active

from revokd import Revokd
from revokd.flask import JWTManager

PAGE = EXAMPLES.parents[2] / "docs/guide/python.md"
ADMIN_ROUTE = """
@app.post("/admin/{method}")
async def {method}():
    user, save = "ann", lambda: PASSWORDS.update(ann="rose")
    {line}
"""


def block(mark):
    return PAGE.read_text().split(f"<!-- {mark} -->\n```python\n")[1].partition("```")[0]


class NewNode(Node):
    """Has seen no token. The doctor would report the one with which Node tests that it is ready."""

    def ready(self):
        return self.call("GET", "/readyz").status == 200


@pytest.fixture
def node(tmp_path):
    with NewNode(tmp_path, secret=None) as started:
        yield started


@pytest.fixture(params=["fastapi", "django", "flask"])
def app(request, node, tmp_path):
    lines = re.findall(r"(await revokd\.aio\.(\w+).*)", block("by id"))
    routes = "".join(ADMIN_ROUTE.format(line=line, method=method) for line, method in lines)
    (tmp_path / "app.py").write_text(block("program") + routes)
    command = {**COMMANDS, "fastapi": ["uvicorn", "app:app", *UVICORN]}[request.param]
    with patient(tmp_path, node.url, *command, path=f"{tmp_path}:{EXAMPLES}") as started:
        started.framework = request.param
        yield started


def signed_again(token, secret=SECRET, **changes):
    return jwt.encode({**jwt.decode(token, options={"verify_signature": False}), **changes}, secret, "HS256")


granter = pytest.fixture(serve, name="granter")
PROGRAMS = {**COMMANDS, "guide": ["uvicorn", "app:app", *UVICORN]}


@pytest.mark.parametrize("program", PROGRAMS)
def test_each_program_releases_its_lease_at_sigterm(program, granter, tmp_path):
    (tmp_path / "app.py").write_text(block("program"))
    with patient(tmp_path, granter.url, *PROGRAMS[program], path=f"{tmp_path}:{EXAMPLES}") as app:
        assert Login(app).me() == 200
        until(lambda: granter.holders, "a lease")
        app.process.terminate()
        app.process.wait(PATIENCE)
        until(lambda: not granter.holders, "the release")


def test_the_three_logouts(app, node):
    phone, laptop, tablet = Login(app), Login(app), Login(app)
    assert (phone.renew(), phone.post("/logout").status) == (200, 200)
    assert (phone.me(), phone.renew(), laptop.me()) == (401, 401, 200)
    assert (phone.post("/logout-everywhere").status, laptop.me()) == (401, 200)

    assert (laptop.post("/password", current="guess", password="rose").status, tablet.me()) == (403, 200)
    assert laptop.post("/password", current="tulip", password="rose").status == 200
    assert (tablet.me(), tablet.renew(), laptop.me(), laptop.renew()) == (401, 401, 200, 200)

    again = Login(app, password="rose")
    assert (again.me(), again.post("/logout-everywhere").status) == (200, 200)
    assert (again.me(), laptop.me(), laptop.renew()) == (401, 401, 401)

    last = Login(app, password="rose")
    assert last.me() == 200
    node.kill()
    assert (last.post("/logout").status, last.post("/password", current="rose", password="lily").status) == (503, 503)
    Login(app, password="rose")  # The password is unchanged.


def test_a_logout_after_the_access_token_has_expired(app):
    login = Login(app)
    expired = signed_again(login.access, exp=int(time.time()) - 60)
    assert app.call("GET", "/me", expired).status == 401
    sent = login.refresh if app.framework == "flask" else expired
    assert app.call("POST", "/logout", sent, {"refresh": login.refresh}).status == 200
    assert (login.me(), login.renew()) == (401, 401)


def test_tokens_with_a_former_secret_log_nobody_out(app):
    login = Login(app)
    answer = app.call(
        "POST", "/logout", signed_again(login.access, FORMER), {"refresh": signed_again(login.refresh, FORMER)}
    )
    assert (answer.status, login.me()) == (422 if app.framework == "flask" else 401, 200)


def test_the_doctor_passes(app, node):
    base = f"http://127.0.0.1:{app.port}"
    routes = ["--url", f"{base}/me", "--logout-url", f"{base}/logout"]
    command = [os.environ["REVOKD_BIN"], "doctor", Login(app).access, Login(app).access, *routes]
    subprocess.run(command, env={"REVOKD_URL": node.url}, check=True)


@pytest.mark.parametrize("app", ["fastapi"], indirect=True)
def test_the_doctor_of_the_guide_passes(app, node):
    command = re.search(r"^revokd (doctor .*?)```", PAGE.read_text(), re.DOTALL | re.MULTILINE)[1]
    first = Login(app)
    tokens = {"LAPTOP": first.access, "REFRESH": first.refresh, "PHONE": Login(app).access}
    env = {"REVOKD": os.environ["REVOKD_BIN"], "REVOKD_URL": node.url, "APP": f"http://127.0.0.1:{app.port}"}
    subprocess.run(["/bin/sh", "-c", f'"$REVOKD" {command}'], env=env | tokens, check=True)


@pytest.mark.parametrize("app", ["fastapi", "flask"], indirect=True)
def test_a_reused_refresh_token_ends_its_session(app):
    owner, other = Login(app), Login(app)
    thief = copy(owner)
    assert (owner.renew(), owner.renew(), owner.me()) == (200, 200, 200)
    assert (thief.renew(), owner.me(), owner.renew(), other.me()) == (401, 401, 401, 200)


@pytest.mark.parametrize("app", ["fastapi"], indirect=True)
def test_a_ban_rejects_later_logins_too_until_it_is_lifted(app):
    old = Login(app)
    assert (old.me(), app.call("POST", "/admin/block").status) == (200, 200)
    assert (old.me(), old.renew(), Login(app).me()) == (401, 401, 401)
    assert app.call("POST", "/admin/unblock").status == 200
    assert (old.me(), old.renew(), Login(app).me()) == (200, 200, 200)


@pytest.mark.parametrize("app", ["fastapi"], indirect=True)
def test_a_password_reset_ends_the_old_logins_and_allows_a_new_one(app):
    old = Login(app)
    assert app.call("POST", "/admin/reset_password").status == 200
    assert (old.me(), old.renew(), Login(app, password="rose").me()) == (401, 401, 200)


SLOW_LOGIN = """
import asyncio, fastapi, jwt, {module} as example
from django.test import Client

class Handler:
    def post(self, _, json):
        try:
            return asyncio.run(example.login(**json)) and fastapi.Response()
        except fastapi.HTTPException as error:
            return error

def encode(*args, original=jwt.encode, **kwargs):
    {change}
    return original(*args, **kwargs)

def log_in():
    return {client}.post("/login", {body}={{"username": "ann", "password": "tulip"}}).status_code

assert log_in() == 200
jwt.encode = encode
assert log_in() == 401
"""


@pytest.mark.parametrize("module", ["app", "fastapi_app", "flask_app", "django_app"])
def test_a_login_fails_if_the_password_changes_before_it_has_signed_and_needs_no_node(module, tmp_path):
    parts = {"change": 'example.PASSWORDS["ann"] = "rose"', "client": "Handler()", "body": "json"}
    if module == "flask_app":
        parts["client"] = "example.app.test_client()"
    if module == "django_app":
        change = """example.django.db.connection.cursor().execute("UPDATE auth_user SET password = 'rose'")"""
        parts = {"change": change, "client": 'Client(SERVER_NAME="127.0.0.1")', "body": "data"}
    (tmp_path / "app.py").write_text(block("program"))
    env = {"JWT_SECRET": SECRET, "PYTHONPATH": str(EXAMPLES), "REVOKD_URL": "http://127.0.0.1:1"}
    subprocess.run([sys.executable, "-c", SLOW_LOGIN.format(module=module, **parts)], cwd=tmp_path, env=env, check=True)


RESET = """
import django_app
from rest_framework_simplejwt import tokens
from revokd import simplejwt

django_app.settings.REVOKD.update(timeout=60)
ann = django_app.User.objects.get(username="ann")

def login(form):
    token = tokens.RefreshToken.for_user(ann)
    token["user_id"] = form(ann.id)
    return str(token)

old = [login(int), login(str)]
simplejwt.logout_user(ann)
kinds = [simplejwt.client().check(token).kind for token in (*old, login(int), login(str))]
assert kinds == ["revoked", "revoked", "active", "active"], kinds
"""


def test_django_logs_out_a_user_id_as_each_version_of_simplejwt_writes_it(node, tmp_path):
    run_django(RESET, node, tmp_path)


@pytest.fixture
def manager(node):
    with Revokd(node.url, timeout=60) as revokd:
        app = flask.Flask(__name__)
        app.config["JWT_SECRET_KEY"] = SECRET
        with app.app_context():
            yield JWTManager(app, revokd=revokd)


@pytest.mark.parametrize("identity", [7, "7", "ann@example.com", uuid.UUID(int=2**127 + 7)])
def test_flask_logs_out_the_identity_that_its_loader_gives(manager, identity):
    manager.user_identity_loader(lambda user: user["id"])
    old, other = manager.create_tokens({"id": identity}), manager.create_tokens({"id": "8"})
    manager.logout_user({"id": identity})
    new = manager.create_tokens({"id": identity})
    assert active(manager.revokd, *old, *other, *new) == [False] * 2 + [True] * 4


def test_flask_deletes_the_cookies_also_after_a_new_secret(manager):
    app = flask.current_app
    app.config.update(JWT_TOKEN_LOCATION="cookies", JWT_COOKIE_CSRF_PROTECT=False)

    def without_cookies(status):
        response = flask.make_response({}, status)
        extended.unset_jwt_cookies(response)
        return response

    @app.post("/logout")
    @extended.jwt_required(refresh=True)
    def logout():
        manager.logout()
        return without_cookies(200)

    manager.invalid_token_loader(lambda _: without_cookies(422))
    access, refresh = manager.create_tokens("ann")
    for token, status in (sign(FORMER, type="refresh"), 422), (refresh, 200):
        cookie = {"Cookie": f"refresh_token_cookie={token}"}
        answer = app.test_client(use_cookies=False).post("/logout", headers=cookie)
        assert (answer.status_code, "refresh_token_cookie=;" in str(answer.headers)) == (status, True)
    assert active(manager.revokd, access, refresh) == [False, False]


def test_the_adapters_take_the_outage_grace(node, tmp_path):
    app = flask.Flask(__name__)
    app.config.update(REVOKD_URL=node.url, REVOKD_OUTAGE_GRACE=60)
    assert JWTManager(app).revokd._settings.outage_grace == 60

    program = "import django_app as app; app.settings.REVOKD['outage_grace'] = 60\n"
    run_django(program + "assert app.simplejwt.client()._settings.outage_grace == 60", node, tmp_path)
