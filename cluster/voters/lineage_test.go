package voters

import (
	"errors"
	"slices"
	"testing"
)

// numbered returns the list with this number, and a voter for each letter of names.
func numbered(number uint64, names string) Config {
	return Config{Number: number, Voters: configOf(names).Voters}
}

// restoredNode returns A with a new incarnation, and the state from when it was a voter with B and C.
func restoredNode(t *testing.T) *scriptedNode {
	t.Helper()
	n := newScriptedNode(t, Config{})
	n.hear("B", configOf("ABC"))
	n.open(Voter{Name: "A", Incarnation: inc(9)})
	return n
}

// A node that has just started hears of another list from some of the nodes that follow it.
func TestWhichListIsAdoptedAtOnce(t *testing.T) {
	for name, test := range map[string]struct {
		own, other Config
		followers  string
		adopts     bool
	}{
		"newer, with this node":       {Config{}, configOf("ABCDE"), "B", true},
		"newer, with a common voter":  {configOf("ABC"), numbered(5, "CDE"), "D", true},
		"older, with a common voter":  {numbered(5, "ABC"), configOf("CDE"), "CDE", false},
		"no list, a minority follows": {Config{}, configOf("XYZ"), "X", false},
		"no list, non-voters follow":  {Config{}, configOf("XYZ"), "VWX", false},
		"no list, a majority follows": {Config{}, configOf("XYZ"), "XY", true},
		"alone, a minority follows":   {numbered(5, "A"), configOf("XYZ"), "X", false},
		"alone, a majority follows":   {numbered(5, "A"), configOf("XYZ"), "XY", true},
		"follower of a single voter":  {numbered(5, "B"), configOf("XYZ"), "XY", false},
		"both alone, newer":           {configOf("A"), numbered(2, "X"), "X", true},
		"both alone, older":           {numbered(2, "A"), configOf("1"), "1", false},
		"both alone, lower name":      {configOf("A"), configOf("1"), "1", true},
		"both alone, higher name":     {configOf("A"), configOf("X"), "X", false},
		"own minority has moved":      {configOf("ABC"), numbered(9, "XYZ"), "XYB", false},
		"own majority has moved":      {configOf("ABC"), numbered(9, "XYZ"), "XYBC", true},
	} {
		n := newScriptedNode(t, test.own)
		n.hear(test.followers, test.other)
		if got := n.Hash() == test.other.Hash(); got != test.adopts {
			t.Errorf("%s: adopted %q in place of %q = %t, want %t", name, test.other, test.own, got, test.adopts)
		}
	}
}

// A list without a common voter replaces a node's own only if it is newer, and polling finds no majority for the own.
func TestUnrelatedListReplacesOnlyAnAbandonedOne(t *testing.T) {
	own := numbered(5, "ABC")
	for name, test := range map[string]struct {
		other     Config
		answering string
		adopts    bool
	}{
		"abandoned":   {numbered(9, "XYZ"), "", true},
		"in use":      {numbered(9, "XYZ"), "B", false},
		"same number": {numbered(5, "XYZ"), "", false},
		"older":       {numbered(4, "XYZ"), "", false},
	} {
		t.Run(name, func(t *testing.T) {
			n := newScriptedNode(t, own)
			for elapsed := int64(0); elapsed <= 3*reportTTL; elapsed += pollInterval {
				n.step(Tick{Now: 60_000 + elapsed})
				if n.hear("XY", test.other).has(kindCatchUpQuery) {
					n.receive(test.answering, message{kind: kindCatchUpReport})
				}
				if got, want := n.Hash() != own.Hash(), test.adopts && elapsed >= pollTimeout; got != want {
					t.Fatalf("adopted %q after %d ms = %t, want %t", test.other, elapsed, got, want)
				}
			}
		})
	}
}

// Peers are strangers while their list has no name in common with the node's, whichever list is newer.
func TestStrangersFollowAListWithOtherNames(t *testing.T) {
	for _, number := range []uint64{4, 5, 9} {
		n := newScriptedNode(t, numbered(5, "ABC"))
		n.hear("B", numbered(5, "ABC"))
		n.hear("D", numbered(4, "CDE"))
		n.hear("E", Config{})
		n.hear("YX", numbered(number, "XYZ"))
		if got := n.Status().Strangers; !slices.Equal(got, []string{"X", "Y"}) {
			t.Errorf("beside list %d, Strangers = %v, want X and Y", number, got)
		}

		n.step(Tick{Now: 60_000})
		n.hear("X", numbered(5, "ABC"))
		if got := n.Status().Strangers; !slices.Equal(got, []string{"Y"}) {
			t.Errorf("after X has left list %d, Strangers = %v, want Y", number, got)
		}
	}

	n := newScriptedNode(t, Config{})
	n.hear("X", configOf("XYZ"))
	if got := n.Status().Strangers; got != nil {
		t.Errorf("without a list, Strangers = %v, want none", got)
	}
}

