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

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// policyWithMaxLifetime returns a policy that sets only the maximum token lifetime, to d for all issuers.
func policyWithMaxLifetime(d time.Duration) revocation.Policy {
	return revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: d}}
}

// parseSixDayToken returns the claims of a token that was issued an hour before now and expires six days after now. It
// is Active under a maximum token lifetime of eight days, and Unknown under one of a day.
func parseSixDayToken(t *testing.T, now time.Time) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`,
		now.Add(-time.Hour).Unix(), now.Add(6*24*time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// A cutoff is kept only for the token lifetime of the node that wrote it. A node that joins later with a longer
// lifetime must therefore answer Unknown for tokens whose cutoff may be gone, unless nothing was ever revoked.
func TestNodeAdoptsLowerLifetimeOfPeer(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		name         string
		lifetimesOfA []time.Duration   // set one after the other; b always has 8 days
		hadRecords   bool              // a has held records under the first one
		want         revocation.Status // b's verdict, a day later, on a token that lives for six days
	}{
		{
			name:         "a had records under one day and raised it before b came: b adopts the limit",
			lifetimesOfA: []time.Duration{day, 8 * day}, hadRecords: true, want: revocation.Unknown,
		},
		{
			name:         "a had records and still has one day: b adopts the limit",
			lifetimesOfA: []time.Duration{day}, hadRecords: true, want: revocation.Unknown,
		},
		{
			name:         "a has one day but never had records: no limit",
			lifetimesOfA: []time.Duration{day}, hadRecords: false, want: revocation.Active,
		},
		{
			name:         "a has eight days like b: no limit",
			lifetimesOfA: []time.Duration{8 * day}, hadRecords: true, want: revocation.Active,
		},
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
					Name: "a", Key: testKey, Dir: t.TempDir(), Policy: policyWithMaxLifetime(c.lifetimesOfA[0]),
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
					if err := nodeA.SetPolicy(t.Context(), policyWithMaxLifetime(d)); err != nil {
						t.Fatalf("SetPolicy: %v", err)
					}
				}

				// Node b joins. Every other request for a's policy fails, beginning with the first, so b must ask
				// again before it becomes ready.
				answers := true
				clusterOfB := &ClusterConfig{
					Policy: func(_ context.Context, name, _ string) (revocation.Policy, error) {
						answers = !answers
						if !answers {
							return revocation.Policy{}, errors.New("not yet")
						}
						p := *m.nodes[name].Policy()
						p.Unused = m.nodes[name].isUnused()
						return p, nil
					},
				}
				m.start("b", Config{
					Name: "b", Key: testKey, Dir: t.TempDir(), Policy: policyWithMaxLifetime(8 * day),
					Cluster: clusterOfB,
				})
				m.link("a", "b")
				nodeB := m.nodes["b"]
				m.waitUntil("b is ready", func() bool { return nodeB.caughtUp.Load() })

				// Check a day later, when a cutoff that a wrote under a lifetime of one day could be gone.
				sixDayToken := parseSixDayToken(t, time.Now())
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

		// Connect two nodes, and count how often b asks for a's policy.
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
	// Tokens issued up to a minute (MaxAheadAbsolute) after the raise still get the old limit. Move well beyond that.
	clk.Advance(11 * time.Minute)
	n.tick()
	n.table.Sweep(n.Now()) // the cutoff has gone

	// The logged-out token must not become active again. A new token may live for its 20 hours.
	v := n.Check(issuedAt(start.Add(-time.Minute)))
	if v.Status != revocation.Unknown || v.Cause != revocation.CauseExpired {
		t.Fatalf("Check(token from before the raise) = %s (%s), want %s (%s)",
			v.Status, v.Cause, revocation.Unknown, revocation.CauseExpired)
	}
	wantStatus(t, n, issuedAt(clk.Now()), revocation.Active)

	// The old limit survives another restart. Housekeeping first stores the time and the policy.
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
	changed := policyWithMaxLifetime(25 * time.Hour) // any lifetime but the default
	n, err := New(Config{Name: "n1", Key: testKey, Dir: dir, Clock: clk, Policy: changed})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if err := n.start(t.Context()); err != nil {
		t.Fatalf("start: %v", err)
	}
	n.replayed.Store(true) // as Run does after start

	// A journal that has lost its lock file refuses every write. runJournal then tries to store the policy.
	if err := os.Remove(filepath.Join(dir, "LOCK")); err != nil {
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

	// The next start creates the lock file again, so the journal works.
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: changed})
	defer stop()
	if !n.policyOnDisk.Load() {
		t.Error("the policy does not count as stored after a restart, want stored")
	}
	if len(n.Ready()) > 0 {
		t.Errorf("Ready() after a restart = %q, want no reasons", n.Ready())
	}
}

// A token lifetime that SetPolicy has accepted is on disk when the call returns, so that it remains a limit for older
// tokens after a restart with a longer one. The first two subtests cover the calls that SetPolicy does not accept.
func TestSetPolicyIsDurableAndLimitsNextStart(t *testing.T) {
	t.Run("a call before the journal is read is refused", func(t *testing.T) {
		// The node never runs, so it does not read its journal.
		n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Clock: clocktest.New(start)})
		if err != nil {
			t.Fatalf("New: %v", err)
		}
		if err := n.SetPolicy(t.Context(), policyWithMaxLifetime(time.Hour)); !errors.Is(err, ErrNotReady) {
			t.Errorf("SetPolicy before the journal is read = %v, want %v", err, ErrNotReady)
		}
		if err := n.Close(); err != nil {
			t.Fatalf("Close: %v", err)
		}
	})

	// The other subtests share a node with a lifetime of a day. It revokes a token, because a node that has never held
	// a record keeps no limits.
	clk := clocktest.New(start)
	cfg := Config{Dir: t.TempDir(), Clock: clk, Policy: policyWithMaxLifetime(24 * time.Hour)}
	n, stop := runNode(t, cfg)
	mustWrite(t, n, deny(t, "j1"))

	t.Run("an invalid policy is refused", func(t *testing.T) {
		if err := n.SetPolicy(t.Context(), revocation.Policy{Ceiling: -1}); err == nil {
			t.Error("SetPolicy(negative ceiling) = nil, want an error")
		}
	})

	// Lower the lifetime to an hour.
	if err := n.SetPolicy(t.Context(), policyWithMaxLifetime(time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}

	t.Run("the new lifetime is in force and on disk", func(t *testing.T) {
		if got := n.Policy().Default.MaxTokenLifetime; got != time.Hour {
			t.Errorf("MaxTokenLifetime after SetPolicy = %s, want 1h", got)
		}
		// The policy is stored as JSON, with durations in nanoseconds.
		if !bytes.Contains(n.onDisk.policy, []byte(fmt.Sprint(time.Hour.Nanoseconds()))) {
			t.Errorf("policy on disk = %s, want a lifetime of 1h", n.onDisk.policy)
		}
	})

	// Stop the node after more than a week. Within the week, cutoffs are still kept for the former lifetime, so going
	// back to it would need no limit.
	clk.Advance(8 * 24 * time.Hour)
	stop()

	t.Run("the new lifetime remains a limit after a restart with a day", func(t *testing.T) {
		n, stop := runNode(t, cfg)
		defer stop()
		if earlier := n.Policy().Default.Earlier; len(earlier) != 1 || earlier[0].MaxTokenLifetime != time.Hour {
			t.Errorf("Default.Earlier after the restart = %+v, want one limit of 1h", earlier)
		}
	})
}

// A token lifetime that is too short can be raised for all tokens, even older ones, as long as nothing has been
// revoked, because no revocation can have been evicted too early. From the first revocation on, that is no longer so.
func TestLifetimeCanBeRaisedFreelyUntilFirstRevocation(t *testing.T) {
	const day = 24 * time.Hour
	dir, clk := t.TempDir(), clocktest.New(start)
	sixDayToken := parseSixDayToken(t, start) // Active under eight days, Unknown under one

	// Nothing is revoked yet, so a raise from one day to eight by a restart applies in full.
	_, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: policyWithMaxLifetime(day)})
	stop()
	n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: policyWithMaxLifetime(8 * day)})
	wantStatus(t, n, sixDayToken, revocation.Active)

	// So does a raise by SetPolicy.
	if err := n.SetPolicy(t.Context(), policyWithMaxLifetime(day)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, sixDayToken, revocation.Unknown)
	if err := n.SetPolicy(t.Context(), policyWithMaxLifetime(8*day)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	wantStatus(t, n, sixDayToken, revocation.Active)

	// Make the journal look like that of a cluster's member, which has a list of voters. The rest of the test must hold
	// for such a journal too. The content of the list does not matter.
	votersMeta := journal.Meta{Key: metaVoters, Value: []byte("a cluster keeps its voters there")}
	if err := n.journal.Append(t.Context(), &journal.Batch{Meta: []journal.Meta{votersMeta}}); err != nil {
		t.Fatalf("Append: %v", err)
	}

	// Revoke a token under a lifetime of one day, and then raise the lifetime again. The day is set directly on the
	// table, because after Node.SetPolicy revocations would still be kept for the former lifetime for a week.
	lowered := policyWithMaxLifetime(day)
	if err := lowered.Validate(); err != nil {
		t.Fatalf("Validate: %v", err)
	}
	n.table.SetPolicy(&lowered)
	mustWrite(t, n, deny(t, "j1"))
	if err := n.SetPolicy(t.Context(), policyWithMaxLifetime(8*day)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}

	// This time the day remains a limit: the older token is accepted only until a revocation of it could be evicted.
	wantStatus(t, n, sixDayToken, revocation.Active)
	clk.Advance(25 * time.Hour)
	n.tick()
	wantStatus(t, n, sixDayToken, revocation.Unknown)

	// That limit survives a restart. Housekeeping first stores the time and the policy.
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	n, stop = runNode(t, Config{Dir: dir, Clock: clk, Policy: policyWithMaxLifetime(8 * day)})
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
// has grown or shrunk. It is split over as many values as it needs, of which the first never passes for the whole.
func TestLargePolicySurvivesRestarts(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)

	// Run a node on the same directory with each policy in turn. stored is the policy of the previous run.
	var stored *revocation.Policy
	for run, p := range []revocation.Policy{
		policyWithIssuers("a", 1000, 24*time.Hour), // needs many values
		policyWithIssuers("a", 200, 24*time.Hour),  // shrinks
		policyWithIssuers("a", 3, 24*time.Hour),    // fits into one value
		policyWithIssuers("a", 1000, time.Hour),    // grows again, and lowers the lifetime
		policyWithIssuers("b", 1000, time.Hour),    // replaces all issuers
		policyWithIssuers("b", 1000, 2*time.Hour),  // raises the lifetime, which leaves a limit for each issuer
	} {
		n, stop := runNode(t, Config{Dir: dir, Clock: clk, Policy: p})
		// Revoke something, because a node that has never held a record keeps no limits from earlier runs.
		mustWrite(t, n, revocation.Request{Match: match(t, "iss=i,sub=alice")})

		// The node has read the stored policy whole if the policy in force is what p and the stored one yield together.
		if stored != nil {
			p, _ = p.Inherit(stored, n.oldLimitsUntil())
			if err := p.Validate(); err != nil {
				t.Fatalf("Validate: %v", err)
			}
			if !equalPolicies(n.Policy(), withLimitsOf(&p, stored, n.oldLimitsUntil())) {
				t.Errorf("run %d: Policy() lacks the limits of the previous run, want them kept", run)
			}
		}
		stored = n.Policy()

		// No values of a longer policy are left behind.
		wantKeys := len(n.onDisk.policy)/journal.MaxMetaValue + 1
		if keys := n.journal.Keys(metaPolicy); len(keys) != wantKeys {
			t.Errorf("run %d: a policy of %d bytes has the keys %q, want %d keys",
				run, len(n.onDisk.policy), keys, wantKeys)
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

// oversizedPolicy returns a policy that can never fit into the journal: its issuers' names alone take 3 MB.
func oversizedPolicy() revocation.Policy { return policyWithIssuers("a", 6000, time.Hour) }

// SetPolicy refuses a policy that can never fit into the journal, and the node stays ready with its old policy.
func TestSetPolicyRefusesPolicyTooLargeForJournal(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir(), Clock: clocktest.New(start)}) // its policy lists no issuers
	defer stop()

	if err := n.SetPolicy(t.Context(), oversizedPolicy()); err == nil {
		t.Error("SetPolicy(oversized policy) = nil, want an error")
	}
	if got := len(n.Policy().Issuers); got > 0 {
		t.Errorf("the policy in force has %d issuers, want 0", got)
	}
	if len(n.Ready()) > 0 {
		t.Errorf("Ready() = %q, want no reasons", n.Ready())
	}
}

// A node does not start with a policy that can never fit into the journal. Otherwise it would wait forever for the
// policy to be stored.
func TestRunRefusesPolicyTooLargeForJournal(t *testing.T) {
	n, err := New(Config{Name: "n1", Key: testKey, Dir: t.TempDir(), Policy: oversizedPolicy()})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	defer n.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // ends Run if it wrongly waits
	defer cancel()
	if err := n.Run(ctx); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("Run with an oversized policy = %v, want an error with \"too large\"", err)
	}
}
