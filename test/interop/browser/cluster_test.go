//go:build long

package browser_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// cluster has several nodes with certificates and bearer tokens, as on servers. No port is fixed.
type cluster struct {
	*testing.T
	home    string
	http    *http.Client // has the admin's certificate
	nodes   []*member
	entries []string // the entries of credentials.yaml
	flags   []string // further flags of each node, which must name the issuers
}

type member struct {
	name string
	args []string // of its next start
	proc *agentproc.Process
	api  revokdv1connect.RevocationServiceClient
	adm  revokdv1connect.ClusterServiceClient
}

// newCluster creates the files for a cluster of n nodes. It starts none of them.
func newCluster(t *testing.T, n int) *cluster {
	t.Helper()
	c := &cluster{T: t, home: t.TempDir(), flags: []string{"--jwt-secret-file", "secret.txt"}}
	if err := os.WriteFile(c.path("secret.txt"), []byte("a secret that is long enough for HS256"), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{"setup", "--cluster", "test", "--jwt-secret-file", "secret.txt"}
	for i := range n {
		c.nodes = append(c.nodes, &member{name: fmt.Sprintf("n%d", i+1)})
		args = append(args, "--node", c.nodes[i].name+"=127.0.0.1")
	}
	c.run(args...)

	ca, err := os.ReadFile(c.path("cluster/admin/ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(c.path("cluster/admin/admin.crt"), c.path("cluster/admin/admin.key"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	c.http = &http.Client{Transport: transport}
	return c
}

func (c *cluster) path(name string) string { return filepath.Join(c.home, name) }

// run runs a command and returns what it prints.
func (c *cluster) run(args ...string) string {
	c.Helper()
	cmd := exec.Command(programs.Program(c.T), args...)
	cmd.Env, cmd.Dir = []string{"HOME=" + c.home, "PATH=" + os.Getenv("PATH")}, c.home
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.Fatalf("revokd %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// credential makes a bearer token that the nodes accept.
func (c *cluster) credential(name, role string, flags ...string) string {
	c.Helper()
	c.entries = append(c.entries, c.run(append([]string{"credentials", "new", "--name", name, "--role", role, "--out", name + ".token"}, flags...)...))
	if err := os.WriteFile(c.path("credentials.yaml"), []byte("tokens:\n"+strings.Join(c.entries, "")), 0o600); err != nil {
		c.Fatal(err)
	}
	token, err := os.ReadFile(c.path(name + ".token"))
	if err != nil {
		c.Fatal(err)
	}
	return strings.TrimSpace(string(token))
}

// start starts all nodes and waits until each is ready and all vote.
func (c *cluster) start() {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), 2*programs.Patience)
	defer cancel()

	seed := ""
	for _, m := range c.nodes {
		dir := filepath.Join("cluster", "nodes", m.name)
		m.args = []string{
			programs.Program(c.T), "agent", "--node-name", m.name, "--data-dir", "data",
			"--api-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0",
			"--tls-cert", filepath.Join(dir, m.name+".crt"), "--tls-key", filepath.Join(dir, m.name+".key"), "--tls-ca", filepath.Join(dir, "ca.crt"),
			"--gossip-key-file", filepath.Join(dir, "gossip.key"), "--key-file", filepath.Join(dir, "fingerprint.key"),
			"--bootstrap-expect", strconv.Itoa(len(c.nodes)), "--credentials", "credentials.yaml",
		}
		m.args = append(m.args, c.flags...)
		if seed != "" {
			m.args = append(m.args, "--join", seed)
		}
		c.launch(ctx, m)

		gossip := ""
		for gossip == "" {
			gossip = c.gossip(ctx, m)
		}
		if seed == "" {
			seed = gossip
		}
		m.args = append(m.args, "--api-addr", strings.TrimPrefix(m.proc.URL, "https://"), "--gossip-addr", gossip) // the same after a restart
	}

	for _, m := range c.nodes {
		for !m.proc.Ready(ctx) || c.voters(ctx, m) < len(c.nodes) {
			if ctx.Err() != nil {
				c.Fatalf("%s is not ready:\n%s", m.name, m.proc.Stderr())
			}
			time.Sleep(25 * time.Millisecond) // between polls
		}
	}
}

// launch starts a node and does not wait until it is ready: for that it may need others.
func (c *cluster) launch(ctx context.Context, m *member) {
	c.Helper()
	var err error
	m.proc, err = agentproc.Start(ctx, agentproc.Config{Args: m.args, Env: []string{"HOME=" + c.home, "PATH=" + os.Getenv("PATH")}, Dir: c.home, HTTP: c.http, Unready: true})
	if err != nil {
		c.Fatalf("starting %s: %v", m.name, err)
	}
	c.Cleanup(m.proc.Kill)
	m.api = revokdv1connect.NewRevocationServiceClient(c.http, m.proc.URL)
	m.adm = revokdv1connect.NewClusterServiceClient(c.http, m.proc.URL)
}

// gossip returns the address at which a node gossips, or "" if it does not yet.
func (c *cluster) gossip(ctx context.Context, m *member) string {
	c.Helper()
	if ctx.Err() != nil {
		c.Fatalf("%s does not gossip:\n%s", m.name, m.proc.Stderr())
	}
	res, err := m.adm.Members(ctx, connect.NewRequest(&revokdv1.MembersRequest{}))
	if err == nil {
		for _, p := range res.Msg.GetMembers() {
			if p.GetName() == m.name {
				return p.GetGossipAddr()
			}
		}
	}
	time.Sleep(25 * time.Millisecond) // between polls
	return ""
}

func (c *cluster) voters(ctx context.Context, m *member) int {
	res, err := m.adm.Members(ctx, connect.NewRequest(&revokdv1.MembersRequest{}))
	if err != nil {
		return 0
	}
	return len(res.Msg.GetVoters().GetNames())
}

// mint returns a token that is signed with the nodes' JWT secret.
func (c *cluster) mint(flags ...string) string {
	c.Helper()
	return strings.TrimSpace(c.run(append([]string{"dev", "token", "--jwt-secret-file", "secret.txt"}, flags...)...))
}

// revoke revokes on the first node, and waits until all nodes have confirmed.
func (c *cluster) revoke(m *revokdv1.RevokeRequest) {
	c.Helper()
	m.Options = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	if _, err := c.nodes[0].api.Revoke(c.Context(), connect.NewRequest(m)); err != nil {
		c.Fatal(err)
	}
}

// verdict asks a node about a token.
func (c *cluster) verdict(i int, token string) revokdv1.Verdict {
	c.Helper()
	res, err := c.nodes[i].api.Check(c.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}}))
	if err != nil {
		c.Fatal(err)
	}
	return res.Msg.GetVerdict()
}