// X and Y are a majority of their list only if X's latest word is recent, for that list, and from its listed directory.
func TestOnlyCurrentReportsMakeAMajority(t *testing.T) {
	c, older := numbered(5, "XYZ"), numbered(4, "WXYZ")
	for name, test := range map[string]struct {
		after  int64
		then   *message // a second message of X
		adopts bool
	}{
		"recent":          {reportTTL, nil, true},
		"expired":         {reportTTL + 1, nil, false},
		"moved on":        {0, &message{kind: kindHello, cur: c.without("Z")}, false},
		"new directory":   {0, &message{kind: kindHello, cur: c, inc: inc(9)}, false},
		"wiped":           {0, &message{kind: kindHello, inc: inc(9)}, false},
		"overtaken hello": {reorderWindow - 1, &message{kind: kindHello, cur: older}, true},
		"moved back":      {reorderWindow, &message{kind: kindHello, cur: older}, false},
	} {
		n := newScriptedNode(t, Config{})
		n.step(Tick{Now: 60_000})
		n.hear("X", c)
		n.step(Tick{Now: 60_000 + test.after})
		if test.then != nil {
			n.receive("X", *test.then)
		}

		n.hear("Y", c)
		if got := n.Hash() == c.Hash(); got != test.adopts {
			t.Errorf("%s: adopted = %t, want %t", name, got, test.adopts)
		}
	}
}

// A node starts a list only when each node that it sees has said that it has none. Otherwise there may be two clusters.
func TestBootstrapNeedsProofThatThereIsNoCluster(t *testing.T) {
	for name, test := range map[string]struct {
		expect int
		from   string
		hello  message
		starts bool
	}{
		"B has no list":             {1, "B", message{kind: kindHello}, true},
		"B has not spoken":          {1, "C", message{kind: kindHello}, false},
		"B's old directory spoke":   {1, "B", message{kind: kindHello, inc: inc(9)}, false},
		"B has a list":              {1, "B", message{kind: kindHello, cur: configOf("BCD")}, false},
		"fewer nodes than expected": {3, "B", message{kind: kindHello}, false},
		"not told to bootstrap":     {0, "B", message{kind: kindHello}, false},
	} {
		nodes := map[string]*scriptedNode{"new": newScriptedNode(t, Config{}), "restored": restoredNode(t)}
		for state, n := range nodes {
			n.receive(test.from, test.hello)
			sent := n.step(Bootstrap{Expect: test.expect, Seen: []Voter{n.self, voterNamed("B")}}, Tick{})
			if got := n.Votes() || sent.has(kindPrepare); got != test.starts {
				t.Errorf("%s: a %s node starts a list = %t, want %t", name, state, got, test.starts)
			}
		}
	}
}

// The list that a restored node starts outranks the old one. Until the former voters are back, each write is on only
// one disk, so the node remembers them across a restart, except those that the operator removes.
func TestRestoredNodeAddsTheFormerVotersBack(t *testing.T) {
	n := restoredNode(t)
	n.step(Bootstrap{Expect: 1}, Tick{})
	alone := Config{Losses: 1, Number: 2, Voters: []Voter{n.self}}
	checkList(t, "Config() after Bootstrap", n.Config(), alone)

	n.step(Propose{Op: Remove, Name: "B"}, Propose{Op: Add, Name: "C"})
	n.restart()
	n.step(Propose{Op: Add, Name: "X", Until: 9000}) // waits in vain, and must not hold up the others
	for _, v := range configOf("BC").Voters {
		n.step(PeerSeen{v.Name, v.Incarnation}, CaughtUp{v.Name, v.Incarnation, n.Hash(), alone.Voters})
	}
	n.step(Tick{})
	checkList(t, "Config() after B and C have caught up", n.Config(), alone.with(voterNamed("C")))
}

// A node follows the stored list only if its own directory stored it, even if an older release wrote no history.
func TestOpenRecognizesARestoredDirectory(t *testing.T) {
	c := configOf("ABC")
	state := durable{cur: c}.encode("A")
	writtenBy := func(b byte) []byte { return restoreHistory{writtenBy: inc(b)}.encode() }
	renewed := Voter{Name: "A", Incarnation: inc(9)}

	for name, test := range map[string]struct {
		self        Voter
		history     []byte
		cur, before Config
	}{
		"same directory":             {self: voterNamed("A"), history: writtenBy('A'), cur: c},
		"same directory, no history": {self: voterNamed("A"), cur: c},
		"restored":                   {self: renewed, history: writtenBy('A'), before: c},
		"restored, no history":       {self: renewed, before: c},
		"other node, no history":     {self: voterNamed("X"), before: c},
		"adopted after the restore":  {self: renewed, history: writtenBy(9), cur: c},
	} {
		t.Run(name, func(t *testing.T) {
			n := &scriptedNode{t: t, disk: Persist{state, test.history}}
			n.open(test.self)
			checkList(t, "Config()", n.Config(), test.cur)
			checkList(t, "Status().Before", n.Status().Before, test.before)
		})
	}
}

