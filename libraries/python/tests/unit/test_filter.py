"""The filter, against a node that the test writes the answers of. libraries/conformance compares it with a real one."""

import base64
import itertools
import random
import struct
import threading
import tracemalloc

import pytest
from rig import sign

from revokd import Revokd, _tags
from revokd._failures import Outage
from revokd._filter import FilteredMemory
from revokd._protocol import Answer
from revokd._results import ACTIVE, REVOKED
from revokd._siphash import Hashes
from revokd._tally import BEHIND, LIMITED, LISTED, Tally
from revokd.testing import FakeNode

KEY = struct.unpack("<2Q", bytes(range(16)))
WORDS = struct.unpack(">4Q", b"somepseudorandomlygeneratedbytes")
STATE = struct.pack("<4Q", WORDS[0] ^ KEY[0], WORDS[1] ^ KEY[1] ^ 0xEE, WORDS[2] ^ KEY[0], WORDS[3] ^ KEY[1])
ALWAYS = 2**32 - 1  # the floor of a record that is no cutoff


def tag(user):
    return Hashes([(STATE, 0)]).tags([b"\1" + len(user).to_bytes(2, "big") + user.encode()])[0]


def token(user, header="h", iat=1000):
    payload = f'{{"sub":"{user}","iat":{iat},"exp":2000}}'
    return header + "." + base64.urlsafe_b64encode(payload.encode()).decode().rstrip("=")


def stencil(**changes):
    hashes = [{"state": STATE.hex(), "size": 0, "parts": [1], "tag": tag("example")}]
    times = {"issued": 2, "end": 3, "life": 3600, "earliest": 1000, "latest": 9000, "keep_ms": 300_000}
    pattern = r'\{"sub":"([^"]+)","iat":([0-9]+),"exp":([0-9]+)\}'
    return {"pattern": pattern, "tags": [], "hashes": hashes, **times, **changes}


def page(data=bytes(8), **changes):
    members = {"id": 1, "position": 1, "size": len(data), "bloom": 8, "reload_ms": 100_000, "offset": 0}
    return {"page": {**members, "data": base64.b64encode(data).decode(), **changes}}


def logged(caplog):
    """Returns this thread's messages. The follower of an earlier test may still be ending its last call."""
    return [record.message for record in caplog.records if record.thread == threading.get_ident()]


class State:
    """A memory, with the steps that a process takes for a call."""

    def __init__(self, limit=1 << 20, automatic=False):
        self.memory = FilteredMemory(limit, "r", Tally(logs=not automatic), Outage(5), threading.Lock(), automatic)
        self.now, self.position = 0.0, 1

    def call(self, said, key=None, changed=(), **about):
        """Returns the parameters that the call has sent. Each call is due for a stencil."""
        self.now += 0.25
        keys = [key] if key else []
        wish = self.memory.wish(keys, not keys, self.now)
        body = {"run": "r", "position": self.position, "changed": [*changed], "fresh_ms": 30000, "filter": said}
        answer = Answer({**body, "answers": [{"verdict": "active", **about} for _ in keys]}, len(keys))
        self.memory.take(wish, answer, self.now)
        self.more = answer.more
        self.memory.apply(answer, self.now)
        if wish:
            self.memory.finish(wish, answer, keys, self.now)
        return wish and wish.header.decode().removeprefix("Revokd-Filter: ")

    def learn(self, header="h", **changes):
        return self.call({}, token("example", header), stencil=stencil(**changes))

    def add(self, *pairs):
        self.position += 1
        return self.call({"from": self.position - 1, "to": self.position, "added": [*pairs]})

    def clears(self, key):
        return self.memory.recall(key, self.now, 2.5) is ACTIVE

    def status(self):
        return self.memory.status()


@pytest.fixture
def state():
    made = State()
    made.call(page())
    made.learn()
    assert made.clears(token("ann"))
    return made


