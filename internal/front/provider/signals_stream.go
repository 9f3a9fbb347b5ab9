package provider

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"

	"github.com/revokd/revokd/token"
)

// streamUpdated announces a stream's new status: enabled, paused or disabled (Shared Signals Framework 1.0, 8.1.5).
const streamUpdated = eventPrefix + "ssf/event-type/stream-updated"

// stopped says for a status why events are missed.
var stopped = map[string]error{
	"paused":   errors.New("the provider has paused the stream: enable it there"),
	"disabled": errors.New("the provider has disabled the stream, and drops its events: enable it there"),
}

// stream is what the newest message of a transmitter says about its stream.
type stream struct {
	issued  int64 // in Unix milliseconds
	stopped error
}

// noteStream records whether a message stops its stream. Any later message shows that events arrive again: the one
// that enables the stream may go to another node, and a stream that replaces it has another id. Older messages change
// nothing, because anybody can replay them.
func (s *logoutStats) noteStream(t *token.Report, now int64) {
	var (
		claims, events, update, nested object
		status                         string
	)
	// What is missing or malformed stays empty here, and is for [signals] to refuse. Keycloak 26.7 has an object in
	// place of the status, with the status inside.
	_ = cmp.Or(
		json.Unmarshal([]byte(t.Payload), &claims), json.Unmarshal(claims["events"], &events),
		json.Unmarshal(events[streamUpdated], &update), json.Unmarshal(update["status"], &status),
		json.Unmarshal(update["status"], &nested), json.Unmarshal(nested["status"], &status))
	issued, err := issuedAt(claims, now)

	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.streams[t.Issuer].issued
	if err == nil && t.Type == signalType && (issued > last || issued == last && status != "") {
		s.streams[t.Issuer] = stream{issued, stopped[status]}
	}
}

// reportStreams reports each stream as if it had been polled, so that a stopped one keeps the alert firing.
func (s *logoutStats) reportStreams() {
	s.mu.Lock()
	all := maps.Clone(s.streams)
	s.mu.Unlock()

	for issuer, state := range all {
		s.read(issuer+" (Shared Signals)", state.stopped, link{}) // its realm may be polled too
	}
}
