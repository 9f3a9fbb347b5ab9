package voters

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// noRuleDisabled runs a simulation with all safety rules in force.
const noRuleDisabled rule = 0

// simulation is a deterministic discrete-event simulation of a cluster of machines. Each node also has a minimal
// replicated store: a set of numbered records, which spread by lossy messages and by catching up. After every event the
// simulation checks the package's guarantees. Times are in milliseconds.
type simulation struct {
	rng       *rand.Rand
	disabled  rule // rules that are disabled in every machine
	now       int64
	order     uint64 // counts scheduled actions, to order those of the same time
	queue     events
	nodes     map[string]*node
	names     []string
	cut       map[[2]string]bool // links that drop all messages, as {from, to}
	lossRate  float64            // probability that a message is lost
	crashRate float64            // probability that a node crashes right after a Persist

	decided map[[2]uint64]Config // every list that a node has adopted, by {Losses, Number}
	acked   map[int]bool         // records that a majority has acknowledged
	records int                  // number of records written so far
	changed bool                 // an event may have affected the result of the method check
	trace   uint64               // hash of all messages sent
	errs    []string             // the first violations of a guarantee
}

type node struct {
	name    string
	m       *Machine
	inc     Incarnation
	up      bool
	disk    []byte           // State of the last Persist
	history []byte           // History of the last Persist
	held    map[int]bool     // the records on the node's disk
	waiting map[int]*write   // the node's unacknowledged writes, by record
	results map[uint64]error // by Result.ID
	expect  int              // Bootstrap.Expect; 0 if the node does not bootstrap
	last    Config           // the last list that this incarnation has adopted
}

// write collects the acknowledgements of one record, under the configuration with this hash.
type write struct {
	hash uint64
	acks map[string]Incarnation
}

type action struct {
	at    int64
	order uint64
	do    func()
}

type events []action

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].order < e[j].order
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(action)) }
func (e *events) Pop() any {
	old := *e
	x := old[len(old)-1]
	*e = old[:len(old)-1]
	return x
}

func newSimulation(seed uint64, disabled rule, names ...string) *simulation {
	s := &simulation{
		rng: rand.New(rand.NewPCG(seed, 7)), disabled: disabled, nodes: map[string]*node{},
		cut: map[[2]string]bool{}, decided: map[[2]uint64]Config{}, acked: map[int]bool{},
	}
	for _, name := range names {
		s.names = append(s.names, name)
		s.nodes[name] = &node{name: name, inc: s.incarnation(), held: map[int]bool{}, results: map[uint64]error{}}
	}
	return s
}

func (s *simulation) incarnation() (inc Incarnation) {
	for i := range inc {
		inc[i] = byte(s.rng.Uint32())
	}
	return inc
}

func (s *simulation) failf(format string, args ...any) {
	if len(s.errs) < 5 {
		s.errs = append(s.errs, fmt.Sprintf("%d ms: ", s.now)+fmt.Sprintf(format, args...))
	}
}

func (s *simulation) after(d int64, do func()) {
	s.order++
	heap.Push(&s.queue, action{s.now + d, s.order, do})
}

func (s *simulation) run(until int64) {
	for len(s.queue) > 0 && s.queue[0].at <= until && len(s.errs) == 0 {
		a := heap.Pop(&s.queue).(action)
		s.now = a.at
		a.do()
		s.check()
	}
	s.now = until
}

// deliver simulates a message: it calls do with the receiving node after a random delay, once, twice or never.
func (s *simulation) deliver(from, to string, do func(*node)) {
	if s.nodes[to] == nil || from == to {
		return
	}
	copies := 1
	if s.rng.Float64() < 0.1 {
		copies = 2
	}
	for range copies {
		if s.rng.Float64() < s.lossRate {
			continue
		}
		delay := 1 + s.rng.Int64N(20)
		if s.rng.Float64() < 0.05 {
			delay += s.rng.Int64N(1500)
		}
		s.after(delay, func() {
			if n := s.nodes[to]; n.up && !s.cut[[2]string{from, to}] {
				do(n)
			}
		})
	}
}

// start starts a node from the state on its disk.
func (s *simulation) start(name string) {
	n := s.nodes[name]
	// If all nodes that bootstrapped have lost their lists, keep them from forming a second cluster.
	bootstrapped := func(o string) bool { return s.nodes[o].expect > 0 && !s.nodes[o].last.IsZero() }
	if len(s.decided) > 0 && !slices.ContainsFunc(s.names, bootstrapped) {
		for _, o := range s.nodes {
			o.expect = 0
		}
	}

	m, err := Open(Voter{Name: name, Incarnation: n.inc}, n.disk, n.history, s.rng.Uint64())
	if err != nil {
		s.failf("%s: %v", name, err)
		return
	}
	s.disableRules(m)
	n.m, n.up, n.waiting = m, true, map[int]*write{}
	switch c := m.cur.Compare(n.last); {
	case c > 0:
		s.onAdopted(n, m.cur) // it crashed between Persist and Adopted
	case c < 0:
		s.failf("%s has forgotten that it adopted %v", name, n.last)
	}

	s.announcePeers()
	s.tick(n, m)
}

