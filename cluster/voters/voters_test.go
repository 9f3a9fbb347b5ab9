package voters

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// testSeed seeds the random numbers of a machine. Its value is arbitrary.
const testSeed = 1

// inc returns an incarnation whose first byte is b. By convention, the node "A" has inc('A').
func inc(b byte) (i Incarnation) {
	i[0] = b
	return i
}

// configOf returns configuration number 1, with a voter for each letter of names.
func configOf(names string) Config {
	c := Config{Number: 1}
	for _, name := range strings.Split(names, "") {
		c.Voters = append(c.Voters, Voter{Name: name, Incarnation: inc(name[0])})
	}
	return c
}

// For every subset of up to seven voters, Quorum needs more than half of them, and All needs every one.
func TestQuorumIsMoreThanHalfOfTheVoters(t *testing.T) {
	for size, majority := range map[int]int{1: 1, 2: 2, 3: 2, 4: 3, 5: 3, 6: 4, 7: 4} {
		c := configOf("ABCDEFG"[:size])
		if got := c.Majority(); got != majority {
			t.Errorf("%d voters: Majority() = %d, want %d", size, got, majority)
		}

		// Each mask is a subset of the voters.
		for mask := range uint64(1) << size {
			confirmed := func(v Voter) bool { return mask>>(v.Name[0]-'A')&1 != 0 }
			if got, want := c.Quorum(confirmed), bits.OnesCount64(mask) >= majority; got != want {
				t.Errorf("%d voters: Quorum(%b) = %t, want %t", size, mask, got, want)
			}
		}
	}
}

func allConfirm(Voter) bool { return true }

// A voter with Silent set has lost its data and is still catching up. It is in the list, but its confirmation does not
// count.
func TestSilentVoterDoesNotCount(t *testing.T) {
	c := configOf("ABC")
	c.Voters[1].Silent = true
	if contains, votes := c.Contains("B", inc('B')), c.Votes("B", inc('B')); !contains || votes {
		t.Errorf("%v: Contains(B) = %t, Votes(B) = %t; want true, false", c, contains, votes)
	}
	if !c.Quorum(allConfirm) {
		t.Errorf("%v: Quorum() = false, want true", c)
	}

	// With two of three voters silent, no majority is left.
	c.Voters[2].Silent = true
	if c.Quorum(allConfirm) {
		t.Errorf("%v: Quorum() = true, want false", c)
	}
}

// Before there is a configuration, nothing can be confirmed.
func TestZeroConfigHasNoQuorum(t *testing.T) {
	var c Config
	if c.Quorum(allConfirm) {
		t.Error("Quorum() = true, want false")
	}
}

// Votes are counted for every write, so counting must not allocate.
func TestCountingDoesNotAllocate(t *testing.T) {
	c := configOf("ABC")
	c.Voters[1].Silent = true
	c.Voters[2].Silent = true
	if n := testing.AllocsPerRun(100, func() { c.Quorum(allConfirm); c.Votes("B", inc('B')) }); n != 0 {
		t.Errorf("Quorum and Votes allocate %v times, want 0", n)
	}

	m := machineWithTwoVoters(t)
	if n := testing.AllocsPerRun(100, func() { m.Counts("B", inc('B'), m.Hash()) }); n != 0 {
		t.Errorf("Counts allocates %v times, want 0", n)
	}
}

// Nodes of different releases compare their hashes, so the hash of a given list must never change.
func TestHashNeverChanges(t *testing.T) {
	if got, want := configOf("ABC").Hash(), uint64(0x54bc0d7630c6824f); got != want {
		t.Errorf("Hash() = %x, want %x", got, want)
	}
}

// Configurations that differ in any one field have different hashes.
func TestHashCoversEveryField(t *testing.T) {
	seen := map[uint64]string{}
	base := configOf("ABC")
	for name, change := range map[string]func(*Config){
		"same":        func(*Config) {},
		"number":      func(c *Config) { c.Number = 2 },
		"losses":      func(c *Config) { c.Losses = 1 },
		"name":        func(c *Config) { c.Voters[0].Name = "AA" },
		"incarnation": func(c *Config) { c.Voters[0].Incarnation[15] = 1 },
		"silent":      func(c *Config) { c.Voters[0].Silent = true },
		"fewer":       func(c *Config) { c.Voters = c.Voters[:2] },
	} {
		c := base
		c.Voters = slices.Clone(base.Voters)
		change(&c)
		if other, ok := seen[c.Hash()]; ok {
			t.Errorf("Hash() = %x for both %q and %q, want different hashes", c.Hash(), name, other)
		}
		seen[c.Hash()] = name
	}
}

