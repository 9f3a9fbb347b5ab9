"""What the marker verified sends."""

import asyncio
import json
import time

import pytest
from rig import PATIENCE, sign

from revokd import Refused, Revokd, Unknown, verified
from revokd._process import Process
from revokd._statement import verified_if_keyless
from revokd.testing import FakeNode

A, B = "a.b.c", "d.e.f"
NEXT = {"sid": "s", "gen": 1, "auth_time": 1}
CALLS = {
    "logout": lambda calls, mark: calls.logout(mark(A), mark(B)),
    "logout_everywhere": lambda calls, mark: calls.logout_everywhere(mark(A)),
    "logout_other_devices": lambda calls, mark: calls.logout_other_devices(A, mark(B)),
    "revoke": lambda calls, mark: calls.revoke(mark(A.encode())),
    "revoke_session": lambda calls, mark: calls.revoke_session(mark(A)),
    "revoke_user": lambda calls, mark: calls.revoke_user("ann", keep=[A, mark(B)]),
    "allow_now": lambda calls, mark: calls.allow_now(mark(A)),
    "rotate": lambda calls, mark: calls.rotate(mark(A)),
}
STATEMENTS = {
    "logout": {"verified": True, "refreshTokenVerified": True},
    "logout_other_devices": {"refreshTokenVerified": True},
    "revoke_user": {"keeps": [{"token": A}, {"token": B, "verified": True}]},
}


@pytest.fixture
def revokd(fake, second):
    fake.syncs = True
    fake.write = (200, {"outcome": "ROTATION_ROTATED", "verdict": "VERDICT_ACTIVE", "next": NEXT})
    with Revokd(f"{fake.url},127.0.0.1:{second.server_port}", timeout=PATIENCE, follow=False) as client:
        client.allow(A)
        yield client
    assert second.writes == []


def bodies(fake):
    return [body for _, body in fake.writes]


@pytest.mark.parametrize("style", ["threads", "asyncio"])
@pytest.mark.parametrize("name", CALLS)
def test_each_token_has_its_statement(revokd, fake, caplog, name, style):
    def call(mark):
        if style == "threads":
            CALLS[name](revokd, mark)
        else:
            asyncio.run(CALLS[name](revokd.aio, mark))

    call(lambda token: token)
    call(verified)
    plain, *others = bodies(fake)
    stated = {**plain, **STATEMENTS.get(name, {"verified": True})}
    assert "erified" not in json.dumps(plain)
    assert (others, caplog.text, revokd.status().last_error) == ([stated], "", None)


@pytest.mark.parametrize("name", CALLS)
def test_an_adapter_states_only_in_a_header(revokd, fake, name):
    CALLS[name](revokd, verified_if_keyless)
    CALLS[name](revokd, lambda token: token)
    fields = {"logout": "token,refreshToken", "logout_other_devices": "refreshToken", "revoke_user": "keeps.1"}
    got = [headers.get("Revokd-Verified-If-Keyless") for headers, _ in fake.writes]
    assert got == [fields.get(name, "token"), None]
    assert bodies(fake)[0] == bodies(fake)[1]


def test_an_adapter_keeps_the_statement_of_the_application(revokd, fake):
    revokd.logout(A, verified_if_keyless(verified(B)))
    assert [name for name in bodies(fake)[0] if "erified" in name] == ["refreshTokenVerified"]


def test_a_refused_request_is_not_repeated_without_its_statement(revokd, fake):
    detail = {"debug": {"kind": "malformed", "field": "body"}}
    fake.script = 2 * [(400, b"", {"code": "invalid_argument", "details": [detail]})]
    with pytest.raises(Refused) as refused:
        revokd.logout(verified(A))
    with pytest.raises(Unknown) as unknown:
        revokd.rotate(verified(A))
    assert (refused.value.kind, unknown.value.cause, len(fake.writes)) == ("malformed", "malformed", 2)


def test_the_repeat_of_a_late_write_has_the_statement(revokd, fake):
    now = int(time.time() * 1000)
    fake.script = [(504, b"Revokd-Time: %d\r\n" % now, {})]
    revokd.logout(verified(A))
    sent = [("verified" in body, int(headers["Revokd-Deadline"]) > now) for headers, body in fake.writes]
    assert sent == [(True, False), (True, True)]


def test_a_lost_write_is_repeated_with_its_statement(revokd, fake, monkeypatch):
    repeats = []
    monkeypatch.setattr(Process, "wrote", lambda _, node, after, repeat, *more: repeats.append(repeat))
    fake.script = [(200, b"", {"outcome": "OUTCOME_REVOKED"}), (200, b"", {"outcome": "ROTATION_REUSED"})]
    revokd.logout(verified(A))
    with pytest.raises(Exception, match="used before"):
        revokd.rotate(verified(B))
    fake.writes.clear()
    for repeat in list(repeats):
        repeat()
    assert [(body["token"], body["verified"]) for body in bodies(fake)] == [(A, True), (B, True)]


def test_only_the_marker_itself_is_a_statement(revokd, fake):
    body = {"token": A, "verified": True}
    with pytest.raises(Refused):
        revokd.logout(body)
    with pytest.raises(TypeError):
        verified(body)
    revokd.rotate(body)  # These are claims.
    revokd.revoke(json.loads(json.dumps(verified(A))), verified(A) + "x", verified(A).replace("a", "x"))
    assert ["verified" in body for body in bodies(fake)] == [False] * 4


def test_a_subclass_or_a_mock_sees_the_same_token():
    for token in A, A.encode():
        assert isinstance(verified(token), type(token))
        assert (verified(token), repr(verified(token))) == (token, repr(token))


def test_the_double_and_the_checks_take_the_marker():
    with FakeNode() as node:
        access, refresh = verified(sign(sid="s")), verified(sign(sid="s").encode())
        node.client.allow(access)
        node.client.allow_now(refresh)
        assert node.client.rotate(refresh)["gen"] == 1
        node.client.logout(access, refresh)
        assert [node.client.check(token).kind for token in (access, refresh)] == ["revoked"] * 2
