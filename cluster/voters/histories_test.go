package voters

import (
	"errors"
	"fmt"
	"testing"
)

// history is a scripted sequence of events. play returns an error if it violates a guarantee.
type history struct {
	name  string
	play  func(disabled rule) error
	needs []rule // play must fail when any one of these sets of rules is disabled
}

var histories = []history{
	{"new nodes cannot bootstrap a second list", bootstrapBesideExistingCluster, []rule{ruleBootstrap | ruleSameHash}},
	{"two voters cannot be added at once", addTwoVotersAtOnce, []rule{ruleOneChange}},
	{"a new voter must catch up first", countsBeforeCaughtUp, []rule{ruleCatchUp}},
	{"two empty nodes cannot complete a quorum", twoJoins, []rule{ruleCatchUp | ruleSettle}},
	{"a second removal waits for catching up", twoRemovals, []rule{ruleSettle}},
	{"acks under an old list do not count", acksUnderOldList, []rule{rulePersist, ruleSameHash}},
	{"a Paxos promise survives a crash", promiseForgotten, []rule{rulePersist}},
	{"a node in two conflicting lists stops voting", concurrentAcceptLoss, []rule{ruleFence}},
	{"the list of a former cluster is not adopted", strayList, []rule{ruleUnrelatedList}},
	{"a restored node joins the new cluster", restoredList, nil},
	{"a node that bootstrapped alone rejoins", bootstrapAloneInPartition, []rule{ruleUnrelatedList}},
	{"one backup restores the cluster", allDirectoriesLost, nil},
	{"a wiped voter must catch up", wipedVotes, []rule{ruleIncarnation, ruleSilent | ruleOneChange, ruleCatchUpEnough}},
	{
		"a salvaged voter must catch up", salvagedVotes,
		[]rule{ruleIncarnation, ruleSilent | ruleOneChange, ruleCatchUpEnough},
	},
	{"a record's last holder stays", lastHolderRemoved, []rule{ruleQuorumRemains, ruleQuorumRemains | ruleSettle}},
	{"catching up with a wiped voter does not count", caughtUpWithWiped, []rule{ruleIncarnation}},
	{"catching up counts only once a wipe is recorded", caughtUpBeforeRecorded, []rule{ruleCatchUpSameList}},
}

// No scripted history of crashes and voter changes violates a guarantee, such as that every quorum holds each
// acknowledged record. TestMutants checks that they do without the safety rules.
func TestHistories(t *testing.T) {
	for _, h := range histories {
		t.Run(h.name, func(t *testing.T) {
			if err := h.play(noRuleDisabled); err != nil {
				t.Errorf("play with all rules = %v, want nil", err)
			}
		})
	}
}

// formedCluster returns a cluster in which the given number of nodes have formed the first list. The others are down.
func formedCluster(disabled rule, voters int, names ...string) *simulation {
	s := newSimulation(1, noRuleDisabled, names...)
	for _, name := range names[:voters] {
		s.nodes[name].expect = voters
		s.start(name)
	}
	s.run(3000)

	s.disabled = disabled
	for _, name := range names[:voters] {
		n := s.nodes[name]
		s.disableRules(n.m)
		if len(n.m.Config().Voters) != voters {
			s.failf("%s has not formed the first list: %v", name, n.m.Config())
		}
	}
	return s
}

func (s *simulation) runFor(d int64) { s.run(s.now + d) }

// partition cuts all links between these nodes and the others, and restores all other links.
func (s *simulation) partition(side ...string) {
	in := map[string]bool{}
	for _, name := range side {
		in[name] = true
	}
	for _, a := range s.names {
		for _, b := range s.names {
			s.cut[[2]string{a, b}] = in[a] != in[b]
		}
	}
}