// classifyChange names the one change between two lists, and refuses every other kind of successor.
func TestSuccessorDiffersByExactlyOneChange(t *testing.T) {
	// The voters are A, B and C. C is Silent: it has lost its data, and does not vote until it is promoted. In the
	// cases, inc(9) stands for a new data directory.
	base := configOf("ABC")
	base.Voters[2].Silent = true
	next := func(edit func([]Voter) []Voter) Config { return base.successor(edit(slices.Clone(base.Voters))) }
	addTwo := func(l []Voter) []Voter { return append(l, Voter{Name: "D"}, Voter{Name: "E"}) }

	for name, test := range map[string]struct {
		next Config
		want changeKind
		err  error
	}{
		"add":    {next: base.with(Voter{Name: "D"}), want: changeAdd},
		"remove": {next: base.without("A"), want: changeRemove},
		"replace": {
			next: base.with(Voter{Name: "A", Incarnation: inc(9), Silent: true}), want: changeReplace,
		},
		"replace silent": {
			next: base.with(Voter{Name: "C", Incarnation: inc(9), Silent: true}), want: changeReplace,
		},
		"promote": {
			next: base.with(Voter{Name: "C", Incarnation: inc('C')}), want: changePromote,
		},
		"no change":           {next: next(func(l []Voter) []Voter { return l }), err: ErrChange},
		"add silent":          {next: base.with(Voter{Name: "D", Silent: true}), err: ErrChange},
		"replace and promote": {next: base.with(Voter{Name: "A", Incarnation: inc(9)}), err: ErrChange},
		"silenced": {
			next: base.with(Voter{Name: "A", Incarnation: inc('A'), Silent: true}), err: ErrChange,
		},
		"another name": {
			next: next(func(l []Voter) []Voter { l[0].Name = "a"; return l }), err: ErrChange,
		},
		"one removed, one added silent": {
			next: next(func(l []Voter) []Voter { l[0] = Voter{Name: "D", Silent: true}; return l }), err: ErrChange,
		},
		"one removed, one replaced": {
			next: next(func(l []Voter) []Voter { l[1].Incarnation = inc(9); return l[1:] }), err: ErrChange,
		},
		"two added":   {next: next(addTwo), err: ErrChange},
		"two removed": {next: next(func(l []Voter) []Voter { return l[2:] }), err: ErrChange},
		"number skipped": {
			next: Config{Number: 3, Voters: base.with(Voter{Name: "D"}).Voters}, err: ErrChange,
		},
		"losses changed": {
			next: Config{Losses: 1, Number: 2, Voters: base.with(Voter{Name: "D"}).Voters}, err: ErrChange,
		},
		"no voters":       {next: Config{Number: 2}, err: ErrList},
		"duplicate voter": {next: next(func(l []Voter) []Voter { return append(l, l[0]) }), err: ErrList},
	} {
		got, err := base.classifyChange(test.next)
		if got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s: classifyChange() = %v, %v; want %v, %v", name, got, err, test.want, test.err)
		}
	}

	// The first list, which succeeds the zero Config, may not have a silent voter.
	if _, err := (Config{}).classifyChange(base); !errors.Is(err, ErrChange) {
		t.Errorf("classifyChange(a first list with a silent voter) = %v, want %v", err, ErrChange)
	}
}

// singleVoter returns the machine of a node A that has bootstrapped alone, at time 0.
func singleVoter(t *testing.T) *Machine {
	t.Helper()
	m, err := New(Voter{Name: "A", Incarnation: inc('A')}, nil, testSeed)
	if err != nil {
		t.Fatal(err)
	}
	m.Step(Bootstrap{Expect: 1})
	m.Step(Tick{Now: 0})
	if c := m.Config(); len(c.Voters) != 1 || !m.Votes() || !m.Status().Settled {
		t.Fatalf("Status() after Bootstrap = %+v, want a settled list in which only A votes", m.Status())
	}
	return m
}

// Node B expects a first voter list of two nodes, and has seen C. With Bootstrap.Named it takes part only in deciding
// the list of B and C. Without Named it also takes part for the list of A and B.
func TestNamedBootstrapRefusesOtherFirstLists(t *testing.T) {
	a, b := Voter{Name: "A", Incarnation: inc('A')}, Voter{Name: "B", Incarnation: inc('B')}
	c := Voter{Name: "C", Incarnation: inc('C')}
	for _, named := range []bool{false, true} {
		m, err := New(b, nil, testSeed)
		if err != nil {
			t.Fatal(err)
		}
		m.Step(Bootstrap{Expect: 2, Seen: []Voter{c}, Named: named})

		own, other := Config{}.successor([]Voter{b, c}), Config{}.successor([]Voter{a, b})
		if !m.isAcceptor(own) {
			t.Errorf("Named=%t: isAcceptor(B and C) = false, want true", named)
		}
		if got, want := m.isAcceptor(other), !named; got != want {
			t.Errorf("Named=%t: isAcceptor(A and B) = %t, want %t", named, got, want)
		}
	}
}

