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

// withLifetime returns the policy of --token-lifetime, or with 0 that of a node without the flag.
func withLifetime(d time.Duration) revocation.Policy {
	s := revocation.Settings{MaxTokenLifetime: d, AgesOut: true}
	if d == 0 {
		s.MaxTokenLifetime, s.Omitted = 90*24*time.Hour, true
	}
	return revocation.Policy{Together: true, Default: s}
}

// serviceKey returns a token without exp that is 200 days old at start.
func serviceKey(t *testing.T, user string) *revocation.Claims {
	t.Helper()
	c, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":%q,"iat":%d}`, user, start.AddDate(0, 0, -200).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	return c
}

func TestGoingBack(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		name          string
		lifetime, dip time.Duration
		reload        bool
		during, after revocation.Status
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
			set := func(d time.Duration) {
				cfg.Policy = withLifetime(d)
				if !c.reload {
					stop()
					n, stop = runNode(t, cfg)
				} else if err := n.SetPolicy(t.Context(), cfg.Policy); err != nil {
					t.Fatal(err)
				}
			}
			wait := func(d time.Duration) {
				clk.Advance(d)
				n.tick()
				n.table.Sweep(n.Now())
				n.endLowered(t.Context())
				if err := n.runHousekeeping(t.Context()); err != nil { // saves the time
					t.Fatalf("runHousekeeping: %v", err)
				}
			}
			write(t, n, deny(t, "j1"))

			set(c.lifetime)
			wantStatus(t, n, serviceKey(t, "good"), c.during)
			write(t, n, revocation.Request{Match: match(t, "sub=early")})
			wait(c.dip)
			late := write(t, n, revocation.Request{Match: match(t, "sub=late")})
			if short := int64(late.Rule.ExpiresAt)*1000 < n.Now()+day.Milliseconds(); short != (c.dip == 8*day) {
				t.Errorf("after %s a cutoff is kept for the lower lifetime: %v", c.dip, short)
			}
			set(c.lifetime) // a second start must not begin the week again

			set(tenYears)
			wait(300 * day)
			wantStatus(t, n, serviceKey(t, "good"), c.after)
			for _, user := range []string{"early", "late"} {
				if v := n.Check(serviceKey(t, user)); v.Status == revocation.Active {
					t.Errorf("Check accepts the revoked key of %s", user)
				}
			}
		})
	}
}

// An empty node has its peer's records before it has asked for the lifetime. Its own must not become a limit meanwhile.
func TestJoinInherits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		lifetime   time.Duration
		durability Durability
		want       revocation.Status
	}{
		{0, DurabilityDisk, revocation.Active},
		{0, DurabilityMemory, revocation.Active},
		{time.Hour, DurabilityDisk, revocation.Unknown},
	} {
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
			policyOf := func(n *Node) (revocation.Policy, error) {
				b, _ := n.PolicyJSON()
				return revocation.ParsePolicy(b)
			}
			m.start("a", Config{
				Name: "a", Key: testKey, Dir: t.TempDir(), Policy: withLifetime(tenYears),
				Cluster: &ClusterConfig{StartAlone: true},
			})
			a := m.nodes["a"]
			follow := func(b *Node) {
				theirs, err := policyOf(b)
				if err == nil {
					err = a.follow(t.Context(), "b", &theirs)
				}
				if err != nil {
					t.Fatal(err)
				}
				wantKey(t, a, revocation.Active)
			}
			answer := make(chan struct{})
			cfg := Config{Name: "b", Key: testKey, Durability: c.durability, Policy: withLifetime(c.lifetime)}
			cfg.Cluster = &ClusterConfig{Policy: func(ctx context.Context, _, _ string) (revocation.Policy, error) {
				select {
				case <-answer:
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
			m.until("a takes writes", func() bool { return a.writable() == nil })
			if _, _, err := a.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{}); err != nil {
				t.Fatalf("Write: %v", err)
			}
			m.until("b has the record", func() bool { return !b.Unused() })

			follow(b)
			close(answer)
			m.ready()
			follow(b)
			wantKey(t, b, c.want)
			if got := b.Policy().Default.Retained().MaxTokenLifetime; got != tenYears {
				t.Errorf("b keeps its revocations for %s, want %s", got, tenYears)
			}
			if b.journal != nil {
				if stored, _ := b.getLong(metaPolicy); !strings.Contains(string(stored), fmt.Sprint(int64(tenYears))) {
					t.Errorf("b has stored %s, want ten years", stored)
				}
			}
		})
	}
}

func wantKey(t *testing.T, n *Node, want revocation.Status) {
	t.Helper()
	if v := n.table.Check(serviceKey(t, "good"), n.Now()); v.Status != want {
		t.Fatalf("%s says %s (%s) of a service key, want %s", n.cfg.Name, v.Status, v.Cause, want)
	}
}

// Lowering the lifetime is a remedy for replicas that cannot hold long records, so it takes effect at once beside them.
func TestLoweredBesideEarlierRelease(t *testing.T) {
	t.Parallel()
	n, stop := runNode(t, Config{Policy: withLifetime(tenYears)})
	defer stop()
	if err := n.SetPolicy(t.Context(), withLifetime(time.Hour)); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if b, _ := n.PolicyJSON(); !strings.Contains(string(b), `"Ceiling":0,`) {
		t.Errorf("PolicyJSON = %s, want no ceiling that release 0.4 refuses", b)
	}
	n.replicator.uniqueOnly.Add(1)
	n.endLowered(t.Context())
	if got := n.Policy().Default.Retained().MaxTokenLifetime; got != time.Hour {
		t.Errorf("revocations are kept for %s, want 1h", got)
	}
}
