package main

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

const (
	leaseTime = 2500 * time.Millisecond

	// withoutLease bounds a write that waits out no lease. A lease is renewed while more than half of it is left.
	withoutLease = leaseTime / 2

	// afterFault bounds a write after a process is frozen or killed.
	afterFault = 5 * time.Second
)

// leaseCases share one lab. Each returns the time of its slowest write, and leaves all nodes running. Once a lease
// has run out, those of its credential are short, so the cases that stop checkers come last.
var leaseCases = []struct {
	name  string
	limit time.Duration // for that write
	play  func(*leaseLab) (time.Duration, error)
}{
	{"no fault", withoutLease, func(l *leaseLab) (time.Duration, error) { return l.rounds(5, l.direct) }},
	{"a delay", withoutLease, func(l *leaseLab) (time.Duration, error) {
		return l.rounds(1, l.behind(20*time.Millisecond, l.nodes[0]))
	}},
	{"a balancer", withoutLease, func(l *leaseLab) (time.Duration, error) {
		return l.rounds(2, l.behind(0, l.nodes...))
	}},
	{"a closed client", withoutLease, (*leaseLab).closeClient},
	{"a rolling restart", withoutLease, (*leaseLab).rollingRestart},
	{"a frozen node", afterFault, (*leaseLab).freezeNode},
	{"a killed node", afterFault, (*leaseLab).killNode},
	{"a partitioned node", afterFault, func(l *leaseLab) (time.Duration, error) { return l.partition(l.direct) }},
	{"a partitioned node behind a balancer", afterFault, func(l *leaseLab) (time.Duration, error) {
		return l.partition(l.behind(0, l.nodes...))
	}},
	{"an outage", 0, (*leaseLab).outage},
	{"paused checkers", afterFault, (*leaseLab).pauseCheckers},
	{"short leases beside a frozen node", afterFault, (*leaseLab).freezeNodeOfShortLeases},
	{"a killed checker", afterFault, (*leaseLab).killChecker},
}

// leases tests that a check sees each write that has returned before it began, and how long writes wait for that.
func (s *suite) leases() (string, error) {
	l, err := s.startLeaseLab()
	defer l.close()
	if err != nil {
		return "", err
	}

	slowest := map[time.Duration]time.Duration{} // by limit
	for _, c := range leaseCases {
		took, failure := c.play(l)
		if failure == nil && took > c.limit {
			failure = fmt.Errorf("a write took %v, want at most %v", took, c.limit)
		}
		if failure != nil {
			err = errors.Join(err, fmt.Errorf("leases: with %s: %w", c.name, failure))
		}
		if len(l.running()) < len(l.nodes) {
			return "", err
		}
		if failure := l.ready(); failure != nil {
			return "", errors.Join(err, fmt.Errorf("leases: after %s: %w", c.name, failure))
		}
		slowest[c.limit] = max(slowest[c.limit], took)
	}

	_, closing := s.library.do("close", nil)
	return fmt.Sprintf("%d cases; the slowest write took %.2f s, and %.2f s after a fault",
		len(leaseCases), slowest[withoutLease].Seconds(), slowest[afterFault].Seconds()), errors.Join(err, closing)
}

// rounds plays n rounds with new clients.
func (l *leaseLab) rounds(n int, addresses func() ([]string, error)) (slowest time.Duration, err error) {
	if err := l.connect(addresses); err != nil {
		return 0, err
	}
	for range n {
		r, err := l.prepare()
		if err != nil {
			return 0, err
		}
		took, err := l.play(r, nil, l.writer)
		if err != nil {
			return 0, err
		}
		slowest = max(slowest, took)
	}
	return slowest, nil
}

// begin prepares a round with new clients.
func (l *leaseLab) begin(addresses func() ([]string, error)) (round, error) {
	if err := l.connect(addresses); err != nil {
		return round{}, err
	}
	return l.prepare()
}

// closeClient closes the client of the first checker before a round.
func (l *leaseLab) closeClient() (time.Duration, error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	_, err = l.checkers[0].do("close", nil)
	took, played := l.playWithoutFirstChecker(r)
	return took, cmp.Or(err, played)
}

// killChecker kills the first checker before a round.
func (l *leaseLab) killChecker() (time.Duration, error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	err = l.checkers[0].cmd.Process.Kill()
	took, played := l.playWithoutFirstChecker(r)
	return took, cmp.Or(err, played)
}

func (l *leaseLab) playWithoutFirstChecker(r round) (time.Duration, error) {
	rest := *l
	rest.checkers = l.checkers[1:]
	return rest.play(r, nil, l.writer)
}

