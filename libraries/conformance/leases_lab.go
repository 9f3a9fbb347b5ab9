package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// filterSettings has the setting filter of each checker: off, on, and not stated.
var filterSettings = []any{false, true, nil}

// leaseLab is three real nodes, and several test services with real clocks and default settings.
type leaseLab struct {
	*cluster
	wires    *wiring
	follows  bool
	writer   *service   // begins at the second node
	checkers []*service // begin at the first node. All but the first have a filter.
	proxies  []*proxy
}

// startLeaseLab starts the nodes and the checkers. The caller must close the lab, even after an error.
func (s *suite) startLeaseLab() (l *leaseLab, err error) {
	l = &leaseLab{wires: &wiring{wires: map[net.Conn]*node{}}, follows: s.follows(), writer: s.library}
	if l.cluster, err = startCluster(oracle.NewHistory(2, 0), l.wires); err != nil {
		return l, err
	}

	for len(l.checkers) == 0 || len(l.checkers) < len(filterSettings) && s.filters() {
		checker, err := startService(s.command)
		if err != nil {
			return l, err
		}
		l.checkers = append(l.checkers, checker)
	}
	return l, nil
}

func (l *leaseLab) close() {
	for _, checker := range l.checkers {
		_ = checker.stop() // the function exit checks that a service ends cleanly
	}
	for _, p := range l.proxies {
		p.close()
	}
	l.cluster.close()
	l.wires.close()
}

// services returns the checkers and the writer.
func (l *leaseLab) services() []*service { return append(slices.Clone(l.checkers), l.writer) }

// direct returns the addresses of all nodes.
func (l *leaseLab) direct() ([]string, error) {
	return []string{l.nodes[0].api, l.nodes[1].api, l.nodes[2].api}, nil
}

// behind returns a function that starts a proxy with this latency, whose connections go to the nodes in turn.
func (l *leaseLab) behind(latency time.Duration, nodes ...*node) func() ([]string, error) {
	return func() ([]string, error) {
		var mu sync.Mutex
		next := -1
		p, err := startProxy(hostOf(balancerHost), func() string {
			mu.Lock()
			defer mu.Unlock()
			next = (next + 1) % len(nodes)
			return nodes[next].api
		})
		if err != nil {
			return nil, err
		}
		p.latency.Store(int64(latency))
		l.proxies = append(l.proxies, p)
		return []string{p.listener.Addr().String()}, nil
	}
}

// connect gives each service a new client, so that none has moved yet. It calls addresses for each checker.
func (l *leaseLab) connect(addresses func() ([]string, error)) error {
	create := func(s *service, url string, filter any) error {
		command := object{"url": url, "frozen": false, "follower": l.follows, "wait": true, "filter": filter}
		if *ruleOff != "" {
			command["off"] = *ruleOff
		}
		_, err := s.do("create", command)
		return err
	}

	for i, checker := range l.checkers {
		list, err := addresses()
		url := l.url(list)
		if i > 0 {
			url = l.urlOf(subscriber, list)
		}
		if err = cmp.Or(err, create(checker, url, filterSettings[i])); err != nil {
			return err
		}
	}
	return create(l.writer, l.url([]string{l.nodes[1].api, l.nodes[2].api, l.nodes[0].api}), false)
}

// shortenLeases lets leases of a credential run out at the checkers' node, until that node limits the next one. A node
// that is slow itself excuses them.
func (l *leaseLab) shortenLeases(as oracle.Writer) error {
	return until(func() error {
		var answer struct {
			Run, Limit string
			Position   int
		}
		id := fmt.Sprintf("%016x", rand.Uint64())
		call := func(header string) error {
			question := object{"run": answer.Run, "position": answer.Position}
			_, err := l.post(l.nodes[0], as, "/v1/sync", header, id, question, &answer)
			return err
		}

		if err := cmp.Or(call("Revokd-Lease"), call("Revokd-Lease")); err != nil { // the first learns the run
			return err
		}
		if answer.Limit != "" {
			return call("Revokd-Release")
		}
		time.Sleep(leaseTime + time.Second)
		return fmt.Errorf("the leases of %s have no limit, although some have run out", as.Name)
	})
}

// trial is a write, and the verdict that it gives its tokens.
type trial struct {
	write  object
	tokens []*oracle.Token // The services have cached the first. Any other is new to them, and so up to the filter.
	want   string
}

// round is a write of each kind, and a token that none of them concerns.
type round struct {
	trials []trial
	good   *oracle.Token
}

