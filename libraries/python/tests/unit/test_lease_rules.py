"""The state of a library, its rules and its lease, in the order of docs/contributing/sync.md."""

import math
from functools import partial

import pytest
from wire import BEHIND, NO_QUORUM, TOKEN

from revokd import _client, _clock, _follower
from revokd._threads import run


def lease(wire):
    """Polls, and returns the id that the poll has asked for."""
    wire.poll()
    return wire.calls[0].lease


def test_without_a_lease_each_check_asks_and_no_check_gets_one(wire):
    wire.open()[0].says = {"lease_ms": 2500}
    assert [(wire.asks(), wire.calls[0].lease) for _ in range(2)] == [(True, None)] * 2


def test_a_lease_counts_from_the_sending_of_its_poll(wire):
    wire.open()[0].takes = 1
    wire.poll()
    wire.sleep(1.25)
    assert (wire.process.recalls(), wire.asks()) == (True, False)
    wire.sleep(0.25)
    assert (wire.process.recalls(), wire.asks()) == (False, True)


@pytest.mark.parametrize("lease_ms", [0, 100])
def test_a_later_answer_does_not_shorten_a_lease(wire, lease_ms):
    (node,) = wire.open()
    first = lease(wire)
    node.says = {"lease_ms": lease_ms}
    assert lease(wire) == first
    wire.sleep(2)
    assert not wire.asks()


@pytest.mark.parametrize("says", [{"run": "another"}, {"recall": True}, {"lease_ms": 0}])
def test_an_answer_that_grants_no_lease(wire, says):
    wire.open()[0].says = says
    wire.poll()
    assert wire.follower._lease.until == -math.inf


def test_the_answer_to_a_poll_of_a_released_id_grants_nothing(wire):
    (node,) = wire.open()
    node.meanwhile = lambda: wire.follower._retire(False)
    first = lease(wire)
    assert (wire.asks(), wire.follower._lease.until, wire.released) == (True, -math.inf, [(0, first)])
    wire.poll()
    assert len(wire.released) == 1


def test_a_lease_that_is_released_before_its_poll_leaves_is_not_asked_for(wire, monkeypatch):
    wire.open()
    chosen = wire.follower._choose_lease()
    wire.follower._retire(False)
    monkeypatch.setattr(wire.follower, "_choose_lease", lambda: chosen)
    assert lease(wire) is None


@pytest.mark.parametrize("cause", ["recall", "close", "exit", "shutdown", "idle"])
def test_a_lease_is_out_of_use_before_its_release_and_its_id_never_returns(wire, cause):
    def during_the_next_call():
        uses.append(wire.process.recall("a.1") is not None)

    (node,), uses = wire.open(), []
    node.says = {"lease_ms": 100000}
    first = lease(wire)
    node.meanwhile = during_the_next_call
    if cause == "recall":
        node.says, node.meanwhile = {"recall": True}, lambda: setattr(node, "meanwhile", during_the_next_call)
        wire.poll()
    elif cause == "idle":
        wire.sleep(60)
        assert lease(wire) is None
    else:
        wire.client.close() if cause == "close" else wire.follower._retire(cause == "exit")
    node.says = {}
    assert (uses, wire.released, wire.asks()) == ([False], [(0, first)], True)
    following = lease(wire)
    assert (following != first, following is None, len(wire.released)) == (True, cause in ("close", "exit"), 1)


@pytest.mark.parametrize("fault", [{"takes": 9}, {"says": NO_QUORUM}, {"says": BEHIND}, {"says": {"lagging": True}}])
def test_a_poll_moves_to_a_healthy_node_and_releases_the_lease(wire, fault):
    nodes = wire.open(2)
    first = lease(wire)
    vars(nodes[0]).update(fault)
    wire.poll()
    assert (wire.asked(), wire.process.memory.run, wire.released[0]) == ([0, 1], "run1", (0, first))
    assert wire.released[1:] == [(1, first)] * ("takes" in fault)  # That node passes it on.
    assert (wire.asks(), lease(wire) != first, wire.asks()) == (True, True, False)


