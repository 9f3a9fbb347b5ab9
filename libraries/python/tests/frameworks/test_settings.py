"""Which settings Flask and Django refuse. No test here calls a node."""

import os

import flask
import pytest
from test_django import run

from revokd import Revokd
from revokd.flask import JWTManager

URL = "http://127.0.0.1:1"


def flask_app(**config):
    app = flask.Flask(__name__)
    app.config.update({"REVOKD_URL": URL, **config})
    return app


@pytest.mark.parametrize("name", ["REVOKD_GRACE", "REVOKD_MAXLAG"])
def test_flask_refuses_an_unknown_setting_unless_it_is_none(name):
    with pytest.raises(ValueError, match=f"^{name}: unknown setting: .*REVOKD_OUTAGE_GRACE"):
        JWTManager(flask_app(**{name: 0}))
    JWTManager(flask_app(**{name: None}, REVOKD_REMEMBER=10))


def test_flask_takes_a_copy_of_the_environment(monkeypatch):
    for name in "BIN", "DATA_DIR", "PORT", "PORT_7950_TCP", "SERVICE_HOST":
        monkeypatch.setenv(f"REVOKD_{name}", "of another program")
    JWTManager(flask_app(**os.environ))


def test_flask_leaves_the_settings_to_an_application_that_makes_its_own_client():
    app = flask_app(REVOKD_NODES=URL)
    client = Revokd(app.config["REVOKD_NODES"])
    assert JWTManager(app, revokd=client).revokd is client


def test_django_refuses_an_unknown_setting():
    done = run("-c", "import django, settings; settings.REVOKD['grace'] = 60; django.setup()")
    assert 'ImproperlyConfigured: REVOKD["grace"]: unknown setting' in done.stderr
    assert "outage_grace" in done.stderr


def test_django_fails_without_the_app():
    done = run("-c", "import django; django.setup(); import revokd.simplejwt", NO_ADAPTER="1")
    assert 'ImproperlyConfigured: SimpleJWT bypasses revokd: add "revokd.django"' in done.stderr


SERVERS = {
    "wsgi": """
from django.core.wsgi import get_wsgi_application
from io import BytesIO
application = get_wsgi_application()
environ = dict(REQUEST_METHOD="GET", PATH_INFO="/user/", SERVER_NAME="localhost", SERVER_PORT="80")
serve = lambda: application({**environ, "wsgi.input": BytesIO()}, lambda status, _: print(status))
""",
    "asgi": """
import asyncio
from django.core.asgi import get_asgi_application
application = get_asgi_application()
async def send(message):
    print(message.get("status"))
async def request():
    inbox = asyncio.Queue()
    inbox.put_nowait({"type": "http.request"})
    await application({"type": "http", "method": "GET", "path": "/user/", "headers": []}, inbox.get, send)
serve = lambda: asyncio.run(request())
""",
}
SESSION = """
settings.REST_AUTH["SESSION_LOGIN"] = True
settings.REST_FRAMEWORK["DEFAULT_AUTHENTICATION_CLASSES"] += ["rest_framework.authentication.SessionAuthentication"]
"""
TWICE = """
for _ in range(2):
    try:
        serve()
    except Exception as error:
        print(error)
"""


@pytest.mark.parametrize("server", SERVERS)
@pytest.mark.parametrize(
    ("change", "said"),
    [
        ("", "401"),
        (SESSION, 'Set REST_AUTH["SESSION_LOGIN"] = False'),
        (SESSION + "settings.SILENCED_SYSTEM_CHECKS = ['revokd.E002']", "401"),
        ("settings.INSTALLED_APPS.remove('dj_rest_auth')", 'Add "dj_rest_auth" to INSTALLED_APPS'),
    ],
    ids=["covered", "session", "silenced", "logout"],
)
def test_a_server_that_runs_no_checks_fails_each_request_if_django_is_bypassed(server, change, said):
    done = run("-c", f"import settings\n{change}\n{SERVERS[server]}{TWICE}")
    assert done.stdout.count(said) == 2, done.stdout + done.stderr