// catchUpAll lets each of these nodes catch up with each other one.
func (s *simulation) catchUpAll(names ...string) {
	for _, a := range names {
		for _, b := range names {
			s.catchUp(a, b)
		}
	}
	s.runFor(1700) // longer than the slowest message takes
	for _, a := range names {
		for _, b := range names {
			s.catchUp(a, b)
		}
	}
	s.runFor(5000)
}

// propose makes the named node propose to add or remove subject.
func (s *simulation) propose(name string, op Op, subject string) {
	s.step(s.nodes[name], Propose{ID: uint64(op)<<8 | uint64(subject[0]), Op: op, Name: subject, Until: s.now + 60_000})
}

// checkQuorumHolds checks that the acknowledged record r is not lost. It returns an error if the node reader would
// count the given nodes as a quorum, although none of them holds r. Otherwise it returns any earlier violations.
func (s *simulation) checkQuorumHolds(r int, reader string, nodes ...string) error {
	m := s.nodes[reader].m
	fresh := m.Config().Quorum(func(v Voter) bool {
		for _, name := range nodes {
			p := s.nodes[name]
			if name == v.Name && m.Counts(name, p.inc, p.m.Hash()) && (p.m.Votes() || s.disabled&ruleIncarnation != 0) {
				return true
			}
		}
		return false
	})

	for _, name := range nodes {
		fresh = fresh && !s.nodes[name].held[r]
	}
	if fresh && s.acked[r] {
		return fmt.Errorf("%s counts %v as a quorum, but all lack the acknowledged record %d", reader, nodes, r)
	}
	return s.err()
}

func (s *simulation) err() error {
	var errs []error
	for _, e := range s.errs {
		errs = append(errs, errors.New(e))
	}
	return errors.Join(errs...)
}

// writeAckedBy writes a record that only these nodes receive and acknowledge, and returns its number.
func (s *simulation) writeAckedBy(by ...string) int {
	s.partition(by...)
	r := s.write(by[0])
	s.runFor(1700)
	if !s.acked[r] {
		s.failf("the record was not acknowledged by %v", by)
	}
	clear(s.cut)
	return r
}

// A, B and C are the voters, and A and B acknowledge a record. D and E then bootstrap with Expect 5. C, D and E, which
// lack the record, must not count as a majority of five.
func bootstrapBesideExistingCluster(disabled rule) error {
	s := formedCluster(disabled, 3, letters(5)...)
	r := s.writeAckedBy("A", "B")

	s.partition("A", "B")
	for _, name := range []string{"D", "E"} {
		s.nodes[name].expect = 5
		s.start(name)
	}
	var all []Voter
	for _, name := range s.names {
		all = append(all, Voter{Name: name, Incarnation: s.nodes[name].inc})
	}
	for _, name := range []string{"D", "E"} {
		s.step(s.nodes[name], Bootstrap{Expect: 5, Seen: all})
	}

	if err := s.checkQuorumHolds(r, "D", "C", "D", "E"); err != nil {
		return err
	}
	s.runFor(3000)
	return s.checkQuorumHolds(r, "D", "C", "D", "E")
}

// A faulty proposer tries to add D and E in one step. The acceptors must refuse that.
func addTwoVotersAtOnce(disabled rule) error {
	s := formedCluster(disabled, 3, letters(5)...)
	r := s.writeAckedBy("A", "B")
	s.start("D")
	s.start("E")
	s.runFor(3000)

	// Make C the faulty proposer, by building its accept request and its ballot by hand.
	c := s.nodes["C"]
	next := c.m.Config().
		with(Voter{Name: "D", Incarnation: s.nodes["D"].inc}).
		with(Voter{Name: "E", Incarnation: s.nodes["E"].inc})
	next.Number = c.m.Config().Number + 1
	msg := message{
		kind: kindAccept, inc: c.inc, cur: c.m.Config(), settled: true,
		ballot: ballot{9, "C", c.inc}, value: next,
	}
	c.m.proposer = &proposer{ballot: msg.ballot, voters: c.m.Config().Voters, quorum: 2, value: next}
	for _, name := range []string{"A", "B"} {
		s.step(s.nodes[name], Received{"C", msg.encode()})
	}

	s.runFor(3000)
	return s.checkQuorumHolds(r, "D", "C", "D", "E")
}

