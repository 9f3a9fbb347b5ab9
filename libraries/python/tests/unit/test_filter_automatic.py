"""The rows of "The automatic filter" in docs/contributing/sync.md, in their order."""

import math
import os
import struct
from types import SimpleNamespace

import pytest
from rig import sign
from test_filter import ALWAYS, State, logged, page, tag, token

from revokd import Revokd
from revokd._filter import FilteredMemory
from revokd._memory import NEVER
from revokd._protocol import Answer
from revokd._results import ACTIVE, REVOKED
from revokd._tally import LIMITED
from revokd.testing import FakeNode

ROOM = 2 << 20
REFUSAL = {"unavailable": "role", "message": "use app", "retry_ms": 60_000}


class Automatic(State):
    def __init__(self, limit=ROOM // 2):
        super().__init__(limit, automatic=True)
        self.lease(True)

    def lease(self, held):
        self.memory.lease.until = math.inf if held else NEVER

    def ask(self, count):
        """Asks about so many tokens at the same moment. Returns the headers of the calls."""
        headers = set()
        for number in range(count):
            headers.add(self.call({}, token(f"asked{number}")))
            self.now -= 0.25
        return headers

    def load(self, first=None):
        self.ask(256)
        self.call(first or page())
        self.learn()
        return self

    def clear(self, count):
        assert all(self.clears(token(f"new{self.now}-{number}")) for number in range(count))

    def wait(self, seconds):
        """Lets time pass, and gets a new stencil."""
        self.now += seconds - 0.25
        self.learn()

    def serves(self, key, grace=0):
        """Reports whether a token passes when no node answers."""
        self.lease(False)
        self.memory._outage.fail(False)
        return self.memory.recall(key, self.now, math.inf, grace) is ACTIVE


@pytest.fixture
def state():
    made = Automatic().load()
    assert made.clears(token("ann"))
    return made


def download(calls, room=ROOM):
    return f"offset=0&calls={calls}&room={room}"


def test_the_first_download_is_asked_for_after_256_tokens():
    state = Automatic()
    state.ask(255)
    assert state.call({}) is None
    state.ask(1)
    assert state.call({}) == download(256)


def test_the_count_begins_with_the_first_page_and_a_filter_counts_only_the_new_tokens_that_it_clears():
    state = Automatic()
    state.ask(300)
    state.call(page(size=16))
    state.ask(6)
    state.call(page(size=16, offset=8))
    state.learn()
    state.ask(500)
    state.clear(249)
    state.clear(249)  # the same tokens
    state.wait(100)
    assert state.call({}) == "position=1&cleared=498"
    state.clear(1)
    assert state.call({}) == "position=1&cleared=1&" + download(256)


def test_an_empty_state_takes_no_page_that_the_former_one_has_asked_for():
    former, state = Automatic(), Automatic()
    former.ask(256)
    answer = Answer({"run": "r", "position": 1, "changed": [], "fresh_ms": 30000, "filter": page()}, 0)
    state.memory.take(former.memory.wish([], True, 0.0), answer, 0.0)
    assert (state.status(), state.call({})) == (None, None)


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_counts_for_itself(fake):
    def count():
        return client._follower().process.memory._loader.calls

    with Revokd(fake.url, timeout=60) as client:
        client.allow("a.e30.s")
        if (child := os.fork()) == 0:
            os._exit(count())
        assert (os.waitpid(child, 0)[1], count()) == (0, 1)


def test_only_a_poll_under_a_lease_asks_for_a_download():
    state = Automatic()
    assert state.ask(300) == {None}
    state.lease(False)
    assert state.call({}) is None
    state.lease(True)
    assert state.call({}) == download(300)


def test_the_latest_needs_counts():
    state = Automatic()
    state.ask(256)
    state.call({"needs": 300})
    assert (state.more, state.status()) == (True, None)
    state.ask(43)
    assert state.call({}) is None
    state.ask(1)
    assert state.call({"needs": 10}) == download(300)
    assert not state.more  # The same poll again at once would be a busy loop.


def test_an_old_filter_stays_in_use_until_a_reload_pays(state):
    state.clear(255)
    state.wait(100)
    assert state.call({"needs": 1000}) == "position=1&cleared=256&" + download(256)
    assert (state.call({}), state.clears(token("bob"))) == ("position=1", True)


def test_before_the_first_page_there_is_no_parameter_tally_or_status():
    state = Automatic()
    assert state.ask(256) == {None}
    assert not any(state.clears(token(f"user{number}")) for number in range(200))
    assert state.call({"more": True}) == download(256)
    assert state.status() is None

    state.call(page(size=16))
    assert (state.status().state, state.status().unmatched, state.learn()) == ("loading", 0, "stencil=0")


@pytest.mark.parametrize(("said", "word"), [(REFUSAL, "role"), (None, "unsupported"), ({"needs": "1"}, "unsupported")])
def test_a_refusal_is_only_in_the_status_and_causes_no_pause(said, word, caplog):
    state = Automatic()
    state.ask(256)
    state.call(said)
    assert (state.more, state.status().state, bool(state.status().reason), logged(caplog)) == (True, word, True, [])
    assert state.call({}) is None
    state.now += 60
    assert (state.ask(1), state.call(page())) == ({None}, download(257))


def test_few_cleared_tokens_are_only_in_the_status(state, caplog):
    assert not any(state.clears(token(f"user{number}", iat=3000)) for number in range(300))
    assert (state.status().reason, logged(caplog)) == (LIMITED, [])


@pytest.mark.parametrize(("size", "word"), [(ROOM, "loading"), (ROOM + 8, "too_large")])
def test_no_filter_above_the_room_is_taken(size, word):
    assert Automatic().load(page(size=size)).status().state == word


@pytest.mark.parametrize(("size", "stays"), [(ROOM - 8, True), (ROOM, False)])
def test_the_old_filter_goes_at_the_first_page_if_both_do_not_fit(state, size, stays):
    state.clear(256)
    state.wait(100)
    state.call(page(size=size, id=2))
    assert (state.clears(token("bob")), state.status().bytes) == (stays, ROOM)


def test_without_a_lease_only_a_token_in_use_is_cleared_also_within_max_lag(state):
    state.lease(False)
    assert (state.clears(token("ann")), state.clears(token("bob"))) == (True, False)
    assert (state.serves(token("ann")), state.serves(token("bob"), grace=3600)) == (True, False)


def test_a_token_that_has_needed_a_call_is_not_in_use(state):
    state.learn("fast", newest_ms=1_000_000)
    assert not state.clears(token("bob", "fast", iat=1100))
    assert not state.serves(token("bob", "fast", iat=1100))


def test_a_token_is_in_use_for_five_minutes_after_its_last_check_under_a_lease_and_for_the_grace(state):
    state.wait(200)
    assert state.clears(token("ann"))
    state.wait(299)
    assert state.serves(token("ann"))
    state.now += 1
    assert (state.serves(token("ann")), state.serves(token("ann"), grace=1)) == (False, True)


def test_a_token_in_use_outlasts_a_reload_and_a_new_stencil(state):
    assert state.clears(token("bob"))
    state.clear(256)
    state.wait(100)
    state.call(page(bytes(8) + struct.pack("<2I", tag("bob"), 1001), id=2))
    for _ in range(2):
        assert (state.serves(token("ann")), state.serves(token("bob"))) == (True, False)


def test_a_token_in_use_outlasts_the_eviction_of_its_stencil(state):
    for number in range(40):
        state.learn(f"realm{number}")
        assert state.clears(token("bob", f"realm{number}"))
    assert not state.clears(token("eve"))
    state.wait(0.25)
    assert state.serves(token("bob", "realm0"))


@pytest.mark.parametrize("change", ["added", "slot 0", "gap", "verdict"])
def test_the_other_rules_hold_for_a_token_in_use(state, change):
    if change == "added":
        state.add(tag("ann"), ALWAYS)
    elif change == "verdict":
        state.memory.doubt(token("ann"), REVOKED)
    else:
        state.position = 2
        state.call({} if change == "gap" else {"from": 1, "to": 2, "added": []}, changed=[0] * (change == "slot 0"))
    assert not state.serves(token("ann"))


def test_a_full_cache_drops_the_oldest_of_verdicts_and_cleared_tokens():
    state = Automatic(64 << 10).load()
    for number in range(1000):
        state.memory.remember(token(f"asked{number}"), (ACTIVE, 1, 0.0, (), None))
    keys = [token(f"user{number}") for number in range(1000)]
    assert all(map(state.clears, keys))
    served = [*map(state.serves, keys)]
    assert (served == sorted(served), sum(served) > 100, state.memory.size <= 64 << 10) == (True, True, True)


def test_the_state_that_a_failover_keeps_has_no_lease(state, clock):
    process = Revokd("http://127.0.0.1:1,127.0.0.1:2")._follower().process
    process.memory, clock[0] = state.memory, state.now
    other = SimpleNamespace(run="other", fresh=30, healthy=True, quorum=True, behind=False)
    assert process._memory_for(1, other, state.memory, state.now, lacks=False, polled=True) is not state.memory
    for node in 0, 1:
        process.evidence.failed(process.evidence.begin(node, 0, process.threads.clock), ConnectionRefusedError())
    assert [process.recall_in_outage(token(user)) for user in ("ann", "bob")] == [ACTIVE, None]


@pytest.mark.parametrize("settings", [{"follow": False}, {"max_lag": 0}])
def test_without_the_follower_the_default_is_no_filter(settings):
    client = Revokd("http://127.0.0.1:1", **settings)
    assert (client.status().filter, isinstance(client._follower().process.memory, FilteredMemory)) == (None, False)


def test_with_the_double_the_default_is_no_filter():
    client = Revokd()
    with FakeNode():
        for _ in range(300):
            client.allow(sign())
        assert client.status().filter is None
