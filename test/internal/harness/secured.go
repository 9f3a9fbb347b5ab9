//go:build unix

package harness

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Secured is a cluster on loopback that is configured as in production: mutual TLS, encrypted gossip, bearer tokens and
// --bootstrap-expect. No port is fixed.
type Secured struct {
	*testing.T
	program, Home string
	Nodes         []*SecuredNode
	Admin         *tls.Config  // has the admin's client certificate
	ReloadAdmin   func() error // rereads the admin's certificate files
	Entries       []string     // bearer token entries of the credentials file
}

// SecuredNode is one node of a [Secured] cluster.
type SecuredNode struct {
	Name   string
	Args   []string
	Proc   *agentproc.Process
	Gossip string // ip:port
	API    revokdv1connect.RevocationServiceClient
	Admin  revokdv1connect.ClusterServiceClient
	HTTP   *http.Client // authenticates as the admin
}

// NewSecured starts n nodes with extra flags, and waits until all of them are ready.
func NewSecured(t *testing.T, n int, flags ...string) *Secured {
	t.Helper()
	s := &Secured{T: t, program: Program(t, ""), Home: t.TempDir()}
	args := []string{"setup", "--cluster", "test", "--out", "cluster"}
	for i := range n {
		args = append(args, "--node", fmt.Sprintf("n%d=127.0.0.1", i+1))
	}
	s.Must(args...)

	source, err := pki.Load(pki.Config{
		CA: s.Path("admin/ca.crt"), Cert: s.Path("admin/admin.crt"), Key: s.Path("admin/admin.key"),
		Clock: clock.System(),
	})
	if err != nil {
		t.Fatal(err)
	}
	s.Admin = source.ClientConfig("")
	s.ReloadAdmin = source.Reload
	s.Issue("login.token")

	for i := range n {
		m := &SecuredNode{Name: fmt.Sprintf("n%d", i+1), HTTP: HTTPSClient(t, s.Admin)}
		dir := filepath.Join(s.Home, "cluster", "nodes", m.Name)
		m.Args = append([]string{
			s.program, "agent", "--node-name", m.Name, "--data-dir", filepath.Join(s.Home, "data"),
			"--api-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0",
			"--tls-cert", filepath.Join(dir, m.Name+".crt"), "--tls-key", filepath.Join(dir, m.Name+".key"),
			"--tls-ca", filepath.Join(dir, "ca.crt"), "--gossip-key-file", filepath.Join(dir, "gossip.key"),
			"--key-file", filepath.Join(dir, "fingerprint.key"), "--issuers", filepath.Join(dir, "issuers.json"),
			"--bootstrap-expect", strconv.Itoa(n), "--credentials", s.Path("credentials.yaml"),
		}, flags...)
		if i > 0 {
			m.Args = append(m.Args, "--join", s.Nodes[0].Gossip)
		}
		s.Nodes = append(s.Nodes, m)
		s.Start(m)
	}

	for _, m := range s.Nodes {
		s.Until(m.Name+" is ready and knows of the others", func() error {
			if !m.Proc.Ready(t.Context()) {
				return fmt.Errorf("log:\n%s", m.Proc.Stderr())
			}
			return ExpectVerdict(t.Context(), m.API, "nobody's", revokdv1.Verdict_VERDICT_ACTIVE)
		})
	}
	return s
}