// D is to be added. It must not vote before it has caught up, and must vote afterwards.
func countsBeforeCaughtUp(disabled rule) error {
	s := formedCluster(disabled, 3, letters(4)...)
	r := s.writeAckedBy("A", "B")
	s.start("D")
	s.runFor(3000)
	s.propose("A", Add, "D")
	s.runFor(5000)
	if d := s.nodes["D"]; d.m.Votes() && !d.held[r] {
		return errors.New("D votes and has caught up with nobody")
	}

	s.catchUpAll(s.names...)
	if !s.nodes["D"].m.Votes() {
		return fmt.Errorf("D does not vote after it caught up: %v", s.nodes["D"].m.Config())
	}
	return s.err()
}

// D and E are to be added without catching up. C, D and E would be a majority of five that lacks a record.
func twoJoins(disabled rule) error {
	s := formedCluster(disabled, 3, letters(5)...)
	r := s.writeAckedBy("A", "B")
	s.start("D")
	s.start("E")
	s.runFor(3000)
	s.propose("A", Add, "D")
	s.runFor(3000)
	s.propose("A", Add, "E")
	s.runFor(5000)
	return s.checkQuorumHolds(r, "C", "C", "D", "E")
}

// A and B acknowledge a record, and both are to be removed. The second removal must wait until C has the record.
func twoRemovals(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	r := s.writeAckedBy("A", "B")
	s.propose("C", Remove, "A")
	s.runFor(3000)
	if _, there := s.nodes["C"].m.Config().find("A"); there {
		return errors.New("A was not removed")
	}

	s.propose("C", Remove, "B")
	s.runFor(5000)
	if err := s.checkQuorumHolds(r, "C", "C"); err != nil {
		return err
	}

	s.catchUpAll(s.names...)
	if c := s.nodes["C"].m.Config(); len(c.Voters) != 1 {
		return fmt.Errorf("B was not removed after C caught up: %v", c)
	}
	return s.checkQuorumHolds(r, "C", "C")
}

// B adopts a list without A and crashes. It must not return to the old list, and its replies under that list must no
// longer count.
func acksUnderOldList(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	old := s.nodes["B"].m.Hash()
	s.propose("B", Remove, "A")
	s.runFor(5000)
	if s.nodes["B"].m.Hash() == old {
		return errors.New("A was not removed")
	}

	s.stop("B")
	s.partition("B")             // so that B cannot learn the list from a peer
	s.nodes["B"].last = Config{} // turn off the simulation's own check for a forgotten list
	s.start("B")
	if s.nodes["B"].m.Hash() == old {
		return errors.New("B is back under the old list")
	}
	if s.nodes["C"].m.Counts("B", s.nodes["B"].inc, old) {
		return errors.New("C counts what B said under the old list")
	}
	return s.err()
}

// B accepts the removal of A and crashes. Afterwards it must refuse a lower ballot for the removal of C.
func promiseForgotten(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	a, b, c := s.nodes["A"], s.nodes["B"], s.nodes["C"]
	base := b.m.Config()
	// accept sends n a Paxos accept request for the list next, and reports whether n has accepted it.
	accept := func(n *node, round uint64, from *node, next Config) bool {
		msg := message{
			kind: kindAccept, inc: from.inc, cur: base, settled: true,
			ballot: ballot{round, from.name, from.inc}, value: next,
		}
		for _, o := range n.m.Step(Received{from.name, msg.encode()}) {
			switch o := o.(type) {
			case Persist:
				n.disk = o.State
			case Send:
				if got, err := decodeMessage(o.Data); err == nil && got.kind == kindAccepted {
					return true
				}
			}
		}
		return false
	}

	if !accept(b, 9, c, base.without("A")) {
		return errors.New("B refuses ballot 9, want it accepted")
	}
	s.stop("B")
	s.start("B")
	if accept(b, 8, a, base.without("C")) {
		return errors.New("B accepts ballot 8 after ballot 9, want it refused")
	}
	return s.err()
}