def test_the_hash_agrees_with_openssl():
    wanted = {0: "6df67214", 1: "34765911", 7: "c0b84aa6", 8: "0f83e264", 63: "503e069a", 255: "468248e3"}
    tags = Hashes([(STATE, 0)] * len(wanted)).tags([bytes(range(size)) for size in wanted])
    assert [one.to_bytes(4, "little").hex() for one in tags] == [*wanted.values()]


def test_hashes_of_any_lengths_do_not_disturb_each_other():
    chance = random.Random(1)
    for count in range(17):
        begun = [(chance.choice([chance.randbytes(32), b"\xff" * 32]), 8 * chance.randrange(40)) for _ in range(count)]
        messages = [chance.randbytes(chance.randrange(300)) for _ in begun]
        alone = [Hashes([one]).tags([message])[0] for one, message in zip(begun, messages, strict=True)]
        assert Hashes(begun).tags(messages) == alone


def test_stray_bits_do_not_carry_into_the_next_hash():
    ones = (1 << 64) - 1
    words = [*itertools.product([0, 1, ones, ones >> 32, ones - (ones >> 32)], repeat=4)]
    begun = [(struct.pack("<4Q", *state), 0) for state in words]
    assert Hashes(begun).tags([b""] * len(begun)) == [Hashes([one]).tags([b""])[0] for one in begun]


def test_added_tags_reach_a_token_whose_hashes_are_remembered(state):
    state.add(tag("ann"), 1000)
    assert state.clears(token("ann"))
    state.add(tag("ann"), 1001, tag("ann"), 5)
    assert (state.clears(token("ann")), state.clears(token("ann", iat=1001))) == (False, True)


def test_a_new_download_reaches_a_token_whose_hashes_are_remembered(state):
    state.call(page(bytes(8) + struct.pack("<2I", tag("ann"), 1001)))
    assert (state.clears(token("ann")), state.clears(token("bob"))) == (False, True)


def test_cutoffs_are_found_at_the_ends_of_their_parts():
    listed = [0, 2**22 - 1, 2**22, 2**22, 2**31, 2**32 - 1]
    said = page(bytes(8) + struct.pack("<12I", *listed, *[7] * 6))["page"]
    tags = _tags.Tags(said, 0.0)
    assert tags.fill(said["data"])
    near = {one + step & 2**32 - 1 for one in listed for step in (-1, 0, 1)}
    assert {one for one in near if not tags.loaded_pass((one,), 6)} == {*listed}


def test_a_filter_with_a_gap_clears_nothing(state):
    state.position = 3
    state.call({"from": 2, "to": 3, "added": []})
    assert not state.clears(token("ann"))
    assert state.call({"from": 1}) == "position=1"
    assert (state.status().state, state.call({})) == ("loading", "offset=0")


def test_a_verdict_that_is_not_active_wins_even_if_it_is_void(state):
    state.memory.remember(token("ann"), (REVOKED, 1, 0.0, (), None))
    assert state.memory.recall(token("ann"), state.now, 2.5) is None


def test_only_short_tokens_in_canonical_base64url_are_cleared(state):
    good = token("a???>>>b")
    assert state.clears(good) and len(good) % 4 == 0 and {"-", "_"} <= set(good)

    others = [good + "==", good + "\n", good + ".", good + "é", good + "\ud800", good[:-1] + chr(ord(good[-1]) + 1)]
    others += [good.replace("-", "+"), good.replace("_", "/"), token("a" * 7000), "h.", ""]
    assert [other for other in others if state.clears(other)] == []


def test_a_download_goes_on_where_it_is_and_any_other_page_ends_it():
    state = State()
    assert state.call(page(size=24)) == "offset=0"
    assert state.call(page(size=24, offset=8, id=2)) == "offset=8&id=1"
    assert state.call(page(size=24)) == "offset=0"
    assert state.call(page(bytes(16), size=24, offset=8)) == "offset=8&id=1"
    assert (state.status().state, state.call({})) == ("on", "position=1")


def test_the_filter_shrinks_with_the_next_download(state):
    state.call(page(bytes(8000), bloom=8000))
    state.add(tag("ann"), ALWAYS)
    state.now += 100
    assert state.call(page(position=2)) == "position=2&offset=0"
    state.learn()
    assert (state.status().bytes, state.clears(token("ann"))) == (8, True)