// results returns the error of each Result among outs.
func results(outs []Output) (errs []error) {
	for _, o := range outs {
		if r, ok := o.(Result); ok {
			errs = append(errs, r.Err)
		}
	}
	return errs
}

// stepAndCheckResult passes e to m, and checks that it causes exactly one Result, whose error matches want.
func stepAndCheckResult(t *testing.T, m *Machine, e Event, want error) []Output {
	t.Helper()
	outs := m.Step(e)
	if got := results(outs); len(got) != 1 || !errors.Is(got[0], want) {
		t.Fatalf("Step(%T%+v) gave the results %v, want only %v", e, e, got, want)
	}
	return outs
}

// A proposal that is already fulfilled, or that never can be, gets its Result in the same step.
func TestTrivialOrImpossibleProposalIsAnsweredAtOnce(t *testing.T) {
	for name, test := range map[string]struct {
		propose Propose
		want    error
	}{
		"add a present voter":     {propose: Propose{Op: Add, Name: "A"}, want: nil},
		"add another incarnation": {propose: Propose{Op: Add, Name: "A", Incarnation: inc(1)}, want: ErrPresent},
		"remove an absent voter":  {propose: Propose{Op: Remove, Name: "B"}, want: nil},
		"remove the last voter":   {propose: Propose{Op: Remove, Name: "A"}, want: ErrLast},
		"no name":                 {propose: Propose{Op: Add}, want: ErrName},
		"long name": {
			propose: Propose{Op: Add, Name: strings.Repeat("n", MaxName+1)}, want: ErrName,
		},
		"no operation": {propose: Propose{Name: "B"}, want: ErrUnknown},
	} {
		t.Run(name, func(t *testing.T) { stepAndCheckResult(t, singleVoter(t), test.propose, test.want) })
	}
}

// A node that has no voter list yet refuses a proposal with ErrNoConfig.
func TestProposalWithoutAListIsRefused(t *testing.T) {
	m, err := New(Voter{Name: "A"}, nil, testSeed)
	if err != nil {
		t.Fatal(err)
	}
	stepAndCheckResult(t, m, Propose{Op: Add, Name: "B"}, ErrNoConfig)
}

// withPendingAdds returns the machine of a single voter A, with maxProposals pending proposals to add the unknown node
// B. They expire at time 1000.
func withPendingAdds(t *testing.T) *Machine {
	t.Helper()
	m := singleVoter(t)
	for id := range uint64(maxProposals) {
		if got := results(m.Step(Propose{ID: id, Op: Add, Name: "B", Until: 1000})); len(got) != 0 {
			t.Fatalf("proposal %d gave the results %v, want it to be pending", id, got)
		}
	}
	return m
}

// A proposal beyond maxProposals is refused, and not queued.
func TestPendingProposalsAreLimited(t *testing.T) {
	m := withPendingAdds(t)
	stepAndCheckResult(t, m, Propose{ID: maxProposals, Op: Add, Name: "B", Until: 1000}, ErrBusy)
	if got := len(m.Status().Waits); got != maxProposals {
		t.Errorf("Status().Waits has %d entries, want %d", got, maxProposals)
	}
}

// Status says what a pending proposal waits for, and so does its error when it expires.
func TestPendingProposalSaysWhatItWaitsFor(t *testing.T) {
	// The proposals are to add B, which the machine has not heard of yet.
	m := withPendingAdds(t)
	if got, want := m.Status().Waits[0], "B: the node to be seen"; got != want {
		t.Errorf("Waits[0] = %q, want %q", got, want)
	}

	// Once B is known, they wait for it to catch up.
	m.Step(PeerSeen{Name: "B", Incarnation: inc('B')})
	if got, want := m.Status().Waits[0], "B: the node to catch up with 1 voters, it has with 0"; got != want {
		t.Errorf("Waits[0] after PeerSeen = %q, want %q", got, want)
	}

	// They expire at time 1000.
	got := results(m.Step(Tick{Now: 1000}))
	if len(got) != maxProposals || !errors.Is(got[0], ErrTimeout) || !strings.Contains(got[0].Error(), "catch up") {
		t.Errorf("results at the deadline = %v, want %d timeouts that say \"catch up\"", got, maxProposals)
	}
}

