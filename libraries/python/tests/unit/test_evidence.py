"""Without a lease, memory counts only with evidence of an outage."""

import asyncio
import errno
import math
import threading
from types import SimpleNamespace

import pytest
from rig import PATIENCE, until
from wire import BEHIND, NO_QUORUM, NOT_READY, TOKEN

from revokd import Revokd, Unavailable, _evidence, _hosts

FAULTS = {
    "refused": {"error": ConnectionRefusedError()},
    "silent": {"takes": math.inf},
    "no quorum": {"says": NO_QUORUM},
    "not ready": {"says": NOT_READY},
    "behind": {"says": BEHIND},
    "no files": {"error": OSError(errno.EMFILE, "too many open files")},
}


def fail(nodes, *faults):
    for node, fault in zip(nodes, faults, strict=True):
        vars(node).update({"error": None, "takes": 0.0, "says": {}, **FAULTS.get(fault, {})})


def time_out(wire, node, seconds, held=0.0, meanwhile=lambda: None):
    attempt = wire.evidence.begin(node, held, wire.process.threads.clock)
    wire.sleep(seconds)
    meanwhile()
    wire.evidence.failed(attempt, TimeoutError())


def stand_still(wire, seconds):
    wire.stood_still += seconds


@pytest.mark.parametrize("follow", [True, False])
@pytest.mark.parametrize(
    ("faults", "verdict"),
    [
        (["refused"], "active"),
        (["no quorum"], "active"),
        (["not ready"], "active"),
        (["refused", "no quorum", "not ready"], "active"),
        (["silent"], "unknown"),
        (["behind"], "unknown"),
        (["no files"], "unknown"),
        (["refused", "silent"], "unknown"),
        (["no quorum", "silent"], "unknown"),
        (["not ready", "silent"], "unknown"),
        (["no quorum", "behind"], "unknown"),
        (["behind", "refused"], "unknown"),
    ],
)
def test_every_address_must_have_failed_by_itself_and_short_attempts_never_add_up(wire, follow, faults, verdict):
    fail(wire.open(len(faults), timeout=0.25, follow=follow, outage_grace=60), *faults)
    assert {wire.check() for _ in range(40)} == {verdict}


@pytest.mark.parametrize(("other", "verdict"), [("silent", "unknown"), ("refused", "active")])
@pytest.mark.parametrize("after", [None, "a"])
def test_an_active_without_a_quorum_needs_the_same_evidence(wire, other, verdict, after):
    fail(wire.open(2, timeout=0.25), "no quorum", other)
    assert wire.check("a.2.s", after=after) == verdict


@pytest.mark.parametrize("fault", ["no quorum", "behind"])
@pytest.mark.parametrize("verdict", ["revoked", "expired"])
def test_a_refusal_needs_no_evidence(wire, fault, verdict):
    nodes = wire.open(2, timeout=0.25)
    fail(nodes, fault, "silent")
    nodes[0].verdict = verdict
    assert (wire.check(), wire.asked()) == (verdict, [0, 1])


@pytest.mark.parametrize("fault", ["no quorum", "behind"])
def test_a_revoked_without_a_quorum_waits_for_a_slow_node_that_may_have_an_unblock(wire, fault):
    nodes = wire.open(2)
    fail(nodes, fault, None)
    nodes[0].verdict, nodes[1].takes = "revoked", 1.125
    wire.waiting = lambda: wire.evidence.inquiring() and wire.process._probe(1)
    assert wire.check() == "active"


def test_a_revoked_without_a_quorum_stands_at_once_if_no_address_is_silent(wire):
    vars(wire.open()[0]).update(says=BEHIND, verdict="revoked")
    assert (wire.check(), wire.asked()) == ("revoked", [0])


def test_a_check_with_after_never_turns_to_memory_and_rests_like_others(wire):
    fail(wire.open(), "refused")
    assert [(wire.check(after="a"), wire.asked()) for _ in range(2)] == [("unknown", [0]), ("unknown", [])]


