package node

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// blockStep is a block or unblock of alice at one node.
type blockStep struct {
	node   string
	action revocation.Action
	ttl    time.Duration // 0: no end
}

// take carries out s, and lets a second pass.
func (s blockStep) take(t *testing.T, m *mesh) Result {
	r := revocation.Request{Action: s.action, Match: match(t, "iss=i,sub=alice")}
	if s.ttl != 0 {
		r.ExpiresAt = time.Now().Add(s.ttl).UnixMilli()
	}
	defer time.Sleep(time.Second) // so that no two steps have the same time
	results, _, err := m.nodes[s.node].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
	if err != nil || results[0].Err != nil {
		t.Fatalf("Write(%+v) = %+v, %v; want no error", s, results, err)
	}
	return results[0]
}

// A block never shortens a live one, and only an unblock does, whether or not the nodes know of each other's writes.
func TestBlockNeverShortensAnother(t *testing.T) {
	t.Parallel()
	const block, unblock, short = revocation.Block, revocation.Unblock, 4 * time.Second
	for name, c := range map[string]struct {
		before, apart []blockStep // while the nodes are linked, and then while they are not
		want          revocation.Status
	}{
		"ban, then short": {
			before: []blockStep{{"a", block, 0}, {"b", block, short}}, want: revocation.Revoked,
		},
		"ban, then short, apart": {apart: []blockStep{{"a", block, 0}, {"b", block, short}}, want: revocation.Revoked},
		"short, then ban, apart": {apart: []blockStep{{"b", block, short}, {"a", block, 0}}, want: revocation.Revoked},
		"hour, then short, apart": {
			apart: []blockStep{{"a", block, time.Hour}, {"b", block, short}}, want: revocation.Revoked,
		},
		"ban, then short, apart, in a later round": {
			before: []blockStep{{"a", block, 0}, {"b", unblock, 0}},
			apart:  []blockStep{{"a", block, 0}, {"b", block, short}},
			want:   revocation.Revoked,
		},
		"a ban is shortened": {
			before: []blockStep{{"a", block, 0}, {"b", unblock, 0}, {"a", block, short}}, want: revocation.Active,
		},
		"a ban is shortened, apart": {
			before: []blockStep{{"a", block, 0}},
			apart:  []blockStep{{"b", unblock, 0}, {"b", block, short}},
			want:   revocation.Active,
		},
		"a block follows an unblock that its node lacks": {
			before: []blockStep{{"a", block, 0}},
			apart:  []blockStep{{"a", unblock, 0}, {"b", block, time.Hour}},
			want:   revocation.Revoked,
		},
		"an unblock follows a ban that its node lacks": {
			apart: []blockStep{{"a", block, 0}, {"b", unblock, 0}}, want: revocation.Active,
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				m := newMesh(t, Config{Key: testKey, Durability: DurabilityMemory}, "a", "b")
				m.waitCaughtUp()
				var last Result
				for _, s := range c.before {
					last = s.take(t, m)
				}
				m.cutLink["ab"]()
				synctest.Wait()
				for _, s := range c.apart {
					last = s.take(t, m)
				}
				time.Sleep(2 * short) // for the short blocks to end
				m.link("a", "b")
				time.Sleep(5 * time.Second) // for the nodes to exchange their records

				steps := slices.Concat(c.before, c.apart)
				banned := slices.ContainsFunc(steps, func(s blockStep) bool { return s.action == block && s.ttl == 0 })
				for name, n := range m.nodes {
					wantStatus(t, n, aliceToken(t, time.Now(), ""), c.want)
					// What has replaced a ban must outlive it, or a journal would bring it back.
					rec, dot, _ := n.table.Held(revocation.Record{Fingerprint: last.Fingerprint}, n.Now())
					if long := revocation.Endless(rec.RetainUntil(), n.Now()); long != banned || dot == 0 {
						t.Errorf("%s keeps the record for good: %t, with dot %d; want %t and a dot",
							name, long, dot, banned)
					}
				}
			})
		})
	}
}

// The writer of a block that ends before a live one is told the end that stays, and how to shorten it.
func TestShorterBlockIsToldWhatStays(t *testing.T) {
	n := testNode(t, Config{})
	r := revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub=7")}
	month := time.UnixMilli(n.Now()).Add(30 * 24 * time.Hour).Truncate(time.Second).UTC()

	for _, c := range []struct {
		end  int64
		want string
	}{{month.UnixMilli(), month.Format(time.RFC3339)}, {0, "without an end"}} {
		r.ExpiresAt, r.Reason = c.end, revocation.ReasonUserSuspended
		long := mustWrite(t, n, r)
		r.ExpiresAt, r.Reason = n.Now()+4000, revocation.ReasonAdministrative
		got := mustWrite(t, n, r)

		told := slices.ContainsFunc(got.Notes(), func(n revocation.Note) bool {
			return strings.Contains(n.Message, c.want) && strings.Contains(n.Message, "unblock")
		})
		if got.Outcome != OutcomeCovered || got.Rule.ExpiresAt != long.Rule.ExpiresAt ||
			got.Rule.Reason != long.Rule.Reason || !told {
			t.Errorf("Write(a shorter block) = %+v with %v, want it covered by %+v, and a note with %q and unblock",
				got, got.Notes(), long.Rule, c.want)
		}
	}
}
