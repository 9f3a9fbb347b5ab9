//go:build long

package faultlab

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// fault injects a fault for about the time hold, and undoes it. It reports whether the fault was seen to take effect.
type fault func(f *Faults, rng *rand.Rand, hold time.Duration) (effective bool)

// Deck lists the faults that rounds draw from. Times is the weight of a fault in the draw. In a name, the part after a
// slash is the variant.
var Deck = []struct {
	Name  string
	fault fault
	Times int
}{
	{"kill", (*Faults).kill, 3},
	{"kill/all", (*Faults).killAll, 1},
	{"pause", (*Faults).pause, 5},
	{"partition/halves", (*Faults).halves, 1},
	{"partition/isolate", (*Faults).isolate, 2},
	{"partition/oneway", (*Faults).oneWay, 2},
	{"partition/bridge", (*Faults).bridge, 1},
	{"partition/streams", (*Faults).streams, 2},
	{"loss", (*Faults).loss, 1},
	{"weather", (*Faults).unreliableLink, 2},
	{"slow-link", (*Faults).slowLink, 1},
	{"clock", (*Faults).clock, 3},
	{"disk", (*Faults).disk, 3},
	{"disk/lost-write", (*Faults).lostWrite, 2},
	{"disk/recovers", (*Faults).diskRecovers, 1},
	{"wipe", (*Faults).wipe, 1},
	{"damage", (*Faults).damage, 1},
	{"restart/rolling", (*Faults).rolling, 1},
	{"upgrade/rolling", (*Faults).upgrade, 1},
	{"reload", (*Faults).reload, 1},
	{"gossip-key", (*Faults).gossipKey, 1},
	{"subscriber/slow", (*Faults).slowSubscriber, 1},
	{"flood/connections", (*Faults).flood, 1},
	{"flood/logouts", (*Faults).logouts, 1},
	{"reconnects", (*Faults).reconnects, 1},
}

// Faults injects faults into a trial. Several faults may run concurrently.
type Faults struct {
	tr   *Trial
	Next string // the program of a later version

	Mu          sync.Mutex                        // guards what follows
	busy        map[*harness.Member]bool          // nodes that a fault has reserved
	links       map[*netlab.Host]bool             // hosts whose packets go through a relay
	cuts        map[int]map[*netlab.Host][]string // the drop rules of each current partition, by its id
	lastCut     int                               // the id of the latest partition
	drops       int                               // packets dropped by rules that have since been replaced
	DataLost    bool                              // a node may have lost its data since the cluster last settled
	wrongClocks int                               // the number of nodes whose clock is wrong
}

// Init binds f to a trial, and gives each host an empty set of drop rules.
func (f *Faults) Init(tr *Trial) {
	*f = Faults{
		tr: tr, busy: map[*harness.Member]bool{}, links: map[*netlab.Host]bool{},
		cuts: map[int]map[*netlab.Host][]string{},
	}
	for _, h := range tr.Lab.Hosts {
		h.Drop()
	}
}

// reserve reserves a random node that no other fault has reserved, or returns nil. The caller must release it.
func (f *Faults) reserve(rng *rand.Rand) *harness.Member { return f.reserveAmong(rng, f.tr.Nodes) }

// reserveAmong is like reserve, but chooses among the given nodes.
func (f *Faults) reserveAmong(rng *rand.Rand, nodes []*harness.Member) *harness.Member {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(nodes), func(m *harness.Member) bool { return f.busy[m] })
	if len(free) == 0 {
		return nil
	}
	m := free[rng.IntN(len(free))]
	f.busy[m] = true
	return m
}

func (f *Faults) release(m *harness.Member) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.busy, m)
}

// Crash ends a process as kill -9 does.
func (f *Faults) Crash(m *harness.Member) {
	f.tr.Starts[m].Add(1)
	m.Proc.Kill()
	f.tr.Starts[m].Add(1)
}