@pytest.mark.parametrize(
    ("attempts", "holds"),
    [
        ([(0, 2, 0), (1, 2, 0)], True),
        ([(0, 2, 0)], False),
        ([(0, 2, 0), (1, 1.9, 0)], False),
        ([(0, 2, 1), (1, 1, 0)], True),  # The time of a poll counts for all addresses,
        ([(0, 2, 1), (1, 0.9, 0)], False),  # but each needs an attempt,
        ([(0, 2, 1.1), (1, 2, 0)], False),  # beyond the time for which the node may hold it.
    ],
)
def test_silence_takes_one_second_of_an_attempt_and_two_in_all(wire, attempts, holds):
    wire.open(2)
    for attempt in attempts:
        time_out(wire, *attempt)
    assert wire.evidence.holds() == holds


@pytest.mark.parametrize(("stall", "holds"), [(1, True), (1.25, False)])
@pytest.mark.parametrize("when", ["during an attempt", "between attempts", "afterwards"])
def test_the_evidence_ends_when_the_process_stands_still(wire, when, stall, holds):
    wire.open(2)
    time_out(wire, 0, 2)
    stand_still(wire, stall * (when == "between attempts"))
    time_out(wire, 1, 2, meanwhile=lambda: stand_still(wire, stall * (when == "during an attempt")))
    stand_still(wire, stall * (when == "afterwards"))
    assert wire.evidence.holds() == holds


def test_time_before_a_stall_is_not_asked_in_vain(wire):
    wire.open()
    time_out(wire, 0, 2)
    stand_still(wire, 5)
    time_out(wire, 0, 1)
    assert not wire.evidence.holds()


@pytest.mark.parametrize("fault", ["refused", "no quorum"])
@pytest.mark.parametrize("event", ["stall", "quorum"])
def test_a_failure_from_before_a_stall_or_a_quorum_is_asked_again(wire, fault, event):
    def recover():
        stand_still(wire, 5) if event == "stall" else wire.evidence.end()
        fail([node], None)
        node.verdict = "revoked"
        wire.waiting = lambda: wire.process._probe(0)

    (node,) = wire.open()
    fail([node], fault)
    node.meanwhile = recover
    assert wire.check() == "revoked"


@pytest.mark.parametrize(("since", "holds"), [(1.5, False), (2, True)])
def test_silence_counts_from_the_latest_quorum(wire, since, holds):
    wire.open()
    time_out(wire, 0, 5, meanwhile=lambda: (wire.evidence.end(), wire.sleep(since)))
    assert wire.evidence.holds() == holds


@pytest.mark.parametrize(
    ("says", "holds"), [({}, False), (BEHIND, False), (BEHIND | NOT_READY, False), (NO_QUORUM, True)]
)
def test_a_quorum_or_behind_ends_the_evidence(wire, says, holds):
    (node,) = wire.open()
    time_out(wire, 0, 2)
    node.says = says
    wire.poll()
    assert wire.evidence.holds() == holds


@pytest.mark.parametrize(
    ("call", "answer", "holds"),
    [
        ("logout", {"outcome": "OUTCOME_REVOKED"}, False),
        ("check_now", {"verdict": "VERDICT_ACTIVE"}, False),
        ("check_now", {"verdict": "VERDICT_UNKNOWN", "unknownCause": "expired"}, True),
    ],
)
def test_a_confirmed_write_or_renewal_ends_the_evidence(fake, clock, call, answer, holds):
    fake.status, fake.write = 503, (200, answer)
    with Revokd(fake.url, follow=False, timeout=PATIENCE) as client:
        process = client._follower().process
        process.outage.window = 0
        client.check(TOKEN)
        getattr(client, call)(TOKEN)
        assert process.evidence.holds() == holds


@pytest.mark.parametrize("after", ["a" * 2049, "ä"])
def test_a_malformed_after_is_not_sent(wire, after):
    wire.open()
    assert (wire.check(after=after), wire.asked()) == ("unknown", [])


