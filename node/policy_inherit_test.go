package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
)

const tenYears = 10 * revocation.Year

// withLifetime returns the policy of a node started with --token-lifetime d, or without that flag if d is 0.
func withLifetime(d time.Duration) revocation.Policy {
	s := revocation.Settings{MaxTokenLifetime: d, AgesOut: true}
	if d == 0 {
		s.MaxTokenLifetime, s.Omitted = 90*24*time.Hour, true
	}
	return revocation.Policy{Together: true, Default: s}
}

// serviceKey returns the claims of a long-lived token of user: it has no exp, and is 200 days old at the time start.
func serviceKey(t *testing.T, user string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":%q,"iat":%d}`, user, start.AddDate(0, 0, -200).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// A token lifetime that was omitted or lowered by mistake can be restored without losing old tokens, because
// revocations are still kept for the former lifetime: always if it was omitted, and for a week if it was lowered.
// Revoked tokens stay rejected in every case.
func TestLoweredLifetimeCanBeRestoredWithinAWeek(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		name          string
		lifetime      time.Duration     // replaces ten years; 0 means omitted
		period        time.Duration     // how long until ten years are restored
		reload        bool              // change it with SetPolicy instead of a restart
		during, after revocation.Status // of an old token that is not revoked
	}{
		{"omitted", 0, 30 * day, false, revocation.Active, revocation.Active},
		{"omitted in a reload", 0, 30 * day, true, revocation.Active, revocation.Active},
		{"lowered", time.Hour, 6 * day, false, revocation.Unknown, revocation.Active},
		{"lowered by a reload", time.Hour, 6 * day, true, revocation.Unknown, revocation.Active},
		{"lowered for over a week", time.Hour, 8 * day, false, revocation.Unknown, revocation.Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			clk := clocktest.New(start)
			cfg := Config{Dir: t.TempDir(), Clock: clk, Policy: withLifetime(tenYears)}
			n, stop := runNode(t, cfg)
			defer func() { stop() }()

			setLifetime := func(d time.Duration) {
				cfg.Policy = withLifetime(d)
				if !c.reload {
					stop()
					n, stop = runNode(t, cfg)
				} else if err := n.SetPolicy(t.Context(), cfg.Policy); err != nil {
					t.Fatalf("SetPolicy: %v", err)
				}
			}
			advance := func(d time.Duration) {
				clk.Advance(d)
				n.tick()
				n.table.Sweep(n.Now())
				n.endLoweredLifetimes(t.Context())
				if err := n.runHousekeeping(t.Context()); err != nil { // saves the time
					t.Fatalf("runHousekeeping: %v", err)
				}
			}
			mustWrite(t, n, deny(t, "j1"))

			// Change the lifetime, and log one user out at the start of the period and one at its end.
			setLifetime(c.lifetime)
			wantStatus(t, n, serviceKey(t, "good"), c.during)
			mustWrite(t, n, revocation.Request{Match: match(t, "sub=early")})
			advance(c.period)
			late := mustWrite(t, n, revocation.Request{Match: match(t, "sub=late")})
			gotShort := int64(late.Rule.ExpiresAt)*1000 < n.Now()+day.Milliseconds()
			if wantShort := c.period == 8*day; gotShort != wantShort {
				t.Errorf("after %s, a new cutoff expires within a day = %v, want %v", c.period, gotShort, wantShort)
			}
			setLifetime(c.lifetime) // a second start must not begin the week again

			// Restore the lifetime, and wait until short-lived cutoffs are evicted.
			setLifetime(tenYears)
			advance(300 * day)
			wantStatus(t, n, serviceKey(t, "good"), c.after)
			for _, user := range []string{"early", "late"} {
				if v := n.Check(serviceKey(t, user)); v.Status == revocation.Active {
					t.Errorf("Check(revoked token of %s) = %s, want anything else", user, v.Status)
				}
			}
		})
	}
}

