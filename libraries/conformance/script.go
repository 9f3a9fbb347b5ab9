package main

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

//go:embed scripts.txt leases.txt outages.txt
var scriptFiles embed.FS

// allScripts returns the scripts of all files.
func allScripts() []*script {
	return slices.Concat(parseScripts("scripts.txt"), parseScripts("leases.txt"), parseScripts("outages.txt"))
}

// script is one scenario. The head of scripts.txt explains the steps.
type script struct {
	name         string
	needs, finds []string          // features that the library needs; safety rules without which the script must fail
	create       map[string]string // options for the client, and the number of nodes
	steps        []step
}

// step is a line of a script.
type step struct {
	place   string // FILE:LINE
	text    string
	words   []string          // the fields without "="; the first is the kind of step
	options map[string]string // the fields of the form NAME=VALUE
}

// word returns word i of the step, or "".
func (s step) word(i int) string {
	if i < len(s.words) {
		return s.words[i]
	}
	return ""
}

// number parses a number in scripts.txt, and panics if it is malformed.
func number(text string) int {
	n, err := strconv.Atoi(text)
	if err != nil {
		panic(err)
	}
	return n
}

// parseScripts parses one of scriptFiles.
func parseScripts(file string) (all []*script) {
	text, _ := scriptFiles.ReadFile(file) // it is embedded
	var s *script
	for i, line := range strings.Split(string(text), "\n") {
		line, _, _ = strings.Cut(line, "#")
		st := step{place: fmt.Sprint(file, ":", i+1), text: strings.TrimSpace(line), options: map[string]string{}}
		for _, word := range strings.Fields(line) {
			if name, value, ok := strings.Cut(word, "="); ok {
				st.options[name] = value
			} else {
				st.words = append(st.words, word)
			}
		}

		switch st.word(0) {
		case "":
		case "script":
			s = &script{name: strings.TrimPrefix(st.text, "script ")}
			all = append(all, s)
		case "needs":
			s.needs = st.words[1:]
		case "finds":
			s.finds = st.words[1:]
		case "create":
			s.create = st.options
		default:
			s.steps = append(s.steps, st)
		}
	}
	return all
}

// difference is the error for an answer that a script forbids. Any other error means that the script could not be
// played.
type difference struct{ error }

func differs(format string, args ...any) error { return difference{fmt.Errorf(format, args...)} }

// player plays one script.
type player struct {
	*stage
	service *service
	chosen  []*scriptedNode         // the nodes that the latest "node" step has selected; at first all
	open    map[string]<-chan reply // the replies of commands that run in the background, by their name in the script
	holds   map[string]*held        // the responses that nodes are holding back, by the same names
	crowded []<-chan reply          // the replies of the checks that crowd has begun
	leases  bool                    // there is a follower or no max_lag, so the library may make calls of its own
	lease   *lease                  // that of the latest "leased" step
	closed  bool                    // the script has closed the client
}

// play plays the script. If off is not empty, that safety rule of the library is turned off.
func (s *script) play(library *service, off string) (err error) {
	p := &player{
		stage: newStage(number(cmp.Or(s.create["nodes"], "1"))), service: library,
		open: map[string]<-chan reply{}, holds: map[string]*held{},
	}
	defer p.close()
	p.chosen = p.nodes

	// The script's options override these defaults.
	follower := slices.Contains(s.needs, "follower")
	create := object{"url": p.url(), "frozen": true, "follower": follower, "timeout_ms": 20000}
	if !follower {
		create["max_lag_ms"] = statedLag
	}
	for name, value := range s.create {
		if value == "default" || name == "nodes" {
			delete(create, name)
		} else {
			create[name] = number(value)
		}
	}
	p.leases = follower || create["max_lag_ms"] == nil
	create["wait"] = create["wait"] == 1
	create["frozen"] = create["frozen"] != 0
	if off != "" {
		create["off"] = off
	}

	if _, err := library.do("create", create); err != nil {
		return err
	}
	defer func() {
		for _, h := range p.holds {
			close(h.release)
		}
		err = cmp.Or(err, p.closeClient())
	}()

	for _, st := range s.steps {
		if err := p.step(st); err != nil {
			return fmt.Errorf("%s: %s: %w", st.place, st.text, err)
		}
	}

	// Even with the right answers, the library may have violated the protocol.
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.violations != nil {
		return differs("%s", p.violations[0])
	}
	return nil
}