def test_many_added_tags_cause_a_download_and_twice_as_many_end_the_filter(state):
    many = _tags.MANY_ADDED
    state.add(*(number for one in range(many) for number in (one, ALWAYS)))
    assert (state.call({}), state.clears(token("ann"))) == ("position=2&offset=0", True)
    state.add(*(number for one in range(many, 2 * many) for number in (one, ALWAYS)))
    assert (state.status().state, state.status().bytes, state.clears(token("ann"))) == ("loading", 0, False)


def test_a_filter_above_64_mib_is_not_taken(state):
    state.call(page(size=(64 << 20) + 8))
    assert (state.status().state, state.status().bytes, state.clears(token("ann"))) == ("too_large", 0, False)


def test_a_flood_of_odd_tokens_pushes_no_useful_stencil_out(state):
    for number in range(100):
        state.learn(f"odd{number}")
    assert (state.status().stencils, state.clears(token("bob"))) == (2, True)
    assert (state.clears(token("bob", "odd30")), state.clears(token("bob", "odd31"))) == (False, True)


def test_one_rare_layout_does_not_delay_the_next_in_a_full_table(state):
    for number in range(31):
        state.learn(f"realm{number}")
        assert state.clears(token("bob", f"realm{number}"))
    state.learn("rare")
    assert not state.clears(token("bob", "new key"))
    state.learn("new key")
    assert state.clears(token("bob", "new key"))


def test_a_slow_process_says_that_it_has_too_many_layouts(state):
    for number in range(40):
        state.now += 20
        state.call({})
        assert not state.clears(token("bob", f"odd{number}"))
        state.learn(f"odd{number}")
    assert "more than 32 layouts" in state.status().reason


def test_layouts_that_clear_tokens_replace_the_least_recently_used(state):
    for number in range(100):
        state.learn(f"realm{number}")
        assert state.clears(token("bob", f"realm{number}"))
    assert (state.clears(token("eve", "realm67")), state.clears(token("eve", "realm68"))) == (False, True)
    assert (state.status().stencils, "more than 32 layouts" in state.status().reason) == (32, True)


def test_each_reason_is_logged_once_if_half_of_the_new_tokens_need_a_call(state, caplog):
    for number in range(300):
        assert state.clears(token(f"user{number}", iat=1000 if number % 3 else 3000)) == (number % 3 > 0)
    assert (state.status().reason, logged(caplog)) == (LIMITED, [])

    state.add(tag("ann"), ALWAYS)
    for key in (token("bob", "odd"), token("bob", iat=3000), token("ann"), token("bob", iat=3000)):
        assert not any(state.clears(key) for _ in range(100))
    state.position += 1
    state.call({})
    assert not any(state.clears(token("bob")) for _ in range(100))
    assert logged(caplog) == [f"the filter clears few new tokens: {why}" for why in (LIMITED, LISTED, BEHIND)]


def test_a_stencil_is_asked_for_at_most_four_times_a_second(state):
    headers = [state.memory.wish([token("a"), token("a", "odd")], False, now).header for now in (1, 1.2, 1.25)]
    assert [header.endswith(b"&stencil=1") for header in headers] == [True, False, True]


def test_the_node_sees_a_token_of_each_stencil_once_a_minute_but_not_in_an_outage(state):
    state.now += 60
    state.call({})
    assert not state.clears(token("ann"))
    state.memory._outage.fail(False)
    assert state.clears(token("ann"))

    state.memory._outage.end()
    assert state.learn() == "position=1&stencil=0"
    assert (state.clears(token("ann")), state.status().stencils) == (True, 1)


def test_a_flood_of_odd_tokens_leaves_a_turn_for_a_renewal(state):
    state.now += 60
    state.learn("odd")
    assert not state.clears(token("ann"))
    assert state.memory.wish([token("ann")], False, state.now).example == 0


