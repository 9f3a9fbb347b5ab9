package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

const tenYears = 10 * revocation.Year

// withLifetime returns the policy of a node started with --token-lifetime d, or without that flag if d is 0. As
// on such a node, all issuers count as one (Together), and a token without exp expires at that age (AgesOut).
func withLifetime(d time.Duration) revocation.Policy {
	s := revocation.Settings{MaxTokenLifetime: d, AgesOut: true}
	if d == 0 {
		s.MaxTokenLifetime, s.Omitted = 90*24*time.Hour, true
	}
	return revocation.Policy{Together: true, Default: s}
}

// oldToken returns the claims of a long-lived token of user: it has no exp, and is 200 days old at the time start. It
// is Active under a lifetime of ten years, and Unknown under the default of 90 days or less.
func oldToken(t *testing.T, user string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":%q,"iat":%d}`, user, start.AddDate(0, 0, -200).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

// An operator who omits or lowers a token lifetime of ten years by mistake can restore it without losing old tokens.
// The node keeps an omitted lifetime for good, and a lowered one can be restored for a week. Revoked tokens stay
// rejected in every case.
func TestLoweredLifetimeCanBeRestoredWithinAWeek(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		name     string
		lifetime time.Duration // the mistaken setting that replaces ten years; 0 means omitted
		period   time.Duration // how long until ten years are restored
		reload   bool          // change it with SetPolicy instead of a restart
		// The status of a 200-day-old token that is not revoked, during the period and after it.
		wantDuring, wantAfter revocation.Status
	}{
		{
			name:     "omitted at a restart: old tokens stay active",
			lifetime: 0, period: 30 * day, reload: false,
			wantDuring: revocation.Active, wantAfter: revocation.Active,
		},
		{
			name:     "omitted in a reload: old tokens stay active",
			lifetime: 0, period: 30 * day, reload: true,
			wantDuring: revocation.Active, wantAfter: revocation.Active,
		},
		{
			name:     "lowered at a restart for six days: old tokens come back",
			lifetime: time.Hour, period: 6 * day, reload: false,
			wantDuring: revocation.Unknown, wantAfter: revocation.Active,
		},
		{
			name:     "lowered by a reload for six days: old tokens come back",
			lifetime: time.Hour, period: 6 * day, reload: true,
			wantDuring: revocation.Unknown, wantAfter: revocation.Active,
		},
		{
			name:     "lowered for over a week: old tokens are lost",
			lifetime: time.Hour, period: 8 * day, reload: false,
			wantDuring: revocation.Unknown, wantAfter: revocation.Unknown,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			clk := clocktest.New(start)
			cfg := Config{Dir: t.TempDir(), Clock: clk, Policy: withLifetime(tenYears)}
			n, stop := runNode(t, cfg)
			defer func() { stop() }()

			// setLifetime changes the lifetime by a restart or a reload.
			setLifetime := func(d time.Duration) {
				cfg.Policy = withLifetime(d)
				if !c.reload {
					stop()
					n, stop = runNode(t, cfg)
				} else if err := n.SetPolicy(t.Context(), cfg.Policy); err != nil {
					t.Fatalf("SetPolicy: %v", err)
				}
			}
			// advance moves the clock, and does the work of the node's background goroutines.
			advance := func(d time.Duration) {
				clk.Advance(d)
				n.tick()
				n.table.Sweep(n.Now())
				n.applyLoweredLifetimes(t.Context())
				if err := n.runHousekeeping(t.Context()); err != nil { // saves the time
					t.Fatalf("runHousekeeping: %v", err)
				}
			}

			// Revoke any token, because a node that has never held a record may change its lifetime freely.
			mustWrite(t, n, deny(t, "j1"))

			// Change the lifetime. Log the user "early" out at the start of the period, and "late" at its end. The user
			// "good" is never logged out.
			setLifetime(c.lifetime)
			wantStatus(t, n, oldToken(t, "good"), c.wantDuring)
			mustWrite(t, n, revocation.Request{Match: match(t, "sub=early")})
			advance(c.period)
			late := mustWrite(t, n, revocation.Request{Match: match(t, "sub=late")})

			// Only after the week is a new cutoff kept for the lowered lifetime, and no longer for ten years.
			gotShort := int64(late.Rule.ExpiresAt)*1000 < n.Now()+day.Milliseconds()
			if wantShort := c.period == 8*day; gotShort != wantShort {
				t.Errorf("after %s, a new cutoff expires within a day = %v, want %v", c.period, gotShort, wantShort)
			}

			// Apply the same setting again. That must not restart the week.
			setLifetime(c.lifetime)

			// Restore the lifetime, and wait until short-lived cutoffs are evicted.
			setLifetime(tenYears)
			advance(300 * day)
			wantStatus(t, n, oldToken(t, "good"), c.wantAfter)
			for _, user := range []string{"early", "late"} {
				if v := n.Check(oldToken(t, user)); v.Status == revocation.Active {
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
		name       string
		lifetime   time.Duration // of the empty node b; 0 means omitted
		durability Durability
		want       revocation.Status // b's verdict on a 200-day-old token
	}{
		{
			name:     "without a lifetime of its own, b takes over ten years",
			lifetime: 0, durability: DurabilityDisk, want: revocation.Active,
		},
		{
			name:     "without a lifetime or a journal, b takes over ten years",
			lifetime: 0, durability: DurabilityMemory, want: revocation.Active,
		},
		{
			name:     "a stated lifetime of an hour applies to the checks of b",
			lifetime: time.Hour, durability: DurabilityDisk, want: revocation.Unknown,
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
				// policyOf returns n's policy as a peer would receive it.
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
				// pollFromA gives b's policy to a, as a's poll would, and checks that a still accepts an old token.
				pollFromA := func(b *Node) {
					theirs, err := policyOf(b)
					if err == nil {
						err = a.adoptPeerLimits(t.Context(), "b", &theirs)
					}
					if err != nil {
						t.Fatalf("a adopting the limits of b: %v", err)
					}
					wantOldTokenStatus(t, a, revocation.Active)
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
				m.waitUntil("a takes writes", func() bool { return a.checkWritable() == nil })
				local := WriteOptions{Ack: AckLocal}
				if _, _, err := a.Write(t.Context(), []revocation.Request{deny(t, "j1")}, local); err != nil {
					t.Fatalf("Write: %v", err)
				}
				m.waitUntil("b has the record", func() bool { return !b.isUnused() })

				// Node a polls b before and after b has inherited the lifetime.
				pollFromA(b)
				close(letAAnswer)
				m.waitCaughtUp()
				pollFromA(b)
				wantOldTokenStatus(t, b, c.want)

				// Whatever its own lifetime, b keeps revocations for ten years, and has stored that.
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
		})
	}
}

// wantOldTokenStatus fails the test unless n's table gives the status want to a 200-day-old token that is not revoked.
func wantOldTokenStatus(t *testing.T, n *Node, want revocation.Status) {
	t.Helper()
	if v := n.table.Check(oldToken(t, "good"), n.Now()); v.Status != want {
		t.Fatalf("%s: Check(200-day-old token) = %s (%s), want %s", n.cfg.Name, v.Status, v.Cause, want)
	}
}
