package peer

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	headerVersion   = "Revokd-Version" // a client's version
	maxVersionBytes = 64               // longer versions are truncated
	// maxViewAge caps the staleness that a client reports, to prevent an overflow.
	maxViewAge = 100 * 365 * 24 * time.Hour
)

// clientPeer describes the client replica that begins a session.
func clientPeer(name string, call *server.Request) node.SessionPeer {
	version := call.Header.Get(headerVersion)
	peer := node.SessionPeer{
		Name: name, Client: true, Version: version[:min(len(version), maxVersionBytes)], Address: call.From,
	}
	if call.Caller != nil {
		peer.Credential = call.Caller.Name
	}
	return peer
}

// reportedAge holds the staleness that a client replica has last reported: the time since it was known to be in sync.
type reportedAge struct {
	millisPlusOne atomic.Int64 // staleness in milliseconds, plus 1; 0 if none was reported
}

var _ node.AgedStream = (*session)(nil)

// update stores the staleness that m reports, if any. A negative value counts as unknown.
func (a *reportedAge) update(m *pb.ExchangeMessage) {
	if m.ViewAgeMs != nil {
		a.millisPlusOne.Store(min(max(m.GetViewAgeMs(), -1), maxViewAge.Milliseconds()) + 1)
	}
}

// ViewAge implements [node.AgedStream].
func (a *reportedAge) ViewAge() (time.Duration, bool) {
	ms := a.millisPlusOne.Load()
	return time.Duration(ms-1) * time.Millisecond, ms > 0
}
