package provider

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/revokd/revokd/token"
)

// streamUpdated announces a stream's new status: enabled, paused or disabled (Shared Signals Framework 1.0, 8.1.5).
const streamUpdated = eventPrefix + "ssf/event-type/stream-updated"

// transmitter is a sender of Shared Signals. An entry of the issuers file may stand for several.
type transmitter struct{ entry, iss string }

// stream is what the newest message of a transmitter says about its stream.
type stream struct {
	issued  int64 // in Unix milliseconds
	stopped bool
}

// noteStream records whether a message stops its stream. Any later message shows that events arrive again: the one
// that enables the stream may go to another node, and a stream that replaces it has another id. Older messages change
// nothing, because anybody can replay them.
func (s *logoutStats) noteStream(t *token.Report, now int64) {
	var claims, events, update object
	var status string
	// What is missing or malformed stays empty here, and is for [signals] to refuse.
	_ = cmp.Or(json.Unmarshal([]byte(t.Payload), &claims), json.Unmarshal(claims["events"], &events),
		json.Unmarshal(events[streamUpdated], &update), json.Unmarshal(update["status"], &status))
	issued, err := issuedAt(claims, now)
	if err != nil || t.Type != signalType {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	from := transmitter{t.Entry.Name, t.Issuer}
	was, is := s.streams[from], stream{issued, status == "paused" || status == "disabled"}
	if issued < was.issued || issued == was.issued && status == "" {
		return
	}
	s.streams[from] = is

	switch {
	case is.stopped == was.stopped || !s.lines.Allow():
	case is.stopped:
		s.log.Warn("events are missed: the transmitter has stopped its Shared Signals stream",
			"issuer", from.entry, "status", status)
	default:
		s.log.Info("Shared Signals arrive again", "issuer", from.entry)
	}
}

// stoppedStreams returns the entries whose streams are stopped, sorted. The caller holds s.mu.
func (s *logoutStats) stoppedStreams() (issuers []string) {
	for from, state := range s.streams {
		if state.stopped {
			issuers = append(issuers, from.entry)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(issuers)))
}

// countStoppedStreams keeps the alert for missed events firing while the stream of a configured issuer is stopped.
func (f *Front) countStoppedStreams() {
	configured := f.checker.IssuerSettings()
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.streams, func(from transmitter, state stream) bool {
		return state.stopped && !slices.ContainsFunc(configured, func(i *token.Issuer) bool { return i.Name == from.entry })
	})
	if len(f.stoppedStreams()) > 0 {
		f.WithLabelValues("unread").Inc()
	}
}