// Two operators accept a loss at the same time, which gives two lists with the same number. B is in both, and must stop
// voting.
func concurrentAcceptLoss(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	s.step(s.nodes["A"], AcceptLoss{ID: 1, Names: []string{"C"}})
	delete(s.decided, [2]uint64{1, 2}) // forget A's list {Losses, Number}, or C's would be reported as a violation
	s.step(s.nodes["C"], AcceptLoss{ID: 1, Names: []string{"A"}})
	clear(s.decided)
	s.runFor(5000)
	s.errs = nil // the two conflicting lists are intended

	b := s.nodes["B"]
	if b.m.Votes() || !b.m.Status().Fenced {
		return errors.New("B votes in one of two lists of a number")
	}
	for _, n := range s.nodes {
		if n.m.Config().Quorum(func(v Voter) bool {
			return s.nodes[v.Name].m.Votes() && n.m.Counts(v.Name, v.Incarnation, s.nodes[v.Name].m.Hash())
		}) {
			return errors.New("a majority votes in one of two lists of a number")
		}
	}

	// One more AcceptLoss gives a list that outranks both.
	s.step(s.nodes["A"], AcceptLoss{ID: 2, Names: nil})
	s.runFor(8000)
	if !b.m.Votes() || b.m.Config().Losses != 2 {
		return fmt.Errorf("B does not vote again: %+v", b.m.Status())
	}
	return s.err()
}

func wipedVotes(disabled rule) error { return newIncarnation(disabled, false) }

func salvagedVotes(disabled rule) error { return newIncarnation(disabled, true) }

// A and B acknowledge a record. A loses it with its directory, and returns. A and C must not count as a quorum until A
// has caught up with B too.
func newIncarnation(disabled rule, salvage bool) error {
	s := formedCluster(disabled, 3, letters(3)...)
	r := s.writeAckedBy("A", "B")
	s.wipe("A", salvage)
	delete(s.nodes["A"].held, r)
	s.start("A")
	s.runFor(1000)
	if err := s.checkQuorumHolds(r, "C", "A", "C"); err != nil {
		return err
	}

	s.runFor(5000)
	if c := s.nodes["C"].m.Config(); !c.Contains("A", s.nodes["A"].inc) {
		return fmt.Errorf("the new incarnation was not recorded: %v", c)
	}
	s.catchUp("A", "C")
	s.runFor(1700)
	s.catchUp("A", "C")
	s.runFor(5000)
	if err := s.checkQuorumHolds(r, "C", "A", "C"); err != nil {
		return err
	}

	s.catchUpAll(s.names...)
	if !s.nodes["A"].m.Votes() || !s.nodes["A"].held[r] {
		return fmt.Errorf("A does not vote after it caught up: %+v", s.nodes["A"].m.Status())
	}
	return s.checkQuorumHolds(r, "C", "A", "C")
}