// step carries out one step. The head of scripts.txt describes each kind.
func (p *player) step(s step) (err error) {
	switch s.word(0) {
	case "check", "claims", "fork":
		return p.check(s)
	case "eventually":
		return p.eventually(s)
	case "always":
		return p.always(s)
	case "sleep":
		time.Sleep(time.Duration(number(s.word(1))) * time.Millisecond)
	case "pause":
		return p.service.signal("STOP")
	case "resume":
		return p.service.signal("CONT")
	case "many":
		return p.many(number(s.word(1)), s.word(2))
	case "begin":
		return p.begin(s)
	case "start", "watch", "rotate", "logout":
		return p.start(s)
	case "crowd":
		return p.crowd(number(s.word(1)), number(s.word(2)))
	case "served":
		return p.served(number(s.word(1)))
	case "probes":
		return p.probes(number(s.word(1)))
	case "deadline":
		return p.deadlineWithin(number(s.word(1)), number(s.word(2)))
	case "finish":
		return p.finish(s)
	case "open":
		if err := p.moment(); err != nil || len(p.open[s.word(1)]) == 0 {
			return err
		}
		return differs("the library has answered")
	case "forget":
		p.change(func() { p.sent = "" })
	case "write":
		return p.write(s)
	case "sent", "unsent":
		if _, sent := p.seen(); strings.Contains(sent, s.word(1)) != (s.word(0) == "sent") {
			return differs("the latest call is %.300s", sent)
		}
	case "pass":
		return p.pass(number(s.word(1)))
	case "clock":
		_, err = p.service.do("clock", object{"monotonic_ms": number(s.word(1)), "wall_ms": number(s.word(2))})
	case "status":
		return until(func() error { return p.status(s) })
	case "asked", "writes", "late":
		return p.count(s)
	case "stall":
		return p.stall(s.word(1), time.Duration(number(s.word(2)))*time.Millisecond)
	case "calm":
		return p.calm(time.Duration(number(s.word(1))) * time.Millisecond)
	case "confirmed":
		_, err = p.awaitConfirmation(p.chosen)
	case "leased":
		p.lease, err = p.awaitLease(p.chosen)
	case "released":
		return until(func() error { return p.expectReleased(p.lease, true) })
	case "unreleased":
		return cmp.Or(p.moment(), p.expectReleased(p.lease, false))
	case "prompt":
		return p.awaitPrompt()
	case "named":
		return p.expectName()
	case "visited":
		return until(func() error { return p.expectVisited(p.chosen) })
	case "close":
		return p.closeClient()
	default:
		return p.direct(s)
	}
	return err
}

// closeClient closes the library's client, unless the script has done so.
func (p *player) closeClient() (err error) {
	if !p.closed {
		p.closed = true
		_, err = p.service.do("close", nil)
	}
	return err
}

// counted returns the number of calls so far, as the step "check" counts them.
func (p *player) counted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leases {
		return p.questions
	}
	return p.calls
}

// pass moves the clocks of the library and of the nodes.
func (p *player) pass(ms int) error {
	p.change(func() { p.passed += ms })
	return p.service.pass(ms)
}

// moment gives the library time to misbehave. On a slow machine it may miss a bug, but cannot fail a correct library.
func (p *player) moment() error {
	_, err := p.service.do("status", nil)
	time.Sleep(30 * time.Millisecond)
	return err
}

// check has the library check a token, and compares the verdict and the number of calls with those in the step.
func (p *player) check(s step) error {
	do, command := "check", object{"token": tokenOf(s.word(1))}
	switch s.word(0) {
	case "fork":
		do = "fork"
	case "claims":
		command = object{"claims": claimsOf(s.word(1))}
	}
	for _, name := range []string{"after", "key_id"} {
		if value := s.options[name]; value != "" {
			command[name] = value
		}
	}

	before := p.counted()
	r, err := p.service.do(do, command)
	if err != nil {
		return err
	}
	if err := expect(r, s.word(2), s.options["says"]); err != nil {
		return err
	}

	// The step gives the number of calls as "2" for exactly two, or "2+" for at least two.
	want, orMore := strings.CutSuffix(cmp.Or(s.word(3), "0+"), "+")
	calls, most := p.counted()-before, s.options["most"]
	if calls < number(want) || calls > number(want) && !orMore || most != "" && calls > number(most) {
		return differs("the library made %d calls", calls)
	}
	return nil
}

// expect returns an error unless r has one of the verdicts, which are separated by "|", and its message in lower case
// contains says. An empty string allows any verdict or message.
func expect(r reply, verdicts, says string) error {
	switch {
	case r.Error != "":
		return errors.New(r.Error)
	case verdicts != "" && !slices.Contains(strings.Split(verdicts, "|"), r.Verdict):
		return differs("the verdict is %s %s", r.Verdict, r.Message)
	case !strings.Contains(strings.ToLower(r.Message), says):
		return differs("the message is %q", r.Message)
	}
	return nil
}

// many checks new tokens at the same time. Every other one is revoked.
func (p *player) many(n int, size string) error {
	verdicts := []string{"active", "revoked"}
	var answers []<-chan reply
	for i := range n {
		name := fmt.Sprint("M", i)
		p.change(func() { p.nodes[0].verdicts[name] = verdicts[i%2] })
		answers = append(answers, p.service.send("check", object{"token": tokenOf(name + "+" + size)}))
	}

	for i, answer := range answers {
		r, err := p.service.await(answer)
		if err = cmp.Or(err, expect(r, verdicts[i%2], "")); err != nil {
			return err
		}
	}
	return nil
}

