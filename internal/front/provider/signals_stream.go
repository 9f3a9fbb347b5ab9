package provider

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"

	"github.com/revokd/revokd/internal/token"
)

// streamUpdatedEvent announces a stream's new status: enabled, paused or disabled (Shared Signals Framework 1.0,
// 8.1.5).
const streamUpdatedEvent = eventPrefix + "ssf/event-type/stream-updated"

// stoppedStreamErrors maps each status of a stopped stream to the error that the operator sees.
var stoppedStreamErrors = map[string]error{
	"paused":   errors.New("the provider has paused the stream: enable it there"),
	"disabled": errors.New("the provider has disabled the stream, and drops its events: enable it there"),
}

// streamState says whether a provider's Shared Signals event stream is running, according to its newest message.
type streamState struct {
	issued     int64 // the message's iat, in Unix milliseconds
	stopReason error // why the stream is stopped; nil if it is running
}

// recordStreamState records whether a message reports its stream as stopped. Any newer message marks the stream as
// running again, because the explicit "enabled" message may go to another node, or a new stream may replace the old
// one. Older messages are ignored, because anybody can replay them.
func (s *logoutStats) recordStreamState(t *token.Report, now int64) {
	var (
		claims, events, update, nested jsonObject
		status                         string
	)
	// Ignore errors: [signalsLogout] validates the message. The status is a string, except that Keycloak 26.7 wraps it
	// in another object.
	_ = cmp.Or(
		json.Unmarshal([]byte(t.Payload), &claims), json.Unmarshal(claims["events"], &events),
		json.Unmarshal(events[streamUpdatedEvent], &update), json.Unmarshal(update["status"], &status),
		json.Unmarshal(update["status"], &nested), json.Unmarshal(nested["status"], &status))
	issued, err := issuedAt(claims, now)

	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.streams[t.Issuer].issued
	if err == nil && t.Type == securityEventTokenType && (issued > last || issued == last && status != "") {
		s.streams[t.Issuer] = streamState{issued, stoppedStreamErrors[status]}
	}
}

// reportStreams passes the state of each Shared Signals stream to [logoutStats.recordPoll]. Each call increments the
// "unread" metric for a stopped stream, which keeps the alert on that metric firing.
func (s *logoutStats) reportStreams() {
	s.mu.Lock()
	all := maps.Clone(s.streams)
	s.mu.Unlock()

	for issuer, state := range all {
		// An issuer can have both a stream and a polled Keycloak realm. The suffix gives them separate entries.
		s.recordPoll(issuer+" (Shared Signals)", state.stopReason, sourceStatus{})
	}
}
