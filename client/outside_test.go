package client_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// These tests see the client only as its users and its nodes do. Those in files named *_virtual_test.go wait too long,
// or measure too exactly, for the real time in which the race detector would run them.

// isFresh reports whether a client with the default limits has no reason to look for another node.
func isFresh(c *Client) bool { return c.Status().QuorumAge <= 4*time.Second }

// accepts reports whether c gives a good token the verdict Active.
func accepts(t *testing.T, c *Client) bool {
	return c.Check(rig.AliceClaims(t, "good")).Status == revocation.Active
}

// othersThan returns addrs without addr.
func othersThan(addr string, addrs []string) []string {
	return slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return a == addr })
}

// freezeAll freezes the three placeholder addresses of n.
func freezeAll(n *rig.Network) {
	for _, addr := range rig.ThreeNodes {
		n.Frozen.Store(addr, true)
	}
}

// newLoneNode starts a member of a cluster that reaches no other node. It answers, but never has a quorum.
func newLoneNode(t *testing.T) *rig.Server {
	return rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Cluster: &node.ClusterConfig{}})
}

// interceptor sees each request of a client, and may pass it on to next.
type interceptor func(r *http.Request, next http.RoundTripper) (*http.Response, error)

// wrap is for the client's hook Transport.
func (f interceptor) wrap(next http.RoundTripper) http.RoundTripper { return intercepted{f, next} }

type intercepted struct {
	f    interceptor
	next http.RoundTripper
}

func (i intercepted) RoundTrip(r *http.Request) (*http.Response, error) { return i.f(r, i.next) }

func (i intercepted) CloseIdleConnections() { (&http.Client{Transport: i.next}).CloseIdleConnections() }

// openIntercepted is OpenReady for a client whose requests pass through f.
func openIntercepted(t *testing.T, cfg Config, f interceptor) *Client {
	t.Helper()
	return OpenWrapped(t, cfg, f.wrap)
}

// errBlocked is the error of a request that an interceptor does not pass on.
var errBlocked = errors.New("the call is blocked")

// calls reports whether r is a call of this method.
func calls(r *http.Request, method string) bool { return strings.HasSuffix(r.URL.Path, "/"+method) }

// isHealthCheck reports whether r asks a node for its staleness, which is a lookup of the fingerprint zero.
func isHealthCheck(r *http.Request) bool {
	if !calls(r, "Lookup") {
		return false
	}
	body, _ := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	return bytes.Contains(body, make([]byte, 16))
}

// isLookup reports whether r asks a node about a token.
func isLookup(r *http.Request) bool { return calls(r, "Lookup") && !isHealthCheck(r) }

// isUpgrade reports whether r begins the session by which a client in Full mode copies the records.
func isUpgrade(r *http.Request) bool { return r.Header.Get("Upgrade") != "" }

// sentTo returns a copy of r that goes to addr.
func sentTo(addr string, r *http.Request) *http.Request {
	r = r.Clone(r.Context())
	r.URL.Host = addr
	return r
}

// hang returns the result of a request that gets no answer.
func hang(r *http.Request) (*http.Response, error) { return nil, hangUntilCancelled(r.Context()) }

// afterGreeting makes sessions use gRPC. It gives rewrite the node's first message, with its prefix, and the rest of
// the stream. The client reads the result instead.
func afterGreeting(rewrite func(greeting []byte, rest io.Reader) io.Reader) interceptor {
	return func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
		if isUpgrade(r) {
			return nil, errBlocked
		}
		res, err := next.RoundTrip(r)
		if err != nil || !rig.IsSession(r) {
			return res, err
		}

		greeting := make([]byte, 5) // a byte of flags, and the length of the message
		_, err = io.ReadFull(res.Body, greeting)
		if err == nil {
			greeting = append(greeting, make([]byte, binary.BigEndian.Uint32(greeting[1:]))...)
			_, err = io.ReadFull(res.Body, greeting[5:])
		}
		if err != nil {
			return nil, errors.Join(err, res.Body.Close())
		}
		res.Body = struct {
			io.Reader
			io.Closer
		}{rewrite(greeting, res.Body), res.Body}
		return res, nil
	}
}

// beforeSessions returns hooks that call f before each replication session, which f may delay or fail.
func beforeSessions(f func(context.Context) error) replica.Hooks {
	return replica.Hooks{Transport: (&rig.Sessions{Before: f}).Wrap}
}

// hangUntilCancelled is a function for beforeSessions that lets no session begin.
func hangUntilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// forEachMode runs a parallel subtest in virtual time for each mode.
func forEachMode(t *testing.T, test func(*testing.T, Mode)) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) { test(t, mode) })
		})
	}
}

// everyCheck returns all ways to check a token, by name. after has a consistency token.
func everyCheck(ctx, after context.Context, c *Client) map[string]func(*revocation.Claims) revocation.Verdict {
	type claimSet = *revocation.Claims
	return map[string]func(claimSet) revocation.Verdict{
		"Check":        c.Check,
		"CheckContext": func(k claimSet) revocation.Verdict { return c.CheckContext(ctx, k) },
		"WithAfter":    func(k claimSet) revocation.Verdict { return c.CheckContext(after, k) },
		"CheckNow":     func(k claimSet) revocation.Verdict { return c.CheckNow(ctx, k) },
		"CheckFresh":   func(k claimSet) revocation.Verdict { return c.CheckFresh(k, CheckOptions{Freshness: All}) },
		"CheckBatch":   func(k claimSet) revocation.Verdict { return c.CheckBatch(nil, []claimSet{k})[0] },
	}
}

// blockFor blocks alice's token with this id for d.
func blockFor(t *testing.T, s *rig.Server, jti string, d time.Duration) {
	t.Helper()
	s.Revoke(t, revocation.Request{
		Action: revocation.Block, Match: rig.ParseMatch(t, "iss=i,jti="+jti), ExpiresAt: time.Now().Add(d).UnixMilli(),
	})
}
