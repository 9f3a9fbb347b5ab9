package client

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/ttlstore"
)

// A policy with a longer lifetime would accept tokens whose revocations are evicted. So the policy in force gives way
// only to a readable one from the same cluster that was asked for later. It also reaches the next filter's table.
func TestOnlyNewerPolicyOfOwnClusterApplies(t *testing.T) {
	c := unopenedClient(t, Config{})
	next, err := revocation.NewTable(revocation.TableConfig{
		Ring: revocation.NewRing(rig.Key), Store: ttlstore.Config{Heap: true, Shards: 1},
	})
	if err := errors.Join(err, c.initPlaceholder()); err != nil {
		t.Fatalf("making the tables: %v", err)
	}
	c.store.next = &view.Store{Table: next}
	policy := func(lifetime time.Duration) []byte {
		text, err := json.Marshal(rig.OneIssuerConfig(lifetime).Policy)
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

// emptyGreeting is a transport that empties the first message of each session over gRPC, as for a large policy.
type emptyGreeting struct{ http.RoundTripper }

func (g emptyGreeting) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := g.RoundTripper.RoundTrip(r)
	if err != nil || !rig.IsSession(r) {
		return res, err
	}

	prefix := make([]byte, 5) // a byte of flags, and the length of the message
	if _, err := io.ReadFull(res.Body, prefix); err != nil {
		return nil, errors.Join(err, res.Body.Close())
	}
	_, _ = io.CopyN(io.Discard, res.Body, int64(binary.BigEndian.Uint32(prefix[1:]))) // a failure shows in the client
	clear(prefix)
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(prefix), res.Body), res.Body}
	return res, nil
}

// If a session's first message has no policy, the client fetches it before the session can make the replica fresh.
func TestReconnectFetchesPolicyThatGreetingLacks(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}, Mode: Filter},
			func(next http.RoundTripper) http.RoundTripper { return emptyGreeting{next} })
		if err := s.Node.SetPolicy(t.Context(), rig.OneIssuerConfig(48*time.Hour).Policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}

		c.mu.Lock()
		sessions := c.sessions
		c.switchTo(s.Addr)
		c.mu.Unlock()
		WaitFor(t, c, "a new session", func() bool { return c.Status().Sessions > sessions })

		if got := c.data.Load().table.Policy().Default.MaxTokenLifetime; got != 48*time.Hour {
			t.Errorf("MaxTokenLifetime in the new session = %s, want %s", got, 48*time.Hour)
		}
	})
}
