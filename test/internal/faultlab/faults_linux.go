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
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// fault is something that goes wrong for a while. It returns whether it has really taken effect, when it is over.
type fault func(f *Faults, rng *rand.Rand, hold time.Duration) (effective bool)

// Deck is what the faults of the rounds are drawn from, as often as they stand in it. The part of a name behind a slash tells kinds of one fault apart.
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
	{"weather", (*Faults).badWeather, 2},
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

// Faults is what goes wrong in a trial. Its methods run at the same time.
type Faults struct {
	tr   *Trial
	Next string // the program of a later version

	Mu    sync.Mutex // guards what follows
	busy  map[*harness.Member]bool
	links map[*netlab.Host]bool // with a relay
	cuts  map[int]map[*netlab.Host][]string
	cut   int
	drops int  // packets, of rules that were replaced
	Lossy bool // a directory was lost, and not everything has settled since
	wrong int  // clocks
}

func (f *Faults) Init(tr *Trial) {
	*f = Faults{tr: tr, busy: map[*harness.Member]bool{}, links: map[*netlab.Host]bool{}, cuts: map[int]map[*netlab.Host][]string{}}
	for _, h := range tr.Lab.Hosts {
		h.Drop()
	}
}

// take picks a node whose process nothing else is done to, or nil. Give it back.
func (f *Faults) take(rng *rand.Rand) *harness.Member { return f.takeOf(rng, f.tr.Nodes) }

// takeOf is take among some of the nodes.
func (f *Faults) takeOf(rng *rand.Rand, nodes []*harness.Member) *harness.Member {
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

func (f *Faults) give(m *harness.Member) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.busy, m)
}

// Killed ends a process as kill -9 does.
func (f *Faults) Killed(m *harness.Member) {
	f.tr.Starts[m].Add(1)
	m.Proc.Kill()
	f.tr.Starts[m].Add(1)
}

// stopped ends a process in an orderly way.
func (f *Faults) stopped(m *harness.Member) {
	f.tr.Starts[m].Add(1)
	err := m.Proc.Signal(syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), harness.Patience)
	code, waited := m.Proc.Wait(ctx)
	cancel()
	if err := errors.Join(err, waited); err != nil || code != 0 {
		f.tr.T.Errorf("%s: SIGTERM: exit code %d, %v\n%s", m.Name, code, err, harness.Tail(m.Proc.Stderr()))
		m.Proc.Kill()
	}
	f.tr.Starts[m].Add(1)
}

// Started starts a node that has ended, and fails the test if it does not listen again.
func (f *Faults) Started(m *harness.Member) { f.tr.Begin(m, true) }

func (f *Faults) kill(rng *rand.Rand, hold time.Duration) bool {
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	f.Killed(m)
	dead := m.Proc.ExitCode() == -1
	time.Sleep(rand.N(hold)) // for which it is down
	f.Started(m)
	return dead
}

// killAll is a power cut of the whole cluster.
func (f *Faults) killAll(rng *rand.Rand, hold time.Duration) bool {
	var all []*harness.Member
	for m := f.take(rng); m != nil; m = f.take(rng) {
		all = append(all, m)
	}
	if len(all) < len(f.tr.Nodes) {
		for _, m := range all {
			f.give(m)
		}
		return false
	}
	for _, m := range all {
		f.Killed(m)
	}
	dead := !slices.ContainsFunc(all, func(m *harness.Member) bool { return m.Proc.ExitCode() != -1 })
	time.Sleep(rand.N(min(hold, time.Second))) // for which the power is off
	var starting sync.WaitGroup
	for _, m := range all {
		starting.Go(func() {
			f.Started(m)
			f.give(m)
		})
	}
	starting.Wait()
	return dead
}

func (f *Faults) pause(rng *rand.Rand, hold time.Duration) bool {
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	if m.Proc.Signal(syscall.SIGSTOP) != nil {
		return false
	}
	time.Sleep(hold) // for which it stands still
	stopped := harness.IsStopped(m.Proc.Pid())
	return m.Proc.Signal(syscall.SIGCONT) == nil && stopped
}

