package revokdauth

import (
	"context"
	"encoding/base64"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// TestMain runs the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

var fingerprintKey = revocation.Key{1, 2, 3}

// must returns v, and panics if err is not nil.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var encode = base64.RawURLEncoding.EncodeToString

// sign returns a JWT with exactly this header and payload.
func sign(method jwt.SigningMethod, key any, header, payload string) string {
	signed := encode([]byte(header)) + "." + encode([]byte(payload))
	return signed + "." + encode(must(method.Sign(signed, key)))
}

// startNode starts a node in memory, with its API on loopback. open returns a client that has caught up with it.
func startNode(t testing.TB, v *token.Verifier, c clock.Clock) (n *node.Node, open func(client.Config) *client.Client) {
	t.Helper()
	n = must(node.New(node.Config{
		Name: "n1", Key: fingerprintKey, Durability: node.DurabilityMemory, Policy: v.Policy(), Clock: c,
	}))
	cfg := edge.Config{Node: n, Verifier: v, Clock: c}
	cfg.Identity = func() *pb.IdentityResponse { return &pb.IdentityResponse{FingerprintKey: fingerprintKey[:]} }
	api, listener := must(edge.New(cfg)), must(net.Listen("tcp", "127.0.0.1:0"))

	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	report := func(err error) {
		if err != nil {
			t.Errorf("running the node or its client: %v", err)
		}
	}
	running.Go(func() { report(n.Run(ctx)) })
	running.Go(func() { report(api.Serve(ctx, listener)) })
	t.Cleanup(func() {
		stop()
		running.Wait()
		report(n.Close())
	})

	for len(n.Ready()) > 0 {
		time.Sleep(time.Millisecond) // between polls
	}
	return n, func(cfg client.Config) *client.Client {
		cfg.Addrs, cfg.MaxStaleness = []string{listener.Addr().String()}, time.Hour
		c := must(client.Open(ctx, cfg))
		t.Cleanup(func() { report(c.Close()) })
		report(c.Ready(ctx))
		return c
	}
}

// ClientOfNode starts a node whose only issuer is i, and returns its client. It is for the package's external tests.
func ClientOfNode(t *testing.T, i token.Issuer) *client.Client {
	v := must(token.NewVerifier(token.Config{Issuers: []token.Issuer{i}, Together: true}))
	_, open := startNode(t, v, clock.System())
	return open(client.Config{})
}