// terminate sends SIGTERM to a node, and fails the test unless it exits cleanly.
func (f *Faults) terminate(m *harness.Member) {
	f.tr.Starts[m].Add(1)
	err := m.Proc.Signal(syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), harness.Patience)
	code, waited := m.Proc.Wait(ctx)
	cancel()
	if err := errors.Join(err, waited); err != nil || code != 0 {
		f.tr.T.Errorf("%s after SIGTERM: exit code %d, %v, want 0\n%s",
			m.Name, code, err, harness.Tail(m.Proc.Stderr()))
		m.Proc.Kill()
	}
	f.tr.Starts[m].Add(1)
}

// Restart starts a node that has ended, and fails the test if it does not listen again.
func (f *Faults) Restart(m *harness.Member) { f.tr.StartNode(m, true) }

func (f *Faults) kill(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.Crash(m)
	dead := m.Proc.ExitCode() == -1
	time.Sleep(rand.N(hold)) // for which it is down
	f.Restart(m)
	return dead
}

// killAll is a power cut of the whole cluster.
func (f *Faults) killAll(rng *rand.Rand, hold time.Duration) bool {
	var all []*harness.Member
	for m := f.reserve(rng); m != nil; m = f.reserve(rng) {
		all = append(all, m)
	}
	if len(all) < len(f.tr.Nodes) {
		for _, m := range all {
			f.release(m)
		}
		return false
	}

	for _, m := range all {
		f.Crash(m)
	}
	dead := !slices.ContainsFunc(all, func(m *harness.Member) bool { return m.Proc.ExitCode() != -1 })
	time.Sleep(rand.N(min(hold, time.Second))) // for which the power is off

	var starting sync.WaitGroup
	for _, m := range all {
		starting.Go(func() {
			f.Restart(m)
			f.release(m)
		})
	}
	starting.Wait()
	return dead
}

func (f *Faults) pause(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	if m.Proc.Signal(syscall.SIGSTOP) != nil {
		return false
	}
	time.Sleep(hold) // for which it stands still
	stopped := harness.IsStopped(m.Proc.Pid())
	return m.Proc.Signal(syscall.SIGCONT) == nil && stopped
}

// CutOff adds drop rules to those of other faults for the time hold. It reports whether packets were dropped.
func (f *Faults) CutOff(rules map[*netlab.Host][]string, hold time.Duration) bool {
	f.Mu.Lock()
	f.lastCut++
	id := f.lastCut
	f.cuts[id] = rules
	before := f.apply(rules)
	f.Mu.Unlock()

	time.Sleep(hold) // for which the link is broken

	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.cuts, id)
	return f.apply(rules) > before
}

// apply installs the rules of all current partitions on the changed hosts, and returns how many packets were dropped so
// far. The caller holds f.Mu.
func (f *Faults) apply(changed map[*netlab.Host][]string) int {
	for h := range changed {
		f.drops += h.Heal()
		var all []string
		for _, rules := range f.cuts {
			all = append(all, rules[h]...)
		}
		h.Drop(all...)
	}
	return f.drops
}

// Partition returns the drop rules for a two-way partition between two groups of hosts.
func Partition(a, b []*netlab.Host) map[*netlab.Host][]string {
	rules := map[*netlab.Host][]string{}
	for h, more := range OneWayPartition(a, b) {
		rules[h] = more
	}
	for h, more := range OneWayPartition(b, a) {
		rules[h] = more
	}
	return rules
}

// OneWayPartition returns the drop rules for a one-way partition: the hosts in to drop all packets from others.
func OneWayPartition(to, others []*netlab.Host) map[*netlab.Host][]string {
	var addrs []string
	for _, o := range others {
		addrs = append(addrs, o.Addr.String())
	}
	rules := map[*netlab.Host][]string{}
	for _, h := range to {
		rules[h] = []string{"ip saddr { " + strings.Join(addrs, ", ") + " }"}
	}
	return rules
}

