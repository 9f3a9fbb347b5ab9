package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

func TestMain(m *testing.M) {
	// The tests on real sockets mostly wait for memberlist's timers, so more may run at once than there are cores.
	// This only changes the default. Fuzzing keeps its own, because -parallel is its number of workers.
	if !slices.ContainsFunc(os.Args, func(arg string) bool { return strings.HasPrefix(arg, "-test.fuzz") }) {
		if err := flag.Set("test.parallel", "8"); err != nil {
			panic(err)
		}
	}
	debug.SetGCPercent(400) // the simulations make much garbage on a small heap
	m.Run()
}

func newKey(t *testing.T) []byte {
	t.Helper()
	key := make([]byte, 32)
	if _, err := rand.Read(key); err != nil {
		t.Fatal(err)
	}
	return key
}

// startNode starts a node on loopback sockets, and stops it when the test ends.
func startNode(t *testing.T, name string, seeds []string, change ...func(*Config)) *Members {
	t.Helper()
	cfg := Config{
		Name: name, Bind: "127.0.0.1:0", Seeds: seeds, RejoinEvery: 200 * time.Millisecond,
		Meta: func() Meta { return Meta{State: Ready} },
	}
	for _, f := range change {
		f(&cfg)
	}
	m, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-done; err != nil {
			t.Errorf("%s: Run() = %v, want nil", name, err)
		}
	})

	select {
	case <-m.Started():
	case <-time.After(time.Minute):
		t.Fatalf("%s has not started after a minute", name)
	}
	return m
}

func addr(m *Members) string { return m.Local().Addr.String() }

// eventually waits until check returns nil. The timeout is long, because the machine may be busy.
func eventually(t *testing.T, what string, check func() error) {
	t.Helper()
	wait.ForSuccess(t, time.Minute, what, check)
}

// errorUnless returns nil if ok is true, and otherwise the formatted error.
func errorUnless(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// checkAllAlive returns an error unless each of the nodes sees all of them as alive.
func checkAllAlive(nodes ...*Members) error {
	var errs []error
	for _, n := range nodes {
		for _, other := range nodes {
			errs = append(errs, checkStatus(n, other.cfg.Name, Alive))
		}
	}
	return errors.Join(errs...)
}

// checkStatus returns an error unless m lists the named member with the status want.
func checkStatus(m *Members, name string, want Status) error {
	if got := statusOf(m, name); got != want {
		return fmt.Errorf("%s sees %s as %v, want %v", m.cfg.Name, name, got, want)
	}
	return nil
}

// Three nodes form a cluster over UDP and TCP, by Config.Seeds and by Join, and one of them leaves. That works with and
// without encryption.
func TestNodesJoinAndLeaveOverRealSockets(t *testing.T) {
	t.Parallel()
	for name, keys := range map[string][][]byte{"unencrypted": nil, "encrypted": {newKey(t)}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			with := func(c *Config) { c.Keys, c.Label = keys, "one" }
			a := startNode(t, "a", nil, with)
			b := startNode(t, "b", []string{addr(a)}, with)
			c := startNode(t, "c", nil, with)
			if err := c.Join([]string{addr(a)}); err != nil {
				t.Fatal(err)
			}
			eventually(t, "all three are members", func() error { return checkAllAlive(a, b, c) })

			// Node c leaves, and the others notice.
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := c.Leave(ctx); err != nil {
				t.Fatal(err)
			}
			eventually(t, "c has left", func() error {
				return errors.Join(checkStatus(a, "c", Left), checkStatus(b, "c", Left))
			})

			// The statistics agree. Sealed counts encrypted messages.
			st := a.Stats()
			if st.Alive != 2 || st.Left != 1 || st.RefusedKey != 0 || st.RefusedKind != 0 {
				t.Errorf("Stats() = %+v, want 2 alive, 1 left and no refusals", st)
			}
			if (st.Sealed > 0) != (keys != nil) {
				t.Errorf("Stats().Sealed = %d with %d keys, want above 0 exactly with a key", st.Sealed, len(keys))
			}

			// A node that has left cannot be run again.
			if err := c.Run(ctx); err == nil {
				t.Error("Run() after Leave = nil, want an error")
			}
		})
	}
}

