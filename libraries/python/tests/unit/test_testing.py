"""revokd.testing: the node in memory."""

import asyncio
import io
import json
import socket
import subprocess
import sys
import threading
import time
import unittest
from datetime import datetime, timedelta, timezone
from pathlib import Path

import freezegun
import pytest
import time_machine
from rig import PATIENCE, sign

from revokd import Expired, Refused, Reused, Revokd, RevokdError, Revoked, Rows, Unavailable, Unknown, verified
from revokd.testing import FakeNode, FakeNodeMixin, NotImitated
from revokd.testing._node import Node

VECTORS = json.loads((Path(__file__).parents[3] / "conformance/double.json").read_text())


@pytest.mark.parametrize("case", VECTORS, ids=lambda case: case["name"])
def test_the_answers_are_those_of_a_real_node(case):
    node = Node(case["user_claim"], no_issuer=case.get("no_issuer", False))
    for step in case["steps"]:
        status, answer = node.call(step["method"], step["request"], step["now_ms"], step.get("if_keyless", ""))
        got = {name: answer[name] for name in ("outcome", "verdict", "usableAfter", "next", "code") if name in answer}
        if "answers" in answer:
            got["verdicts"] = [one["verdict"] for one in answer["answers"]]
        if "details" in answer:
            got |= answer["details"][0]["debug"]
        assert {"status": status, **got} == step["want"], step["line"]


@pytest.fixture(autouse=True)
def no_url(monkeypatch):
    monkeypatch.delenv("REVOKD_URL", raising=False)
    monkeypatch.delenv("REVOKD_URL_FILE", raising=False)


@pytest.fixture
def double():
    with FakeNode() as node:
        yield node


@pytest.fixture(params=["freezegun", "time-machine"])
def advance(request):
    """Freezes the clock on a whole second, and returns what moves it."""
    start = datetime(2031, 1, 1, tzinfo=timezone.utc)
    if request.param == "freezegun":
        with freezegun.freeze_time(start) as frozen:
            yield lambda seconds: frozen.tick(timedelta(seconds=seconds))
    else:
        with time_machine.travel(start, tick=False) as frozen:
            yield frozen.shift


@pytest.fixture(params=["threads", "asyncio"])
def call(request):
    client = Revokd()
    if request.param == "threads":
        return lambda name, *args, **kwargs: getattr(client, name)(*args, **kwargs)
    return lambda name, *args, **kwargs: asyncio.run(getattr(client.aio, name)(*args, **kwargs))


def kinds(client, *tokens):
    return [client.check(token).kind for token in tokens]


def test_it_follows_a_frozen_clock(call, double, advance):
    old, bob = sign(), sign(sub="bob")
    call("ready")
    call("logout_everywhere", old)
    call("revoke_user", "carl", wait=True)
    assert kinds(double.client, old, sign(), bob) == ["revoked", "revoked", "active"]
    advance(1)
    call("allow", sign())

    call("block", user="bob", until=datetime.now(timezone.utc) + timedelta(minutes=1))
    with pytest.raises(Revoked):
        call("allow", bob)
    advance(61)
    call("allow_now", bob)

    first = sign()
    following = call("rotate", first)
    advance(30)
    assert call("rotate", first) == following
    advance(1)
    with pytest.raises(Reused):
        call("rotate", first)
    assert kinds(double.client, sign(**following)) == ["revoked"]

    advance(1500)
    with pytest.raises(Expired):
        call("allow", bob)
    call("close")


def test_with_a_running_clock_a_login_works_after_a_logout(double):
    old = sign()
    double.client.logout_user("ann")
    assert kinds(double.client, old, sign()) == ["revoked", "active"]


def test_an_outage_has_no_cache_before_it_and_no_pause_after_it(call, double, advance):
    token = sign()
    call("allow", token)
    with double.outage():
        for name in "allow", "allow_now", "rotate":
            with pytest.raises(Unknown, match="outage"):
                call(name, token)
        with pytest.raises(Unavailable, match="outage"):
            call("logout", token)
        with pytest.raises(Unavailable, match="outage"):
            call("ready", 10 * PATIENCE)
    call("allow", token)