// caughtUp returns the report that one node has caught up with another, under the configuration with this hash.
func caughtUp(name, with string, hash uint64) CaughtUp {
	return CaughtUp{name, inc(name[0]), hash, []Voter{{Name: with, Incarnation: inc(with[0])}}}
}

// machineWaitingToAddB returns the machine of a single voter A at time 1000, with one proposal to add B that waits for
// B to catch up. Earlier proposals have expired.
func machineWaitingToAddB(t *testing.T) *Machine {
	t.Helper()
	m := withPendingAdds(t)
	m.Step(PeerSeen{Name: "B", Incarnation: inc('B')})
	m.Step(Tick{Now: 1000})
	m.Step(Propose{ID: 1, Op: Add, Name: "B", Until: 9000})
	return m
}

// A node is added only when it has caught up under the current configuration, not under another one.
func TestAddWaitsForCatchUpUnderTheCurrentList(t *testing.T) {
	m := machineWaitingToAddB(t)
	m.Step(caughtUp("B", "A", m.Hash()+1))
	m.Step(Tick{Now: 2000})
	if c := m.Config(); len(c.Voters) != 1 {
		t.Fatalf("Config() after CaughtUp with another hash = %v, want only A", c)
	}

	m.Step(caughtUp("B", "A", m.Hash()))
	stepAndCheckResult(t, m, Tick{Now: 3000}, nil) // the tick decides the proposal, whose Result has no error
	if c := m.Config(); len(c.Voters) != 2 {
		t.Errorf("Config() after CaughtUp with the current hash = %v, want A and B", c)
	}
}

// machineAfterAddingB returns the machine of voter A right after B was added, before the two have caught up under the
// new list.
func machineAfterAddingB(t *testing.T) *Machine {
	t.Helper()
	m := machineWaitingToAddB(t)
	m.Step(caughtUp("B", "A", m.Hash()+1)) // a report under another list must leave no trace
	m.Step(Tick{Now: 2000})
	m.Step(caughtUp("B", "A", m.Hash()))
	stepAndCheckResult(t, m, Tick{Now: 3000}, nil)
	return m
}

// After a voter is added, the list is not Settled, and so allows no further change, until the voters have caught up
// with each other. Settling does not change its hash.
func TestListSettlesWhenVotersHaveCaughtUp(t *testing.T) {
	m := machineAfterAddingB(t)
	if m.Status().Settled {
		t.Fatal("Settled = true right after the Add, want false")
	}

	hash := m.Hash()
	m.Step(caughtUp("A", "B", hash))
	m.Step(caughtUp("B", "A", hash))
	if !m.Status().Settled || m.Hash() != hash {
		t.Errorf("Settled = %t, Hash() = %x; want true, %x", m.Status().Settled, m.Hash(), hash)
	}
}

// machineWithTwoVoters returns the machine of A, when the voters are A and B and have caught up with each other.
func machineWithTwoVoters(t *testing.T) *Machine {
	t.Helper()
	m := machineAfterAddingB(t)
	m.Step(caughtUp("A", "B", m.Hash()))
	m.Step(caughtUp("B", "A", m.Hash()))
	return m
}

// A reply counts only if it comes from a voter, with its listed incarnation, under the current configuration.
func TestCountsNeedsVoterIncarnationAndHash(t *testing.T) {
	m := machineWithTwoVoters(t)
	for name, test := range map[string]struct {
		node string
		inc  Incarnation
		hash uint64
		want bool
	}{
		"a voter":             {node: "B", inc: inc('B'), hash: m.Hash(), want: true},
		"another incarnation": {node: "B", inc: inc(1), hash: m.Hash(), want: false},
		"not a voter":         {node: "C", inc: inc('C'), hash: m.Hash(), want: false},
		"another hash":        {node: "B", inc: inc('B'), hash: m.Hash() + 1, want: false},
	} {
		if got := m.Counts(test.node, test.inc, test.hash); got != test.want {
			t.Errorf("%s: Counts() = %t, want %t", name, got, test.want)
		}
	}
}