// CutOff makes hosts drop packets from others for a while, beside what other faults have them drop.
func (f *Faults) CutOff(rules map[*netlab.Host][]string, hold time.Duration) bool {
	f.Mu.Lock()
	f.cut++
	id := f.cut
	f.cuts[id] = rules
	before := f.apply(rules)
	f.Mu.Unlock()
	time.Sleep(hold) // for which the link is broken
	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.cuts, id)
	return f.apply(rules) > before
}

// apply makes the hosts drop what all faults together want, and returns how many packets were dropped so far.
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

// Apart makes two groups of hosts not hear each other.
func Apart(a, b []*netlab.Host) map[*netlab.Host][]string {
	rules := map[*netlab.Host][]string{}
	for h, more := range Deaf(a, b) {
		rules[h] = more
	}
	for h, more := range Deaf(b, a) {
		rules[h] = more
	}
	return rules
}

// Deaf makes hosts not hear others, who hear them.
func Deaf(to, others []*netlab.Host) map[*netlab.Host][]string {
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

// halves: a majority and a minority, each with clients.
func (f *Faults) halves(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n, c := len(nodes)/2, len(clients)/2
	return f.CutOff(Apart(slices.Concat(nodes[:n], clients[:c]), slices.Concat(nodes[n:], clients[c:])), hold)
}

// isolate: one node and a client have only each other.
func (f *Faults) isolate(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	return f.CutOff(Apart([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:])), hold)
}

// oneWay: a node hears nobody and is heard by everybody, or the other way round.
func (f *Faults) oneWay(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	others := slices.Concat(nodes[1:], clients)
	if rng.IntN(2) == 0 {
		return f.CutOff(Deaf(nodes[:1], others), hold)
	}
	return f.CutOff(Deaf(others, nodes[:1]), hold)
}

// bridge: two groups that see only one node in common.
func (f *Faults) bridge(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	n := (len(nodes) - 1) / 2
	return f.CutOff(Apart(slices.Concat(nodes[:n], clients[:1]), slices.Concat(nodes[n:len(nodes)-1], clients[1:])), hold)
}

// streams: a node and a client have only each other, and gossip.
func (f *Faults) streams(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := Apart([]*netlab.Host{nodes[0], clients[0]}, slices.Concat(nodes[1:], clients[1:]))
	for _, list := range rules {
		list[0] += " " + AllTCP
	}
	return f.CutOff(rules, hold)
}

func (f *Faults) loss(rng *rand.Rand, hold time.Duration) bool {
	nodes, clients := f.shuffled(rng)
	rules := map[*netlab.Host][]string{}
	for _, h := range slices.Concat(nodes, clients) {
		rules[h] = []string{fmt.Sprintf("numgen random mod 100 < %d", []int{5, 20}[rng.IntN(2)])}
	}
	return f.CutOff(rules, hold)
}

// over has packets of one host go through a relay.
func (f *Faults) over(rng *rand.Rand, w netlab.Impairment, hold time.Duration) *netlab.RelayStats {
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
	time.Sleep(hold) // for which the weather lasts
	f.Mu.Lock()
	defer f.Mu.Unlock()
	end()
	delete(f.links, h)
	return did
}

// badWeather delays packets so that they overtake each other, repeats some and loses some.
func (f *Faults) badWeather(rng *rand.Rand, hold time.Duration) bool {
	did := f.over(rng, netlab.Impairment{Delay: time.Duration(rng.IntN(20)) * time.Millisecond, Jitter: 30 * time.Millisecond, Duplicate: 0.05, Loss: 0.02}, hold)
	return did != nil && did.Overtaken.Load() > 0 && did.Duplicated.Load() > 0 && did.Lost.Load() > 0
}

// slowLink has a megabit a second.
func (f *Faults) slowLink(rng *rand.Rand, hold time.Duration) bool {
	did := f.over(rng, netlab.Impairment{Rate: 125_000}, hold)
	return did != nil && did.Delayed.Load() > 100
}

// AfterStart is how far a node's time may be behind when it has just started: it goes on from the last one on disk until others confirm the clock.
const AfterStart = 2 * time.Minute

// Shifts of a clock, as the control file takes them.
var Shifts = []time.Duration{-30 * time.Second, 30 * time.Second, time.Hour, -time.Hour, 2 * time.Hour, 30 * 24 * time.Hour, -30 * 24 * time.Hour, 3 * time.Second}

