package library

import (
	"strconv"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/view"
)

// The headers with the id of the lease that a library asks for, that of one that it has stopped using, and its name.
const (
	headerLease   = "Revokd-Lease"
	headerRelease = "Revokd-Release"
	headerName    = "Revokd-Name"
	// headerHadLease says that some node has granted it a lease before.
	headerHadLease = "Revokd-Had-Lease"
)

const (
	maxNameBytes = 128
	// pagePause is the time that a library gets to take in a page of the filter, before its next poll is late.
	pagePause = time.Second
)

// lease is the part of a call that concerns the library's lease. Its zero value is that of a call that asks for none.
type lease struct {
	granter *view.Granter
	library view.Library
	began   time.Time

	hold    time.Duration   // how long the poll may be held
	changed <-chan struct{} // closed if it must end sooner

	granted view.Grant
	held    time.Duration // The answer counts from the sending of the call, and so adds this.
}

// leaseID returns the id in a header, or 0 if there is none.
func leaseID(req *server.Request, header string) (uint64, error) {
	text := req.Header[header]
	if text == nil {
		return 0, nil
	}
	id, err := strconv.ParseUint(text[0], 16, 64)
	if err != nil || len(text[0]) != 16 {
		return 0, refusal.Bad(header, "malformed", "string", "16 hex digits")
	}
	return id, nil
}

// readLease takes back the lease that a call releases, and notes what the call confirms.
func (f *Front) readLease(req *server.Request, q *syncRequest) (l lease, err error) {
	released, err := leaseID(req, headerRelease)
	if err != nil {
		return l, err
	}
	id, err := leaseID(req, headerLease)
	if id|released == 0 || err != nil {
		return l, err
	}

	feed := f.checker.Feed()
	if released != 0 {
		feed.Granter().Release(released)
	}
	if id == 0 || q.from.FeedID != feed.Changes().Run() { // the position would mean nothing
		return l, nil
	}

	l = lease{granter: feed.Granter(), library: view.Library{ID: id, Address: req.From}, began: time.Now()}
	l.library.HadLease = req.Header[headerHadLease] != nil
	if name := req.Header[headerName]; name != nil {
		l.library.Name = cleanName(name[0])
	}
	if req.Caller != nil {
		l.library.Credential = req.Caller.Name
	}
	l.hold, l.changed = l.granter.Poll(l.library, q.from.Position)
	return l, nil
}

// cleanName returns a copy of a name that is short, and safe in a terminal and in a protobuf string.
func cleanName(name string) string {
	b := []byte(name[:min(len(name), maxNameBytes)])
	for i, c := range b {
		if c <= ' ' || c > '~' {
			b[i] = '_'
		}
	}
	return string(b)
}

func (l *lease) isWanted() bool { return l.library.ID != 0 }

// grant must be called before the changes for the answer are read. The next poll may come pause later than usual.
func (l *lease) grant(pause time.Duration) {
	if l.isWanted() {
		l.held = time.Since(l.began)
		l.granted = l.granter.Grant(l.library, pause)
	}
}

// appendMembers appends the members of the answer.
func (l *lease) appendMembers(b []byte) []byte {
	b = l.appendDuration(b, `,"lease_ms":`, l.granted.Lease)
	if limit := l.granted.Term.Limit.String(); limit != "" {
		b = strconv.AppendQuote(append(b, `,"limit":`...), limit)
		b = l.appendDuration(b, `,"quorum_ms":`, l.granted.Quorum)
	}
	if l.granted.Recalled {
		b = append(b, `,"recall":true`...)
	}
	return b
}

func (l *lease) appendDuration(b []byte, member string, d time.Duration) []byte {
	if d == 0 {
		return b
	}
	return strconv.AppendInt(append(b, member...), (l.held + d).Milliseconds(), 10)
}