// A node that started in spite of a damaged state would have forgotten its promises, or that it was restored.
func TestOpenRefusesDamagedStateOrHistory(t *testing.T) {
	state, history := durable{cur: configOf("ABC")}.encode("A"), restoreHistory{writtenBy: inc('A')}.encode()
	for name, disk := range map[string]Persist{
		"truncated state":   {state[:len(state)-1], history},
		"truncated history": {state, history[:len(history)-1]},
		"longer history":    {state, slices.Concat(history, []byte{0})},
		"newer history":     {state, slices.Concat([]byte{formatVersion + 1}, history[1:])},
	} {
		if _, err := Open(voterNamed("A"), disk.State, disk.History, testSeed); !errors.Is(err, ErrState) {
			t.Errorf("Open(a %s) = %v, want %v", name, err, ErrState)
		}
	}
}

// A former voter is added back only once, and only by a voter. Otherwise it would return after its removal.
func TestRestoredNodeDoesNotUndoARemoval(t *testing.T) {
	for _, stays := range []bool{true, false} {
		n := restoredNode(t)
		n.step(Bootstrap{Expect: 1}, Tick{})
		c := n.Config().with(voterNamed("B"))
		n.hear("B", c)

		if stays {
			c = c.with(voterNamed("C"))
			n.hear("B", c)
			n.hear("B", c.without("C"))
		} else {
			n.hear("B", c.without("A"))
		}
		if s := n.Status(); len(s.Waits) > 0 || !s.Before.IsZero() {
			t.Errorf("%v: Waits = %q, Before = %q; want neither", s.Config, s.Waits, s.Before)
		}
	}
}

// A voter that has heard of another cluster's list can still change its own.
func TestUnadoptedListDoesNotBlockChanges(t *testing.T) {
	n := newScriptedNode(t, configOf("ABC"))
	n.hear("X", numbered(9, "XYZ"))
	if sent := n.step(Propose{Op: Remove, Name: "C", Until: 9000}, Tick{}); !sent.has(kindPrepare) {
		t.Errorf("Step(Tick) with a proposal sent %v, want a prepare request", sent)
	}
}

// A node that hears of a list asks its voters at once. Their regular hellos may be too far apart to show a majority.
func TestVotersOfAnUnadoptedListArePolled(t *testing.T) {
	n := newScriptedNode(t, Config{})
	if got, want := recipients(n.Step(helloFromX(configOf("XYZ")))), "XYZ"; got != want {
		t.Errorf("Step(hello) sent to %q, want %q", got, want)
	}
}

// B, restored from a backup, has started a list alone. Among many nodes C's hellos are rare, so A must ask C before it
// concludes that their list is abandoned. Otherwise B, which lacks the latest records, would become the only voter.
func TestQuietVotersArePolledBeforeTheirListIsGivenUp(t *testing.T) {
	own, stray := configOf("ABC"), Config{Losses: 1, Number: 2, Voters: []Voter{{Name: "B", Incarnation: inc(9)}}}
	hello := message{kind: kindHello, inc: inc(9), cur: stray}
	n := newScriptedNode(t, own)
	for _, pause := range []int64{60_000, reportTTL + 1, 60_000} {
		n.step(Tick{Now: n.now + pause})
		n.receive("BB", hello) // B answers the poll before C does
		checkList(t, "Config() while C answers", n.Config(), own)
		n.receive("C", message{kind: kindCatchUpReport})
	}

	for range 2 {
		n.step(Tick{Now: n.now + 60_000})
		n.receive("B", hello)
	}
	checkList(t, "Config() after an unanswered poll", n.Config(), stray)

	// If B was the only voter, nobody is left to ask.
	n = newScriptedNode(t, configOf("B"))
	n.step(Tick{Now: 60_000})
	n.receive("B", hello)
	checkList(t, "Config() of a follower of B", n.Config(), stray)
}

// If the other voters have lost their disks, only this node may have the records. It follows no older cluster.
func TestListOfWipedVotersYieldsOnlyToANewerOne(t *testing.T) {
	for number, want := range map[uint64]bool{4: false, 5: false, 6: true} {
		n, other := newScriptedNode(t, numbered(5, "ABC")), numbered(number, "XYZ")
		n.receive("BC", message{kind: kindHello, inc: inc(9), cur: numbered(1, "W")})
		for elapsed := int64(0); elapsed <= pollTimeout; elapsed += pollInterval {
			n.step(Tick{Now: 60_000 + elapsed})
			n.hear("XY", other)
		}
		if got := n.Hash() == other.Hash(); got != want {
			t.Errorf("adopted %q in place of list 5 = %t, want %t", other, got, want)
		}
	}
}
