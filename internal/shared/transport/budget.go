package transport

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/shared/backoff"
)

const (
	// freeDials is how many dials to an address may be unanswered before the next one must wait. The wait begins at
	// minDialPause, and doubles up to maxDialPause.
	freeDials    = maxHTTP1Calls + 1
	minDialPause = 250 * time.Millisecond
	maxDialPause = 2 * time.Second
	// maxReleaseJitter keeps the dials that an answer releases from starting together.
	maxReleaseJitter = 100 * time.Millisecond
	// budgetAddrs is the number of addresses at which a Budget starts afresh. Those of pods change over the years.
	budgetAddrs = 1024
)

// errNotNeeded ends a dial that is still waiting when its request has ended or has got another connection.
var errNotNeeded = errors.New("the connection is not needed any more")

// Budget limits the dials to addresses that do not answer. A node that is overloaded or paused must accept each of them
// later, so callers that dial whenever they lose patience keep it overloaded. Anything that arrives from an address, on
// any connection, ends the limit. So does a refusal, which costs nobody anything.
//
// The zero Budget is ready for concurrent use. A nil one limits nothing.
type Budget struct {
	mu    sync.Mutex // guards addrs, and the fields of each silence
	addrs map[string]*address
}

// address is what a Budget knows about one host and port.
type address struct {
	silence  atomic.Pointer[silence] // nil if something has arrived since the last dial
	lastDial time.Time
}

// silence is a series of dials to one address without an answer.
type silence struct {
	dials  int           // in progress, or connected; one that has timed out has not reached the node
	jitter float64       // the part of its pause that the next dial must wait, from 1/2 to 1
	ended  chan struct{} // closed by the answer
}

// heard ends the silence. It runs after each read, and so avoids a needless store.
func (a *address) heard() {
	if s := a.silence.Load(); s != nil && a.silence.CompareAndSwap(s, nil) {
		close(s.ended)
	}
}

type neededKey struct{}

// whileNeeded returns a copy of r whose dials stop waiting for the budget when end is called. net/http lets a dial
// outlive its request, and keeps only the values of the context.
func whileNeeded(r *http.Request) (_ *http.Request, end func()) {
	ended := make(chan struct{})
	return r.WithContext(context.WithValue(r.Context(), neededKey{}, ended)), func() { close(ended) }
}

// dial calls open when the budget allows it. The caller reports what arrives on the connection to a.heard.
func (b *Budget) dial(
	ctx context.Context, addr string, open func() (net.Conn, error),
) (_ net.Conn, a *address, _ error) {
	if b == nil {
		c, err := open()
		return c, new(address), err
	}

	needless, _ := ctx.Value(neededKey{}).(chan struct{})
	began := time.Now()
	a, s, wait := b.take(addr)
	for answer := s.ended; wait > 0; {
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-needless:
			return nil, nil, errNotNeeded
		case <-answer:
			answer, wait = nil, 1+rand.N(1+min(time.Since(began), maxReleaseJitter))
		case <-time.After(min(wait, maxDialPause/2)): // a dial that times out meanwhile shortens the wait
			a, s, wait = b.take(addr)
			answer = s.ended
		}
	}

	c, err := open()
	if err != nil {
		b.mu.Lock()
		s.dials--
		b.mu.Unlock()
		if !os.IsTimeout(err) && ctx.Err() == nil {
			a.heard()
		}
	}
	return c, a, err
}

// take counts a dial to addr as part of a silence, unless it must wait.
func (b *Budget) take(addr string) (_ *address, _ *silence, wait time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()

	a := b.address(addr)
	s := a.silence.Load()
	if s == nil {
		s = &silence{ended: make(chan struct{})}
		a.silence.Store(s)
	}

	var pause time.Duration
	if s.dials >= freeDials {
		pause = backoff.Exponential{Min: minDialPause, Max: maxDialPause}.Limit(s.dials - freeDials)
	}
	wait = time.Duration(s.jitter*float64(pause)) - time.Since(a.lastDial)
	if wait > 0 {
		return a, s, wait
	}

	s.dials++
	s.jitter = (1 + rand.Float64()) / 2
	a.lastDial = time.Now()
	return a, s, 0
}

// address returns the entry of addr, and adds one if there is none; mu is held.
func (b *Budget) address(addr string) *address {
	if b.addrs[addr] == nil {
		if b.addrs == nil || len(b.addrs) >= budgetAddrs {
			b.addrs = map[string]*address{}
		}
		b.addrs[addr] = new(address)
	}
	return b.addrs[addr]
}