// pauseCheckers stops the checkers during the writes. Their checks are waiting for them when they go on.
func (l *leaseLab) pauseCheckers() (time.Duration, error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}

	signalAll := func(name string) (err error) {
		for _, checker := range l.checkers {
			err = errors.Join(err, checker.signal(name))
		}
		return err
	}
	resume := func() error { return signalAll("CONT") }
	err = signalAll("STOP")
	took, played := l.play(r, resume, l.writer)
	return took, errors.Join(err, played, resume()) // also if no write has returned
}

// freezeNode stops the checkers' node. A checker makes half of the writes, so that these begin at that node.
func (l *leaseLab) freezeNode() (time.Duration, error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	err = l.nodes[0].signal("STOP")
	took, played := l.play(r, nil, l.writer, l.checkers[0])
	return took, errors.Join(err, played, l.nodes[0].signal("CONT"))
}

// freezeNodeOfShortLeases is freezeNode with short leases. They end long before silence is evidence of an outage. A
// second round follows while the node stays frozen.
func (l *leaseLab) freezeNodeOfShortLeases() (time.Duration, error) {
	if err := cmp.Or(l.shortenLeases(oracle.Application), l.shortenLeases(subscriber)); err != nil {
		return 0, err
	}
	first, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	second, err := l.prepare()
	if err != nil {
		return 0, err
	}

	err = l.nodes[0].signal("STOP")
	took, played := l.play(first, nil, l.writer, l.checkers[0])
	later, playedLater := l.play(second, nil, l.writer, l.checkers[0])
	return max(took, later), errors.Join(err, played, playedLater, l.nodes[0].signal("CONT"))
}

// killNode kills the checkers' node and starts it again at once, so that it has forgotten leases that still run.
func (l *leaseLab) killNode() (time.Duration, error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	l.kill(l.nodes[0])
	if err := l.start(l.nodes[0]); err != nil {
		return 0, err
	}
	return l.play(r, nil, l.writer, l.checkers[0])
}

// partition partitions the checkers' node from the others. It still answers them.
func (l *leaseLab) partition(addresses func() ([]string, error)) (time.Duration, error) {
	r, err := l.begin(addresses)
	if err != nil {
		return 0, err
	}
	l.wires.isolate(l.nodes[0])
	defer l.wires.isolate(nil)
	return l.play(r, nil, l.writer)
}

// rollingRestart plays rounds while one node after the other stops and starts.
func (l *leaseLab) rollingRestart() (slowest time.Duration, err error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}

	restarted := make(chan error, 1)
	go func() { restarted <- l.restartEach() }()
	for ; err == nil && len(restarted) == 0; time.Sleep(100 * time.Millisecond) { // only to limit the load
		var took time.Duration
		took, err = l.play(r, nil, l.writer)
		if err == nil {
			r, err = l.prepare()
		}
		slowest = max(slowest, took)
	}
	return slowest, errors.Join(err, <-restarted)
}

// restartEach stops each node with SIGTERM, and starts it again.
func (c *cluster) restartEach() error {
	for _, n := range c.nodes {
		if err := cmp.Or(c.stop(n, syscall.SIGTERM), c.restart(n)); err != nil {
			return err
		}
	}
	return nil
}

// outage freezes two nodes for longer than a lease, and then the last one. No cached good token may be refused, and
// while a node answers no new one either.
func (l *leaseLab) outage() (_ time.Duration, err error) {
	r, err := l.begin(l.direct)
	if err != nil {
		return 0, err
	}
	defer func() {
		for _, n := range l.nodes {
			err = errors.Join(err, n.signal("CONT"))
		}
	}()

	err = errors.Join(l.nodes[1].signal("STOP"), l.nodes[2].signal("STOP"))
	// After that time, a library that has used a frozen node begins an empty state with its next answer. Only the
	// answer after that is sure to be cached.
	end := time.Now().Add(leaseTime + 500*time.Millisecond)
	for late := 0; err == nil && late < 2; {
		if time.Now().After(end) {
			late++
		}
		_, unseen := l.login(1)
		err = l.judge(trial{tokens: unseen, want: "active"}, r.good, nil)
		time.Sleep(50 * time.Millisecond) // only to limit the load
	}
	if err != nil {
		return 0, fmt.Errorf("without a quorum: %w", err)
	}
	return 0, cmp.Or(l.nodes[0].signal("STOP"), l.judge(trial{}, r.good, nil), l.judge(trial{}, r.good, nil))
}
