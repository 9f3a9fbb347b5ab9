package client

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// A policy with a longer lifetime would accept tokens whose revocations are evicted. So the policy in force gives way
// only to a readable one from the same cluster that was asked for later. It also reaches the next filter's table.
func TestOnlyNewerPolicyOfOwnClusterApplies(t *testing.T) {
	c := unopenedClient(t, Config{})
	next, err := revocation.NewTable(revocation.TableConfig{
		Ring: revocation.NewRing(testKey), Store: ttlstore.Config{Heap: true, Shards: 1},
	})
	if err := errors.Join(err, c.initPlaceholder()); err != nil {
		t.Fatalf("making the tables: %v", err)
	}
	c.store.next = &view.Store{Table: next}
	policy := func(lifetime time.Duration) []byte {
		text, err := json.Marshal(oneIssuerConfig(lifetime).Policy)
		if err != nil {
			t.Fatalf("json.Marshal: %v", err)
		}
		return text
	}

	early := c.nextPolicyRequest()
	for _, step := range []struct {
		name    string
		request uint64
		ring    revocation.KeyID
		text    []byte
		want    time.Duration
	}{
		{"the first answer", c.nextPolicyRequest(), c.ringID, policy(time.Hour), time.Hour},
		{"a late answer", early, c.ringID, policy(2 * time.Hour), time.Hour},
		{"another cluster's", c.nextPolicyRequest(), c.ringID + 1, policy(2 * time.Hour), time.Hour},
		{"an unreadable one", c.nextPolicyRequest(), c.ringID, []byte("{"), time.Hour},
		{"a newer one", c.nextPolicyRequest(), c.ringID, policy(time.Minute), time.Minute},
	} {
		c.applyPolicy(step.request, step.ring, step.text)
		for name, table := range map[string]*revocation.Table{"current": c.data.Load().table, "next": next} {
			if got := table.Policy().Default.MaxTokenLifetime; got != step.want {
				t.Errorf("applyPolicy(%s) leaves the %s table the lifetime %s, want %s",
					step.name, name, got, step.want)
			}
		}
	}
}
