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

// A cutoff is kept only for the token lifetime of the node that wrote it. A node that joins later with a longer
// lifetime must therefore answer Unknown for tokens whose cutoff may be gone, unless nothing was ever revoked.
func TestNodeAdoptsLowerLifetimeOfPeer(t *testing.T) {
	t.Parallel()
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}
	const day = 24 * time.Hour
	for _, c := range []struct {
		name         string
		lifetimesOfA []time.Duration   // set one after the other; b always has 8 days
		hadRecords   bool              // a has held records under the first one
		want         revocation.Status // b's verdict, a day later, on a token that lives for six days
	}{
		{"raised before b came", []time.Duration{day, 8 * day}, true, revocation.Unknown},
		{"not raised on a yet", []time.Duration{day}, true, revocation.Unknown},
		{"nothing was revoked", []time.Duration{day}, false, revocation.Active},
		{"alike", []time.Duration{8 * day}, true, revocation.Active},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				m := &mesh{
					t: t, names: []string{"a", "b"},
					nodes: map[string]*Node{}, stops: map[string]func(){}, cutLink: map[string]func(){},
				}
				t.Cleanup(func() {
					for _, stop := range m.stops {
						stop()
					}
					m.wg.Wait()
				})

				// Node a runs alone, and goes through its lifetimes.
				cfg := Config{
					Name: "a", Key: testKey, Dir: t.TempDir(), Policy: lifetime(c.lifetimesOfA[0]),
					Cluster: &ClusterConfig{StartAlone: true},
				}
				m.start("a", cfg)
				nodeA := m.nodes["a"]
				m.waitUntil("a is ready", func() bool { return nodeA.caughtUp.Load() })
				if c.hadRecords {
					// This batch marks the node as used, as if it had held a record that has since been evicted.
					p := *nodeA.Policy()
					batch := &journal.Batch{User: &housekeeping{nextPolicy: &p}}
					if err := nodeA.journal.Append(t.Context(), batch); err != nil {
						t.Fatalf("Append: %v", err)
					}
				}
				for _, d := range c.lifetimesOfA[1:] {
					if err := nodeA.SetPolicy(t.Context(), lifetime(d)); err != nil {
						t.Fatalf("SetPolicy: %v", err)
					}
				}

				// Node b joins. Every other request for a's policy fails, beginning with the first.
				answers := true
				clusterOfB := &ClusterConfig{
					Policy: func(_ context.Context, name, _ string) (revocation.Policy, error) {
						answers = !answers
						if !answers {
							return revocation.Policy{}, errors.New("not yet")
						}
						p := *m.nodes[name].Policy()
						p.Unused = m.nodes[name].Unused()
						return p, nil
					},
				}
				m.start("b", Config{
					Name: "b", Key: testKey, Dir: t.TempDir(), Policy: lifetime(8 * day), Cluster: clusterOfB,
				})
				m.link("a", "b")
				nodeB := m.nodes["b"]
				m.waitUntil("b is ready", func() bool { return nodeB.caughtUp.Load() })

				now := time.Now()
				sixDayToken, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`,
					now.Add(-time.Hour).Unix(), now.Add(6*day).Unix()))
				if err != nil {
					t.Fatalf("revocation.ParseClaims: %v", err)
				}
				if v := nodeB.table.Check(sixDayToken, nodeB.Now()+day.Milliseconds()); v.Status != c.want {
					t.Errorf("b: Check(six-day token) = %s (%s), want %s", v.Status, v.Cause, c.want)
				}
			})
		})
	}
}

// A node asks a peer for its policy again when the peer's session is replaced. A peer that restarts between two ticks
// is never missing from the list of peers, but may have other settings.
func TestReconnectedPeerIsAskedForPolicyAgain(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := &mesh{
			t: t, names: []string{"a", "b"},
			nodes: map[string]*Node{}, stops: map[string]func(){}, cutLink: map[string]func(){},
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
		m.waitCaughtUp()

		before := asked.Load()
		m.link("a", "b") // replaces the session while no time passes
		// In virtual time: two ticks, far below policyPollInterval, after which the peer would be asked anyway.
		time.Sleep(2 * sessionCheckInterval)
		if asked.Load() == before {
			t.Error("b has not asked a for its policy since the new session, want at least one request")
		}
	})
}

// A token lifetime that is raised by a restart does not apply to tokens issued before, because their cutoffs may
// already be evicted. Later restarts remember the old limit.
func TestRaisedLifetimeDoesNotApplyToOlderTokens(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	hour := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: time.Hour}}
	day := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: 24 * time.Hour}}
	// issuedAt returns a token of alice that lives for 20 hours.
	issuedAt := func(iat time.Time) *revocation.Claims {
		c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":"i","sub":"alice","iat":%d,"exp":%d}`,
			iat.Unix(), iat.Add(20*time.Hour).Unix()))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
		return c
	}

	// Log alice out under a lifetime of an hour.
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: hour})
	mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})
	stop()

	// Restart with a lifetime of a day, after the cutoff has expired.
	clk.Advance(2 * time.Hour)
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day})
	clk.Advance(11 * time.Minute)
	n.tick()
	n.table.Sweep(n.Now()) // the cutoff has gone
	v := n.Check(issuedAt(start.Add(-time.Minute)))
	if v.Status != revocation.Unknown || v.Cause != revocation.CauseExpired {
		t.Fatalf("Check(token from before the raise) = %s (%s), want %s (%s)",
			v.Status, v.Cause, revocation.Unknown, revocation.CauseExpired)
	}
	wantStatus(t, n, issuedAt(clk.Now()), revocation.Active)

	// The old limit survives another restart.
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day})
	defer stop()
	if v := n.Check(issuedAt(start.Add(-time.Minute))); v.Status != revocation.Unknown {
		t.Fatalf("Check(token from before the raise) after another restart = %s, want unknown", v.Status)
	}
}