def test_in_a_young_outage_only_a_check_without_a_cached_verdict_waits(wire):
    (node,) = wire.open()
    fail([node], "refused")
    wire.process.outage.window, wire.waiting = 5, lambda: fail([node], None)
    assert (wire.check(), wire.asked(), wire.check("a.2.s")) == ("active", [0], "active")


def test_a_failure_names_its_cause_and_moves_the_process_on(wire):
    nodes = wire.open(2)
    nodes[0].error, nodes[1].says = ConnectionRefusedError("refused"), NO_QUORUM
    wire.check()
    assert wire.process.last_error == "127.0.0.1:1: refused; 127.0.0.1:2: the node is catching up, or has no quorum"
    assert wire.process.nodes.current == 1
    nodes[1].error = ConnectionResetError("reset")
    wire.check("a.2.s")
    assert (wire.process.last_error, wire.process.outage.permanent) == (
        "127.0.0.1:2: reset; 127.0.0.1:1: refused",
        False,
    )


@pytest.mark.parametrize(
    ("says", "verdict", "asked"),
    [(NOT_READY, "revoked", [0]), (NOT_READY | NO_QUORUM, "active", [0, 1]), ({"lagging": True}, "active", [0, 1])],
)
def test_a_revoked_of_a_node_that_may_lack_an_unblock_yields_to_a_healthy_one(wire, says, verdict, asked):
    vars(wire.open(2)[0]).update(says=says, verdict="revoked")
    assert (wire.check(), wire.asked()) == (verdict, asked)


def test_a_lagging_node_serves_if_no_other_is_healthy(wire):
    nodes = wire.open(2, timeout=0.25)
    fail(nodes, None, "silent")
    nodes[0].says = {"lagging": True}
    assert wire.check("a.2.s") == "active"


def test_the_revoked_of_a_node_that_is_not_ready_counts_in_the_outage_that_follows(wire):
    (node,) = wire.open()
    node.says, node.verdict = NOT_READY, "revoked"
    wire.check()
    fail([node], "refused")
    assert wire.check() == "revoked"


def test_a_check_asks_again_while_its_node_is_behind(wire):
    (node,) = wire.open()
    node.says = BEHIND
    wire.waiting = lambda: len(wire.calls) == 9 and vars(node).update(says={}, verdict="revoked")
    assert (wire.check(), len(wire.calls), wire.inquiries) == ("revoked", 10, [])


def test_behind_sends_a_check_and_the_follower_to_another_node(wire):
    nodes = wire.open(2)
    nodes[0].says, nodes[1].verdict = BEHIND, "revoked"
    assert (wire.check(), wire.asked()) == ("revoked", [0, 1])
    wire.process.nodes.current = 0
    wire.poll()
    assert (wire.asked(), wire.process.nodes.current) == ([0, 1], 1)


@pytest.mark.parametrize("run", ["run0", "restarted"])
@pytest.mark.parametrize("max_lag", [None, 2])
def test_behind_neither_lets_a_verdict_count_nor_forgets_it(wire, run, max_lag):
    (node,) = wire.open(max_lag=max_lag)
    node.says, node.run = BEHIND, run
    wire.sleep(3)
    assert [wire.check(), wire.check()] == ["unknown"] * 2
    with pytest.raises(Unavailable, match="catching up"):
        wire.client.ready(0)
    fail([node], "refused")
    assert wire.check() == "active"


def test_an_abandoned_attempt_takes_no_time_from_the_next(wire):
    wire.open()
    time_out(wire, 0, 1, 0)
    assert wire.evidence._in_vain[0] == 0


def test_without_a_follower_the_only_address_gets_the_time_of_a_silence(wire):
    (node,) = wire.open(follow=False)
    node.takes, node.verdict = 1.9, "revoked"
    assert (wire.check(), wire.asked()) == ("revoked", [0])


def test_a_second_attempt_has_time_for_handshakes(wire):
    (node,) = wire.open()
    node.takes, node.verdict = 1.5, "revoked"
    wire.waiting = lambda: wire.evidence.inquiring() and wire.process._probe(0)
    assert wire.check() == "revoked"