// clock steps the wall clock of a node and, later, back; sometimes the node is started in between.
func (f *Faults) clock(rng *rand.Rand, hold time.Duration) bool {
	// Most clocks are right, or nobody can know the time: docs/guarantees.md.
	f.Mu.Lock()
	few := f.wrong < (len(f.tr.Nodes)-1)/2
	if few {
		f.wrong++
	}
	f.Mu.Unlock()
	if !few {
		return false
	}
	defer func() {
		f.Mu.Lock()
		defer f.Mu.Unlock()
		f.wrong--
	}()
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	shift := Shifts[rng.IntN(len(Shifts))]
	f.tr.Fault(m, "clock="+shift.String())
	time.Sleep(hold / 2) // with a wrong clock
	stepped := f.shows(m, shift)
	if rng.IntN(3) == 0 && shift > -30*time.Minute { // before that its certificate is not valid yet, and it does not start
		f.Killed(m)
		f.Started(m)
	}
	time.Sleep(hold / 2) // still with a wrong clock, perhaps after a start with it
	f.tr.Fault(m, "")
	return stepped
}

// shows reports whether the wall clock of a node is off by that much.
func (f *Faults) shows(m *harness.Member, shift time.Duration) bool {
	st, err := f.Status(m)
	return err == nil && (time.Until(st.GetNow().AsTime())-shift).Abs() < time.Second
}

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
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	f.tr.Fault(m, "disk="+[]string{"ENOSPC", "EIO-write", "EIO-fsync"}[rng.IntN(3)])
	failed := false
	for end := time.Now().Add(hold); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // its writers have to notice
		if st, err := f.Status(m); err == nil && st.GetJournal().GetError() != "" {
			failed = true
		}
	}
	f.Killed(m)
	f.tr.Fault(m, "")
	f.Started(m)
	return failed
}

// lose takes a node whose directory may be lost: only one between two times that all is whole, or more is lost than can be.
func (f *Faults) lose(rng *rand.Rand) *harness.Member {
	f.Mu.Lock()
	lossy := f.Lossy
	f.Lossy = true
	f.Mu.Unlock()
	if lossy {
		return nil
	}
	return f.take(rng)
}