def test_a_poll_is_overdue_after_300_ms_and_stays_if_no_other_node_is_healthy(wire):
    nodes = wire.open(2)
    wire.poll()
    nodes[0].takes = nodes[1].takes = 9
    assert not wire.poll()
    assert [call.timeout for call in wire.calls] == pytest.approx([1.3, 0.7])
    assert (wire.process.nodes.current, wire.released, wire.asks()) == (0, [], False)


@pytest.mark.parametrize("case", ["one address", "no lease", "own write"])
def test_other_polls_are_not_overdue(wire, case):
    wire.open(1 if case == "one address" else 2, follow=case != "no lease")
    if case == "own write":
        wire.process.wrote(0, "a", None)
    wire.poll()
    assert wire.calls[0].timeout - wire.calls[0].held == pytest.approx(1 if case == "one address" else 0.6)


def test_the_round_trip_to_a_distant_node_delays_overdue(wire):
    nodes = wire.open(2, timeout=10)
    nodes[0].error, nodes[1].takes = ConnectionRefusedError(), 0.5
    wire.poll()
    nodes[1].takes = 1
    wire.poll()
    wire.poll()
    assert wire.calls[0].timeout == pytest.approx(1.8)


def test_a_lease_that_an_empty_state_has_ended_is_released_by_the_next_poll(wire):
    wire.open()
    first = lease(wire)
    wire.process._forget()
    assert (lease(wire) != first, wire.released) == (True, [(0, first)])


def test_behind_a_balancer_the_follower_looks_for_the_granter_then_releases_then_begins_anew(wire):
    (node,) = wire.open()
    first = lease(wire)
    node.run = "another"
    assert ([wire.poll() for _ in range(4)], wire.released) == ([True] * 4, [])
    assert (wire.poll(), wire.released) == (False, [(0, first)])
    runs = [(wire.poll(), wire.process.memory.run)[1] for _ in range(8)]
    assert runs == ["run0"] * 7 + ["another"]


def test_without_a_lease_or_a_fresh_answer_the_follower_does_not_look_for_the_granter(wire):
    (node,) = wire.open()
    node.run = "another"
    assert not wire.poll()
    node.run = "run0"
    wire.poll()
    node.says = {"run": "another", "fresh_ms": 0}
    assert not wire.poll()


@pytest.mark.parametrize(
    ("says", "takes", "writes", "at_once"),
    [
        ({}, 0, False, False),
        ({}, 0.25, False, True),
        ({"position": 2}, 0, False, True),
        ({"position": 2, "fresh_ms": 0}, 0, False, False),
        ({}, 0, True, True),
        ({"holds": False}, 0, True, False),
    ],
)
def test_the_next_poll_follows_at_once_unless_the_follower_would_spin(wire, says, takes, writes, at_once):
    (node,) = wire.open()
    assert wire.poll()  # The first lease is news.
    node.says, node.takes = says, takes
    if writes:
        wire.process.wrote(0, "a", None)
    assert wire.poll() == at_once


@pytest.mark.parametrize(("lease_ms", "longest"), [(100000, 0.05), (0, 2)])
def test_a_holder_does_not_back_off_and_releases_its_lease_when_the_follower_ends(wire, monkeypatch, lease_ms, longest):
    (node,), pauses = wire.open(), []
    node.says = {"lease_ms": lease_ms}
    first = lease(wire)
    node.error = ConnectionRefusedError()
    monkeypatch.setattr(_follower.random, "uniform", lambda _, most: pauses.append(most) or 5)
    wire.follower._run()
    assert (max(pauses), len(pauses), wire.released) == (longest, 12, [(0, first)])


def test_a_child_neither_uses_nor_releases_the_lease_of_its_parent(wire, monkeypatch):
    wire.open()
    wire.poll()
    for module in _client, _follower:
        monkeypatch.setattr(module, "getpid", lambda: -1)
    assert wire.asks()
    run(wire.follower._release(wire.process.threads))
    assert (wire.released, wire.follower._wanted()) == ([], False)


@pytest.mark.parametrize(("monotonic", "wall"), [(0, 3), (3, -3600), (3, 2.99), (2.99, 3)])
def test_elapsed_time_is_the_larger_of_what_both_clocks_say(monkeypatch, monotonic, wall):
    for name, value in ("monotonic", lambda: monotonic), ("time", lambda: wall), ("_offsets", (0, 0)), ("_latest", 0):
        monkeypatch.setattr(_clock, name, value)
    assert _clock.now() == 3