def test_remembered_hashes_keep_to_the_limit():
    state = State(64 << 10)
    state.call(page())
    state.learn()
    tracemalloc.start()
    assert all(state.clears(token(f"user{number}")) for number in range(400))
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < 64 << 10


@pytest.mark.parametrize(
    "said",
    [
        7,
        "unavailable",
        {"unavailable": "role"},
        {"from": "1"},
        {"from": 1, "to": 2},
        *({"from": 1, "to": 2, "added": added} for added in ([1], [1, -1], [2**32, 1], [[], 1], "ab")),
        {"page": []},
        *(page(bloom=bloom) for bloom in (0, 4, 16, 8.0)),
        *(page(bytes(16), size=size) for size in (8, -8, None)),
        *({"page": {**page()["page"], "data": data}} for data in ("", "AAAA!AAAAAAA=", 7)),
    ],
)
def test_a_malformed_filter_is_dropped_for_a_minute(state, said):
    state.call(said)
    assert (state.status().state, state.clears(token("ann")), state.call({})) == ("unsupported", False, None)
    state.now += 60
    assert state.call(page()) == "offset=0"


@pytest.mark.parametrize(
    "changes",
    [
        *({"pattern": pattern} for pattern in ("(", "(a)(b)(c)", "\u0100", None, "a" * 70_000)),
        *({"end": group} for group in (0, 1, 4, -3, "3")),
        {"issued": 4},
        {"life": None},
        {"tags": [2**32]},
        {"tags": [1] * 100},
        {"hashes": [7]},
        *(
            {"hashes": [{**stencil()["hashes"][0], **change}]}
            for change in ({"tag": 1}, {"state": "00"}, {"size": 3}, {"parts": [4]}, {"parts": [-1]}, {"parts": ["x"]})
        ),
    ],
)
def test_a_malformed_stencil_is_not_kept(state, changes):
    state.learn("other", **changes)
    assert (state.clears(token("ann", "other")), state.status().stencils) == (False, 1)
    assert "malformed" in state.status().reason


def test_one_warning_comes_until_the_filter_has_been_on(state, caplog):
    for said in 2 * [{"unavailable": "role", "message": "use app", "retry_ms": 0}] + [page(), None]:
        state.call(said)
    assert [line.rpartition("unavailable: ")[2][:12] for line in logged(caplog)] == ["use app", "the answer h"]


def test_behind_a_proxy_that_drops_the_header_checks_ask_and_the_status_says_why(fake, clock):
    with Revokd(fake.url, filter=True, timeout=60) as client:
        assert [client.check(text).kind for text in ("a.e30.s", "r.e30.s")] == ["active", "revoked"]
        assert (client.status().filter.state, "proxy" in client.status().filter.reason) == ("unsupported", True)
    assert [head["Revokd-Filter"] for head, question in fake.requests if question["tokens"]] == ["stencil=0", None]


@pytest.mark.parametrize(
    "settings", [{"filter": False}, {"filter": True, "follow": False}, {"filter": True, "max_lag": 0}]
)
def test_with_false_or_without_the_follower_nothing_is_asked_for(fake, settings):
    with Revokd(fake.url, timeout=60, **settings) as client:
        client.allow("a.e30.s")
        status = client.status().filter
        assert (status.state == "loading" and "follower" in status.reason) if settings["filter"] else status is None
    assert [head for head, _ in fake.requests if head["Revokd-Filter"]] == []


def test_a_check_with_after_asks_for_no_stencil(fake):
    with Revokd(fake.url, filter=True, timeout=60) as client:
        client.allow("a.e30.s", after="x")
    assert [head["Revokd-Filter"] for head, question in fake.requests if question["tokens"]] == [None]


def test_the_setting_is_no_text():
    with pytest.raises(ValueError, match="filter"):
        Revokd(filter="false")


def test_the_double_takes_the_setting_in_silence(caplog):
    client, text = Revokd(filter=True), sign()
    with FakeNode():
        client.allow(text)
        client.revoke(text)
        assert (client.check(text).kind, logged(caplog)) == ("revoked", [])