def test_a_client_that_was_in_use_turns_to_it_and_back(fake, clock):
    token = sign()
    with Revokd(fake.url, follow=False, max_lag=2.5, timeout=PATIENCE) as client:
        client.allow(token)
        with FakeNode() as node:
            node.client.revoke(token)
            assert kinds(client, token) == ["revoked"]
            node.reset()
            assert kinds(client, token) == ["active"]
            client.revoke(token)
        assert kinds(client, token) == ["active"]
        assert len(fake.requests) == 1


def test_it_needs_no_socket_and_no_thread(double, monkeypatch):
    monkeypatch.setattr(socket, "socket", None)
    monkeypatch.setattr(threading, "Thread", None)
    client, token, called = Revokd(ca_file="missing.crt"), sign(), []
    client.allow(token)
    client.on_revoked(token, lambda: called.append("first"))
    client.on_revoked(token, lambda: called.append("stopped"))()
    with Revokd() as closed:
        closed.on_revoked(token, lambda: called.append("closed"))
    assert called == []
    double.client.logout(token)
    double.client.logout(token)
    client.on_revoked(token, lambda: called.append("late"))
    assert called == ["first", "late"]


def test_a_task_is_called_back(double):
    async def main():
        token, ended = sign(), asyncio.Event()
        Revokd().aio.on_revoked(token, ended.set)
        await double.client.aio.logout(token)
        await asyncio.wait_for(ended.wait(), PATIENCE)

    asyncio.run(main())


def test_rows_are_cached_until_a_revocation_or_the_end_of_the_test():
    database = {"key": "first"}
    rows = Rows(Revokd(), lambda key: (database[key], {"api_key_id": 7}))
    with FakeNode():
        assert rows.get("key") == "first"
        database["key"] = "second"
        assert rows.get("key") == "first"
        with FakeNode():
            assert rows.get("key") == "second"
            database["key"] = "third"
            rows.revoke({"api_key_id": 7})
            assert rows.get("key") == "third"


def test_it_has_the_settings_of_a_node(advance):
    with FakeNode(user_claim="account", session_claim="device", token_lifetime=900) as node:
        now = int(time.time())
        undated = {"account": 7, "exp": now + 900}
        one, two = sign(account=8, device="d"), sign(account=8, device="d")
        node.client.logout(one)
        node.client.logout_user(7)
        assert (node.client.check_claims(undated).kind, *kinds(node.client, two)) == ("revoked", "revoked")
        advance(1)
        node.client.allow_claims({**undated, "exp": now + 901})
        assert node.client.check_claims({**undated, "exp": now + 9000}).cause == "lifetime"


def test_without_a_key_it_takes_only_tokens_that_are_marked_as_verified(call):
    with FakeNode(no_issuer=True) as node:
        node.reset()
        token = sign()
        for name, error in ("logout", Refused), ("revoke", Refused), ("rotate", Unknown), ("allow_now", Unknown):
            with pytest.raises(error, match="only if your own verifier has accepted it, mark it as verified"):
                call(name, token)
        call("allow", token)
        call("logout", verified(token))
        assert kinds(node.client, token) == ["revoked"]


@pytest.mark.parametrize(
    ("use", "words"),
    [
        (lambda client: client.check(sign(act={"sub": "agent"})), "act"),
        (lambda client: client.on_revoked(sign(act={"sub": "agent"}), print), "act"),
        (lambda client: client.check(sign(sub={"id": 7})), "sub"),
        (lambda client: client.check(sign(sub=7.0)), "sub"),
        (lambda client: client.rotate(sign(sub=None, email=["a@b"])), "email"),
        (lambda client: client.check_claims({"sub": "ann", "orig_iat": 1}), "orig_iat"),
        (lambda client: client.logout("Bearer " + sign()), "inside a header"),
        (lambda client: client.logout_user(" ann"), "cleaning up"),
        (lambda client: client.block(user="42.0"), "cleaning up"),
        (lambda client: client.block(user="Ann <ann@example.com>"), "cleaning up"),
        (lambda client: client.write("Revoke", {"match": {}}), "all tokens"),
        (lambda client: client.write("Revoke", {"match": {"claims": {"header.kid": "k"}}}), "header.kid"),
        (lambda client: client.write("Revoke", {"who": {"user": "ann"}, "below": {}}), "below"),
    ],
)
def test_what_it_does_not_imitate_is_named(double, use, words):
    with pytest.raises(NotImitated, match=words) as raised:
        use(double.client)
    assert not isinstance(raised.value, RevokdError)