@pytest.mark.parametrize("first", ["monotonic", "time"])
def test_a_clock_that_has_fallen_back_counts_again(monkeypatch, first):
    clocks = {"monotonic": 0, "time": 0}
    for name, value in ("_offsets", (0, 0)), ("_latest", 0), *((name, partial(clocks.get, name)) for name in clocks):
        monkeypatch.setattr(_clock, name, value)
    clocks[first] += 10
    assert _clock.now() == 10
    clocks["time" if first == "monotonic" else "monotonic"] += 3
    assert _clock.now() == 13


@pytest.mark.parametrize(("changed", "asks"), [([0], True), ([1], True), ([2], False)])
def test_under_a_lease_a_change_of_its_slots_voids_a_verdict(wire, changed, asks):
    wire.open()[0].says = {"position": 2, "changed": changed}
    wire.poll()
    assert wire.asks() == asks
    assert not wire.asks()


@pytest.mark.parametrize(("says", "seconds"), [({"fresh_ms": 40000}, 40), ({"fresh_ms": 900000}, 300)])
def test_under_a_lease_a_verdict_ends_with_fresh_or_with_keep_ms(wire, says, seconds):
    wire.open()[0].says = {"lease_ms": 900000, **says}
    wire.poll()
    wire.sleep(seconds - 1)
    assert not wire.asks()
    wire.sleep(1)
    assert wire.asks()


def test_a_stated_max_lag_takes_the_place_of_the_lease_and_counts_from_sending(wire):
    wire.open(max_lag=1)[0].takes = 0.5
    assert lease(wire)
    wire.sleep(0.5)
    assert (wire.process.recalls(), wire.asks()) == (True, False)
    wire.sleep(0.25)
    assert wire.asks()


def test_a_late_answer_lowers_nothing(wire):
    def overtake():
        wire.sleep(1)
        node.says = {"position": 3, "changed": [1]}
        wire.poll()

    (node,) = wire.open(timeout=10)
    node.says, node.meanwhile = {"position": 2, "changed": [1]}, overtake
    wire.check()
    memory = wire.process.memory
    assert (memory.position, memory.heard, memory.heard_fresh, memory.fresh, wire.asks()) == (3, 1, 1, 31, True)


def test_an_active_that_has_outlived_its_freshness_is_asked_for_again_and_then_unknown(wire):
    (node,) = wire.open(timeout=10)
    node.says, node.takes = {"fresh_ms": 1000}, 1
    assert (wire.check(), wire.asked()) == ("unknown", [0, 0])


@pytest.mark.parametrize("verdict", ["expired", "unknown"])
def test_a_verdict_that_is_not_cached_removes_the_earlier_one(wire, verdict):
    wire.open()[0].verdict = verdict
    wire.check()
    wire.poll()
    assert wire.check() == verdict


def test_an_answer_of_another_run_is_not_cached_and_removes_a_verdict_that_differs(wire):
    (node,) = wire.open()
    wire.poll()
    node.run = "another"
    assert (wire.check("a.2.s"), wire.check("a.2.s"), wire.asked()) == ("active", "active", [0])
    node.verdict = "revoked"
    assert (wire.check(after="a"), wire.asks()) == ("revoked", True)


def test_under_a_lease_no_verdict_counts_until_a_node_holds_the_own_write(wire):
    (node,) = wire.open()
    wire.poll()
    wire.process.wrote(0, "a", None)
    node.says = {"holds": False}
    assert (wire.process.recall("a.1"), wire.check(), wire.check()) == (None, "unknown", "unknown")
    node.says = {}
    assert (wire.asks(), wire.asks()) == (True, False)


@pytest.mark.parametrize(("leased", "settings"), [(False, {}), (False, {"max_lag": 0}), (True, {})])
def test_only_with_a_lease_does_a_check_wait_for_an_earlier_call(wire, leased, settings):
    (node,), waits = wire.open(**settings), []
    if leased:
        wire.poll()
    wire.waiting = lambda: waits.append(wire.process.recall(TOKEN))
    node.meanwhile = lambda: wire.client.check("a.2.s")
    wire.check("a.2.s")
    assert bool(waits) == leased