// E writes a record, which A confirms before it is wiped. A then catches up with B, C and D, which lack the record.
// Only now does D receive and confirm it, which completes a majority with E and the old A. A, B and C would be a
// majority without the record, so catching up must not count before the new incarnation is recorded.
func caughtUpBeforeRecorded(disabled rule) error {
	s := formedCluster(disabled, 5, letters(5)...)
	e := s.nodes["E"]
	s.partition("E", "A")
	r := s.write("E")
	s.runFor(1700)

	s.wipe("A", false)
	clear(s.cut)
	a := s.nodes["A"]
	s.start("A")
	b := s.nodes["B"]
	for _, name := range []string{"B", "C", "D"} {
		hello := message{kind: kindHello, inc: s.nodes[name].inc, cur: b.m.Config(), settled: true}
		s.step(a, Received{name, hello.encode()})
	}
	s.step(a, CaughtUp{"A", a.inc, b.m.Hash(), s.voters("B", "C", "D")})

	s.nodes["D"].held[r] = true
	s.ack(e, r, "D", s.nodes["D"].inc, s.nodes["D"].m.Hash())
	if !s.acked[r] {
		return errors.New("the record was not acknowledged")
	}

	s.runFor(5000)
	if err := s.checkQuorumHolds(r, "B", "A", "B", "C"); err != nil {
		return err
	}
	s.catchUpAll(s.names...)
	if !a.m.Votes() || !a.held[r] {
		return fmt.Errorf("A does not vote after it caught up: %+v", a.m.Status())
	}
	return s.err()
}

// A and B acknowledge a record, and A is wiped. D catches up with C and the empty A. That must not count as catching up
// with a majority.
func caughtUpWithWiped(disabled rule) error {
	s := formedCluster(disabled, 3, letters(4)...)
	r := s.writeAckedBy("A", "B")
	s.start("D")
	s.runFor(3000)
	s.propose("C", Add, "D")
	s.wipe("A", false)
	d := s.nodes["D"]
	s.step(d, CaughtUp{"D", d.inc, s.nodes["C"].m.Hash(), s.voters("A", "C")})
	s.runFor(5000)
	if d.m.Votes() && !d.held[r] {
		return errors.New("D votes after it caught up with an empty node")
	}
	return s.err()
}

func (s *simulation) voters(names ...string) (l []Voter) {
	for _, name := range names {
		l = append(l, Voter{Name: name, Incarnation: s.nodes[name].inc})
	}
	return l
}

// A and C acknowledge a record, and A is wiped. C is now its only holder, so the removal of C must wait until A has
// caught up.
func lastHolderRemoved(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	r := s.writeAckedBy("A", "C")
	s.wipe("A", false)
	s.start("A")
	s.runFor(5000)

	s.propose("B", Remove, "C")
	s.runFor(5000)
	s.catchUp("A", "B")
	s.runFor(5000)
	if err := s.checkQuorumHolds(r, "B", "A", "B"); err != nil {
		return err
	}
	if st := s.nodes["B"].m.Status(); st.TooFew {
		return fmt.Errorf("too few are left that vote: %+v", st)
	}

	s.catchUpAll(s.names...)
	if c := s.nodes["B"].m.Config(); len(c.Voters) != 2 || !s.nodes["A"].m.Votes() {
		return fmt.Errorf("C was not removed after A caught up: %v", c)
	}
	return s.checkQuorumHolds(r, "B", "A", "B")
}

// checkVoting returns an error unless these nodes follow one list, vote, and are a majority of it.
func (s *simulation) checkVoting(names ...string) error {
	c, err := s.agreedConfig(names...)
	for _, name := range names {
		if m := s.nodes[name].m; err == nil && !m.Votes() {
			err = fmt.Errorf("%s does not vote: %+v", name, m.Status())
		}
	}
	if err == nil && len(names) < c.Majority() {
		err = fmt.Errorf("%v are no majority of %v", names, c)
	}
	return errors.Join(err, s.err())
}

// reformedCluster returns a new cluster that B and C have formed after losing their directories. A is down, and still
// has the old cluster's list.
func reformedCluster(disabled rule) *simulation {
	s := formedCluster(disabled, 3, letters(3)...)
	s.propose("A", Remove, "B")
	s.runFor(3000)
	s.propose("A", Add, "B")
	s.catchUpAll(s.names...)
	if c := s.nodes["A"].m.Config(); c.Number != 3 {
		s.failf("the old list is %v", c)
	}

	s.stop("A")
	s.wipe("B", false)
	s.wipe("C", false)
	clear(s.decided) // the new cluster numbers its lists from 1 again
	clear(s.acked)
	s.nodes["A"].expect, s.nodes["B"].expect, s.nodes["C"].expect = 0, 2, 2
	s.start("B")
	s.start("C")
	s.runFor(4000)
	s.catchUpAll("B", "C")
	return s
}

