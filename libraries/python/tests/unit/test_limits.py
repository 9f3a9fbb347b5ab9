"""Leases that are short or withheld."""

import logging
import os
import re
import socket

import pytest

from revokd import _client, _follower

SHORT = {"lease_ms": 600, "limit": "expired", "quorum_ms": 2500}
WITHHELD = {"lease_ms": 0, "limit": "late", "quorum_ms": 2500}
limited = pytest.mark.parametrize("says", [SHORT, WITHHELD], ids=["short", "withheld"])


def cluster(wire, says, count=2):
    nodes = wire.open(count)
    for node in nodes:
        node.says = {"cluster": True, **says}
    wire.poll()
    return nodes


def state(wire):
    status = wire.client.status()
    return status.lease, status.limit


def test_polls_have_the_name_of_the_process_and_a_child_has_another(wire, monkeypatch):
    monkeypatch.setattr(socket, "gethostname", lambda: "wëb 1.a-b_\r\n" + "x" * 60)
    wire.open()
    wire.poll()
    name = wire.client.status().name
    assert re.fullmatch(rf"w_b_1\.a-b___x{{36}}-{os.getpid()}-[0-9a-f]{{4}}", name)
    assert wire.calls[0].name == name
    for module in _client, os:
        monkeypatch.setattr(module, "getpid", lambda: 1)
    assert "x-1-" in wire.client.status().name


@pytest.mark.parametrize(
    ("says", "want"), [({}, ("full", None)), (SHORT, ("short", "expired")), (WITHHELD, ("none", "late"))]
)
def test_the_status_has_the_lease_and_its_limit(wire, says, want):
    (node,) = wire.open()
    assert state(wire) == ("none", None)
    node.says = says
    wire.poll()
    wire.check("a.2.s")
    assert state(wire) == want
    wire.sleep(2.5)
    assert state(wire) == ("none", want[1])
    node.says = {}
    wire.poll()
    assert state(wire) == ("full", None)


def logged(wire, caplog, *answers):
    caplog.clear()
    with caplog.at_level(logging.INFO, "revokd"):
        for says in answers:
            wire.nodes[0].says = says
            wire.poll()
    return [record.levelname for record in caplog.records]


def test_each_change_of_the_lease_is_logged_once(wire, caplog):
    wire.open()
    assert logged(wire, caplog, {}, SHORT, SHORT, WITHHELD, {"lease_ms": 0}, WITHHELD) == ["INFO", "WARNING"]
    assert all(wire.client.status().name in message for message in caplog.messages)
    assert re.search("late.*each check asks", caplog.messages[1])
    wire.sleep(61)
    wire.check()
    assert logged(wire, caplog, WITHHELD, {}, {}) == ["INFO"]


@pytest.mark.parametrize(("limit", "levels"), [("new", []), ("crowded", ["WARNING", "INFO"])])
def test_the_start_of_a_job_logs_nothing(wire, caplog, limit, levels):
    wire.open()
    assert logged(wire, caplog, {**WITHHELD, "limit": limit}, {}) == levels


@pytest.mark.parametrize(("limit", "levels"), [("expired", []), ("late", []), ("sidecar", ["WARNING"])])
def test_a_node_without_a_lease_of_its_own_withholds_none(wire, caplog, limit, levels):
    wire.open()
    assert logged(wire, caplog, {"lease_ms": 0, "limit": limit}) == levels


def test_an_unknown_limit_is_taken_as_it_is(wire, caplog):
    wire.open()
    assert logged(wire, caplog, {**WITHHELD, "limit": "later"}) == ["WARNING"]
    assert (state(wire), "later" in caplog.text) == (("none", "later"), True)


def test_flapping_logs_three_lines_a_minute_and_the_state_in_which_it_ends(wire, caplog):
    wire.open()
    assert len(logged(wire, caplog, *[{}, SHORT, WITHHELD] * 20)) == 3
    wire.sleep(61)
    wire.check()
    assert logged(wire, caplog, WITHHELD, WITHHELD) == ["WARNING"]


@pytest.mark.parametrize(("says", "held"), [(SHORT, 0.2), (WITHHELD, 0.25)])
def test_a_poll_is_overdue_sooner(wire, says, held):
    nodes = cluster(wire, says)
    nodes[0].takes = 9
    wire.poll()
    assert (wire.calls[0].held, wire.calls[0].timeout) == pytest.approx((held, held + 0.3))
    assert wire.process.nodes.current == 1


@limited
@pytest.mark.parametrize("count", [1, 3])
def test_silence_is_no_evidence_sooner(wire, says, count):
    nodes = wire.open(count)
    nodes[0].says = says
    wire.poll()
    for node in nodes:
        node.takes = 9
    wire.poll()
    assert (wire.evidence.holds(), len(wire.inquiries)) == (False, 1)


@pytest.mark.parametrize(("takes", "at_once"), [(0.08, True), (0, False)])
def test_a_poll_that_is_held_for_half_of_a_short_lease_has_not_come_back_at_once(wire, takes, at_once):
    (node,) = cluster(wire, {**SHORT, "limit": "sidecar"}, 1)
    wire.sleep(0.44)
    node.takes = takes
    assert wire.poll() == at_once


def test_a_lease_after_one_that_has_ended_is_news(wire):
    cluster(wire, SHORT)
    wire.sleep(0.7)
    assert wire.poll()


@limited
def test_a_limit_is_no_waning_and_hides_none(wire, says):
    nodes = cluster(wire, {})
    nodes[0].says |= says
    for _ in range(3):
        wire.sleep(1)
        wire.poll()
    assert not wire.evidence.inquiring()
    nodes[0].says |= {"quorum_ms": 2000}
    wire.poll()
    assert wire.evidence.inquiring()
    wire.sleep(0.7)
    nodes[0].says = {"cluster": True}
    wire.process._probe(0)  # Its quorum is only the rest of the node's lease.
    assert wire.evidence.inquiring()


@limited
def test_a_write_leaves_a_frozen_node_with_the_follower(wire, says):
    nodes = cluster(wire, says)
    nodes[0].takes = 9
    wire.poll()
    wire.poll()
    assert wire.process.has_left(0)


@limited
def test_behind_a_balancer_the_follower_looks_for_the_granter_at_once(wire, says):
    cluster(wire, says, 1)[0].run = "another"
    assert wire.poll()


@limited
def test_the_follower_backs_off_no_sooner_than_with_a_full_lease(wire, monkeypatch, says):
    pauses = []
    cluster(wire, says, 1)[0].error = ConnectionRefusedError()
    monkeypatch.setattr(_follower.random, "uniform", lambda _, most: pauses.append(most) or 1)
    wire.follower._run()
    assert pauses[:4] == [0.05, 0.05, 0.05, 0.1]