// shuffled returns the hosts of the nodes and those of the clients, each in a new order.
func (f *Faults) shuffled(rng *rand.Rand) (nodes, clients []*netlab.Host) {
	for _, m := range f.tr.Nodes {
		nodes = append(nodes, f.tr.Hosts[m])
	}
	for _, e := range f.tr.clients {
		clients = append(clients, e.host)
	}

	rng.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	rng.Shuffle(len(clients), func(i, j int) { clients[i], clients[j] = clients[j], clients[i] })
	return nodes, clients
}

// halves splits the network into a majority and a minority, each with clients.
func (f *Faults) halves(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n, c := len(nodes)/2, len(clients)/2
	return f.CutOff(Partition(slices.Concat(nodes[:n], clients[:c]), slices.Concat(nodes[n:], clients[c:])), hold)
}

// isolate cuts one node and one client off from all other hosts.
func (f *Faults) isolate(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	return f.CutOff(Partition([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:])), hold)
}

// oneWay drops either all packets to one node, or all packets from it.
func (f *Faults) oneWay(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	others := slices.Concat(nodes[1:], clients)
	if rng.IntN(2) == 0 {
		return f.CutOff(OneWayPartition(nodes[:1], others), hold)
	}
	return f.CutOff(OneWayPartition(others, nodes[:1]), hold)
}

// bridge splits the network into two groups, and one node that reaches both.
func (f *Faults) bridge(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n := (len(nodes) - 1) / 2
	rules := Partition(slices.Concat(nodes[:n], clients[:1]), slices.Concat(nodes[n:len(nodes)-1], clients[1:]))
	return f.CutOff(rules, hold)
}

// streams is like isolate, but drops only TCP, so that gossip over UDP still passes.
func (f *Faults) streams(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := Partition([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:]))
	for _, list := range rules {
		list[0] += " " + AllTCP
	}
	return f.CutOff(rules, hold)
}

// loss makes each host drop 5 % or 20 % of its incoming packets.
func (f *Faults) loss(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := map[*netlab.Host][]string{}
	for _, h := range slices.Concat(nodes, clients) {
		rules[h] = []string{fmt.Sprintf("numgen random mod 100 < %d", []int{5, 20}[rng.IntN(2)])}
	}
	return f.CutOff(rules, hold)
}

// impairLink routes the packets of a random node through a relay. It returns nil if that node already has one.
func (f *Faults) impairLink(rng *rand.Rand, w netlab.Impairment, hold time.Duration) *netlab.RelayStats {
	nodes, _ := f.shuffled(rng)
	h := nodes[0]
	f.Mu.Lock()
	taken := f.links[h]
	f.links[h] = true
	var did *netlab.RelayStats
	var end func()
	if !taken {
		did, end = f.tr.Lab.Relay(h, w)
	}
	f.Mu.Unlock()
	if taken {
		return nil
	}

	time.Sleep(hold) // for which the link is impaired
	f.Mu.Lock()
	defer f.Mu.Unlock()
	end()
	delete(f.links, h)
	return did
}

// unreliableLink delays packets so that they overtake each other, repeats some and loses some.
func (f *Faults) unreliableLink(rng *rand.Rand, hold time.Duration) bool {
	did := f.impairLink(rng, netlab.Impairment{
		Delay: time.Duration(rng.IntN(20)) * time.Millisecond, Jitter: 30 * time.Millisecond, Duplicate: 0.05,
		Loss: 0.02,
	}, hold)
	return did != nil && did.Overtaken.Load() > 0 && did.Duplicated.Load() > 0 && did.Lost.Load() > 0
}

// slowLink limits the link of one node to one megabit a second.
func (f *Faults) slowLink(rng *rand.Rand, hold time.Duration) bool {
	did := f.impairLink(rng, netlab.Impairment{Rate: 125_000}, hold)
	return did != nil && did.Delayed.Load() > 100
}

