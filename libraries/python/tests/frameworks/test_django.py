"""The app revokd.django, with the real dj-rest-auth. The tests are in project/."""

import json
import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from rig import SECRET, Node

PROJECT = Path(__file__).parent / "project"


def run(*arguments, **environment):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("REVOKD_")}
    environment = {**inherited, "JWT_SECRET": SECRET, "DJANGO_SETTINGS_MODULE": "settings", **environment}
    return subprocess.run([sys.executable, *arguments], cwd=PROJECT, env=environment, capture_output=True, text=True)


def run_suite(*arguments, **environment):
    done = run("-m", "django", "test", "suite", *arguments, **environment)
    assert done.returncode == 0, done.stdout + done.stderr
    assert re.search(r"^Ran [1-9]", done.stderr, re.MULTILINE)


def test_with_a_real_node(node):
    run_suite(REVOKD_URL=node.url)


def test_with_a_real_node_and_token_blacklist(node):
    run_suite("verifiers", "blacklist", "logouts", REVOKD_URL=node.url, BLACKLIST="1")


@pytest.mark.parametrize("blacklist", [{}, {"BLACKLIST": "1"}], ids=["plain", "token_blacklist"])
def test_logins_that_make_several_tokens(node, blacklist):
    done = run("-m", "django", "test", "logins", REVOKD_URL=node.url, **blacklist)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("tests", ["Margin", "OneIssuer", "TwoIssuers"])
def test_new_passwords_at_a_real_node(tests, tmp_path):
    node = Node(tmp_path, secret=None)
    if tests == "TwoIssuers":
        (tmp_path / "shop").write_text(SECRET)
        (tmp_path / "blog").write_text(SECRET[::-1])
        issuers = [{"issuer": name, "secret_file": name} for name in ("shop", "blog")]
        (tmp_path / "issuers.json").write_text(json.dumps({"issuers": issuers}))
        node.command[node.command.index("--no-issuer")] = "--issuers=issuers.json"
        node.ready = lambda: node.call("GET", "/readyz").status == 200
    with node:
        done = run("-m", "django", "test", f"margin.{tests}", REVOKD_URL=node.url)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(("tests", "secret"), [("keyless", None), ("other_key", SECRET[::-1])], ids=["none", "other"])
def test_with_a_node_without_the_key(tests, secret, tmp_path):
    with Node(tmp_path, secret=secret) as node:
        done = run("-m", "django", "test", tests, REVOKD_URL=node.url, BLACKLIST="1")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("secret", [SECRET, None], ids=["key", "no key"])
@pytest.mark.parametrize("blacklist", [{}, {"BLACKLIST": "1"}], ids=["plain", "token_blacklist"])
def test_each_setup_logs_out_without_a_refusal(secret, blacklist, tmp_path):
    with Node(tmp_path, secret=secret) as node:
        done = run("-m", "django", "test", "setups" if blacklist else "setups.Setups", REVOKD_URL=node.url, **blacklist)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ("refused" in done.stderr, node.refusals()) == (False, []), done.stderr


@pytest.mark.parametrize("flags", [[], ["--parallel", "2"]], ids=["serial", "parallel"])
def test_without_a_node(flags):
    run_suite("passwords", "outages", *flags)


@pytest.mark.parametrize("flags", [[], ["--parallel", "2"]], ids=["serial", "parallel"])
def test_a_double_without_a_key_passes_the_tests_for_such_a_node(flags):
    done = run("-m", "django", "test", "keyless", "suite.RestAuth", *flags, NO_ISSUER="1", BLACKLIST="1")
    assert done.returncode == 0, done.stdout + done.stderr


def test_the_app_changes_only_the_answers_to_revoked_tokens(node):
    def answers(environment):
        done = run("differential.py", REVOKD_URL=node.url, BLACKLIST="1", **environment)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    with ThreadPoolExecutor() as pool:
        plain, adapted = pool.map(answers, [{"NO_ADAPTER": "1"}, {}])

    assert plain.pop("revoked") == plain["good"]
    assert "accepted" not in adapted.pop("revoked").values()
    assert plain["spent"] != plain["good"]
    # With verify=False, SimpleJWT accepts any signature. A node that is asked about a renewal does not.
    for way in "row 5, refresh", "row 6, access", "row 6, refresh", "row 6, sliding":
        assert plain["forged"].pop(way) == "accepted" != adapted["forged"].pop(way), way
    for state, wanted in plain.items():
        assert adapted[state] == wanted, state


def test_the_classes_of_the_project_are_not_loaded_before_its_views():
    """A thread that their module starts would be missing in forked workers, and an import cycle might fail."""
    program = """
import sys
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest

apps = ["django.contrib.auth", "django.contrib.contenttypes", "revokd.django"]
settings.configure(SECRET_KEY="key", INSTALLED_APPS=apps)
get_wsgi_application()
from rest_framework.request import Request
from revokd.simplejwt import Middleware

Middleware(Request)(HttpRequest())
assert "rest_framework.views" not in sys.modules
"""
    done = run("-c", program)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("method", ["Token.verify", "BlacklistMixin.check_blacklist"])
def test_the_start_fails_without_a_method_that_the_app_replaces(method):
    program = f"""
import django
from revokd.django.apps import RevokdConfig

def ready(config, original=RevokdConfig.ready):
    from rest_framework_simplejwt import tokens
    del tokens.{method}
    original(config)

RevokdConfig.ready = ready
django.setup()
"""
    done = run("-c", program, BLACKLIST="1")
    assert done.returncode and f"no attribute '{method.partition('.')[2]}'" in done.stderr, done.stderr
