package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// Cutoffs are kept for as long as the node thought that has made them. What may be forgotten for that is Unknown on all nodes, also on one that comes
// later, and on one that is told that tokens live longer.
func TestLimitsOfOthers(t *testing.T) {
	t.Parallel()
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}
	const day = 24 * time.Hour
	for _, c := range []struct {
		name string
		a    []time.Duration // the lifetimes that a is told, one after the other
		used bool            // something has been revoked before the last one
		want revocation.Status
	}{
		{"raised before b came", []time.Duration{day, 8 * day}, true, revocation.Unknown},
		{"not raised on a yet", []time.Duration{day}, true, revocation.Unknown},
		{"nothing was revoked", []time.Duration{day}, false, revocation.Active},
		{"alike", []time.Duration{8 * day}, true, revocation.Active},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				m := &mesh{t: t, names: []string{"a", "b"}, nodes: map[string]*Node{}, stops: map[string]func(){}, links: map[string]func(){}}
				t.Cleanup(func() {
					for _, stop := range m.stops {
						stop()
					}
					m.wg.Wait()
				})
				cfg := Config{Name: "a", Key: testKey, Dir: t.TempDir(), Policy: lifetime(c.a[0]), Cluster: &ClusterConfig{StartAlone: true}}
				m.start("a", cfg)
				a := m.nodes["a"]
				m.until("a is ready", func() bool { return a.caughtUp.Load() })
				if c.used {
					p := *a.Policy() // as if that had been forgotten already
					if err := a.journal.Append(t.Context(), &journal.Batch{User: &housekeeping{next: &p}}); err != nil {
						t.Fatalf("Append: %v", err)
					}
				}
				for _, d := range c.a[1:] {
					if err := a.SetPolicy(t.Context(), lifetime(d)); err != nil {
						t.Fatalf("SetPolicy: %v", err)
					}
				}
				fails := true
				m.start("b", Config{Name: "b", Key: testKey, Dir: t.TempDir(), Policy: lifetime(8 * day), Cluster: &ClusterConfig{
					Policy: func(_ context.Context, name, _ string) (revocation.Policy, error) {
						fails = !fails
						if !fails {
							return revocation.Policy{}, errors.New("not yet")
						}
						p := *m.nodes[name].Policy()
						p.Unused = m.nodes[name].Unused()
						return p, nil
					},
				}})
				m.link("a", "b")
				b := m.nodes["b"]
				m.until("b is ready", func() bool { return b.caughtUp.Load() })
				now := time.Now()
				week, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`, now.Add(-time.Hour).Unix(), now.Add(6*day).Unix()))
				if err != nil {
					t.Fatalf("revocation.ParseClaims: %v", err)
				}
				if v := b.table.Check(week, b.Now()+day.Milliseconds()); v.Status != c.want {
					t.Errorf("b says %s (%s), want %s", v.Status, v.Cause, c.want)
				}
			})
		})
	}
}

// A peer that restarts between two ticks is never missing from the list of peers, but may have other settings.
func TestPolicyOfReconnectedPeer(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := &mesh{
			t: t, names: []string{"a", "b"},
			nodes: map[string]*Node{}, stops: map[string]func(){}, links: map[string]func(){},
		}
		t.Cleanup(func() {
			for _, stop := range m.stops {
				stop()
			}
			m.wg.Wait()
		})
		var asked atomic.Int32
		m.start("a", Config{Name: "a", Key: testKey, Dir: t.TempDir(), Cluster: &ClusterConfig{StartAlone: true}})
		a := m.nodes["a"]
		m.start("b", Config{Name: "b", Key: testKey, Dir: t.TempDir(), Cluster: &ClusterConfig{
			Policy: func(context.Context, string, string) (revocation.Policy, error) {
				asked.Add(1)
				return *a.Policy(), nil
			},
		}})
		m.link("a", "b")
		m.ready()
		before := asked.Load()
		m.link("a", "b") // replaces the session while no time passes
		// In virtual time: two ticks, far below policyEvery, after which the peer would be asked anyway.
		time.Sleep(2 * sessionsEvery)
		if asked.Load() == before {
			t.Error("the peer was not asked again")
		}
	})
}

// A limit that was raised does not reach tokens issued before: their cutoffs may be gone.
func TestPolicyAcrossRestart(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	hour := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: time.Hour}}
	day := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: 24 * time.Hour}}
	long := func(iat time.Time) *revocation.Claims {
		c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","sub":"alice","iat":%d,"exp":%d}`, iat.Unix(), iat.Add(20*time.Hour).Unix()))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
		return c
	}
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: hour})
	write(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})
	stop()
	clk.Advance(2 * time.Hour)
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day})
	clk.Advance(11 * time.Minute)
	n.tick()
	n.table.Sweep(n.Now()) // the cutoff has gone
	if v := n.Check(long(start.Add(-time.Minute))); v.Status != revocation.Unknown || v.Cause != revocation.CauseExpired {
		t.Fatalf("token from before: %s (%s)", v.Status, v.Cause)
	}
	wantStatus(t, n, long(clk.Now()), revocation.Active)
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day}) // and it is remembered
	defer stop()
	if v := n.Check(long(start.Add(-time.Minute))); v.Status != revocation.Unknown {
		t.Fatalf("token from before, after another restart: %s", v.Status)
	}
}

