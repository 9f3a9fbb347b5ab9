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


def test_flask_takes_a_copy_of_the_environment_unless_it_has_the_removed_grace(monkeypatch):
    for name in "BIN", "DATA_DIR", "PORT", "PORT_7950_TCP", "SERVICE_HOST":
        monkeypatch.setenv(f"REVOKD_{name}", "of another program")
    JWTManager(flask_app(**os.environ))

    monkeypatch.setenv("REVOKD_GRACE", "60")
    with pytest.raises(ValueError, match=r"^REVOKD_GRACE: unknown setting"):
        JWTManager(flask_app(**os.environ))


def test_flask_leaves_the_settings_to_an_application_that_makes_its_own_client():
    app = flask_app(REVOKD_NODES=URL)
    client = Revokd(app.config["REVOKD_NODES"])
    assert JWTManager(app, revokd=client).revokd is client


@pytest.mark.parametrize(
    "program",
    [
        "django.setup()",
        "settings.INSTALLED_APPS.remove('revokd.django'); django.setup(); import revokd.simplejwt as s; s.client()",
    ],
    ids=["at the start", "without the app"],
)
def test_django_refuses_an_unknown_setting(program):
    done = run("-c", f"import django, settings; settings.REVOKD['grace'] = 60; {program}")
    assert 'ImproperlyConfigured: REVOKD["grace"]: unknown setting' in done.stderr
    assert "outage_grace" in done.stderr