@pytest.mark.parametrize(("node", "seconds", "left"), [(0, 0, True), (1, 0, False), (0, 2.5, False)])
def test_a_write_leaves_its_node_only_for_one_that_grants_a_lease(wire, node, seconds, left):
    wire.open(2)[0].error = ConnectionRefusedError()
    wire.poll()
    wire.poll()
    wire.sleep(seconds)
    assert wire.process.has_left(node) == left


def test_keep_ms_counts_from_sending(wire):
    (node,) = wire.open(timeout=10)
    node.says, node.takes = {"lease_ms": 900000, "fresh_ms": 900000}, 5
    wire.check()
    wire.poll()
    wire.sleep(290)
    assert wire.asks()


def test_the_grace_does_not_prolong_a_revoked(wire):
    (node,) = wire.open(outage_grace=60)
    node.verdict = "revoked"
    wire.check()
    node.error = ConnectionRefusedError()
    wire.sleep(31)
    assert wire.check() == "unknown"


@pytest.mark.parametrize(
    ("between", "verdict"), [("nothing", "active"), ("a check", "active"), ("time", "unknown"), ("revoked", "unknown")]
)
def test_after_a_failover_the_old_state_serves_an_outage_that_follows_at_once(wire, between, verdict):
    nodes = wire.open(2)
    nodes[0].error = ConnectionRefusedError()
    wire.poll()
    wire.sleep(2.5 if between == "time" else 1)
    if between == "revoked":
        nodes[1].verdict = "revoked"
        wire.check()
        wire.process.memory.forget("a.1")  # as when the cache is full
    elif between != "nothing":
        wire.check("a.2.s")
    nodes[1].error = ConnectionRefusedError()
    assert wire.check() == verdict


@pytest.mark.parametrize("says", [{}, NO_QUORUM, {"lagging": True}, {"holds": False}])
def test_only_a_healthy_node_replaces_a_run_that_has_just_answered(wire, says):
    nodes = wire.open(2)
    wire.process.wrote(1, "a", None)
    nodes[0].error, nodes[1].says = ConnectionRefusedError(), says
    wire.check()
    assert wire.process.memory.run == ("run0" if says else "run1")
    nodes[1].says = {}
    wire.check()
    assert wire.process.memory.run == "run1"
    nodes[1].run = "another"  # The move is over, so this is a balancer.
    wire.check()
    assert (wire.process.memory.run, wire.hung_up) == ("run1", [1])


def test_a_node_that_is_not_ready_replaces_no_state(wire):
    (node,) = wire.open()
    node.run, node.says = "restarted", {"fresh_ms": 0}
    wire.sleep(3)
    assert wire.check() == "active"


@pytest.mark.parametrize(("says", "run"), [({}, "run0"), ({"lagging": True}, "another")])
def test_after_lagging_the_first_healthy_answer_of_another_run_begins_an_empty_state(wire, says, run):
    (node,) = wire.open()
    node.says = says
    wire.check()
    node.run, node.says = "another", {}
    wire.check()
    assert wire.process.memory.run == run


@pytest.mark.parametrize(("says", "lost"), [({}, True), ({"lagging": True}, False)])
def test_only_a_healthy_node_proves_an_own_write_lost_and_the_others_are_asked(wire, says, lost):
    nodes = wire.open(2)
    wire.process.wrote(0, "a", None)
    nodes[0].says, nodes[1].error = {"holds": False, **says}, ConnectionRefusedError()
    wire.sleep(6)
    wire.poll()
    assert (wire.asked(), not wire.process.writes) == ([0, 1], lost)


@pytest.mark.parametrize("verdict", ["active", "revoked"])
def test_a_revoked_of_another_run_keeps_the_filter_from_clearing_its_token(wire, verdict):
    vars(wire.open(filter=True)[0]).update(run="another", verdict=verdict)
    wire.check("a.2.s")
    assert ("a.2" in wire.process.memory.entries) == (verdict == "revoked")