// An empty node may copy its peer's records before it has learned the peer's token lifetime. Its own, shorter lifetime
// must not become a limit for the peer meanwhile, and afterwards it keeps revocations as long as the peer does.
func TestJoiningNodeInheritsPeerLifetime(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		lifetime   time.Duration // of the empty node b; 0 means omitted
		durability Durability
		want       revocation.Status // b's verdict on an old token
	}{
		{0, DurabilityDisk, revocation.Active},
		{0, DurabilityMemory, revocation.Active},
		{time.Hour, DurabilityDisk, revocation.Unknown},
	} {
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
			policyOf := func(n *Node) (revocation.Policy, error) {
				b, _ := n.PolicyJSON()
				return revocation.ParsePolicy(b)
			}

			// Node a has a lifetime of ten years. Whatever it learns from b, it must accept old tokens.
			m.start("a", Config{
				Name: "a", Key: testKey, Dir: t.TempDir(), Policy: withLifetime(tenYears),
				Cluster: &ClusterConfig{StartAlone: true},
			})
			a := m.nodes["a"]
			pollFromA := func(b *Node) {
				theirs, err := policyOf(b)
				if err == nil {
					err = a.adoptPeerLimits(t.Context(), "b", &theirs)
				}
				if err != nil {
					t.Fatalf("a adopting the limits of b: %v", err)
				}
				wantServiceKeyStatus(t, a, revocation.Active)
			}

			// Node b starts empty, and gets a record from a before it gets a's policy.
			letAAnswer := make(chan struct{})
			cfg := Config{Name: "b", Key: testKey, Durability: c.durability, Policy: withLifetime(c.lifetime)}
			cfg.Cluster = &ClusterConfig{Policy: func(ctx context.Context, _, _ string) (revocation.Policy, error) {
				select {
				case <-letAAnswer:
					return policyOf(a)
				case <-ctx.Done():
					return revocation.Policy{}, ctx.Err()
				}
			}}
			if c.durability == DurabilityDisk {
				cfg.Dir = t.TempDir()
			}
			m.start("b", cfg)
			b := m.nodes["b"]
			m.link("a", "b")
			m.waitUntil("a takes writes", func() bool { return a.writable() == nil })
			if _, _, err := a.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{}); err != nil {
				t.Fatalf("Write: %v", err)
			}
			m.waitUntil("b has the record", func() bool { return !b.Unused() })

			// Node a polls b before and after b has inherited the lifetime.
			pollFromA(b)
			close(letAAnswer)
			m.waitCaughtUp()
			pollFromA(b)
			wantServiceKeyStatus(t, b, c.want)
			if got := b.Policy().Default.Retained().MaxTokenLifetime; got != tenYears {
				t.Errorf("b keeps its revocations for %s, want %s", got, tenYears)
			}
			if b.journal != nil {
				stored, _ := b.getLargeValue(metaPolicy)
				if !strings.Contains(string(stored), fmt.Sprint(int64(tenYears))) {
					t.Errorf("b has stored %s, want ten years", stored)
				}
			}
		})
	}
}

// wantServiceKeyStatus fails the test unless n's table gives a service key that is not revoked the status want.
func wantServiceKeyStatus(t *testing.T, n *Node, want revocation.Status) {
	t.Helper()
	if v := n.table.Check(serviceKey(t, "good"), n.Now()); v.Status != want {
		t.Fatalf("%s: Check(service key) = %s (%s), want %s", n.cfg.Name, v.Status, v.Cause, want)
	}
}

// A lowered lifetime takes effect at once, and not after a week, while a replica of an earlier release is connected.
// Such a replica cannot hold long records, and lowering the lifetime is the remedy for that.
func TestLoweredLifetimeAppliesAtOnceWithEarlierRelease(t *testing.T) {
	t.Parallel()
	n, stop := runNode(t, Config{Policy: withLifetime(tenYears)})
	defer stop()
	if err := n.SetPolicy(t.Context(), withLifetime(time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if b, _ := n.PolicyJSON(); !strings.Contains(string(b), `"Ceiling":0,`) {
		t.Errorf("PolicyJSON = %s, want no ceiling that release 0.4 refuses", b)
	}

	// Pretend that a replica of an earlier release has connected.
	n.replicator.uniqueIDsOnlyClients.Add(1)
	n.endLoweredLifetimes(t.Context())
	if got := n.Policy().Default.Retained().MaxTokenLifetime; got != time.Hour {
		t.Errorf("revocations are kept for %s, want 1h", got)
	}
}
