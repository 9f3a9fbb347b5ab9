//go:build unix

package harness

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Addrs returns the API addresses of nodes.
func Addrs(nodes ...*Member) []string {
	var list []string
	for _, m := range nodes {
		list = append(list, "127.0.0.1:"+m.Port)
	}
	return list
}

// Fleet is a cluster of nodes in development mode, on loopback.
type Fleet struct {
	T       *testing.T
	Program string
	Home    string
	Args    []string
	Nodes   []*Member
	Client  *http.Client
}

// Member is one node of a [Fleet].
type Member struct {
	Name    string
	Program string             // path; empty means Fleet.Program
	Port    string             // API port, set by the first start
	Proc    *agentproc.Process // nil while the node is down
	HTTP    *http.Client
	API     revokdv1connect.RevocationServiceClient
	Admin   revokdv1connect.ClusterServiceClient
}

// NewFleet starts n nodes with extra flags, and waits until all of them are voters.
func NewFleet(t *testing.T, n int, args ...string) *Fleet {
	t.Helper()
	return NewFleetOf(t, make([]string, n), args...)
}

// NewFleetOf is like [NewFleet], but starts one node for each program path. An empty path means this tree's program.
func NewFleetOf(t *testing.T, programs []string, args ...string) *Fleet {
	t.Helper()
	f := &Fleet{T: t, Program: Program(t, ""), Home: t.TempDir(), Args: args, Client: H2C(t)}
	for i, program := range programs {
		f.Nodes = append(f.Nodes, &Member{Name: fmt.Sprintf("n%d", i+1), Program: program})
	}
	for _, m := range f.Nodes {
		f.Start(m)
	}
	f.AwaitVoters(len(programs))
	return f
}

// Start starts a node and waits until it is ready. A restarted node keeps its port.
func (f *Fleet) Start(m *Member) {
	f.T.Helper()
	ctx, cancel := context.WithTimeout(f.T.Context(), Patience)
	defer cancel()

	args := []string{
		cmp.Or(m.Program, f.Program), "agent", "--dev", "--node-name", m.Name, "--data-dir", f.Home,
		"--api-addr", "127.0.0.1:" + max(m.Port, "0"),
	}
	for _, other := range f.Nodes {
		if other != m && other.Proc != nil {
			args = append(args, "--join", strings.TrimPrefix(other.Proc.URL, "http://"))
		}
	}

	p, err := agentproc.Start(ctx, agentproc.Config{Args: append(args, f.Args...), Env: environ(f.Home), Dir: f.Home})
	if err != nil {
		f.T.Fatalf("starting %s: %v", m.Name, err)
	}
	f.T.Cleanup(p.Kill)

	m.Proc = p
	m.Port = p.URL[strings.LastIndexByte(p.URL, ':')+1:]
	m.HTTP = f.Client
	m.API = revokdv1connect.NewRevocationServiceClient(m.HTTP, p.URL, connect.WithReadMaxBytes(16<<20))
	m.Admin = revokdv1connect.NewClusterServiceClient(m.HTTP, p.URL)
}

// Kill kills a node with SIGKILL.
func (f *Fleet) Kill(m *Member) {
	m.Proc.Kill()
	m.Proc = nil
}

// AwaitVoters waits until every running node has a list of n voters.
func (f *Fleet) AwaitVoters(n int) {
	f.T.Helper()
	f.Until(fmt.Sprintf("there are %d voters", n), func() error {
		for _, m := range f.Running() {
			res, err := m.Admin.Members(f.T.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
			if err != nil {
				return err
			}
			if got := len(res.Msg.GetVoters().GetNames()); got != n {
				return fmt.Errorf("%s knows %d: %v", m.Name, got, res.Msg.GetVoters())
			}
		}
		return nil
	})
}

// Running returns the nodes that have a process.
func (f *Fleet) Running() []*Member {
	return slices.DeleteFunc(slices.Clone(f.Nodes), func(m *Member) bool { return m.Proc == nil })
}

// Until polls until ok returns nil. After [Patience] it prints the nodes' logs and ends the test.
func (f *Fleet) Until(what string, ok func() error) {
	f.T.Helper()
	if err := wait.Poll(Patience, 20*time.Millisecond, ok); err != nil {
		for _, m := range f.Running() {
			f.T.Logf("%s:\n%s", m.Name, m.Proc.Stderr())
		}
		f.T.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

// Revoke revokes the token with this jti at node m. If too few nodes confirm, it returns both a receipt and an error.
func (f *Fleet) Revoke(
	ctx context.Context, m *Member, jti string, o *revokdv1.WriteOptions,
) (*revokdv1.Receipt, error) {
	res, err := m.API.Revoke(ctx, revokeRequest(jti, o))
	if err != nil {
		return ReceiptOf(err), err
	}
	return res.Msg.GetReceipt(), nil
}

// Check checks the token with this jti at node m.
func (f *Fleet) Check(m *Member, jti string) (*revokdv1.CheckResponse, error) {
	res, err := m.API.Check(f.T.Context(), connect.NewRequest(CheckRequest(jti)))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// AwaitRevoked waits until every running node answers Revoked for each jti in ids.
func (f *Fleet) AwaitRevoked(ids []string) {
	f.T.Helper()
	for _, m := range f.Running() {
		for some := range slices.Chunk(ids, 1000) {
			req := &revokdv1.CheckBatchRequest{}
			for _, id := range some {
				req.Items = append(req.Items, CheckRequest(id))
			}
			f.Until("all is revoked on "+m.Name, func() error {
				res, err := m.API.CheckBatch(f.T.Context(), connect.NewRequest(req))
				if err != nil {
					return err
				}
				if got := len(res.Msg.GetResults()); got != len(some) {
					return fmt.Errorf("%d answers to %d questions", got, len(some))
				}
				for i, r := range res.Msg.GetResults() {
					if r.GetResponse().GetVerdict() != revokdv1.Verdict_VERDICT_REVOKED {
						return fmt.Errorf("%s: %s", some[i], r)
					}
				}
				return nil
			})
		}
	}
}

// ByAddr returns the node with this API address, or nil.
func (f *Fleet) ByAddr(addr string) *Member {
	for _, m := range f.Nodes {
		if addr == "127.0.0.1:"+m.Port {
			return m
		}
	}
	return nil
}

// MeasureVisibility revokes n tokens at node m, and logs how long each revocation takes to reach the replica c.
func (f *Fleet) MeasureVisibility(t *testing.T, c *replica.Client, m *Member, n int, what string) {
	t.Helper()
	var call, ack []time.Duration
	for i := range n {
		id := fmt.Sprintf("seen-%s-%d", what, i)
		began := time.Now()
		local := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_LOCAL}
		if _, err := f.Revoke(t.Context(), m, id, local); err != nil {
			t.Fatal(err)
		}

		acked := time.Now()
		for Verdict(c, id) != revocation.Revoked {
			if time.Since(acked) > Patience {
				t.Fatalf("the revocation of %s has not reached the replica; status: %+v", id, c.Status())
			}
			runtime.Gosched() // a sleep would distort the measurement
		}
		seen := time.Now()
		call = append(call, seen.Sub(began))
		ack = append(ack, seen.Sub(acked))
	}
	t.Logf("%s: visible after the local acknowledgement: %s; after the call: %s", what, Quantiles(ack), Quantiles(call))
}