// LagAfterStart is how far a node's time may lag just after a start. The node continues from the last time on its disk
// until its peers confirm the clock.
const LagAfterStart = 2 * time.Minute

// ClockShifts are the offsets by which the clock fault steps a wall clock.
var ClockShifts = []time.Duration{
	-30 * time.Second, 30 * time.Second, time.Hour, -time.Hour, 2 * time.Hour, 30 * 24 * time.Hour,
	-30 * 24 * time.Hour, 3 * time.Second,
}

// clock steps the wall clock of a node and, later, back; sometimes the node is started in between.
func (f *Faults) clock(rng *rand.Rand, hold time.Duration) bool {
	// The guarantees assume that most clocks are right; see docs/guarantees.md.
	f.Mu.Lock()
	few := f.wrongClocks < (len(f.tr.Nodes)-1)/2
	if few {
		f.wrongClocks++
	}
	f.Mu.Unlock()
	if !few {
		return false
	}
	defer func() {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		f.wrongClocks--
	}()

	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	shift := ClockShifts[rng.IntN(len(ClockShifts))]
	f.tr.Fault(m, "clock="+shift.String())
	time.Sleep(hold / 2) // with a wrong clock
	stepped := f.clockIsOffBy(m, shift)
	// With a clock further back, the node's certificate would not be valid yet, and it would not start.
	if rng.IntN(3) == 0 && shift > -30*time.Minute {
		f.Crash(m)
		f.Restart(m)
	}
	time.Sleep(hold / 2) // still with a wrong clock, perhaps after a start with it
	f.tr.Fault(m, "")
	return stepped
}

// clockIsOffBy reports whether the wall clock of a node is off by shift.
func (f *Faults) clockIsOffBy(m *harness.Member, shift time.Duration) bool {
	st, err := f.Status(m)
	return err == nil && (time.Until(st.GetNow().AsTime())-shift).Abs() < time.Second
}

// Status returns the status of a node. It gives up after three seconds.
func (f *Faults) Status(m *harness.Member) (*revokdv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), 3*time.Second)
	defer cancel()
	st, err := m.API.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		return nil, err
	}
	return st.Msg, nil
}

// disk makes the files of a node fail, until it is started again on a good disk.
func (f *Faults) disk(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.tr.Fault(m, "disk="+[]string{"ENOSPC", "EIO-write", "EIO-fsync"}[rng.IntN(3)])
	failed := false
	// The fault lasts for all of hold, even if a write hits it earlier.
	for end := time.Now().Add(hold); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // between polls
		if st, err := f.Status(m); err == nil && st.GetJournal().GetError() != "" {
			failed = true
		}
	}

	f.Crash(m)
	f.tr.Fault(m, "")
	f.Restart(m)
	return failed
}

// reserveForDataLoss reserves a node whose data may be destroyed, or returns nil. Only one node may lose its data until
// the cluster has settled again, because two could hold the only copies of an acknowledged record.
func (f *Faults) reserveForDataLoss(rng *rand.Rand) *harness.Member {
	f.Mu.Lock()
	lossy := f.DataLost
	f.DataLost = true
	f.Mu.Unlock()
	if lossy {
		return nil
	}
	return f.reserve(rng)
}