// If the disk refuses a changed policy at the start, the node keeps running, is not ready, and says why. The next start
// on a healthy disk stores the policy.
func TestNodeStaysUpButNotReadyIfPolicyCannotBeStored(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	_, stop := runNode(t, Config{Dir: dir, Clock: clk})
	stop()

	// Start again with another policy, step by step, so that the disk can fail before the policy is stored.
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
		t.Errorf("runJournal on a failing disk = %v, want nil", err)
	}
	if n.policyOnDisk.Load() {
		t.Error("the policy counts as stored on a failing disk, want not stored")
	}
	if want := "the disk refuses writes"; !strings.Contains(strings.Join(n.Ready(), "; "), want) {
		t.Errorf("Ready() = %q, want a reason with %q", n.Ready(), want)
	}
	cancel()
	if err := errors.Join(g.Wait(), n.Close()); err != nil {
		t.Errorf("stopping the node: %v", err)
	}

	// The disk works again.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: day})
	defer stop()
	if !n.policyOnDisk.Load() {
		t.Error("the policy does not count as stored after a restart, want stored")
	}
	if len(n.Ready()) > 0 {
		t.Errorf("Ready() after a restart = %q, want no reasons", n.Ready())
	}
}

// SetPolicy stores a valid policy before it returns, and refuses an invalid one or a call before the journal is read.
// The lifetime that it sets remains a limit after a restart with a longer one.
func TestSetPolicyIsDurableAndLimitsNextStart(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}

	// A node that has not read its journal refuses the call.
	n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Clock: clk})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if err := n.SetPolicy(t.Context(), lifetime(time.Hour)); !errors.Is(err, ErrNotReady) {
		t.Errorf("SetPolicy before the journal is read = %v, want %v", err, ErrNotReady)
	}
	if err := n.Close(); err != nil {
		t.Fatalf("Close: %v", err)
	}

	// A running node refuses an invalid policy, and applies and stores a valid one.
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	mustWrite(t, n, deny(t, "j1"))
	if err := n.SetPolicy(t.Context(), revocation.Policy{Ceiling: -1}); err == nil {
		t.Error("SetPolicy(negative ceiling) = nil, want an error")
	}
	if err := n.SetPolicy(t.Context(), lifetime(time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if got := n.Policy().Default.MaxTokenLifetime; got != time.Hour {
		t.Errorf("MaxTokenLifetime after SetPolicy = %s, want 1h", got)
	}
	if !bytes.Contains(n.onDisk.policy, []byte(fmt.Sprint(time.Hour.Nanoseconds()))) {
		t.Errorf("policy on disk = %s, want a lifetime of 1h", n.onDisk.policy)
	}

	// Restart with the longer lifetime after more than a week. Until then, cutoffs are still kept for the former
	// lifetime.
	clk.Advance(8 * 24 * time.Hour)
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	defer stop()
	if earlier := n.Policy().Default.Earlier; len(earlier) != 1 || earlier[0].MaxTokenLifetime != time.Hour {
		t.Errorf("Default.Earlier after the restart = %+v, want one limit of 1h", earlier)
	}
}

// A lifetime that is too short can be raised for all tokens as long as nothing has been revoked, because no revocation
// can have been evicted too early. After the first revocation the old limit stays for older tokens.
func TestLifetimeCanBeRaisedFreelyUntilFirstRevocation(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	lifetime := func(d time.Duration) revocation.Policy {
		return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
	}
	// This token lives for six days, so it is Active under a lifetime of eight days, and Unknown under one of a day.
	sixDayToken, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`,
		start.Add(-time.Hour).Unix(), start.Add(6*24*time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}

	// Nothing is revoked, so each change applies in full, by a restart or by SetPolicy.
	_, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(24 * time.Hour)})
	stop()
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(8 * 24 * time.Hour)})
	wantStatus(t, n, sixDayToken, revocation.Active)
	if err := n.SetPolicy(t.Context(), lifetime(24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, sixDayToken, revocation.Unknown)
	if err := n.SetPolicy(t.Context(), lifetime(8*24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, sixDayToken, revocation.Active)

	// Revoke a token under a lifetime of a day, in a journal that also has a list of voters. Then raise the lifetime.
	votersMeta := journal.Meta{Key: metaVoters, Value: []byte("a cluster keeps its voters there")}
	if err := n.journal.Append(t.Context(), &journal.Batch{Meta: []journal.Meta{votersMeta}}); err != nil {
		t.Fatalf("Append: %v", err)
	}
	lowered := lifetime(24 * time.Hour) // set on the table, to skip the week for which the former lifetime lasts
	if err := lowered.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	n.table.SetPolicy(&lowered)
	mustWrite(t, n, deny(t, "j1"))
	if err := n.SetPolicy(t.Context(), lifetime(8*24*time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}

	// The older token is accepted only until a revocation of it could have been evicted.
	wantStatus(t, n, sixDayToken, revocation.Active)
	clk.Advance(25 * time.Hour)
	n.tick()
	wantStatus(t, n, sixDayToken, revocation.Unknown)

	// That limit survives a restart.
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: lifetime(8 * 24 * time.Hour)})
	defer stop()
	wantStatus(t, n, sixDayToken, revocation.Unknown)
}

// policyWithIssuers returns a policy of count issuers with the given token lifetime. Their names begin with prefix, and
// are padded to 512 bytes to make the policy large.
func policyWithIssuers(prefix string, count int, lifetime time.Duration) revocation.Policy {
	p := revocation.Policy{Issuers: map[string]revocation.Settings{}}
	for i := range count {
		p.Issuers[fmt.Sprintf("%s%0*d", prefix, 512-len(prefix), i)] = revocation.Settings{MaxTokenLifetime: lifetime}
	}
	return p
}

// A policy that is too large for one metadata value of the journal is read back whole after a restart, also after it
// has grown or shrunk.
func TestLargePolicySurvivesRestarts(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)

	// Run a node on the same directory with each policy in turn. stored is the policy of the previous run.
	var stored *revocation.Policy
	for _, p := range []revocation.Policy{
		policyWithIssuers("a", 1000, 24*time.Hour), // needs many values
		policyWithIssuers("a", 200, 24*time.Hour),  // shrinks
		policyWithIssuers("a", 3, 24*time.Hour),    // fits into one value
		policyWithIssuers("a", 1000, time.Hour),    // grows again, and lowers the lifetime
		policyWithIssuers("b", 1000, time.Hour),    // replaces all issuers
		policyWithIssuers("b", 1000, 2*time.Hour),  // raises the lifetime, which leaves a limit for each issuer
	} {
		n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: p})
		mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})

		// The policy in force must have inherited from the whole policy of the previous run.
		if stored != nil {
			p, _ = p.Inherit(stored, n.oldLimitsUntil())
			if err := p.Validate(); err != nil {
				t.Fatalf("Validate: %v", err)
			}
			if !equalPolicies(n.Policy(), withLimitsOf(&p, stored, n.oldLimitsUntil())) {
				t.Errorf("%d issuers: Policy() lacks the limits of the previous run, want them kept", len(p.Issuers))
			}
		}
		stored = n.Policy()

		// Release 0.5 reads only the first value. It must find the whole policy or fail, and never mistake a piece for
		// the whole. Only the policy of 3 issuers fits into one value.
		first, _ := n.journal.Get(metaPolicy)
		read, err := revocation.ParsePolicy(first)
		gotWhole := err == nil && equalPolicies(&read, stored)
		if wantWhole := len(p.Issuers) == 3; gotWhole != wantWhole {
			t.Errorf("%d issuers: the first value is the whole policy = %v (error %v), want %v",
				len(p.Issuers), gotWhole, err, wantWhole)
		}

		// No values of a longer policy are left behind.
		wantKeys := len(n.onDisk.policy)/journal.MaxMetaValue + 1
		if keys := n.journal.Keys(metaPolicy); len(keys) != wantKeys {
			t.Errorf("a policy of %d bytes has the keys %q, want %d keys", len(n.onDisk.policy), keys, wantKeys)
		}
		stop()
	}
}

// A value that spans several metadata keys is read back exactly, even if a longer one was put under its key in the same
// commit. The pieces of the longer value then stay behind, because putLargeValue deletes only committed ones, and
// getLargeValue must not read them.
func TestPutLargeValueReplacesLongerUncommittedValue(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clocktest.New(start)})
	defer stop()

	// Try sizes around the ends of the first two pieces, each after a value of four pieces.
	const full = journal.MaxMetaValue // the size of one piece
	for _, size := range []int{1, full - 1, full, full + 1, 2 * full} {
		b, want := new(journal.Batch), bytes.Repeat([]byte("s"), size)
		n.putLargeValue(b, "key", bytes.Repeat([]byte("l"), 4*full))
		n.putLargeValue(b, "key", want)
		if err := n.journal.Append(t.Context(), b); err != nil {
			t.Fatalf("Append: %v", err)
		}
		if got, _ := n.getLargeValue("key"); !bytes.Equal(got, want) {
			t.Errorf("getLargeValue returned %d bytes, want the %d bytes that were put last", len(got), size)
		}
	}
}

// A policy that can never fit into the journal is refused, by a reload and at the start. Otherwise the node would wait
// forever for it to be stored.
func TestPolicyTooLargeForJournalIsRefused(t *testing.T) {
	huge := policyWithIssuers("a", 6000, time.Hour) // 3 MB of names alone
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clocktest.New(start)})
	defer stop()

	// A reload fails, and changes nothing.
	if err := n.SetPolicy(t.Context(), huge); err == nil {
		t.Error("SetPolicy(huge policy) = nil, want an error")
	}
	if got := len(n.Policy().Issuers); got > 0 {
		t.Errorf("the policy in force has %d issuers, want 0", got)
	}
	if len(n.Ready()) > 0 {
		t.Errorf("Ready() = %q, want no reasons", n.Ready())
	}

	// A start fails.
	n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Policy: huge})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	defer n.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.Run(ctx); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("Run with a huge policy = %v, want an error with \"too large\"", err)
	}
}