// When one of two voters loses its disk, there is no quorum. AcceptLoss of that voter lets the other continue alone.
func TestAcceptLossContinuesWithoutAQuorum(t *testing.T) {
	m := machineWithTwoVoters(t)
	m.Step(PeerSeen{Name: "B", Incarnation: inc(9)}) // B returns with a new incarnation, that is, a new data directory
	if s := m.Status(); !s.TooFew || !slices.Equal(s.Changed, []string{"B"}) {
		t.Errorf("TooFew = %t, Changed = %v; want true, [B]", s.TooFew, s.Changed)
	}

	// AcceptLoss is refused for C, which is not a voter, and for A, which is this node itself.
	stepAndCheckResult(t, m, AcceptLoss{Names: []string{"C"}}, ErrUnknown)
	stepAndCheckResult(t, m, AcceptLoss{Names: []string{"A"}}, ErrNotVoter)

	// List 1 had only A, and list 2 added B, so this creates list 3.
	outs := stepAndCheckResult(t, m, AcceptLoss{ID: 7, Names: []string{"B"}}, nil)
	if c := m.Config(); c.Losses != 1 || c.Number != 3 || len(c.Voters) != 1 || !m.Votes() || !m.Status().Settled {
		t.Errorf("Status() = %+v, want the settled list 3 after 1 loss, in which only A votes", m.Status())
	}

	// The new list is persisted before it is used.
	if _, ok := outs[0].(Persist); !ok {
		t.Errorf("first output = %T, want Persist", outs[0])
	}
	if _, ok := outs[1].(Adopted); !ok {
		t.Errorf("second output = %T, want Adopted", outs[1])
	}
}

// largestConfig returns a list of MaxVoters voters with the longest names.
func largestConfig() Config {
	c := Config{Number: 5}
	for i := range MaxVoters {
		name := fmt.Sprintf("%s%02d", strings.Repeat("n", MaxName-2), i)
		c.Voters = append(c.Voters, Voter{Name: name, Incarnation: inc(byte(i))})
	}
	return c
}