// A returns with the old cluster's list, which has a higher number. B and C must keep their own list, even if C is down
// for a time.
func strayList(disabled rule) error {
	s := reformedCluster(disabled)
	s.start("A")
	s.runFor(10_000)
	if err := s.checkVoting("B", "C"); err != nil {
		return err
	}

	s.stop("C")
	s.runFor(10_000)
	s.start("C")
	s.runFor(3000)
	return s.checkVoting("B", "C")
}

// A comes back from a backup: it follows B and C, and can become a voter.
func restoredList(disabled rule) error {
	s := reformedCluster(disabled)
	s.wipe("A", true)
	s.start("A")
	s.runFor(5000)
	if err := s.checkVoting("B", "C"); err != nil {
		return err
	}
	s.propose("B", Add, "A")
	s.catchUpAll(s.names...)
	return s.checkVoting(s.names...)
}

// A loses its disk and bootstraps alone during a partition. Afterwards it must give up its list for that of B and C.
func bootstrapAloneInPartition(disabled rule) error {
	s := formedCluster(disabled, 3, letters(3)...)
	r := s.writeAckedBy("A", "B")

	s.partition("A")
	s.wipe("A", false)
	// A's new list will also be number 1. Hide the original from the simulation, which would report a conflict.
	list := s.decided[[2]uint64{0, 1}]
	delete(s.decided, [2]uint64{0, 1})
	s.nodes["A"].expect = 1
	clear(s.acked) // a node that was told to bootstrap alone cannot have the earlier records
	s.start("A")
	s.step(s.nodes["A"], Bootstrap{Expect: 1})
	s.runFor(3000)
	if c := s.nodes["A"].m.Config(); len(c.Voters) != 1 {
		return fmt.Errorf("A has not begun: %v", c)
	}

	s.decided[[2]uint64{0, 1}], s.nodes["A"].last = list, Config{}
	clear(s.cut)
	s.runFor(6000)
	if err := s.checkVoting("B", "C"); err != nil {
		return err
	}

	s.catchUpAll(s.names...)
	s.catchUpAll(s.names...)
	if !s.nodes["A"].held[r] {
		return errors.New("A does not hold what was acknowledged")
	}
	return s.checkVoting(s.names...)
}

// All directories are lost, A is restored from a backup, and all nodes start with their usual settings. The former
// voters must vote again and hold A's records without an operator's help, even if there are more nodes than expected.
func allDirectoriesLost(disabled rule) error {
	for _, tt := range []struct{ nodes, expect int }{{3, 3}, {3, 1}, {5, 3}} {
		expect := tt.expect
		s := formedCluster(disabled, 3, letters(tt.nodes)...)
		r := s.write("A")
		s.runFor(2000)

		for _, name := range s.names {
			s.wipe(name, name == "A")
			s.nodes[name].expect = 0
			if expect == 3 || name == "A" {
				s.nodes[name].expect = expect
			}
		}
		s.nodes["A"].held[r] = true
		clear(s.decided) // the nodes form a new cluster

		for _, name := range s.names {
			s.start(name)
		}
		s.runFor(3000)
		if err := s.checkQuorumHolds(r, "B", "B", "C"); err != nil {
			return err
		}

		s.catchUpAll(s.names...)
		s.catchUpAll(s.names...)
		if err := s.checkVoting(s.names[:3]...); err != nil {
			return fmt.Errorf("%d nodes, told to expect %d: %w", tt.nodes, expect, err)
		}
		if err := s.checkQuorumHolds(r, "B", "B", "C"); err != nil {
			return err
		}
	}
	return nil
}