@pytest.mark.parametrize(("how", "seconds"), [("thread", 5), ("blocked loop", 3), ("row", 1)])
def test_a_check_waits_for_the_inquiry_while_it_has_time(wire, how, seconds):
    async def on_loop():
        return wire.client.check(TOKEN)

    fail(wire.open(), "silent")
    wire.calls.clear()
    checks = {
        "thread": lambda: wire.client.check(TOKEN),
        "blocked loop": lambda: asyncio.run(on_loop()),
        "row": lambda: wire.client.check_claims({"sub": "ann"}, _wait=False),
    }
    assert (checks[how]().cause, wire.asked(), wire.running) == ("unanswered", [0], pytest.approx(seconds))


@pytest.mark.parametrize(
    ("fault", "follow", "asks"), [("silent", True, False), ("silent", False, True), ("refused", True, True)]
)
def test_only_a_follower_and_an_inquiry_spare_a_check_its_call(wire, fault, follow, asks):
    fail(wire.open(follow=follow), fault)
    wire.poll()
    assert (wire.check(), bool(wire.calls)) == ("active", asks)


def test_with_evidence_a_check_takes_the_answer_of_its_own_node(wire):
    fail(wire.open(2, follow=False), "no quorum", "refused")
    assert [(wire.check(), wire.asked()) for _ in range(2)] == [("active", [0, 1]), ("active", [0])]
    assert wire.evidence.inquiring()


def test_without_an_inquiry_a_check_asks_every_address_despite_the_evidence(wire):
    nodes = wire.open(2, follow=False)
    fail(nodes, "refused", "refused")
    wire.check()
    wire.sleep(0.5)
    nodes[1].verdict = "revoked"
    fail(nodes, "no quorum", None)
    assert wire.check() == "revoked"


def test_a_balancer_needs_evidence_from_each_of_its_connections(wire):
    (node,) = wire.open(follow=False)
    node.says = {**NO_QUORUM, "cluster": True}
    assert (wire.check(), wire.asked()) == ("active", [0, 1, 2, 3])
    assert wire.dropped == [1, 2, 3]


@pytest.mark.parametrize(("fault", "verdict"), [("refused", "active"), ("not ready", "unknown")])
def test_the_grace_is_for_nodes_that_do_not_answer(wire, fault, verdict):
    fail(wire.open(outage_grace=60), fault)
    wire.sleep(31)
    assert wire.check() == verdict


@pytest.mark.parametrize(("fault", "verdict"), [("refused", "active"), ("not ready", "unknown")])
def test_max_lag_0_turns_to_memory_only_without_an_answer(wire, fault, verdict):
    fail(wire.open(max_lag=0), fault)
    assert wire.check() == verdict


def test_no_evidence_lets_a_verdict_from_before_an_own_write_count(wire):
    fail(wire.open(), "refused")
    wire.process.wrote(0, "a", None)
    assert wire.check() == "unknown"


@pytest.mark.parametrize(
    ("fault", "rests", "inquires"), [("refused", True, False), ("not ready", False, False), ("no files", False, True)]
)
def test_checks_rest_only_with_evidence_and_without_it_an_inquiry_begins(wire, fault, rests, inquires):
    fail(wire.open(follow=False, timeout=0.25), fault)
    wire.check()
    assert (not wire.asks(), wire.evidence.inquiring()) == (rests, inquires)
    wire.sleep(0.5)
    assert wire.asks()


@pytest.mark.parametrize(("says", "current"), [({}, 1), ({"lagging": True}, 0), (NO_QUORUM, 0)])
def test_a_probe_turns_to_a_healthy_node(wire, says, current):
    wire.open(2)[1].says = says
    wire.process._probe(1)
    assert wire.process.nodes.current == current


def test_the_first_probe_that_finds_a_quorum_chooses_the_node_and_a_short_attempt_does_not_undo_that(wire):
    nodes = wire.open(3, timeout=0.25)
    nodes[2].meanwhile = lambda: wire.process._probe(1)
    wire.process._probe(2)
    assert wire.process.nodes.current == 1

    def probe():
        nodes[1].takes = 0
        wire.process._probe(1)

    fail(nodes, "silent", "silent", "silent")
    nodes[1].meanwhile = probe
    wire.poll()
    assert wire.process.nodes.current == 1