// wipe restarts a node without its journal.
func (f *Faults) wipe(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserveForDataLoss(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	f.Crash(m)
	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	time.Sleep(rand.N(hold)) // for which it is down
	f.Restart(m)
	return true
}

// damage flips a bit in the journal of a node. The node must either lose nothing or refuse to start. If it refuses, the
// journal is deleted, as the manual advises.
func (f *Faults) damage(rng *rand.Rand, hold time.Duration) bool {
	m := f.reserveForDataLoss(rng)
	if m == nil {
		return false
	}
	defer f.release(m)
	f.Crash(m)

	// Flip a bit in the first half of the largest file.
	files, err := filepath.Glob(f.tr.Path(m.Name + "/journal/*"))
	if err != nil || len(files) == 0 {
		f.tr.T.Errorf("%s has no journal: %v", m.Name, err)
	}
	largest, size := "", int64(0)
	for _, name := range files {
		if st, err := os.Stat(name); err == nil && st.Mode().IsRegular() && st.Size() > size {
			largest, size = name, st.Size()
		}
	}
	b, err := os.ReadFile(largest)
	if err != nil {
		f.tr.T.Error(err)
		return false
	}
	b[rng.IntN(len(b)/2+1)] ^= 1 << rng.IntN(8)
	if err := os.WriteFile(largest, b, 0o600); err != nil {
		f.tr.T.Error(err)
	}

	ctx, cancel := context.WithTimeout(f.tr.T.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, f.tr.AgentConfig(m, true))
	if err == nil { // the bit was not in use
		f.tr.T.Cleanup(p.Kill)
		m.Proc = p
		return false
	}
	if !strings.Contains(err.Error(), "damage") && !strings.Contains(err.Error(), "corrupt") {
		f.tr.T.Errorf("start of %s with a flipped bit in %s: %v, want an error that names the damage",
			m.Name, filepath.Base(largest), err)
	}

	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	f.Restart(m)
	return true
}

// rolling stops and starts all nodes in turn, as an upgrade does.
func (f *Faults) rolling(rng *rand.Rand, _ time.Duration) bool {
	for left := slices.Clone(f.tr.Nodes); len(left) > 0; {
		m := f.reserveAmong(rng, left)
		if m == nil {
			time.Sleep(50 * time.Millisecond) // other faults end, and give back what they have taken
			continue
		}
		f.terminate(m)
		f.Restart(m)
		f.release(m)
		left = slices.DeleteFunc(left, func(o *harness.Member) bool { return o == m })
	}
	return true
}

// reload makes a node load a new certificate. In a network with a cluster secret, it changes the secret.
func (f *Faults) reload(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	before := f.Certificate(m)
	if err := f.tr.runOn(f.tr.Hosts[m], "ca", "issue", "node", m.Name, "--host", f.tr.Hosts[m].Addr.String(),
		"--ca", f.tr.Path("ca"), "--out", f.tr.Path("tls"), "--force"); err != nil {
		f.tr.T.Error(err)
		return false
	}
	if err := m.Proc.Signal(syscall.SIGHUP); err != nil {
		f.tr.T.Error(err)
	}

	return wait.Poll(5*time.Second, 50*time.Millisecond, func() error {
		if after := f.Certificate(m); before != "" && after != "" && after != before {
			return nil
		}
		return errors.New("the node presents no new certificate")
	}) == nil
}

// Certificate returns the serial number of the certificate that a node presents, or "" if the node is unreachable.
func (f *Faults) Certificate(m *harness.Member) string {
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), time.Second)
	defer cancel()
	h := f.tr.Hosts[m]
	conn, err := h.Dial(ctx, "tcp", h.At(7950))
	if err != nil {
		return ""
	}
	defer conn.Close()
	session := tls.Client(conn, f.tr.Config(h, "reload", replica.Full).TLS)
	if err := session.HandshakeContext(ctx); err != nil {
		return ""
	}
	return session.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// gossipKey installs a second gossip key and makes all nodes use it. A step that does not reach all nodes is undone. In
