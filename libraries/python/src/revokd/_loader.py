"""Gets the tags of one run of a node, and keeps them up to date."""

from typing import Any, NamedTuple
from urllib.parse import quote

from ._protocol import Answer, number
from ._results import FilterState
from ._tags import MANY_ADDED, MAX_BYTES, Tags
from ._tally import Tally

_RETRY = 60.0  # seconds without the header after a node has not understood it
_NEEDS = 256  # new tokens before an automatic filter first asks for a download

_UNSUPPORTED = "the answer has no filter: let the proxy before the node pass the header Revokd-Filter on"
_STATES: dict[str, FilterState] = {"role": "role", "too_large": "too_large"}


class Refusal(NamedTuple):
    """Why there is no filter, and until when calls go without the header."""

    state: FilterState
    reason: str
    until: float


class Loader:
    """Checks read tags without a lock. room is the bytes that an automatic filter may take, and None for any other."""

    def __init__(self, room: int | None) -> None:
        self.tags: Tags | None = None
        self.refusal: Refusal | None = None
        self.calls = 0  # those made without a filter, or saved by one, since the latest download began
        self._needs = _NEEDS
        self._room = room
        self._download: Tags | None = None

    def waits(self) -> bool:
        """Reports whether the filter is automatic, and has no page."""
        return self._room is not None and self.tags is None and self._download is None

    def rests(self, now: float) -> bool:
        refusal = self.refusal
        return refusal is not None and now < refusal.until

    def size(self) -> int:
        return sum(tags.size() for tags in (self.tags, self._download) if tags)

    def parameters(self, loads: bool, leased: bool, now: float, tally: Tally) -> list[str]:
        """Returns its parameters of the header. With loads, the call may bring a page."""
        tags, download = self.tags, self._download
        parameters = [f"position={tags.position}"] if tags else []
        if loads and tags and (cleared := tally.take_unreported()):
            parameters.append(f"cleared={cleared}")
        if loads and download:
            parameters.append(f"offset={download.filled}&id={quote(str(download.id))}")
        elif loads and (tags is None or tags.is_due(now)):
            if self._room is None:
                parameters.append("offset=0")
            elif leased and self._pays():
                parameters.append(f"offset=0&calls={self.calls}&room={self._room}")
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
                if "needs" in said:
                    self._needs = number(said["needs"])
                    answer.more |= not self._pays()
        except (ValueError, KeyError, TypeError, AttributeError):
            self._refuse("unsupported", "the node's filter is malformed", sent + _RETRY)
        answer.more |= self.rests(sent)

    def _pays(self) -> bool:
        return self._room is None or self.calls >= self._needs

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
        size, room = number(page["size"]), self._room
        if size > (most := MAX_BYTES if room is None else room):
            self._refuse("too_large", f"the filter has more than {most / (1 << 20):.3g} MiB", sent + _RETRY)
            return
        download, self._download = self._download, None
        # The call that begins an empty state was sent with the count of the former one.
        if number(page["offset"]) == 0 and (download or self._pays()):
            if room is not None and size + self.size() > room:
                self.tags = None
            del download  # before the next one takes its memory
            download, self.calls = Tags(page, sent), 0
        if download is None or not download.is_continued_by(page):
            return
        if download.fill(page["data"]):
            self.tags = download
        else:
            self._download = download

    def _refuse(self, state: FilterState, reason: str, until: float) -> None:
        self.tags = self._download = None
        self.refusal = Refusal(state, reason, until)