// wipe takes the directory of a node away.
func (f *Faults) wipe(rng *rand.Rand, hold time.Duration) bool {
	m := f.lose(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	f.Killed(m)
	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	time.Sleep(rand.N(hold)) // for which it is down
	f.Started(m)
	return true
}

// damage flips a bit in the journal of a node. It must notice: either nothing is lost or it does not start, and then the directory is taken away as the manual says.
func (f *Faults) damage(rng *rand.Rand, hold time.Duration) bool {
	m := f.lose(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	f.Killed(m)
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
	p, err := agentproc.Start(ctx, agentproc.Config{Args: f.tr.Flags(m), Env: append([]string{"HOME=" + f.tr.Home, "PATH=" + os.Getenv("PATH")}, f.tr.Env(m)...), Dir: f.tr.Home, HTTP: m.HTTP, Unready: true})
	if err == nil { // what was hit held nothing
		f.tr.T.Cleanup(p.Kill)
		m.Proc = p
		return false
	}
	if !strings.Contains(err.Error(), "damage") && !strings.Contains(err.Error(), "corrupt") {
		f.tr.T.Errorf("%s: a flipped bit in %s: %v", m.Name, filepath.Base(largest), err)
	}
	if err := os.RemoveAll(f.tr.Path(m.Name + "/journal")); err != nil {
		f.tr.T.Error(err)
	}
	f.Started(m)
	return true
}

// rolling stops and starts all nodes in turn, as an upgrade does.
func (f *Faults) rolling(rng *rand.Rand, _ time.Duration) bool {
	for left := slices.Clone(f.tr.Nodes); len(left) > 0; {
		m := f.takeOf(rng, left)
		if m == nil {
			time.Sleep(50 * time.Millisecond) // other faults end, and give back what they have taken
			continue
		}
		f.stopped(m)
		f.Started(m)
		f.give(m)
		left = slices.DeleteFunc(left, func(o *harness.Member) bool { return o == m })
	}
	return true
}

// reload has a node take a new certificate.
func (f *Faults) reload(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
	before := f.Certificate(m)
	if err := f.tr.namespaced(f.tr.Hosts[m], "ca", "issue", "node", m.Name, "--host", f.tr.Hosts[m].Addr.String(), "--ca", f.tr.Path("ca"), "--out", f.tr.Path("tls"), "--force"); err != nil {
		f.tr.T.Error(err)
		return false
	}
	if err := m.Proc.Signal(syscall.SIGHUP); err != nil {
		f.tr.T.Error(err)
	}
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) { // until it shows it
		if after := f.Certificate(m); before != "" && after != "" && after != before {
			return true
		}
	}
	return false
}

// Certificate is the number of the one that a node shows, empty if nobody can be reached there now.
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

// gossipKey puts another key into use on all nodes; the old one stays. What does not reach all nodes because they are away is taken back.
func (f *Faults) gossipKey(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.take(rng)
	if m == nil {
		return false
	}
	defer f.give(m)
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
	before, all := change(&revokdv1.GossipKeysRequest{})
	if !all || len(before) != 1 {
		return false
	}
	now, all := change(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Install{Install: base64.StdEncoding.EncodeToString(harness.RandomBytes(32))}})
	added := slices.DeleteFunc(slices.Clone(now), func(id string) bool { return id == before[0] })
	if len(added) != 1 {
		return false
	}
	if !all {
		for _, n := range f.tr.Nodes { // each by itself: while one is away it is refused for all
			ctx, cancel := context.WithTimeout(f.tr.T.Context(), 5*time.Second)
			_, _ = n.Admin.GossipKeys(ctx, connect.NewRequest(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Remove{Remove: added[0]}, Local: true})) // it may be away, or not have it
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

// stalled is a connection that reads nothing any more once it is told to.
type stalled struct {
	net.Conn
	stop *atomic.Bool
}

func (s stalled) Read(b []byte) (int, error) {
	for s.stop.Load() {
		time.Sleep(10 * time.Millisecond) // it does not read
	}
	return s.Conn.Read(b)
}

// slowSubscriber is a replica that takes nothing any more while there is much to send.
func (f *Faults) slowSubscriber(rng *rand.Rand, hold time.Duration) bool {
	e := f.tr.clients[rng.IntN(len(f.tr.clients))]
	cfg := f.tr.Config(e.host, "slow", replica.Full)
	var stop atomic.Bool
	dial := cfg.Dial
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		c, err := dial(ctx, network, addr)
		return stalled{c, &stop}, err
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
				req.Items = append(req.Items, &revokdv1.RevokeRequest{ExpiresAt: harness.InAnHour(), Target: &revokdv1.RevokeRequest_Match{
					Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "sub": "victim", "jti": fmt.Sprint("logout-", run, "-", i*1000+k)}},
				}})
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

// reconnects has thirty replicas come and go at once.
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

// Round lets faults happen for so long, half of them at the same time as others.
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

// FormatCounts lists counts in order.
func FormatCounts(counts map[string]int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "%s %d, ", name, counts[name])
	}
	return strings.TrimSuffix(b.String(), ", ")
}

// Back waits until the nodes together have as many goroutines as at the beginning, and as many open files but for those that their journals have made since: clients and streams
// may be at other nodes than then.
func (tr *Trial) Back(base Footprint) {
	tr.T.Helper()
	tr.Until("the nodes use as much as at the beginning", func() error {
		if u := tr.Footprints(); u.Goroutines > base.Goroutines*21/20+30 || u.Files > base.Files+150 {
			return fmt.Errorf("%d goroutines, %d at the beginning; %d open files, %d at the beginning", u.Goroutines, base.Goroutines, u.Files, base.Files)
		}
		return nil
	})
}

// Within fails if a node uses more memory than the manual says.
func (tr *Trial) Within(m *harness.Member, u Footprint) {
	tr.T.Helper()
	if limit := MemoryLimit(u.Records, 100*128<<10); u.RSS > limit {
		tr.T.Errorf("%s uses %d bytes for %d records, limit %d", m.Name, u.RSS, u.Records, limit)
	}
}

// MemoryLimit is what a node may use (docs/operations/sizing.md): 60 bytes for each record, twice that for a part of the table while it grows, 64 MiB for requests, so much for
// connections, and the program; and half as much again, which the garbage collector may leave.
func MemoryLimit(records, connections int64) int64 {
	const program = 64 << 20
	return 3 * (2*60*records + 64<<20 + connections + program) / 2
}
