"""What a logout sends, and to which node."""

import re
import threading
from pathlib import Path
from typing import get_args

import pytest
from rig import PATIENCE

from revokd import Reason, Refused, Revokd, _driver, _running, _unchecked, _writes


def client(*nodes, timeout=PATIENCE):
    return Revokd("http://" + ",".join(f"127.0.0.1:{node.server_port}" for node in nodes), timeout=timeout)


def test_the_reasons_are_those_of_the_api():
    proto = (Path(__file__).parents[4] / "proto/revokd/v1/revokd.proto").read_text()
    assert get_args(Reason) == tuple(name.lower() for name in re.findall(r"^  REASON_(\w+) = [1-9]", proto, re.M))


@pytest.mark.parametrize("method", ["logout", "logout_user", "revoke", "revoke_user"])
def test_a_misspelled_reason_stops_no_write(fake, caplog, method):
    for reason in "password_changed", "REASON_LOGOUT", "pasword", 7:
        getattr(client(fake), method)("a.b.c", reason=reason)
    assert [body.get("reason") for _, body in fake.writes] == ["REASON_PASSWORD_CHANGED", "REASON_LOGOUT", None, None]
    assert "'pasword' is left out" in caplog.text


def test_a_logout_at_an_address_that_answers_404_fails_and_is_not_taken_for_a_bad_token(fake):
    fake.write = (404, {})
    with pytest.raises(Refused, match="status 404") as refusal:
        client(fake).logout("a.b.c")
    assert (refusal.value.status, len(fake.writes)) == (503, 1)


def test_a_node_that_waits_is_not_taken_for_silent(fake, second, monkeypatch):
    monkeypatch.setattr(_writes, "_LOGOUT_WAIT", PATIENCE)
    fake.open.clear()
    threading.Timer(0.5, fake.open.set).start()
    client(fake, second, timeout=0.1).logout_everywhere("a.b.c", "d.e.f")
    sent = {"token": "a.b.c", "refreshToken": "d.e.f", "scope": "LOGOUT_SCOPE_EVERYWHERE"}
    assert ([body for _, body in fake.writes], second.writes) == ([sent], [])
    assert int(fake.writes[0][0]["Connect-Timeout-Ms"]) >= 1000 * PATIENCE


@pytest.mark.parametrize(
    ("method", "timeout", "seconds"),
    [("logout", 1, 4), ("revoke", 1, 4), ("rotate", 1, 4), ("logout_everywhere", 1, 5), ("revoke", 0.1, 4)],
)
def test_a_node_may_wait_for_a_lease_whatever_the_timeout(fake, second, monkeypatch, method, timeout, seconds):
    times = []

    async def write(driver, node, request, timeout, *_):
        times.append(timeout)
        raise KeyboardInterrupt

    monkeypatch.setattr(_driver.Driver, "write", write)
    monkeypatch.setattr(_running.RunningClock, "now", lambda _: 0)
    with pytest.raises(KeyboardInterrupt):
        getattr(client(fake, second, timeout=timeout), method)("a.b.c")
    assert times == [pytest.approx(seconds)]


def test_a_short_rotation_outlasts_a_lease_and_leaves_time_for_other_nodes(fake, second, monkeypatch):
    times = []

    async def write(driver, node, request, timeout, *_):
        times.append(timeout)
        raise KeyboardInterrupt

    monkeypatch.setattr(_driver.Driver, "write", write)
    monkeypatch.setattr(_running.RunningClock, "now", lambda _: 0)
    with pytest.raises(KeyboardInterrupt):
        client(fake, second, timeout=0.5).rotate("a.b.c")
    assert times == [pytest.approx(3)]


def test_a_void_revocation_returns_and_warns(fake, caplog):
    fake.syncs = True
    fake.write = (200, {"outcome": "OUTCOME_REVOKED", "notes": [{"kind": "void_claim", "message": "names no user"}]})
    assert client(fake).revoke_user(7).notes[0].kind == "void_claim"
    assert [(line.levelname, line.message) for line in caplog.records] == [("WARNING", "void_claim: names no user")]


@pytest.mark.parametrize(
    ("calls", "warnings"),
    [
        (["logout", "logout"], 1),
        (["revoke", "logout_everywhere"], 1),
        (["logout_user", "revoke_user"], 0),
        (["check", "logout"], 0),
        (["check_now", "logout"], 0),
    ],
)
def test_a_process_that_logs_tokens_out_and_checks_none_warns_once(fake, caplog, monkeypatch, calls, warnings):
    monkeypatch.setattr(_unchecked, "_due", True)
    for call in calls:
        with client(fake) as revokd:
            getattr(revokd, call)("a.b.c")
    assert caplog.text.count("has never checked one") == warnings