// start sends a check, watch, rotation or logout, and leaves its reply to a later step.
func (p *player) start(s step) error {
	do, command := s.word(0), object{"token": tokenOf(s.word(2))}
	switch do {
	case "start":
		do = "check"
	case "logout":
		do, command["kind"] = "write", "logout"
	}
	if after := s.options["after"]; after != "" {
		command["after"] = after
	}
	p.open[s.word(1)] = p.service.send(do, command)
	return p.moment()
}

// begin starts a check, and returns once a node has computed its response and is holding it back.
func (p *player) begin(s step) error {
	h := &held{made: make(chan struct{}), release: make(chan struct{})}
	p.change(func() { p.hold = h })
	answer := p.service.send("check", object{"token": tokenOf(s.word(2))})
	p.open[s.word(1)], p.holds[s.word(1)] = answer, h

	select {
	case <-h.made:
		return nil
	case r := <-answer:
		return differs("the library answers without a call: %s%s", r.Verdict, r.Error)
	case <-time.After(waitLimit):
		return errors.New("the library makes no call")
	}
}

// finish releases the response to a background command, if it is held back, and checks the command's reply.
func (p *player) finish(s step) error {
	if h := p.holds[s.word(1)]; h != nil {
		close(h.release)
		delete(p.holds, s.word(1))
	}
	r, err := p.service.await(p.open[s.word(1)])
	return cmp.Or(err, expect(r, s.word(2), ""))
}

// write has the library write, and checks that it passes on the node's consistency token and note, or its refusal.
func (p *player) write(s step) error {
	r, err := p.service.await(p.service.send("write", object{"kind": s.word(1), "user": "ann", "token": tokenOf("A")}))
	switch refusal := s.options["fails"]; {
	case err != nil:
		return err
	case refusal != "" && !strings.Contains(r.Error, refusal):
		return differs("the error is %q", r.Error)
	case refusal == "" && (r.After != scriptedAfter || !strings.Contains(fmt.Sprint(r.Notes), "words-of-the-note")):
		return differs("the answer has after %q, the notes %q and the error %q", r.After, r.Notes, r.Error)
	}
	return nil
}

// status compares the library's status with the options of the step.
func (p *player) status(s step) error {
	r, err := p.service.do("status", nil)
	for name, got := range map[string]any{"hits": r.Hits, "following": r.Following} {
		if want := s.options[name]; err == nil && want != "" && want != fmt.Sprint(got) {
			err = differs("%s is %v", name, got)
		}
	}
	return err
}

// count checks which node got the latest call with tokens, or waits for an exact number of writes or late ones.
func (p *player) count(s step) error {
	compare := func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		got := map[string]int{"asked": slices.Index(p.nodes, p.asked), "writes": p.writes, "late": p.late}[s.word(0)]
		if got != number(s.word(1)) {
			return differs("it is %d", got)
		}
		return nil
	}

	if s.word(0) == "asked" {
		return compare()
	}
	return cmp.Or(until(compare), p.moment(), compare())
}

// stall freezes the library's process for a time, as a garbage collection or a busy host would. The node sends the
// answer that it holds back only afterwards, so that the library's timers are overdue when the process resumes.
func (p *player) stall(name string, d time.Duration) error {
	if err := p.service.signal("STOP"); err != nil {
		return err
	}
	time.Sleep(d)
	if err := cmp.Or(p.service.signal("CONT"), p.moment()); err != nil {
		return err
	}

	close(p.holds[name].release)
	delete(p.holds, name)
	return nil
}

// calm checks that the library's follower pauses for at least apart between its calls. A slow machine only makes the
// calls fewer.
func (p *player) calm(apart time.Duration) error {
	begin := time.Now()
	before, _ := p.seen()
	time.Sleep(250 * time.Millisecond)
	after, _ := p.seen()
	if took := time.Since(begin); after-before > 3+int(took/apart) {
		return differs("the library made %d calls in %v", after-before, took)
	}
	return nil
}

// direct carries out a step that selects or changes scripted nodes.
func (p *player) direct(s step) (err error) {
	p.change(func() {
		if s.word(0) == "node" {
			p.chosen = slices.DeleteFunc(slices.Clone(p.nodes), func(n *scriptedNode) bool {
				if i, err := strconv.Atoi(s.word(1)); err == nil {
					return n != p.nodes[i]
				}
				return s.word(1) != "all" && (n == p.asked) != (s.word(1) == "asked")
			})
			return
		}

		for _, n := range p.chosen {
			switch s.word(0) {
			case "revoke":
				n.verdicts[s.word(1)] = "revoked"
				n.ring = append(n.ring, slotsOf(s.word(1))[1])
			case "verdict":
				n.verdicts[s.word(1)] = s.word(2)
			case "change":
				n.ring = append(n.ring, number(s.word(1)))
			case "restart":
				n.run, n.first, n.ring, n.holder = n.run+"f", number(s.word(1)), nil, nil
			case "fault":
				n.fault = s.word(1)
			case "limit":
				n.limit = s.word(1)
			case "stop":
				n.server.Close()
			case "set":
				for name, value := range s.options {
					n.settings[name] = number(value)
				}
			default:
				err = errors.New("there is no such step")
			}
		}
	})
	return err
}