def test_under_a_lease_a_short_attempt_begins_no_inquiry_and_a_probe_moves_nothing(wire):
    nodes = wire.open(2, timeout=0.25)
    wire.poll()
    fail(nodes, "silent", "silent")
    assert (wire.check("a.2.s"), wire.inquiries) == ("unknown", [])
    fail(nodes, None, None)
    wire.process._probe(1)
    assert wire.process.nodes.current == 0


@pytest.mark.parametrize(("count", "outage", "new"), [(1, True, True), (2, False, True), (2, True, False)])
def test_a_probe_needs_a_new_connection_at_first_and_behind_a_balancer(wire, count, outage, new):
    fail(wire.open(count), *["no quorum" if outage else None] * count)
    wire.check()
    assert wire.dropped == []
    wire.process._probe(0)
    assert wire.dropped == [0] * new


def inquire(wire, monkeypatch, takes=math.inf, step=lambda: None, answering=()):
    """Runs the inquiry to its end. Returns when and where probes began, and the times at which it had evidence."""

    def start(_, node):
        probes.append((round(wire.running - began), node))
        end = wire.running + (0 if node in answering else min(takes, 2))
        return SimpleNamespace(is_alive=lambda: wire.running <= end)

    def sleep(_):
        if wire.evidence.holds():
            held.append(wire.running - began)
        wire.sleep(0.125)
        step()
        assert wire.running < 100, "the inquiry does not end"

    probes, held, began = [], [], wire.running
    (target,) = wire.inquiries
    with monkeypatch.context() as patch:
        patch.setattr(_evidence, "_start", start)
        patch.setattr(_evidence, "time", SimpleNamespace(sleep=sleep))
        target()
    return probes, held


def test_an_inquiry_finds_all_addresses_silent_at_once_and_ends_when_nobody_needs_it(wire, monkeypatch):
    fail(wire.open(3, timeout=0.001), *["silent"] * 3)
    wire.check()
    probes, held = inquire(wire, monkeypatch)
    assert probes == [(at, node) for at in (0, 2, 4, 6, 8) for node in range(3)]
    assert (held[0], round(held[-1]), wire.evidence.inquiring()) == (2, 10, False)


def test_a_follower_reaches_a_distant_node_however_short_the_timeout_is(wire):
    wire.open(timeout=0.001)[0].takes = 0.5
    wire.process.wrote(0, "a", None)  # Its poll is then not held.
    assert wire.poll()


@pytest.mark.parametrize("timeout", [None, 0.001])
def test_a_follower_has_the_evidence_before_its_lease_ends(wire, monkeypatch, timeout):
    nodes = wire.open(3, timeout=timeout)
    wire.poll()
    fail(nodes, *["silent"] * 3)
    found, lease_end = [], wire.process.memory.lease.until
    nodes[1].meanwhile = lambda: found.extend(inquire(wire, monkeypatch)[1])
    wire.poll()
    assert wire.calls[0].timeout + found[0] < lease_end


def grant(wire, *leases, takes=1.0, cluster=True):
    """Lets the first node answer a poll with each of these leases."""
    for lease_ms in leases:
        vars(wire.nodes[0]).update(takes=takes, says={"cluster": cluster, "lease_ms": lease_ms})
        wire.poll()
    vars(wire.nodes[0]).update(takes=0.0, says={"cluster": cluster})


@pytest.mark.parametrize(
    ("leases", "takes", "cluster", "wanes"),
    [
        ([2500, 2250, 2125, 2500, 0], 0, True, False),
        ([2000, 1750, 2000], 0.25, True, False),
        ([2500, 1250], 0, False, False),
        ([3500, 3000], 1, True, True),
    ],
)
def test_only_the_lease_of_a_cluster_that_becomes_shorter_wanes(wire, leases, takes, cluster, wanes):
    wire.open()
    grant(wire, *leases, takes=takes, cluster=cluster)
    assert wire.evidence.inquiring() == wanes