func (s *simulation) tick(n *node, m *Machine) {
	s.after(20+s.rng.Int64N(20), func() {
		if n.m == m && n.up {
			if m.Config().IsZero() && n.expect > 0 {
				s.bootstrap(n)
			}
			s.step(n, Tick{s.now})
			s.tick(n, m)
		}
	})
}

// announcePeers sends each running node a PeerSeen for every running node.
func (s *simulation) announcePeers() {
	seen := s.runningNodes(func(*node) bool { return true })
	for _, name := range s.names {
		n := s.nodes[name]
		if !n.up {
			continue
		}
		for _, v := range seen {
			s.step(n, PeerSeen{v.Name, v.Incarnation})
		}
		if n.expect > 0 {
			s.bootstrap(n)
		}
	}
}

func (s *simulation) runningNodes(by func(*node) bool) (seen []Voter) {
	for _, name := range s.names {
		if n := s.nodes[name]; n.up && by(n) {
			seen = append(seen, Voter{Name: name, Incarnation: n.inc})
		}
	}
	return seen
}

// bootstrap sends n a Bootstrap event with the nodes that bootstrap, unless n lacks a record that a running node holds.
func (s *simulation) bootstrap(n *node) {
	for _, p := range s.nodes {
		for r := range p.held {
			if p.up && !n.held[r] {
				return
			}
		}
	}
	s.step(n, Bootstrap{Expect: n.expect, Seen: s.runningNodes(func(p *node) bool { return p.expect > 0 })})
}

func (s *simulation) stop(name string) { s.nodes[name].up = false }

// wipe stops a node and gives it a new incarnation with an empty disk. With salvage, the node keeps its state and about
// half of its records, as after a repair.
func (s *simulation) wipe(name string, salvage bool) {
	n := s.nodes[name]
	n.up, n.inc, n.last, s.changed = false, s.incarnation(), Config{}, true
	if !salvage {
		n.disk, n.history, n.held = nil, nil, map[int]bool{}
		return
	}
	for r := range s.records {
		if s.rng.IntN(2) == 0 {
			delete(n.held, r)
		}
	}
}

// step passes an event to the machine of n, and carries out its outputs.
func (s *simulation) step(n *node, e Event) {
	for _, o := range n.m.Step(e) {
		switch o := o.(type) {
		case Persist:
			// The node may crash before it carries out the remaining outputs.
			n.disk, n.history = o.State, o.History
			if s.rng.Float64() < s.crashRate {
				n.up = false
				name := n.name
				s.after(500, func() {
					if !s.nodes[name].up {
						s.start(name)
					}
				})
				return
			}
		case Adopted:
			s.onAdopted(n, o.Config)
		case Send:
			for _, b := range o.Data {
				s.trace = s.trace*1099511628211 ^ uint64(b)
			}
			s.deliver(n.name, o.To, func(to *node) { s.step(to, Received{n.name, o.Data}) })
		case Result:
			n.results[o.ID] = o.Err
		}
	}
}

// onAdopted records that n has adopted c, and checks c against the lists that were adopted before.
func (s *simulation) onAdopted(n *node, c Config) {
	k := [2]uint64{uint64(c.Losses), c.Number}
	if d, ok := s.decided[k]; ok && d.Hash() != c.Hash() {
		s.failf("two configurations of one number: %v | %v", d, c)
	}
	s.decided[k] = c

	if prev, ok := s.decided[[2]uint64{k[0], k[1] - 1}]; ok && c.Number > 1 {
		if _, err := prev.classifyChange(c); err != nil {
			s.failf("%v after %v: %v", c, prev, err)
		}
		s.checkMajoritiesOverlap(prev, c)
	}

	// A node that starts over alone after the loss of a majority cannot have the records that only the others held.
	if c.Losses > 0 && len(c.Voters) == 1 && c.Contains(n.name, n.inc) &&
		s.lostMajority(s.decided[[2]uint64{k[0] - 1, k[1] - 1}]) {
		for r := range s.acked {
			if !n.held[r] {
				delete(s.acked, r)
			}
		}
	}

	if n.last.Compare(c) >= 0 {
		s.failf("%s adopted %v after %v", n.name, c, n.last)
	}
	n.last, s.changed = c, true
	n.waiting = map[int]*write{} // acknowledgements under the old hash count no more
}