// startStockNode starts a stock node on loopback: plain memberlist, without this package.
func startStockNode(t *testing.T, name string, change func(*memberlist.Config)) *memberlist.Memberlist {
	t.Helper()
	c := memberlist.DefaultLocalConfig()
	c.Name = name
	c.BindAddr = "127.0.0.1"
	c.BindPort, c.AdvertisePort = 0, 0
	c.LogOutput = io.Discard
	c.EnableCompression = false
	change(c)
	m, err := memberlist.Create(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	return m
}

// stockDelegate gives a stock node fixed metadata, and user state that it sends in each state exchange.
type stockDelegate struct{ meta, state []byte }

func (s stockDelegate) NodeMeta(int) []byte             { return s.meta }
func (stockDelegate) NotifyMsg([]byte)                  {}
func (stockDelegate) GetBroadcasts(_, _ int) [][]byte   { return nil }
func (s stockDelegate) LocalState(bool) []byte          { return s.state }
func (stockDelegate) MergeRemoteState(_ []byte, _ bool) {}

// The wire format is memberlist's own: plain memberlist with the right key, label and metadata can be a member.
func TestStockMemberlistInteroperates(t *testing.T) {
	t.Parallel()
	key := newKey(t)
	a := startNode(t, "a", nil, func(c *Config) { c.Keys, c.Label = [][]byte{key}, "one" })
	b := startStockNode(t, "b", func(c *memberlist.Config) {
		c.SecretKey, c.Label, c.Delegate = key, "one", stockDelegate{meta: metaBytes(t, Meta{State: Ready})}
	})

	// The stock node joins through a node of this package.
	if _, err := b.Join([]string{addr(a)}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "both are members", func() error {
		n := b.NumMembers()
		return errors.Join(checkStatus(a, "b", Alive), errorUnless(n == 2, "b: NumMembers() = %d, want 2", n))
	})

	// A node of this package joins through the stock node.
	c := startNode(t, "c", []string{b.LocalNode().Address()}, func(c *Config) {
		c.Keys, c.Label = [][]byte{key}, "one"
	})
	eventually(t, "all three are members", func() error {
		n := b.NumMembers()
		return errors.Join(checkAllAlive(a, c), checkStatus(c, "b", Alive),
			errorUnless(n == 3, "b: NumMembers() = %d, want 3", n))
	})
	if st := a.Stats(); st.RefusedKey+st.RefusedKind != 0 {
		t.Errorf("Stats() = %+v, want no refusals", st)
	}
}

// A node answers the encrypted ping of plain memberlist. The test runs in virtual time, because a busy machine could
// miss the 200 ms that memberlist allows.
func TestPingOfStockMemberlistIsAnswered(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		a := s.start("a", simAddr(0), nil)
		c := memberlist.DefaultLocalConfig()
		c.Name, c.Transport, c.LogOutput, c.EnableCompression = "b", s.net.listen(simAddr(1)), io.Discard, false
		c.SecretKey, c.Label, c.Delegate = s.key, "test", stockDelegate{meta: metaBytes(t, Meta{State: Ready})}
		b, err := memberlist.Create(c)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Shutdown()

		if _, err := b.Join([]string{a.addr}); err != nil {
			t.Fatal(err)
		}
		if _, err := b.Ping("a", net.UDPAddrFromAddrPort(a.Local().Addr)); err != nil {
			t.Errorf("Ping() = %v, want nil", err)
		}
		if st := a.Stats(); st.RefusedKey+st.RefusedKind != 0 {
			t.Errorf("Stats() = %+v, want no refusals", st)
		}
	})
}

// A join fails if it has the wrong key or label, or uses user state or compression. Neither side learns of the other.
func TestJoinWithIncompatibleSettingsIsRefused(t *testing.T) {
	key := newKey(t)
	good := stockDelegate{meta: metaBytes(t, Meta{State: Ready})}
	for name, change := range map[string]func(*memberlist.Config){
		"no key":        func(c *memberlist.Config) { c.SecretKey = nil },
		"another key":   func(c *memberlist.Config) { c.SecretKey = newKey(t) },
		"no label":      func(c *memberlist.Config) { c.Label = "" },
		"another label": func(c *memberlist.Config) { c.Label = "two" },
		"user state":    func(c *memberlist.Config) { c.Delegate = stockDelegate{good.meta, make([]byte, 1<<20)} },
		"compressed":    func(c *memberlist.Config) { c.EnableCompression = true },
	} {
		t.Run(name, func(t *testing.T) {
			a := startNode(t, "a", nil, func(c *Config) { c.Keys, c.Label = [][]byte{key}, "one" })
			b := startStockNode(t, "b", func(c *memberlist.Config) {
				c.SecretKey, c.Label, c.Delegate = key, "one", good
				change(c)
			})

			if _, err := b.Join([]string{addr(a)}); err == nil {
				t.Error("Join() = nil, want an error")
			}
			if b.NumMembers() != 1 || len(a.Members()) != 1 {
				t.Errorf("b lists %d members and a lists %d, want 1 each", b.NumMembers(), len(a.Members()))
			}
			if st := a.Stats(); st.RefusedKey+st.RefusedKind == 0 {
				t.Errorf("Stats() = %+v, want RefusedKey or RefusedKind above 0", st)
			}
		})
	}
}