@pytest.mark.parametrize(("before", "seconds"), [("silent poll", 1), ("stall", 2), ("stalled poll", 2)])
def test_the_time_that_a_lease_has_lost_counts_unless_the_process_stood_still(wire, monkeypatch, before, seconds):
    wire.open(2)
    grant(wire, 3500)
    if before == "stall":
        stand_still(wire, 1.5)
    else:
        time_out(wire, 1, 1.25, 1, meanwhile=lambda: stand_still(wire, 1.5 * (before == "stalled poll")))
    grant(wire, 1000, takes=0)
    assert inquire(wire, monkeypatch)[1][0] == seconds


def test_an_address_that_answers_while_a_lease_wanes_has_not_been_asked_in_vain(wire, monkeypatch):
    wire.open(2)
    grant(wire, 3500)
    grant(wire, 1000, takes=0)
    wire.process._probe(1)
    assert inquire(wire, monkeypatch)[1][0] == 2


def test_a_lease_that_a_stall_has_shortened_does_not_wane(wire):
    (node,) = wire.open()
    grant(wire, 3500)
    node.meanwhile = lambda: stand_still(wire, 1.375)
    grant(wire, 2500, takes=0)
    assert not wire.evidence.inquiring()


@pytest.mark.parametrize(
    ("event", "holds"),
    [
        ("nothing", True),
        ("shorter lease", True),
        ("new token", True),
        ("renewal", False),
        ("stall", False),
        ("quorum", False),
        ("behind", False),
    ],
)
def test_the_silence_of_the_others_counts_while_a_lease_wanes(wire, monkeypatch, event, holds):
    def probe(node, says):
        nodes[node].says = says
        wire.process._probe(node)

    def step():
        if wire.running == 3.25:  # before the end of the lease
            events[event]()
            probe(0, NO_QUORUM)
            found.append(wire.evidence.holds())

    events = {
        "nothing": lambda: None,
        "shorter lease": lambda: grant(wire, 250, takes=0),
        "new token": lambda: wire.check("a.2.s"),
        "renewal": lambda: grant(wire, 2500, takes=0),
        "stall": lambda: stand_still(wire, 1.25),
        "quorum": lambda: probe(1, {}),
        "behind": lambda: probe(1, BEHIND),
    }
    nodes, found = wire.open(3, timeout=0.001), []
    grant(wire, 3500, 2500)
    assert wire.evidence.inquiring()
    inquire(wire, monkeypatch, step=step, answering=[0])
    assert found == [holds]


def test_an_inquiry_begins_anew_after_a_stall(wire, monkeypatch):
    wire.open()
    wire.evidence.inquire()
    _, held = inquire(wire, monkeypatch, step=lambda: stand_still(wire, 2 * (wire.running == 3)))
    assert [at for at in held if 2.8 < at < 5.4] == [2.875, 5.25, 5.375]


def test_an_inquiry_asks_once_a_second_and_a_balancer_only_on_one_connection(wire, monkeypatch):
    wire.open()[0].says = {**NO_QUORUM, "cluster": True}
    wire.check()
    assert inquire(wire, monkeypatch, takes=0)[0] == [(at, 0) for at in range(10)]


@pytest.mark.parametrize("event", ["quorum", "close", "fork"])
def test_an_inquiry_that_is_over_starts_no_probe_and_waits_for_its_last(wire, monkeypatch, event):
    wire.open()[0].says = {"cluster": True}
    wire.check()
    wire.evidence.inquire()
    ends = {
        "quorum": wire.evidence.end,
        "close": wire.client.close,
        "fork": lambda: monkeypatch.setattr(_evidence, "getpid", lambda: 0),
    }
    assert inquire(wire, monkeypatch, step=ends[event]) == ([(0, lane) for lane in range(4)], [])
    assert wire.running == 2.125