// login returns n tokens of a new user's session.
func (l *leaseLab) login(n int) (user string, tokens []*oracle.Token) {
	user = fmt.Sprint("user-", tokensMade)
	for range n {
		tokens = append(tokens, l.newToken(user, "session-of-"+user))
	}
	return user, tokens
}

// prepare returns a round whose tokens all services have cached, once they answer from memory.
func (l *leaseLab) prepare() (r round, err error) {
	_, good := l.login(1)
	_, loggedOut := l.login(2)
	_, revoked := l.login(1)
	blockedUser, blocked := l.login(2)
	unblockedUser, unblocked := l.login(2)
	about := func(kind, user string) object { return object{"kind": kind, "user": user, "issuer": l.issuer()} }
	r = round{good: good[0], trials: []trial{
		{object{"kind": "logout", "token": loggedOut[0].Text}, loggedOut, "revoked"},
		{object{"kind": "token", "token": revoked[0].Text}, revoked, "revoked"},
		{about("block", blockedUser), blocked, "revoked"},
		{about("unblock", unblockedUser), unblocked, "active"},
	}}
	if _, err := l.writer.do("write", about("block", unblockedUser)); err != nil {
		return r, err
	}

	for i, s := range l.services() {
		var err error
		if i > 0 && s != l.writer {
			err = l.keepBusy(s, func() error { return nil })
		}
		err = cmp.Or(err, l.awaitMemory(s, r.good, i > 0 && s != l.writer), s.says(loggedOut[0], "active"),
			s.says(revoked[0], "active"), s.says(blocked[0], "active"), s.says(unblocked[0], "revoked"))
		if err != nil {
			return r, fmt.Errorf("before the writes: %w", err)
		}
	}
	return r, nil
}

// awaitMemory waits until s answers about t from memory, and with filter also about a new token. Otherwise right
// verdicts would prove nothing about leases.
func (l *leaseLab) awaitMemory(s *service, t *oracle.Token, filter bool) error {
	return until(func() error {
		_, unseen := l.login(1)
		before, err := s.do("status", nil)
		err = cmp.Or(err, s.says(t, "active"), s.says(unseen[0], "active"))
		after, failure := s.do("status", nil)
		if err = cmp.Or(err, failure); err != nil {
			return err
		}
		if l.follows && after.Hits == before.Hits || filter && after.clearedSince(before) <= 0 {
			return fmt.Errorf("the library answers nothing from memory; its filter is %q", after.Filter)
		}
		return nil
	})
}

// play has the writers share the writes of r, and sends them all at once. As soon as one has returned, all services
// check its tokens. It returns the time of the slowest write. If resume is not nil, it is called whenever checks have
// been sent, before their answers are awaited.
func (l *leaseLab) play(r round, resume func() error, writers ...*service) (time.Duration, error) {
	var wg sync.WaitGroup
	took, errs := make([]time.Duration, len(r.trials)), make([]error, len(r.trials))
	for i, t := range r.trials {
		wg.Go(func() {
			begin := time.Now()
			_, err := writers[i%len(writers)].do("write", t.write)
			took[i] = time.Since(begin)
			if err == nil {
				err = l.judge(t, r.good, resume)
			}
			if err != nil {
				errs[i] = fmt.Errorf("a write of the kind %s, after %v: %w", t.write["kind"], took[i], err)
			}
		})
	}
	wg.Wait()
	return slices.Max(took), errors.Join(errs...)
}

// judge has all services check the tokens of t and a good one, at the same time.
func (l *leaseLab) judge(t trial, good *oracle.Token, resume func() error) (err error) {
	tokens := append(slices.Clone(t.tokens), good)
	var answers []<-chan reply
	begin := time.Now()
	for _, s := range l.services() {
		for _, token := range tokens {
			answers = append(answers, s.send("check", object{"token": token.Text}))
		}
	}
	if resume != nil {
		err = resume()
	}

	for i, answer := range answers {
		service, token, want := i/len(tokens), i%len(tokens), t.want
		if tokens[token] == good {
			want = "active"
		}
		r, failure := l.services()[service].await(answer)
		if failure := cmp.Or(failure, expect(r, want, "")); failure != nil {
			err = errors.Join(err, fmt.Errorf("service %d, token %d, in %v: %w, want %s",
				service, token, r.at.Sub(begin).Round(time.Millisecond), failure, want))
		}
	}
	return err
}