// machineWith returns the machine of the first voter of c, which has adopted c as a settled list.
func machineWith(t *testing.T, c Config) *Machine {
	t.Helper()
	m, err := New(c.Voters[0], durable{cur: c, settled: true}.encode(c.Voters[0].Name), testSeed)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// MaxMessage has room for a message, and for a state, with two lists of the largest size.
func TestLargestMessageAndStateFitTheLimit(t *testing.T) {
	c := largestConfig()
	b := ballot{1 << 60, c.Voters[0].Name, inc(1)} // a huge Paxos round and the longest name
	msg := message{kind: kindPromise, cur: c, ballot: b, priorBallot: b, value: c}
	if n := len(msg.encode()); n > MaxMessage {
		t.Errorf("message.encode() = %d bytes, want at most %d", n, MaxMessage)
	}
	state := durable{cur: c, promised: b, accepted: b, value: c}
	if n := len(state.encode(c.Voters[0].Name)); n > MaxMessage {
		t.Errorf("durable.encode() = %d bytes, want at most %d", n, MaxMessage)
	}
}

// A list of more than MaxVoters can be neither proposed nor received.
func TestTooManyVotersAreRefused(t *testing.T) {
	c := largestConfig()
	stepAndCheckResult(t, machineWith(t, c), Propose{Op: Add, Name: "z"}, ErrFull)

	c.Voters = append(c.Voters, Voter{Name: "z"})
	if _, err := decodeMessage(message{kind: kindHello, cur: c}.encode()); !errors.Is(err, ErrMessage) {
		t.Errorf("decodeMessage(65 voters) = %v, want %v", err, ErrMessage)
	}
}

// However many peers appear, the machine remembers only maxPeers of them, and maxCatchUpReports of their CaughtUp
// reports.
func TestMemoryForPeersIsBounded(t *testing.T) {
	m := machineWith(t, largestConfig())
	for i := range maxPeers + 10 {
		m.Step(PeerSeen{Name: fmt.Sprint("peer", i), Incarnation: inc(1)})
		m.Step(CaughtUp{fmt.Sprint("peer", i), inc(1), m.Hash(), nil})
	}
	if len(m.peers) != maxPeers || len(m.caughtUpWith) != maxCatchUpReports {
		t.Errorf("len(peers) = %d, len(caughtUpWith) = %d; want %d, %d",
			len(m.peers), len(m.caughtUpWith), maxPeers, maxCatchUpReports)
	}
}

// After a restart a machine has its list, its vote and its Paxos round.
func TestNewResumesFromPersistedState(t *testing.T) {
	m := singleVoter(t)
	again, err := New(m.self, m.durable.encode("A"), testSeed)
	if err != nil {
		t.Fatalf("New() = %v, want nil", err)
	}
	if again.Hash() != m.Hash() || !again.Votes() || again.round != m.round {
		t.Errorf("after New: Hash() = %x, Votes() = %t, round = %d; want %x, true, %d",
			again.Hash(), again.Votes(), again.round, m.Hash(), m.round)
	}
}

// A repaired data directory keeps its persisted state, but gets a new incarnation (its random id). The voter list still
// has the old incarnation, so the node does not vote, and a list with no other voter has no quorum (TooFew).
func TestNewIncarnationWithOldStateDoesNotVote(t *testing.T) {
	m, err := New(Voter{Name: "A", Incarnation: inc(9)}, singleVoter(t).durable.encode("A"), testSeed)
	if err != nil {
		t.Fatalf("New() = %v, want nil", err)
	}
	if m.Votes() || !m.Status().TooFew {
		t.Errorf("Votes() = %t, TooFew = %t; want false, true", m.Votes(), m.Status().TooFew)
	}
}

// New refuses a state that is truncated, too long, of a later version, or of another node.
func TestNewRefusesInvalidState(t *testing.T) {
	m := singleVoter(t)
	state := m.durable.encode("A")
	for n := 1; n < len(state); n++ { // an empty state is valid
		if _, err := New(m.self, state[:n], testSeed); !errors.Is(err, ErrState) {
			t.Errorf("New(the first %d bytes of a state) = %v, want %v", n, err, ErrState)
		}
	}

	newer := slices.Clone(state)
	newer[0]++ // the first byte is the format version
	for name, b := range map[string][]byte{
		"longer": append(slices.Clone(state), 0), "newer": newer, "huge": make([]byte, MaxMessage+1),
	} {
		if _, err := New(m.self, b, testSeed); !errors.Is(err, ErrState) {
			t.Errorf("New(a %s state) = %v, want %v", name, err, ErrState)
		}
	}

	if _, err := New(Voter{Name: "B"}, state, testSeed); !errors.Is(err, ErrState) {
		t.Errorf("New(B, the state of A) = %v, want %v", err, ErrState)
	}
}

// A node must have a name.
func TestNewRefusesEmptyName(t *testing.T) {
	if _, err := New(Voter{}, nil, testSeed); !errors.Is(err, ErrName) {
		t.Errorf("New() = %v, want %v", err, ErrName)
	}
}

// afterStrayMessages returns the machine of a single voter A, and a list next that would add X. The machine has
// received messages that must not make it adopt next: one of each kind from the non-voter X, and three invalid ones.
func afterStrayMessages(t *testing.T) (m *Machine, next Config) {
	t.Helper()
	m = singleVoter(t)
	next = m.Config().with(Voter{Name: "X"})
	for k := kindHello; k <= kindNack; k++ {
		msg := message{
			kind: k, inc: inc('X'), cur: m.Config(), value: next,
			ballot: ballot{m.round, "A", inc('A')}, priorBallot: ballot{m.round, "X", inc('X')},
		}
		m.Step(Received{"X", msg.encode()})
	}

	m.Step(Received{"A", message{kind: kindHello, cur: next}.encode()}) // under this node's own name
	m.Step(Received{"", message{kind: kindHello, cur: next}.encode()})  // without a name
	m.Step(Received{"X", []byte{formatVersion}})                        // truncated
	return m, next
}

// helloFromX returns the message in which X announces that it has adopted c.
func helloFromX(c Config) Received {
	return Received{"X", message{kind: kindHello, inc: inc('X'), cur: c}.encode()}
}

// Paxos messages from a non-voter do not change the voter list. But if the non-voter announces that it has adopted a
// newer list, this node adopts that list too.
func TestNonVoterCanAnnounceButNotDecideAList(t *testing.T) {
	// X has sent one message of each kind in favour of next, which is list 2, and three invalid messages have arrived.
	m, next := afterStrayMessages(t)
	if s := m.Status(); s.Config.Number != 1 || s.Refused != 3 { // only the three invalid messages count as refused
		t.Errorf("Config.Number = %d, Refused = %d; want 1, 3", s.Config.Number, s.Refused)
	}

	m.Step(helloFromX(next))
	if got := m.Config().Number; got != 2 {
		t.Errorf("Config().Number after X has announced list 2 = %d, want 2", got)
	}
}

// A Paxos prepare request from a node with an outdated voter list causes only one reply to that node. So no promise was
// made, because a promise would also cause a Persist.
func TestProposerWithOutdatedListGetsNoPromise(t *testing.T) {
	m, next := afterStrayMessages(t)
	m.Step(helloFromX(next)) // m adopts list 2, while Y below still has list 1

	prepare := message{kind: kindPrepare, inc: inc('Y'), cur: configOf("A"), ballot: ballot{99, "Y", inc('Y')}}
	outs := m.Step(Received{"Y", prepare.encode()})
	if len(outs) != 1 {
		t.Fatalf("Step(prepare) = %v, want one output", outs)
	}
	if s, ok := outs[0].(Send); !ok || s.To != "Y" {
		t.Errorf("Step(prepare) = %+v, want a Send to Y", outs[0])
	}
}

// A node stops voting (is Fenced) if it is in two different voter lists with the same number. But if it is not in the
// second list, that list is another cluster's: the node keeps its own list and is not Fenced.
func TestListOfAnotherClusterIsIgnored(t *testing.T) {
	m, next := afterStrayMessages(t)
	m.Step(helloFromX(next)) // m adopts list 2, of A and X
	before := m.Hash()

	other := configOf("XY")
	other.Number = 2
	m.Step(helloFromX(other))
	if m.Hash() != before || m.Status().Fenced {
		t.Errorf("Hash() = %x, Fenced = %t; want %x as before, false", m.Hash(), m.Status().Fenced, before)
	}
}

// If nodes bootstrap with different, overlapping sets of nodes, all end up with the same first list.
func TestCompetingBootstrapsAgreeOnOneList(t *testing.T) {
	t.Parallel()
	for seed := range sweep.Size[uint64](t, 15, 200) {
		s := newSimulation(seed, noRuleDisabled, letters(4)...)
		s.lossRate = 0.2
		for _, name := range s.names {
			s.start(name)
		}

		abc, bcd := s.voters("A", "B", "C"), s.voters("B", "C", "D")
		for name, seen := range map[string][]Voter{"A": abc, "B": bcd, "C": abc, "D": bcd} {
			// The letter's code serves as a delay in ms, so the nodes bootstrap 1 ms apart, in alphabetical order.
			s.after(int64(name[0]), func() { s.step(s.nodes[name], Bootstrap{Expect: 3, Seen: seen}) })
		}

		s.run(60_000) // one simulated minute
		c, err := s.agreedConfig(s.names...)
		if err != nil || c.Number != 1 || s.err() != nil {
			t.Fatalf("seed %d: agreed list = %v, %v, violations: %v; want list 1 and no errors", seed, c, err, s.err())
		}
	}
}

// The simulation is deterministic: two runs with one seed send the same messages, so a failure can be reproduced.
func TestSimulationIsDeterministic(t *testing.T) {
	for seed := range uint64(5) {
		if a, b := chaos(seed, noRuleDisabled).trace, chaos(seed, noRuleDisabled).trace; a != b || a == 0 {
			t.Errorf("seed %d: the traces of two runs are %x and %x, want them equal and not 0", seed, a, b)
		}
	}
}

// recipients returns the concatenated names of the nodes to which outs sends a message.
func recipients(outs []Output) (names string) {
	for _, o := range outs {
		if s, ok := o.(Send); ok {
			names += s.To
		}
	}
	return names
}

// Hellos go to each known node in turn, so that one that has missed a change learns of it.
func TestHellosReachEveryNode(t *testing.T) {
	m := machineWith(t, configOf("ABC"))
	m.Step(PeerSeen{"X", inc('X')})

	got := ""
	for i := range int64(4) {
		got += recipients(m.Step(Tick{Now: i * helloInterval}))
	}
	if want := "BCXB"; got != want {
		t.Errorf("four ticks sent to %q, want %q", got, want)
	}
}

// A malformed message is refused, even if the list in it is newer. A voter that is listed twice would count twice.
func TestMalformedMessageChangesNothing(t *testing.T) {
	valid := helloFromX(numbered(2, "AX")).Data
	for name, data := range map[string][]byte{
		"truncated":       valid[:len(valid)-8],
		"longer":          slices.Concat(valid, []byte{0}),
		"newer format":    slices.Concat([]byte{formatVersion + 1}, valid[1:]),
		"duplicate voter": helloFromX(numbered(2, "AAX")).Data,
	} {
		m := singleVoter(t)
		if outs := m.Step(Received{"X", data}); len(outs) > 0 || m.Status().Refused != 1 {
			t.Errorf("%s: Step() = %v, Refused = %d; want nothing, 1", name, outs, m.Status().Refused)
		}
	}
}

// Five voters with nothing to decide send at most 100 bytes per second to each peer, and persist nothing.
func TestIdleVotersSendLittle(t *testing.T) {
	s := formedCluster(noRuleDisabled, 5, letters(5)...)

	// Tick each machine for a minute, and add up the sizes of the messages that it sends.
	bytes, start := 0, s.now
	for _, name := range s.names {
		m := s.nodes[name].m
		for now := start; now < start+60_000; now += 50 {
			for _, o := range m.Step(Tick{Now: now}) {
				if p, ok := o.(Send); ok {
					bytes += len(p.Data)
				} else {
					t.Errorf("Step(Tick) gave a %T, want only Sends", o)
				}
			}
		}
	}

	const nodes, peers, seconds = 5, 4, 60
	if perPeer := bytes / (nodes * peers * seconds); perPeer > 100 {
		t.Errorf("traffic = %d B/s per peer, want at most 100", perPeer)
	}
}

// Any data either is refused or has exactly one encoding, and cannot corrupt the machine that receives it.
func FuzzMessage(f *testing.F) {
	f.Add(message{kind: kindHello, inc: inc('B'), cur: configOf("ABC"), settled: true}.encode())
	f.Add(message{kind: kindPrepare, inc: inc('B'), ballot: ballot{3, "B", inc('B')}, value: configOf("AB")}.encode())
	f.Add(message{
		kind: kindAccept, inc: inc('B'), cur: configOf("AB"), ballot: ballot{3, "B", inc('B')},
		value: configOf("AB").without("B"),
	}.encode())
	f.Add(message{kind: kindCatchUpReport, inc: inc('B'), cur: configOf("AB"), caughtUpWith: 3}.encode())
	f.Add(durable{cur: configOf("AB"), round: 3}.encode("A"))

	f.Fuzz(func(t *testing.T, data []byte) {
		var msg message
		var err error
		alloctest.AtMost(t, 4*len(data)+64<<10, func() { msg, err = decodeMessage(data) })
		if err == nil && !bytes.Equal(msg.encode(), data) {
			t.Errorf("encode(decodeMessage(%x)) = %x, want the same bytes", data, msg.encode())
		}
		if err != nil && !errors.Is(err, ErrMessage) {
			t.Errorf("decodeMessage(%x) = %v, want nil or ErrMessage", data, err)
		}
		if d, err := decodeState("A", data); err == nil && !bytes.Equal(d.encode("A"), data) {
			t.Errorf("encode(decodeState(%x)) = %x, want the same bytes", data, d.encode("A"))
		}

		// A machine that receives the data answers with a bounded number of outputs, and keeps a valid state.
		m := machineWith(t, configOf("AB"))
		m.Step(Bootstrap{Expect: 2, Seen: []Voter{{Name: "B", Incarnation: inc('B')}}})
		outs := m.Step(Received{"B", data})
		if len(outs) > 2+MaxVoters+3 {
			t.Errorf("Step(Received) = %d outputs, want at most %d", len(outs), 2+MaxVoters+3)
		}
		for now := range int64(5) {
			m.Step(Tick{Now: now * 1000})
		}
		if err := m.Config().validate(); err != nil {
			t.Errorf("Config().validate() = %v, want nil", err)
		}
		if _, err := decodeState("A", m.durable.encode("A")); err != nil {
			t.Errorf("decodeState(the machine's state) = %v, want nil", err)
		}
	})
}

// A connected majority decides, even if the other voters are down and 30 % of the messages are lost. A minority decides
// nothing.
func TestOnlyAMajorityDecides(t *testing.T) {
	for seed := range uint64(20) {
		s := formedCluster(noRuleDisabled, 5, letters(6)...)
		s.lossRate = 0.3
		for range seed { // the cluster was formed with a fixed seed, so skip some random numbers
			s.rng.Uint64()
		}

		// The voters are A to E. A and B are cut off together with the non-voter F, so they cannot remove E.
		s.partition("A", "B", "F")
		s.start("F")
		s.step(s.nodes["A"], Propose{ID: 1, Op: Remove, Name: "E", Until: s.now + 10_000})
		s.runFor(11_000)
		err := s.nodes["A"].results[1]
		if !errors.Is(err, ErrTimeout) || !strings.Contains(err.Error(), "majority of the voters") {
			t.Fatalf("seed %d: result of Remove = %v, want a timeout that waits for a majority", seed, err)
		}
		if c := s.nodes["A"].m.Config(); c.Number != 1 {
			t.Fatalf("seed %d: Config() of the minority = %v, want list 1", seed, c)
		}

		// With C they are a majority, and decide three concurrent proposals while D and E are down.
		clear(s.cut)
		s.stop("D")
		s.stop("E")
		for id, p := range []Propose{{Op: Remove, Name: "D"}, {Op: Remove, Name: "E"}, {Op: Add, Name: "F"}} {
			p.ID, p.Until = uint64(10+id), s.now+60_000
			proposer := []string{"A", "B", "F"}[id]
			s.step(s.nodes[proposer], p)
		}
		for range 8 { // each change must wait until the voters have caught up after the previous one
			s.catchUpAll("A", "B", "C", "F")
		}
		c, err := s.agreedConfig("A", "B", "C", "F")
		if err != nil || s.err() != nil || len(c.Voters) != 4 || !s.nodes["F"].m.Votes() {
			t.Fatalf("seed %d: agreed list = %v, %v, violations: %v; want 4 voters with F", seed, c, err, s.err())
		}
	}
}