// A node with the right key does not become a member if its metadata, cluster id, name or protocol version is wrong.
func TestInvalidNodeIsNotAdmitted(t *testing.T) {
	t.Parallel()
	key := newKey(t)
	for name, change := range map[string]func(*memberlist.Config){
		"no metadata":    func(c *memberlist.Config) { c.Delegate = nil },
		"unknown format": func(c *memberlist.Config) { c.Delegate = stockDelegate{meta: bytes.Repeat([]byte{9}, 100)} },
		"another cluster": func(c *memberlist.Config) {
			c.Delegate = stockDelegate{meta: metaBytes(t, Meta{State: Ready, Cluster: [16]byte{2}})}
		},
		"line break in the name":    func(c *memberlist.Config) { c.Name = "b\nFORGED LINE" },
		"protocol version is not 2": func(c *memberlist.Config) { c.ProtocolVersion = 5 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startNode(t, "a", nil, func(c *Config) {
				c.Keys, c.Meta = [][]byte{key}, func() Meta { return Meta{State: Ready, Cluster: [16]byte{1}} }
			})
			b := startStockNode(t, "b", func(c *memberlist.Config) {
				c.SecretKey, c.Delegate = key, stockDelegate{meta: metaBytes(t, Meta{State: Ready})}
				change(c)
			})

			_, _ = b.Join([]string{addr(a)}) // the result does not matter, only whether node a admits b
			eventually(t, "b is refused", func() error {
				st := a.Stats()
				return errorUnless(st.RefusedMembers+st.RefusedKind > 0, "Stats() = %+v, want a refusal", st)
			})
			if len(a.Members()) != 1 {
				t.Errorf("Members() = %+v, want only a", a.Members())
			}

			// The refused node does not keep a valid one from joining.
			c := startNode(t, "c", []string{addr(a)}, func(c *Config) { c.Keys = [][]byte{key} })
			eventually(t, "a good node joins", func() error { return checkAllAlive(a, c) })
		})
	}
}

// Gossip works after every single step of a key rotation. In the end only the new key is valid, and no key was logged.
func TestKeyRotationDoesNotInterruptGossip(t *testing.T) {
	t.Parallel()
	old, next := newKey(t), newKey(t)
	var logs logtest.Buffer
	logger := hclog.New(&hclog.LoggerOptions{Output: &logs, Level: hclog.Trace})
	var epoch atomic.Uint64
	dir := t.TempDir()
	with := func(c *Config) {
		c.Keys, c.Logger, c.KeyFile = [][]byte{old}, logger, filepath.Join(dir, c.Name)
		c.Meta = func() Meta { return Meta{State: Ready, Epoch: epoch.Load()} }
	}
	a := startNode(t, "a", nil, with)
	b := startNode(t, "b", []string{addr(a)}, with)
	c := startNode(t, "c", []string{addr(a)}, with)
	nodes := []*Members{a, b, c}
	eventually(t, "all are members", func() error { return checkAllAlive(nodes...) })

	// checkGossip changes the metadata of every node, and waits until all nodes have received all changes.
	checkGossip := func(step string) {
		t.Helper()
		want := epoch.Add(1)
		for _, n := range nodes {
			n.UpdateMeta()
		}
		eventually(t, "metadata spreads after "+step, func() error {
			for _, n := range nodes {
				for _, m := range n.Members() {
					if m.Meta.Epoch != want {
						return fmt.Errorf("%s has epoch %d for %s, want %d", n.cfg.Name, m.Meta.Epoch, m.Name, want)
					}
				}
			}
			return checkAllAlive(nodes...)
		})
	}

	// Rotate the key, one step on one node at a time.
	for _, n := range nodes {
		if err := n.ChangeKeys(KeyChange{Install: next}); err != nil {
			t.Fatalf("ChangeKeys(Install) = %v, want nil", err)
		}
		checkGossip("Install")
	}
	for _, n := range nodes {
		if err := n.ChangeKeys(KeyChange{Use: KeyID(next)}); err != nil {
			t.Fatalf("ChangeKeys(Use) = %v, want nil", err)
		}
		checkGossip("Use")
	}
	for _, n := range nodes {
		if err := n.ChangeKeys(KeyChange{Remove: KeyID(old)}); err != nil {
			t.Fatalf("ChangeKeys(Remove) = %v, want nil", err)
		}
		checkGossip("Remove")
	}
	for _, n := range nodes {
		if st := n.Stats(); st.RefusedKey != 0 || st.Dead+st.Left != 0 {
			t.Errorf("%s: Stats() = %+v, want RefusedKey, Dead and Left to be 0", n.cfg.Name, st)
		}
	}

	// The old key no longer admits a node.
	late := startNode(t, "late", []string{addr(a)}, func(c *Config) { c.Keys = [][]byte{old} })
	eventually(t, "the old key is refused", func() error {
		refused, failed := a.Stats().RefusedKey, late.Stats().JoinsFailed
		return errorUnless(refused > 0 && failed > 1,
			"RefusedKey = %d, JoinsFailed = %d; want at least 1 and 2", refused, failed)
	})
	if outside, inside := len(late.Members()), len(a.Members()); outside != 1 || inside != 3 {
		t.Errorf("the node with the old key lists %d members and a lists %d, want 1 and 3", outside, inside)
	}

	// The rotation has logged neither key, in any encoding.
	for _, key := range [][]byte{old, next} {
		for _, form := range []string{
			string(key), hex.EncodeToString(key), base64.StdEncoding.EncodeToString(key), fmt.Sprint(key),
		} {
			if strings.Contains(logs.String(), form) {
				t.Errorf("the log contains the key with id %s, want no key in it", KeyID(key))
			}
		}
	}
}