// lostMajority reports whether fewer than a majority of the voters of c still vote with their listed directory.
func (s *simulation) lostMajority(c Config) bool {
	return c.countConfirmed(func(v Voter) bool { return s.nodes[v.Name].inc == v.Incarnation }) < c.Majority()
}

// checkMajoritiesOverlap checks that every majority of c shares a voter with every majority of its successor d.
func (s *simulation) checkMajoritiesOverlap(c, d Config) {
	common, onlyC, onlyD := 0, 0, 0
	for _, v := range c.Voters {
		switch {
		case v.Silent:
		case d.Votes(v.Name, v.Incarnation):
			common++
		default:
			onlyC++
		}
	}
	for _, v := range d.Voters {
		if !v.Silent && !c.Votes(v.Name, v.Incarnation) {
			onlyD++
		}
	}

	// inC and inD are the fewest common voters that a majority of each list includes.
	inC, inD := max(c.Majority()-onlyC, 0), max(d.Majority()-onlyD, 0)
	votingC, votingD := common+onlyC, common+onlyD
	if votingC >= c.Majority() && votingD >= d.Majority() && inC+inD <= common {
		s.failf("majorities of %v and %v need not share a voter", c, d)
	}
}

// write stores a new record on the named node, sends it once to all others, and returns its number. The record is
// acknowledged when a majority has confirmed it under one hash.
func (s *simulation) write(name string) int {
	n := s.nodes[name]
	r := s.records
	s.records++
	n.held[r] = true
	w := &write{hash: n.m.Hash(), acks: map[string]Incarnation{}}
	n.waiting[r] = w
	if n.m.Votes() {
		w.acks[name] = n.inc
	}
	s.countAcks(n, r)
	for _, to := range s.names {
		s.deliver(name, to, func(p *node) { s.onRecord(p, n, r) })
	}
	return r
}

// onRecord stores record r on p, which confirms it to the writer if it votes.
func (s *simulation) onRecord(p, writer *node, r int) {
	p.held[r] = true
	if p.m.Votes() || s.disabled&ruleIncarnation != 0 {
		inc, hash := p.inc, p.m.Hash()
		s.deliver(p.name, writer.name, func(n *node) { s.ack(n, r, p.name, inc, hash) })
	}
}

func (s *simulation) ack(n *node, r int, from string, inc Incarnation, hash uint64) {
	if w := n.waiting[r]; w != nil && n.m.Counts(from, inc, hash) {
		w.acks[from] = inc
		s.countAcks(n, r)
	}
}

// countAcks marks record r as acknowledged if its writer n has the confirmations of a quorum.
func (s *simulation) countAcks(n *node, r int) {
	w := n.waiting[r]
	if w != nil && n.m.Config().Quorum(func(v Voter) bool {
		inc, ok := w.acks[v.Name]
		return ok && n.m.Counts(v.Name, inc, w.hash)
	}) {
		s.acked[r], s.changed = true, true
		delete(n.waiting, r)
	}
}

// catchUp makes the named node fetch all records of the node from, and report CaughtUp if they arrive.
func (s *simulation) catchUp(name, from string) {
	s.deliver(name, from, func(p *node) {
		hash, held := p.m.Hash(), make([]int, 0, len(p.held))
		for r := range s.records {
			if p.held[r] {
				held = append(held, r)
			}
		}
		inc, answers := s.nodes[name].inc, Voter{Name: from, Incarnation: p.inc}
		s.deliver(from, name, func(n *node) {
			if n.inc != inc {
				return // the connection ended with the process
			}
			for _, r := range held {
				n.held[r] = true
			}
			s.step(n, CaughtUp{n.name, n.inc, hash, []Voter{answers}})
		})
	})
}

// check verifies quorum intersection: under every configuration that a node holds, each majority includes a voter
// that holds each acknowledged record.
func (s *simulation) check() {
	if !s.changed {
		return
	}
	s.changed = false

	for i, name := range s.names {
		n := s.nodes[name]
		c := n.last
		sameList := func(o string) bool { return s.nodes[o].last.Hash() == c.Hash() }
		if c.IsZero() || slices.ContainsFunc(s.names[:i], sameList) {
			continue
		}

		// Find the voters whose answers would count under c. That includes stopped nodes, which may come back.
		var voters []*node
		for _, v := range c.Voters {
			p := s.nodes[v.Name]
			same := p.last.Hash() == c.Hash() || s.disabled&ruleSameHash != 0
			if same && !v.Silent && (p.inc == v.Incarnation || s.disabled&ruleIncarnation != 0) {
				voters = append(voters, p)
			}
		}
		if len(voters) < c.Majority() {
			continue
		}

		for r := range s.acked {
			without := 0
			for _, p := range voters {
				if !p.held[r] {
					without++
				}
			}
			if without >= c.Majority() {
				s.failf("record %d was acknowledged, and a majority of %v does not hold it", r, c)
				return
			}
		}
	}
}

