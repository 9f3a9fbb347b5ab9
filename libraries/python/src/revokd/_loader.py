"""Gets the tags of one run of a node, and keeps them up to date."""

from typing import Any, NamedTuple
from urllib.parse import quote

from ._protocol import Answer, number
from ._results import FilterState
from ._tags import MANY_ADDED, MAX_BYTES, Tags

_RETRY = 60.0  # seconds without the header after a node has not understood it

_UNSUPPORTED = "the answer has no filter: let the proxy before the node pass the header Revokd-Filter on"
_STATES: dict[str, FilterState] = {"role": "role", "too_large": "too_large"}


class Refusal(NamedTuple):
    """Why there is no filter, and until when calls go without the header."""

    state: FilterState
    reason: str
    until: float


class Loader:
    """Checks read tags without a lock."""

    def __init__(self) -> None:
        self.tags: Tags | None = None
        self.refusal: Refusal | None = None
        self._download: Tags | None = None

    def rests(self, now: float) -> bool:
        refusal = self.refusal
        return refusal is not None and now < refusal.until

    def size(self) -> int:
        return sum(tags.size() for tags in (self.tags, self._download) if tags)

    def parameters(self, loads: bool, now: float) -> list[str]:
        """Returns its parameters of the header. With loads, the call may bring a page."""
        tags, download = self.tags, self._download
        parameters = [f"position={tags.position}"] if tags else []
        if loads and download:
            parameters.append(f"offset={download.filled}&id={quote(str(download.id))}")
        elif loads and (tags is None or tags.is_due(now)):
            parameters.append("offset=0")
        return parameters

    def take(self, answer: Answer, sent: float) -> None:
        """Takes the member filter of an answer."""
        said = answer.body.get("filter")
        try:
            if said is None:
                self._refuse("unsupported", _UNSUPPORTED, sent + _RETRY)
            elif "unavailable" in said:
                state = _STATES.get(said["unavailable"], "unsupported")
                self._refuse(state, str(said["message"]), sent + number(said["retry_ms"]) / 1000)
            elif not self.rests(sent):
                self.refusal = None
                self._take_added(said)
                if said.get("page") is not None:
                    self._take_page(said["page"], sent)
                answer.more = said.get("more") is True
        except (ValueError, KeyError, TypeError, AttributeError):
            self._refuse("unsupported", "the node's filter is malformed", sent + _RETRY)

    def _take_added(self, said: dict[str, Any]) -> None:
        tags = self.tags
        if tags is None or "from" not in said:
            return
        if said["from"] == said.get("to") == tags.position and said["added"] == []:  # as in nearly every answer
            return
        start = number(said["from"])
        if "to" in said and start <= tags.position:
            tags.add(said["added"], number(said["to"]))
        if ("to" not in said and start == tags.position) or len(tags.added) >= 2 * MANY_ADDED:
            self.tags = None

    def _take_page(self, page: dict[str, Any], sent: float) -> None:
        if number(page["size"]) > MAX_BYTES:
            self._refuse("too_large", f"the filter has more than {MAX_BYTES >> 20} MiB", sent + _RETRY)
            return
        download, self._download = self._download, None
        if number(page["offset"]) == 0:
            download = Tags(page, sent)
        if download is None or not download.is_continued_by(page):
            return
        if download.fill(page["data"]):
            self.tags = download
        else:
            self._download = download

    def _refuse(self, state: FilterState, reason: str, until: float) -> None:
        self.tags = self._download = None
        self.refusal = Refusal(state, reason, until)