// A disk that does not take the changed policy does not end the node: it answers, is not ready, and says why.
func TestPolicyRefusedByDisk(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	_, stop := runNode(t, Config{Dir: dir, Clock: clk})
	stop()
	day := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: 25 * time.Hour}}
	n, err := New(Config{Name: "n1", Key: testKey, Dir: dir, Clock: clk, Policy: day})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if err := n.start(t.Context()); err != nil {
		t.Fatalf("start: %v", err)
	}
	n.replayed.Store(true)
	if err := os.Remove(filepath.Join(dir, "LOCK")); err != nil { // one way to make the journal refuse everything
		t.Fatalf("os.Remove: %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	g, ctx := errgroup.WithContext(ctx)
	if err := n.runJournal(ctx, g); err != nil {
		t.Errorf("the journal refuses the policy: %v", err)
	}
	if n.policyKept.Load() || !strings.Contains(strings.Join(n.Ready(), "; "), "the disk refuses writes") {
		t.Errorf("ready: %q", n.Ready())
	}
	cancel()
	if err := errors.Join(g.Wait(), n.Close()); err != nil {
		t.Error(err)
	}
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day})
	defer stop()
	if !n.policyKept.Load() || len(n.Ready()) > 0 {
		t.Errorf("ready: %q", n.Ready())
	}
}

