package replication

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// traceCluster is the host of the replicas in [TestMessagesMatchRecordedTraces]: their clock, network and disks.
type traceCluster struct {
	t   *testing.T
	now Now
	out bytes.Buffer

	gossip, antiEntropy bool
	voters              []string

	nodes    []*traceNode
	links    []*traceLink
	sessions PeerID
}

type traceNode struct {
	name    string
	replica *Replica // nil while the node is stopped
	runs    uint64
	tickAt  time.Duration
	last    Dot    // dot of this run's last write
	dirty   uint64 // sequence number of the last journal write that awaits an fsync; 0: none
	syncing bool   // an fsync is in progress

	// The disk.
	store   *mapStore
	origins []Origin
	vector  []VectorEntry
}

// traceLink is one direction of a session.
type traceLink struct {
	session  PeerID
	from, to *traceNode
	lossy    bool
}

// originID encodes the node's name and run number in an origin id, so that originName can print them.
func (n *traceNode) originID() OriginID { return MakeOrigin(uint64(n.name[0])<<16|n.runs<<8, Urgent) }

func originName(id OriginID) string { return fmt.Sprintf("%c%d", byte(id>>16), byte(id>>8)) }

func (c *traceCluster) printf(format string, args ...any) {
	fmt.Fprintf(&c.out, "  "+format+"\n", args...)
}

func (c *traceCluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("%v, after:\n%s", err, &c.out)
	}
}

func (c *traceCluster) node(name string) *traceNode { return c.nodes[slices.Index(c.voters, name)] }

func (c *traceCluster) start(n *traceNode) {
	n.runs++
	cfg := testConfig(n.name)
	cfg.Boot = n.runs
	if c.gossip {
		cfg.Signer = signingKey(n.name).Public().(ed25519.PublicKey)
	}
	if c.antiEntropy {
		cfg.AuditEvery = time.Minute
	}

	r, err := New(cfg, n.store, n.origins, n.vector)
	c.must(err)
	for _, o := range n.origins {
		r.Seen(o.Index, cfg.Deadline(nil))
	}
	index, err := r.NewOrigin(n.originID())
	c.must(err)
	n.replica, n.last, n.dirty = r, MakeDot(index, 0), 0

	c.step(n, SetVoters{Voters: Voters{Number: 1, Hash: 1, Names: c.voters}, Self: true})
	c.step(n, SetMembers{len(c.voters)})
	for _, peer := range c.nodes {
		if peer != n && peer.replica != nil {
			c.sessions++
			c.links = append(c.links, &traceLink{c.sessions, peer, n, false}, &traceLink{c.sessions, n, peer, false})
			c.step(n, Connected{Peer: c.sessions, Name: peer.name})
			c.step(peer, Connected{Peer: c.sessions, Name: n.name})
		}
	}
}

func (c *traceCluster) stop(n *traceNode) {
	n.origins, n.vector, n.replica = n.replica.Origins(), n.replica.Vector(), nil
	for _, l := range c.links {
		if l.from == n {
			c.step(l.to, Disconnected{l.session})
		}
	}
	c.links = slices.DeleteFunc(c.links, func(l *traceLink) bool { return l.from == n || l.to == n })
}

func (c *traceCluster) write(n *traceNode, r Record) {
	n.last++
	_, err := n.store.Merge(&r, n.last, c.now, true)
	c.must(err)

	n.syncing = true // the messages leave while the disk works
	c.step(n, Written{Index: n.last.Index(), First: n.last.Number(), Records: []Record{r}, Wait: WaitMajority})
	c.deliver()

	n.syncing = false
	c.step(n, Await{Dot: n.last, For: WaitSelf})
	c.deliver()
	c.printf("%s: confirmed by %v", n.name, n.replica.Confirmed(n.last.Index(), n.last.Number()))
}

func (c *traceCluster) run(d time.Duration) {
	for range d / time.Millisecond {
		c.now = Now{Mono: c.now.Mono + time.Millisecond, Wall: c.now.Wall + 1, Guarded: c.now.Guarded + 1}
		for _, n := range c.nodes {
			if n.replica != nil && n.tickAt <= c.now.Mono {
				c.step(n, Tick{})
			}
		}
		c.deliver()
	}
}

// step passes an event to a replica, and does what the replica asks for.
func (c *traceCluster) step(n *traceNode, e Event) {
	out := n.replica.Step(c.now, e)
	n.tickAt = n.replica.Deadline()
	for _, closing := range out.Close {
		c.must(closing.Err)
	}
	for _, w := range out.Journal {
		n.dirty = w.Token
	}
	for _, d := range out.Gossip {
		c.broadcast(n, d)
	}
	if token := n.dirty; out.Sync && token > 0 && !n.syncing {
		n.dirty = 0
		c.printf("%s: fsync", n.name)
		c.step(n, Journaled{token})
	}
}

func (c *traceCluster) broadcast(from *traceNode, d *Datagram) {
	c.printf("%s -> *  datagram %s:%d %v",
		from.name, originName(d.origin), d.firstSeq, recordNames(d.records, RecordSize))
	for _, to := range c.nodes {
		parsed, err := ParseDatagram(d.Sign(signingKey(from.name)))
		c.must(err)
		if to != from && to.replica != nil && parsed.Verify(to.replica.Signer(parsed)) {
			c.step(to, Gossiped{parsed})
		}
	}
}

// deliver passes messages until no replica has one left.
func (c *traceCluster) deliver() {
	for busy := true; busy; {
		busy = false
		for _, l := range c.links {
			if message := l.from.replica.Fill(c.now, l.session, nil); len(message) > 0 {
				busy = true
				c.send(l, message)
			}
		}
	}
}

func (c *traceCluster) send(l *traceLink, message []byte) {
	var frames []string
	in := reader{b: message}
	for t, f, ok := in.next(); ok; t, f, ok = in.next() {
		if s := l.from.describe(t, &f); s != "" {
			frames = append(frames, s)
		}
	}

	fate := ""
	if l.lossy {
		fate = "  LOST"
	}
	if len(frames) > 0 {
		c.printf("%s -> %s  %s%s", l.from.name, l.to.name, strings.Join(frames, ", "), fate)
	}
	if !l.lossy {
		c.step(l.to, Received{l.session, message})
	}
}