@pytest.mark.parametrize("obstacle", ["uwsgi", "no thread"])
def test_without_threads_there_is_no_inquiry_to_wait_for(monkeypatch, obstacle):
    def refuse(_):
        raise RuntimeError

    if obstacle == "uwsgi":
        monkeypatch.setattr(_hosts, "before_uwsgi_forks", lambda: True)
    else:
        monkeypatch.setattr(threading.Thread, "start", refuse)
    with Revokd("http://127.0.0.1:1") as client:
        client._follower().process.evidence.inquire()
        assert not client._follower().process.evidence.inquiring()


@pytest.mark.parametrize("style", ["threads", "asyncio"])
@pytest.mark.parametrize("follow", [True, False])
def test_with_sockets_a_short_timeout_is_no_outage_but_a_frozen_node_becomes_one(fake, clock, style, follow):
    def check():
        return (client.check(TOKEN) if style == "threads" else asyncio.run(client.aio.check(TOKEN))).kind

    fake.syncs = True
    with Revokd(fake.url, follow=follow, timeout=0.02) as client:
        until(lambda: check() == "active")
        fake.open.clear()
        until(lambda: check() == "unknown")
        until(lambda: check() == "active")


def limit(wire, lease_ms):
    """Lets the first node answer a poll with a short lease or none, and waits until a short one is over."""
    wire.nodes[0].says = {"limit": "late", "lease_ms": lease_ms, "quorum_ms": 2500}
    wire.poll()
    wire.sleep(0.75)


@pytest.mark.parametrize("lease_ms", [600, 0])
@pytest.mark.parametrize("fault", ["refused", "no quorum", "not ready"])
@pytest.mark.parametrize(("timeout", "verdict", "seconds"), [(None, "active", 2.5), (0.25, "unknown", 1)])
def test_with_a_limit_evidence_counts_when_the_full_lease_would_end(wire, lease_ms, fault, timeout, verdict, seconds):
    nodes = wire.open(2, timeout=timeout)
    limit(wire, lease_ms)
    fail(nodes, fault, fault)
    assert (wire.check(), wire.running) == (verdict, pytest.approx(seconds, abs=0.06))


def test_with_a_limit_a_check_that_waits_is_served_by_a_node_that_returns(wire):
    (node,) = wire.open()
    limit(wire, 600)
    fail([node], "refused")
    node.verdict, wire.waiting = "revoked", lambda: fail([node], None)
    assert wire.check() == "revoked"


def test_with_a_limit_a_check_beside_an_inquiry_waits_for_no_silent_node(wire):
    nodes = wire.open()
    limit(wire, 0)
    fail(nodes, "refused")
    wire.poll()
    wire.evidence.inquire()
    fail(nodes, "silent")
    wire.waiting = lambda: time_out(wire, 0, 0)  # as the inquiry keeps the evidence current
    assert (wire.check(), wire.asked(), wire.running) == ("active", [], pytest.approx(2.5, abs=0.06))


@pytest.mark.parametrize(
    ("says", "verdict"),
    [
        ({"recall": True, "lease_ms": 0}, "active"),
        ({"lease_ms": 0}, "active"),  # The node stops.
        ({**NO_QUORUM, "limit": "late"}, "unknown"),
        ({**NO_QUORUM, "run": "another"}, "unknown"),
    ],
)
def test_only_its_granter_ends_the_wait_for_the_full_lease(wire, says, verdict):
    (node,) = wire.open(timeout=0.25)
    limit(wire, 600)
    node.says = says
    wire.poll()
    fail([node], "refused")
    assert wire.check() == verdict


def test_a_move_does_not_end_the_wait_for_the_full_lease(wire):
    nodes = wire.open(2, timeout=0.25)
    limit(wire, 600)
    fail(nodes, "refused", None)
    nodes[1].says = {"lease_ms": 0}
    for _ in range(3):
        wire.poll()
    assert (wire.process.memory.run, wire.check()) == ("run1", "active")
    fail(nodes, "refused", "refused")
    assert wire.check() == "unknown"
