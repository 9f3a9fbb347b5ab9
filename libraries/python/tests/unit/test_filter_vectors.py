"""The filter reads what a node writes. libraries/conformance/README.md has the format of the vectors."""

import base64
import json
import math
import threading
from pathlib import Path

import pytest

from revokd._failures import Outage
from revokd._filter import FilteredMemory, Wish
from revokd._protocol import Answer
from revokd._stencil import Stencil, split
from revokd._tags import Tags
from revokd._tally import Tally

VECTORS = json.loads((Path(__file__).parents[3] / "conformance/filter.json").read_text(encoding="utf-8"))
ALWAYS = 2**32 - 1  # the floor of a record that is no cutoff

each_token = pytest.mark.parametrize(
    ("layout", "case"),
    [
        pytest.param(layout, case, id=f"{layout['name']}: {case['name']}")
        for layout in VECTORS["stencils"]
        for case in layout["tokens"]
    ],
)


def load(pages):
    tags = Tags(pages[0], 0.0)
    for page in pages:
        assert tags.is_continued_by(page)
        assert tags.fill(page["data"]) == (page is pages[-1])
    return tags


def bloom(size, bits):
    data = bytearray(size)
    for bit in bits:
        data[bit // 8] |= 1 << bit % 8
    page = {"id": 1, "position": 0, "size": size, "bloom": size, "reload_ms": 1, "offset": 0}
    return load([{**page, "data": base64.b64encode(data).decode()}])


def key_of(token):
    return token.get("signed") or (token["payload"], token.get("key_id"))


def answer_with(said, *answers):
    body = {"run": "r", "position": 0, "changed": [], "fresh_ms": 30000, "filter": said, "answers": [*answers]}
    return Answer(body, len(answers))


def test_no_list_of_vectors_is_empty():
    assert all(VECTORS[name] for name in ("probes", "pages", "floors", "filter", "stencils"))


@pytest.mark.parametrize("probe", VECTORS["probes"], ids=lambda probe: f"{probe['tag']} in {probe['bloom']} bytes")
def test_a_tag_is_in_the_bloom_filter_with_all_its_bits_and_no_fewer(probe):
    tags, bits = (probe["tag"],), set(probe["bits"])
    assert not bloom(probe["bloom"], bits).loaded_pass(tags, 0)
    assert [bit for bit in bits if not bloom(probe["bloom"], bits - {bit}).loaded_pass(tags, 0)] == []


def test_the_pages_give_each_tag_its_floor():
    tags = load(VECTORS["pages"])
    for case in VECTORS["floors"]:
        tag, floor = case["tag"], case["floor"]
        assert floor == ALWAYS or tags.loaded_pass((tag,), floor), case
        assert floor == 0 or not tags.loaded_pass((tag,), floor - 1), case


@each_token
def test_a_stencil_reads_the_times_and_the_tags_of_the_tokens_that_fit(layout, case):
    stencil, key = Stencil(layout["stencil"], key_of(layout["example"]), 0, 0.0), key_of(case["token"])
    context, payload = split(key)
    groups = stencil.pattern.fullmatch(payload) if context == stencil.context else None
    wanted = case.get("reading")
    reading = groups and stencil.read(key, groups)
    assert (reading and {"issued": reading.issued, "end": reading.end, "tags": [*reading.tags]}) == wanted


@each_token
def test_a_token_is_cleared_only_if_it_fits_and_passes(layout, case):
    outage = Outage(5)
    memory = FilteredMemory(1 << 20, "r", Tally(logs=True), outage, threading.Lock(), automatic=False)
    for said in VECTORS["filter"]:
        memory.take(Wish(b"", None), answer_with(said), 0.0)
    taught = answer_with({}, {"verdict": "active", "stencil": layout["stencil"]})
    memory.apply(taught, 0.0)
    memory.finish(Wish(b"", 0), taught, [key_of(layout["example"])], 0.0)

    def clears():
        return memory.recall(key_of(case["token"]), case["age"], math.inf) is not None

    memory.fresh = math.inf
    for _ in range(2):  # The second check uses the hashes of the first.
        assert clears() == (case["outcome"] == "cleared")
    assert (memory.status().unmatched > 0) == (case["outcome"] == "unfit")
    outage.fail(False)
    assert clears() == (case["outcome"] in ("cleared", "ahead"))