// a network with a cluster secret, it changes the secret.
func (f *Faults) gossipKey(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	// change returns the key ids of m, and whether the request has succeeded on all nodes.
	change := func(req *revokdv1.GossipKeysRequest) (ids []string, all bool) {
		ctx, cancel := context.WithTimeout(f.tr.T.Context(), 5*time.Second)
		defer cancel()
		res, err := m.Admin.GossipKeys(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, false
		}

		all = true
		for _, n := range res.Msg.GetNodes() {
			if n.GetError() != "" {
				all = false
			}
			if n.GetNode() == m.Name {
				ids = n.GetIds()
			}
		}
		return ids, all && len(res.Msg.GetNodes()) == len(f.tr.Nodes)
	}

	// Install a key, unless an earlier round has done so.
	before, all := change(&revokdv1.GossipKeysRequest{})
	if !all || len(before) != 1 {
		return false
	}
	now, all := change(&revokdv1.GossipKeysRequest{
		Change: &revokdv1.GossipKeysRequest_Install{
			Install: base64.StdEncoding.EncodeToString(harness.RandomBytes(32)),
		},
	})
	added := slices.DeleteFunc(slices.Clone(now), func(id string) bool { return id == before[0] })
	if len(added) != 1 {
		return false
	}
	if !all {
		for _, n := range f.tr.Nodes { // one by one: a cluster-wide removal is refused while a node is down
			ctx, cancel := context.WithTimeout(f.tr.T.Context(), 5*time.Second)
			remove := &revokdv1.GossipKeysRequest{
				Change: &revokdv1.GossipKeysRequest_Remove{Remove: added[0]}, Local: true,
			}
			_, _ = n.Admin.GossipKeys(ctx, connect.NewRequest(remove)) // the node may be down, or lack the key
			cancel()
		}
		return false
	}

	_, used := change(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Use{Use: added[0]}})
	if !used {
		change(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Use{Use: before[0]}})
		return false
	}
	return true // both stay: the old one is in the files that the nodes are started with
}

// stalledConn is a connection whose reads block while stop is set.
type stalledConn struct {
	net.Conn
	stop *atomic.Bool
}

func (s stalledConn) Read(b []byte) (int, error) {
	for s.stop.Load() {
		time.Sleep(10 * time.Millisecond) // it does not read
	}
	return s.Conn.Read(b)
}

// slowSubscriber opens a replica that stops reading once it has caught up.
func (f *Faults) slowSubscriber(rng *rand.Rand, hold time.Duration) bool {
	e := f.tr.clients[rng.IntN(len(f.tr.clients))]
	cfg := f.tr.Config(e.host, "slow", replica.Full)
	var stop atomic.Bool
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		return stalledConn{c, &stop}, err
	}

	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()
	c, err := replica.Open(ctx, cfg)
	if err != nil {
		return false
	}

	ready := c.Ready(ctx)
	stop.Store(true)
	<-ctx.Done()
	stop.Store(false)
	return errors.Join(ready, c.Close()) == nil
}

// flood opens connections to all ports of a node and sends noise or nothing.
func (f *Faults) flood(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()

	var opened atomic.Int64
	var running sync.WaitGroup
	for i := range 20 {
		running.Go(func() {
			for ctx.Err() == nil {
				conn, err := clients[0].Dial(ctx, "tcp", nodes[0].At([]uint16{7950, 7956}[i%2]))
				if err != nil {
					continue
				}
				opened.Add(1)
				if i < 10 {
					SendNoise(conn)
				} else {
					<-ctx.Done() // it says nothing
					_ = conn.Close()
				}
			}
		})
	}
	running.Wait()
	return opened.Load() > 100
}

// logouts revokes twenty thousand tokens of one account.
func (f *Faults) logouts(rng *rand.Rand, hold time.Duration) bool {
	m := f.tr.Nodes[rng.IntN(len(f.tr.Nodes))]
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), max(hold, 5*time.Second))
	defer cancel()

	s := m.API.RevokeStream(ctx)
	run := rng.Uint64()
	go func() {
		defer func() { _ = s.CloseRequest() }() // Receive says what was wrong
		for i := range 20 {
			req := &revokdv1.RevokeStreamRequest{}
			if i == 0 {
				req.Options = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL}
			}
			for k := range 1000 {
				id := fmt.Sprint("logout-", run, "-", i*1000+k)
				match := &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "sub": "victim", "jti": id}}
				req.Items = append(req.Items, &revokdv1.RevokeRequest{
					ExpiresAt: harness.InAnHour(), Target: &revokdv1.RevokeRequest_Match{Match: match},
				})
			}
			if s.Send(req) != nil {
				return
			}
		}
	}()

	for acked := int64(0); ; {
		res, err := s.Receive()
		if err != nil {
			_ = s.CloseResponse() // it has ended
			return acked > 1000
		}
		acked = res.GetAcknowledged()
	}
}

