package rig

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Server is a node in memory with its API at Addr.
type Server struct {
	Node *node.Node
	Addr string
	API  *edge.Edge
	Stop func() // stops the node and its API; later calls do nothing

	written map[replication.OriginID]string // the consistency token of the last write of Revoke in each origin
}

// IssuerSecret is the HMAC key with which the test nodes verify the tokens of the issuer "i".
const IssuerSecret = "0123456789abcdef0123456789abcdef"

// Key is the fingerprint key of the test nodes.
var Key = revocation.Key{1, 2, 3}

// NewServer starts a node with Key at addr, and stops it when the test ends.
func NewServer(t testing.TB, addr string, change ...func(*edge.Config)) *Server {
	t.Helper()
	return NewServerWith(t, addr, node.Config{Key: Key}, change...)
}

// NewServerWith is NewServer with the given node configuration. The node verifies the tokens of the issuer "i", and
// each function in change may edit the configuration of its API.
func NewServerWith(t testing.TB, addr string, nodeCfg node.Config, change ...func(*edge.Config)) *Server {
	t.Helper()
	return start(t, addr, nodeCfg, (*edge.Edge).Serve, change)
}

// start is NewServerWith with the function that serves the API.
func start(
	t testing.TB, addr string, nodeCfg node.Config, serve func(*edge.Edge, context.Context, net.Listener) error,
	change []func(*edge.Config),
) *Server {
	t.Helper()
	key := nodeCfg.Key
	nodeCfg.Name = cmp.Or(nodeCfg.Name, "n1")
	if nodeCfg.Dir == "" {
		nodeCfg.Durability = node.DurabilityMemory
	}
	if nodeCfg.Clock == nil {
		nodeCfg.Clock = Clock()
	}
	n, err := node.New(nodeCfg)
	if err != nil {
		t.Fatalf("node.New: %v", err)
	}

	const keys = `{"keys":[{"kty":"oct","kid":"k","alg":"HS256","k":"MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY"}]}`
	verifier, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{{
		Name: "i", Algorithms: []string{"HS256"}, KeysJSON: []byte(keys),
	}}})
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}

	cfg := edge.Config{Node: n, Verifier: verifier, AnyIssuer: true, Clock: Clock()}
	cfg.Identity = func() *revokdv1.IdentityResponse { return &revokdv1.IdentityResponse{FingerprintKey: key[:]} }
	for _, f := range change {
		f(&cfg)
	}
	s, err := edge.New(cfg)
	if err != nil {
		t.Fatalf("edge.New: %v", err)
	}

	ln, addr := Listen(t, addr)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 2)
	go func() { ended <- n.Run(ctx) }()
	go func() { ended <- serve(s, ctx, ln) }()

	sv := &Server{Node: n, Addr: addr, API: s, written: make(map[replication.OriginID]string)}
	stopped := false
	sv.Stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		for range 2 {
			if err := <-ended; err != nil {
				t.Errorf("Run or Serve = %v, want nil after a stop", err)
			}
		}
		if err := n.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	t.Cleanup(sv.Stop)
	return sv
}

// OneIssuerConfig configures a node that treats all issuers as one, so that tokens and revocations need no iss.
// lifetime is the maximum token lifetime.
func OneIssuerConfig(lifetime time.Duration) node.Config {
	settings := revocation.Settings{OneDate: true, MaxTokenLifetime: lifetime}
	return node.Config{Key: Key, Policy: revocation.Policy{Together: true, Default: settings}}
}

// Revoke writes directly on the node, without a client. It returns the consistency token of the last batch.
func (s *Server) Revoke(t testing.TB, list ...revocation.Request) (after string) {
	t.Helper()
	wait.For(t, 10*time.Second, "the node takes writes", func() bool { return len(s.Node.Ready()) == 0 })

	for len(list) > 0 {
		n := min(len(list), node.MaxBatch)
		results, receipt, err := s.Node.Write(t.Context(), list[:n], node.WriteOptions{})
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
		for _, r := range results {
			if r.Err != nil {
				t.Fatalf("Write has the result %v for a request, want success", r.Err)
			}
		}
		for _, p := range receipt.Positions {
			s.written[p.Origin] = receipt.After
		}
		list, after = list[n:], receipt.After
	}
	return after
}

// Written returns consistency tokens that name all that Revoke has written.
func (s *Server) Written() []string { return slices.Collect(maps.Values(s.written)) }

// ChangeKeys makes one change to the node's fingerprint keys.
func ChangeKeys(t *testing.T, s *Server, c node.KeyChange) {
	t.Helper()
	if err := s.Node.ChangeKeys(t.Context(), c, 10*time.Second); err != nil {
		t.Fatalf("ChangeKeys: %v", err)
	}
}

// LoggerTo returns a logger that writes to log.
func LoggerTo(log *logtest.Buffer) hclog.Logger { return hclog.New(&hclog.LoggerOptions{Output: log}) }