// agreedConfig returns the list that these nodes know, or an error if they know different ones.
func (s *simulation) agreedConfig(names ...string) (Config, error) {
	// A node with a new directory learns of a list that has lost its majority, but does not adopt it.
	known := func(name string) Config {
		if m := s.nodes[name].m; !m.Config().IsZero() {
			return m.Config()
		}
		return s.nodes[name].m.Status().Before
	}
	c := known(names[0])
	for _, name := range names {
		if d := known(name); d.Hash() != c.Hash() {
			return c, fmt.Errorf("%s has %v, %s has %v", names[0], c, name, d)
		}
	}
	return c, nil
}

func letters(n int) []string { return strings.Split("ABCDEFGHI"[:n], "")[:n] }

// chaos plays 15 s of a random history with writes, concurrent proposals, partitions, crashes and lost disks.
func chaos(seed uint64, disabled rule) *simulation {
	rng := rand.New(rand.NewPCG(seed, 1))
	size := 3 + rng.IntN(5)
	first := 1 + rng.IntN(size)
	s := newSimulation(seed, disabled, letters(size)...)
	s.lossRate, s.crashRate = []float64{0, 0.05, 0.3}[rng.IntN(3)], 0.001

	// Some nodes bootstrap, and the others start later.
	for _, name := range s.names[:first] {
		s.nodes[name].expect = first
		s.start(name)
	}
	s.after(1500, func() {
		for _, name := range s.names[first:] {
			s.start(name)
		}
	})

	// Each call of do takes one random action, and schedules the next call.
	id := uint64(0)
	const faultsEnd = 15_000
	var do func()
	do = func() {
		if s.now > faultsEnd {
			return
		}
		s.after(rng.Int64N(120), do)
		name := s.names[rng.IntN(size)]
		n := s.nodes[name]
		other := s.names[rng.IntN(size)]
		switch p := rng.IntN(1000); {
		case p < 350:
			if n.up {
				s.write(name)
			}
		case p < 750:
			if n.up && name != other {
				s.catchUp(name, other)
			}
		case p < 850:
			if n.up {
				id++
				s.step(n, Propose{ID: id, Op: Op(1 + rng.IntN(2)), Name: other, Until: s.now + 8000})
			}
		case p < 890: // cut a link, in one direction or both
			s.cut[[2]string{name, other}] = true
			if rng.IntN(2) == 0 {
				s.cut[[2]string{other, name}] = true
			}
		case p < 930:
			clear(s.cut)
		case p < 950: // partition the cluster
			side := rng.Uint64()
			for i, a := range s.names {
				for j, b := range s.names {
					s.cut[[2]string{a, b}] = side>>i&1 != side>>j&1
				}
			}
		case p < 970:
			if n.up {
				s.stop(name)
				s.after(rng.Int64N(3000), func() {
					if !n.up {
						s.start(name)
					}
				})
			}
		case p < 980: // lose a disk; only rarely one that the majority needs
			if len(s.decided) > 0 && (s.canLoseDisk(name) || rng.IntN(20) == 0) {
				s.wipe(name, rng.IntN(3) == 0)
				s.after(rng.Int64N(2000), func() {
					if !n.up {
						s.start(name)
					}
				})
			}
		}
	}
	s.after(10, do)
	s.run(faultsEnd)
	return s
}

// canLoseDisk reports whether the newest list keeps a majority if the named node loses its disk.
func (s *simulation) canLoseDisk(name string) bool {
	var newest Config
	for _, n := range s.names {
		if c := s.nodes[n].last; c.Compare(newest) > 0 {
			newest = c
		}
	}
	left := 0
	for _, v := range newest.Voters {
		if !v.Silent && v.Name != name && s.nodes[v.Name].inc == v.Incarnation {
			left++
		}
	}
	return left >= newest.Majority()
}

// runWithoutFaults ends all faults and lets every node catch up with every other.
func (s *simulation) runWithoutFaults(d int64) {
	clear(s.cut)
	s.lossRate, s.crashRate = 0, 0
	for _, name := range s.names {
		if !s.nodes[name].up {
			s.start(name)
		}
	}

	end := s.now + d
	var level func()
	level = func() {
		for _, a := range s.names {
			for _, b := range s.names {
				s.catchUp(a, b)
			}
		}
		if s.now < end {
			s.after(200, level)
		}
	}
	level()
	s.run(end)
}
