package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/app/edge/edgetest"
	revokd "github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/testkit/tokenmix"
)

// filterLab is a node in this process, a proxy before it, and a client with the filter. The clocks of node and client
// move together, and only when the lab says so. A write would wait for good for a follower whose polls are held back.
// So the proxy passes no lease on, and the client states max_lag, except in the cases of the automatic filter.
type filterLab struct {
	library *service
	off     string // the rule that is switched off
	clock   *clocktest.Fake
	node    *edgetest.Node
	url     string          // of the proxy
	ended   <-chan struct{} // closed when the client has been closed
	after   string          // the consistency token of the latest write
	serial  int             // the number of ids made so far
	created bool            // there is a client

	guarded *httptest.Server // if not nil, the proxy calls the node through it, with a credential
	leases  atomic.Bool      // the proxy passes leases on

	headers, polls  atomic.Int64 // the calls with Revokd-Filter, and with Revokd-Lease
	pages, stencils atomic.Int64 // the answers that have one
	loading         atomic.Bool  // an answer has been a step of a download

	mu     sync.Mutex
	faults proxyFaults
}

// proxyFaults is what the proxy of a [filterLab] does to calls of /v1/sync.
type proxyFaults struct {
	holdPolls bool                // it delivers no answer to a call without tokens
	refuse    bool                // it cuts every call off
	header    func(string) string // changes Revokd-Filter; the result "" removes it
	answer    func([]byte) []byte // changes the answer
}

var asksForVerdict = regexp.MustCompile(`"signed"|"payload"`)

// inFilterLab runs play in a new lab.
func (s *suite) inFilterLab(off string, play func(*filterLab) error) (err error) {
	ended := make(chan struct{})
	l := &filterLab{library: s.library, off: off, clock: clocktest.New(time.Unix(1_800_000_000, 0)), ended: ended}
	if l.node, err = edgetest.Start(l.clock, tokenmix.Policy()); err != nil {
		return err
	}
	proxy := httptest.NewServer(l)
	l.url = proxy.URL

	err = l.node.Advance(l.clock, 0)
	if err == nil {
		err = play(l)
	}

	l.set(proxyFaults{refuse: true})
	close(ended)
	var closing error
	if l.created {
		_, closing = l.library.do("close", nil)
	}
	proxy.CloseClientConnections()
	proxy.Close()
	if l.guarded != nil {
		l.guarded.Close()
	}
	return cmp.Or(err, closing, l.node.Close())
}

func (l *filterLab) set(faults proxyFaults) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = faults
}

func (l *filterLab) current() proxyFaults {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.faults
}

// ServeHTTP is the proxy. The node has only /v1/sync, so the proxy itself confirms a write, as the lab's latest one.
func (l *filterLab) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	body, _ := io.ReadAll(r.Body) // the node refuses an incomplete one
	if r.URL.Path != "/v1/sync" {
		l.mu.Lock()
		defer l.mu.Unlock()
		w.Header().Set("Revokd-After", l.after)
		_, _ = w.Write(encode(object{"outcome": "OUTCOME_REVOKED", "receipt": object{"after": l.after}}))
		return
	}

	answer, status := l.forward(r, body)
	faults := l.current()
	if faults.holdPolls && !asksForVerdict.Match(body) {
		<-l.ended
	}
	if status == 0 || faults.refuse {
		panic(http.ErrAbortHandler)
	}
	l.tally(answer)
	if faults.answer != nil {
		answer = faults.answer(answer)
	}
	w.WriteHeader(status)
	_, _ = w.Write(answer) // the library may have gone
}

// tally counts what an answer gives away.
func (l *filterLab) tally(answer []byte) {
	has := func(member string) bool { return bytes.Contains(answer, []byte(`"`+member+`":`)) }
	if has("page") {
		l.pages.Add(1)
	}
	if has("stencil") {
		l.stencils.Add(1)
	}
	if has("more") {
		l.loading.Store(true)
	}
}

// forward returns the node's answer, or the status 0 if there is none.
func (l *filterLab) forward(r *http.Request, body []byte) (answer []byte, status int) {
	call, err := http.NewRequestWithContext(r.Context(), r.Method, l.node.URL+r.URL.Path, bytes.NewReader(body))
	faults := l.current()
	if err != nil || faults.refuse {
		return nil, 0
	}
	call.Header = r.Header.Clone()
	if l.guarded != nil {
		call.URL.Host = l.guarded.Listener.Addr().String()
		call.Header.Set("Authorization", "Bearer "+secretOf(oracle.Application))
	}
	if call.Header.Get("Revokd-Lease") != "" {
		l.polls.Add(1)
	}
	if !l.leases.Load() {
		call.Header.Del("Revokd-Lease")
	}
	if text := call.Header["Revokd-Filter"]; text != nil {
		l.headers.Add(1)
		if faults.header != nil {
			call.Header["Revokd-Filter"] = strings.Fields(faults.header(text[0]))
		}
	}

	res, err := http.DefaultClient.Do(call)
	if err != nil {
		return nil, 0
	}
	defer res.Body.Close()
	if answer, err = io.ReadAll(res.Body); err != nil {
		return nil, 0
	}
	return answer, res.StatusCode
}

// create makes the client with further members of the command, and waits until its filter has the state want.
func (l *filterLab) create(members object, want string) error {
	create := object{"url": l.url, "frozen": true, "follower": true, "filter": true, "timeout_ms": 20000}
	create["max_lag_ms"] = statedLag
	if l.off != "" {
		create["off"] = l.off
	}
	maps.Copy(create, members)

	if _, err := l.library.do("create", create); err != nil {
		return err
	}
	l.created = true
	if err := l.catchUp(); err != nil { // the first check starts the follower
		return err
	}
	return l.awaitState(want)
}

func (l *filterLab) awaitState(want string) error {
	return until(func() error { return l.shows(want) })
}

// shows fails unless the status gives the filter the state want. That of no filter is "".
func (l *filterLab) shows(want string) error {
	r, err := l.library.do("status", nil)
	if err == nil && r.Filter != want {
		return fmt.Errorf("the state of the filter is %q, want %q", r.Filter, want)
	}
	return err
}

// catchUp makes the library call the node, about a token without times, which the filter never clears. The token is a
// new one, because a cutoff may revoke it, and that verdict is cached.
func (l *filterLab) catchUp() error {
	l.serial++
	_, err := l.library.do("check", object{"token": tokenWith(fmt.Sprintf(`{"n":%d}`, l.serial))})
	return err
}

// pass advances the clocks of the node and of the library.
func (l *filterLab) pass(d time.Duration) error {
	err := l.node.Advance(l.clock, d)
	if l.created {
		err = cmp.Or(err, l.library.pass(int(d.Milliseconds())))
	}
	return err
}

// write makes a write at the node.
func (l *filterLab) write(list ...revocation.Request) error {
	results, receipt, err := l.node.Write(context.Background(), list, revokd.WriteOptions{})
	for _, r := range results {
		err = cmp.Or(err, r.Err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.after = receipt.After
	return err
}