// Start starts a node and waits until it has a gossip address. It does not wait for readiness, which may need other
// nodes.
func (s *Secured) Start(m *SecuredNode) {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), Patience)
	defer cancel()
	var err error
	cfg := agentproc.Config{Args: m.Args, Env: environ(s.Home), Dir: s.Home, HTTP: m.HTTP, Unready: true}
	if m.Proc, err = agentproc.Start(ctx, cfg); err != nil {
		s.Fatalf("starting %s: %v", m.Name, err)
	}
	s.Cleanup(m.Proc.Kill)
	m.API = revokdv1connect.NewRevocationServiceClient(m.HTTP, m.Proc.URL)
	m.Admin = revokdv1connect.NewClusterServiceClient(m.HTTP, m.Proc.URL)

	s.Until(m.Name+" gossips", func() error {
		res, err := m.Admin.Members(ctx, connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			return err
		}
		for _, other := range res.Msg.GetMembers() {
			if other.GetName() == m.Name && other.GetGossipAddr() != "" {
				m.Gossip = other.GetGossipAddr()
				return nil
			}
		}
		return fmt.Errorf("%v", res.Msg.GetMembers())
	})
}

// Path returns the path of a file in the output directory of revokd setup.
func (s *Secured) Path(name string) string { return filepath.Join(s.Home, "cluster", name) }

// Must runs a revokd command and returns its combined output. It ends the test if the command fails.
func (s *Secured) Must(args ...string) string {
	s.Helper()
	cmd := exec.Command(s.program, args...)
	cmd.Env, cmd.Dir = environ(s.Home), s.Home
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.Fatalf("revokd %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// Issue writes a new bearer token for the credential "login" to a file, and adds it to the credentials file.
func (s *Secured) Issue(file string) {
	s.Helper()
	s.Entries = append(s.Entries, s.Must("credentials", "new", "--name", "login", "--role", "writer,subscriber",
		"--issuer", Issuer, "--out", s.Path(file)))
	s.Accept(s.Entries...)
}

// Accept replaces the entries of the credentials file. Nodes read the file when they reload.
func (s *Secured) Accept(entries ...string) {
	s.Helper()
	content := "tokens:\n" + strings.Join(entries, "")
	if err := os.WriteFile(s.Path("credentials.yaml"), []byte(content), 0o600); err != nil {
		s.Fatal(err)
	}
}

// Until polls until ok returns nil. After [Patience] it ends the test.
func (s *Secured) Until(what string, ok func() error) {
	s.Helper()
	const interval = 25 * time.Millisecond // many polls cost a TLS handshake
	if err := wait.Poll(Patience, interval, ok); err != nil {
		s.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

// Try runs a revokd command and returns its combined output.
func (s *Secured) Try(args ...string) ([]byte, error) {
	cmd := exec.CommandContext(s.Context(), s.program, args...)
	cmd.Env, cmd.Dir = environ(s.Home), s.Home
	return cmd.CombinedOutput()
}

// WithoutCertificate returns the TLS configuration of a caller that has no client certificate and does not verify the
// node's.
func (s *Secured) WithoutCertificate() *tls.Config { return &tls.Config{InsecureSkipVerify: true} }

// Host returns the node's API address as ip:port.
func (n *SecuredNode) Host() string { return strings.TrimPrefix(n.Proc.URL, "https://") }

// Reload sends SIGHUP to each node and waits until it has reloaded its files. It also reloads the admin's certificate.
func (s *Secured) Reload() {
	s.Helper()
	for _, n := range s.Nodes {
		said := func() int { return strings.Count(n.Proc.Stderr(), "reloaded") }
		before := said()
		if err := n.Proc.Signal(syscall.SIGHUP); err != nil {
			s.Fatal(err)
		}
		s.Until(n.Name+" has reloaded", func() error {
			if said() == before {
				return errors.New("nothing is logged")
			}
			return nil
		})
		if strings.Contains(n.Proc.Stderr(), "nothing was reloaded") {
			s.Fatalf("%s rejected its files after SIGHUP; log:\n%s", n.Name, n.Proc.Stderr())
		}
	}

	if err := s.ReloadAdmin(); err != nil {
		s.Fatal(err)
	}
}

// TokenOf returns the bearer token that [Secured.Issue] wrote to a file.
func TokenOf(t *testing.T, s *Secured, file string) *string {
	t.Helper()
	text := strings.TrimSpace(ReadFile(t, s.Path(file)))
	return &text
}