// Connections that send nothing, or an invalid header, get no answer, are closed, and keep no node from joining.
func TestIdleConnectionsDoNotBlockJoins(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil, func(c *Config) { c.Keys, c.maxStreams = [][]byte{newKey(t)}, 4 })

	// Open more connections than the limit. Half of them announce a message of 4 GiB.
	var conns []net.Conn
	for i := range 20 {
		conn, err := net.Dial("tcp", addr(a))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if i%2 == 0 {
			if _, err := conn.Write([]byte{msgEncrypted, 0xff, 0xff, 0xff, 0xff, 1}); err != nil {
				t.Log(err) // the node may have closed the connection already
			}
		}
		conns = append(conns, conn)
	}

	// Node a refuses some for exceeding the limit, and some for their header. Node b still joins.
	eventually(t, "some connections are refused", func() error {
		st := a.Stats()
		return errorUnless(st.RefusedStreams > 0 && st.RefusedKey > 0,
			"RefusedStreams = %d, RefusedKey = %d; want both above 0", st.RefusedStreams, st.RefusedKey)
	})
	b := startNode(t, "b", []string{addr(a)}, func(c *Config) { c.Keys = a.cfg.Keys })
	eventually(t, "a node joins when they have been dropped", func() error { return checkAllAlive(a, b) })

	// None of the connections was sent any data.
	for _, conn := range conns {
		if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(make([]byte, 1)); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("Read on a connection without a key = %d bytes, %v; want it closed without data", n, err)
		}
	}
}

// No goroutine is left soon after Run has returned.
func TestRunLeaksNoGoroutines(t *testing.T) {
	before := goleak.IgnoreCurrent()
	// The nodes run in a subtest, so that they are stopped when it returns.
	t.Run("cluster", func(t *testing.T) {
		a := startNode(t, "a", nil)
		b := startNode(t, "b", []string{addr(a)})
		eventually(t, "both are members", func() error { return checkAllAlive(a, b) })
	})

	// A probe that memberlist has begun may take seconds to time out.
	wait.ForSuccess(t, time.Minute, "all goroutines have ended", func() error { return goleak.Find(before) })
}

// Run returns the system's error if it cannot bind its address.
func TestRunFailsIfThePortIsTaken(t *testing.T) {
	a := startNode(t, "a", nil)
	m, err := New(Config{Name: "b", Bind: addr(a), Meta: func() Meta { return Meta{State: Ready} }})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("Run() = %v, want \"address already in use\"", err)
	}
}

// A node may be stopped while it announces new metadata. memberlist must then not get two announcements at once, which
// the race detector would report.
func TestStopDuringAnnouncementIsRaceFree(t *testing.T) {
	announceAndStop := func() error {
		m, err := New(Config{Name: "a", Bind: "127.0.0.1:0", Meta: func() Meta { return Meta{State: Ready} }})
		if err != nil {
			return err
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		done := make(chan error, 1)
		go func() { done <- m.Run(ctx) }()
		select {
		case <-m.Started():
		case err := <-done:
			return err
		}
		m.AnnounceLeaving()
		stop()
		return <-done
	}

	// Many nodes at once keep the machine busy, which varies the timing.
	var g errgroup.Group
	for range 8 {
		g.Go(func() error {
			for range 150 {
				if err := announceAndStop(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Errorf("New or Run = %v, want nil", err)
	}
}