// A policy that replaces another is on disk before it is in force, and cutoffs that were made under it bind the next start.
func TestSetPolicy(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}
	n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Clock: clk})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if err := n.SetPolicy(t.Context(), lifetime(time.Hour)); !errors.Is(err, ErrNotReady) {
		t.Errorf("before the journal is read: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	write(t, n, deny(t, "j1"))
	if err := n.SetPolicy(t.Context(), revocation.Policy{Ceiling: -1}); err == nil {
		t.Error("a bad policy is taken")
	}
	if err := n.SetPolicy(t.Context(), lifetime(time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if got := n.Policy().Default.MaxTokenLifetime; got != time.Hour {
		t.Errorf("in force: %s", got)
	}
	if !bytes.Contains(n.onDisk.policy, []byte(fmt.Sprint(time.Hour.Nanoseconds()))) {
		t.Errorf("on disk: %s", n.onDisk.policy)
	}
	clk.Advance(8 * 24 * time.Hour) // for a week, cutoffs are still made for the former lifetime
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	defer stop()
	if earlier := n.Policy().Default.Earlier; len(earlier) != 1 || earlier[0].MaxTokenLifetime != time.Hour {
		t.Errorf("limits of what was made under the earlier one: %+v", earlier)
	}
}

// A wrong lifetime can be corrected as long as nothing has been revoked: there is nothing that could have been forgotten.
func TestFirstCorrection(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}
	week, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`, start.Add(-time.Hour).Unix(), start.Add(6*24*time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	_, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	stop()
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(8 * 24 * time.Hour)})
	wantStatus(t, n, week, revocation.Active)
	if err := n.SetPolicy(t.Context(), lifetime(24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, week, revocation.Unknown)
	if err := n.SetPolicy(t.Context(), lifetime(8*24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, week, revocation.Active)
	if err := n.journal.Append(t.Context(), &journal.Batch{Meta: []journal.Meta{{Key: metaVoters, Value: []byte("a cluster keeps its voters there")}}}); err != nil {
		t.Fatalf("Append: %v", err)
	}
	lowered := lifetime(24 * time.Hour) // as if its week were over
	if err := lowered.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	n.table.SetPolicy(&lowered)
	write(t, n, deny(t, "j1"))
	if err := n.SetPolicy(t.Context(), lifetime(8*24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, week, revocation.Active) // until a revocation could have been evicted
	clk.Advance(25 * time.Hour)
	n.tick()
	wantStatus(t, n, week, revocation.Unknown)
	if err := n.runHousekeeping(t.Context()); err != nil { // saves the time
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(8 * 24 * time.Hour)})
	defer stop()
	wantStatus(t, n, week, revocation.Unknown)
}

// issuersOf returns a policy of count issuers, whose names have 512 bytes, with a lifetime for their tokens.
func issuersOf(prefix string, count int, lifetime time.Duration) revocation.Policy {
	p := revocation.Policy{Issuers: map[string]revocation.Settings{}}
	for i := range count {
		p.Issuers[fmt.Sprintf("%s%0*d", prefix, 512-len(prefix), i)] = revocation.Settings{MaxTokenLifetime: lifetime}
	}
	return p
}

// A policy that takes many values of the journal comes back whole, also after it has grown and shrunk.
func TestLargePolicy(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	var stored *revocation.Policy
	for _, p := range []revocation.Policy{
		issuersOf("a", 1000, 24*time.Hour), issuersOf("a", 200, 24*time.Hour), issuersOf("a", 3, 24*time.Hour),
		issuersOf("a", 1000, time.Hour), issuersOf("b", 1000, time.Hour), issuersOf("b", 1000, 2*time.Hour),
	} {
		n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: p})
		write(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})
		if stored != nil {
			p, _ = p.Inherit(stored, n.raisedAt())
			if err := p.Validate(); err != nil {
				t.Fatalf("Validate: %v", err)
			}
			if !same(n.Policy(), succeeded(&p, stored, n.raisedAt())) {
				t.Errorf("%d issuers: the former limits are not in force", len(p.Issuers))
			}
		}
		stored = n.Policy()

		// Release 0.5 reads only this value. It must find the whole policy or fail, and never take a part for it.
		first, _ := n.journal.Get(metaPolicy)
		if read, err := revocation.ParsePolicy(first); len(p.Issuers) == 3 != (err == nil && same(&read, stored)) {
			t.Errorf("%d issuers, as 0.5 reads them: %v", len(p.Issuers), err)
		}
		if keys := n.journal.Keys(metaPolicy); len(keys) != len(n.onDisk.policy)/journal.MaxMetaValue+1 {
			t.Errorf("%d bytes are in %q", len(n.onDisk.policy), keys)
		}
		stop()
	}
}

// The commits of one group do not see each other's values, so a short value can follow a long one unawares.
func TestLongValues(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clocktest.New(start)})
	defer stop()
	const full = journal.MaxMetaValue
	for _, size := range []int{1, full - 1, full, full + 1, 2 * full} {
		b, want := new(journal.Batch), bytes.Repeat([]byte("s"), size)
		n.putLong(b, "key", bytes.Repeat([]byte("l"), 4*full))
		n.putLong(b, "key", want)
		if err := n.journal.Append(t.Context(), b); err != nil {
			t.Fatalf("Append: %v", err)
		}
		if got, _ := n.getLong("key"); !bytes.Equal(got, want) {
			t.Errorf("%d bytes came back as %d", size, len(got))
		}
	}
}

// A policy that the journal could never take is refused, so that no node waits for it for ever.
func TestPolicyTooLarge(t *testing.T) {
	huge := issuersOf("a", 6000, time.Hour)
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clocktest.New(start)})
	defer stop()
	if err := n.SetPolicy(t.Context(), huge); err == nil || len(n.Policy().Issuers) > 0 || len(n.Ready()) > 0 {
		t.Errorf("a reload: %v; ready: %q", err, n.Ready())
	}

	n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Policy: huge})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.Run(ctx); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("a start: %v", err)
	}
}