def test_an_id_that_stands_for_a_missing_value_is_refused(double):
    with pytest.raises(Refused):
        double.client.logout_user("None")


def test_each_test_of_unittest_starts_empty():
    client, token = Revokd(), sign()

    class Tests(FakeNodeMixin, unittest.TestCase):
        @classmethod
        def setUpClass(cls):
            super().setUpClass()
            client.revoke(token)

        def setUp(self):
            client.allow(token)

        def test_first(self):
            self.revokd_node.client.revoke(token)
            self.assertRaises(Revoked, client.allow, token)

        test_second = test_first

    result = unittest.TextTestRunner(io.StringIO()).run(unittest.defaultTestLoader.loadTestsFromTestCase(Tests))
    assert (result.testsRun, result.errors, result.failures) == (2, [], [])
    with pytest.raises(ValueError, match="REVOKD_URL: missing"):
        client.allow(token)


@pytest.mark.parametrize("no_issuer", [False, True])
def test_an_attribute_takes_the_key_from_the_nodes_of_unittest(no_issuer):
    class Tests(FakeNodeMixin, unittest.TestCase):
        revokd_no_issuer = no_issuer

        def test_logout(self):
            Revokd().logout(sign())

    result = unittest.TextTestRunner(io.StringIO()).run(unittest.defaultTestLoader.loadTestsFromTestCase(Tests))
    assert ["there is no key" in text for _, text in result.errors] == [True] * no_issuer


SUITE = """
import pytest, revokd
client, token = revokd.Revokd(), {token!r}

@pytest.fixture(scope="module", autouse=True)
def startup():
    client.ready()

@pytest.mark.parametrize("_", range(2))
def test_logout(_, revokd_node):
    client.allow(token)
    revokd_node.client.logout(token)
    assert client.check(token).kind == "revoked"

def test_without_the_fixture():
    client.allow(token)
"""


def test_one_line_turns_it_on_for_pytest(tmp_path):
    (tmp_path / "conftest.py").write_text('import revokd.testing\npytest_plugins = ["revokd.testing"]\n')
    (tmp_path / "test_app.py").write_text(SUITE.format(token=sign()))
    done = subprocess.run([sys.executable, "-m", "pytest", "-qWerror"], cwd=tmp_path, capture_output=True, text=True)
    assert "3 passed" in done.stdout, done.stdout + done.stderr


KEYLESS_SUITE = """
import pytest, revokd
client, token = revokd.Revokd(), {token!r}

@pytest.fixture(scope="module", autouse=True)
def startup():
    pytest.raises(revokd.Refused, client.logout, token)

def test_logout():
    pytest.raises(revokd.Refused, client.logout, token)
    client.logout(revokd.verified(token))
"""


def test_a_setting_takes_the_key_from_the_nodes_of_pytest(tmp_path):
    (tmp_path / "conftest.py").write_text('pytest_plugins = ["revokd.testing"]\n')
    (tmp_path / "pytest.ini").write_text("[pytest]\nrevokd_no_issuer = true\n")
    (tmp_path / "test_app.py").write_text(KEYLESS_SUITE.format(token=sign()))
    done = subprocess.run([sys.executable, "-m", "pytest", "-qWerror"], cwd=tmp_path, capture_output=True, text=True)
    assert "1 passed" in done.stdout, done.stdout + done.stderr