// reconnects opens thirty replicas at once, and closes each when it has caught up.
func (f *Faults) reconnects(rng *rand.Rand, hold time.Duration) bool {
	e := f.tr.clients[rng.IntN(len(f.tr.clients))]
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), hold)
	defer cancel()

	var came atomic.Int64
	var running sync.WaitGroup
	for i := range 30 {
		running.Go(func() {
			c, err := replica.Open(ctx, f.tr.Config(e.host, fmt.Sprint("crowd-", i), replica.Full))
			if err != nil {
				return
			}
			if c.Ready(ctx) == nil {
				came.Add(1)
			}
			if err := c.Close(); err != nil {
				f.tr.T.Error(err)
			}
		})
	}
	running.Wait()
	return came.Load() > 0
}

// Round runs the faults with these indexes in [Deck] concurrently. Each begins at a random time in the first half of
// the round. The log shows those without effect in parentheses.
func (f *Faults) Round(rng *rand.Rand, cards []int, lasts time.Duration) {
	var running sync.WaitGroup
	var mu sync.Mutex
	var words []string
	for _, c := range cards {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		begins := time.Duration(rng.Int64N(int64(lasts / 2)))
		hold := time.Second + time.Duration(rng.Int64N(int64(lasts-begins-time.Second)))
		running.Go(func() {
			time.Sleep(begins) // its place in the round
			effective := Deck[c].fault(f, own, hold)
			mu.Lock()
			defer mu.Unlock()
			word := Deck[c].Name
			if effective {
				f.tr.Judge.Fault(word)
			} else {
				word = "(" + word + ")"
			}
			words = append(words, word)
		})
	}

	running.Wait()
	f.tr.T.Logf("%s: %s", f.tr.Judge.Now().Round(time.Second), strings.Join(words, ", "))
}

// FormatCounts formats counts, sorted by name.
func FormatCounts(counts map[string]int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "%s %d, ", name, counts[name])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// AwaitFootprint waits until the nodes have about as many goroutines and open files as in base. It compares totals,
// because clients and streams may have moved between nodes, and it allows for new journal files.
func (tr *Trial) AwaitFootprint(base Footprint) {
	tr.T.Helper()
	tr.Until("the nodes use as much as at the beginning", func() error {
		if u := tr.TotalFootprint(); u.Goroutines > base.Goroutines*21/20+30 || u.Files > base.Files+150 {
			return fmt.Errorf("%d goroutines, %d at the beginning; %d open files, %d at the beginning",
				u.Goroutines, base.Goroutines, u.Files, base.Files)
		}
		return nil
	})
}

// CheckMemory fails the test if a node uses more memory than [MemoryLimit] allows.
func (tr *Trial) CheckMemory(m *harness.Member, u Footprint) {
	tr.T.Helper()
	if limit := MemoryLimit(u.Records, 100*128<<10); u.RSS > limit {
		tr.T.Errorf("%s uses %d bytes for %d records, want at most %d", m.Name, u.RSS, u.Records, limit)
	}
}

// MemoryLimit returns the bytes that a node may use according to docs/operations/sizing.md. It adds up 60 bytes per
// record, doubled while the table grows, 64 MiB for requests, the given bytes for connections, and the program itself.
// Another 50 % is for uncollected garbage.
func MemoryLimit(records, connections int64) int64 {
	const program = 64 << 20
	return 3 * (2*60*records + 64<<20 + connections + program) / 2
}
