//go:build long

// Package faultlab runs a cluster in network namespaces and injects faults. A [Network] is the cluster. A [Trial] adds
// load and records the history of all answers. [Faults] kills, partitions and damages its nodes.
package faultlab

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// AllTCP is the nftables rule that matches all TCP packets.
const AllTCP = "ip protocol tcp"

// Staleness is the MaxStaleness of the nodes in these tests.
const Staleness = 3 * time.Second

// Network is a cluster in which each node has its own host. The nodes use TLS and encrypted gossip, and no --dev.
type Network struct {
	*harness.Fleet
	Lab    *netlab.Lab
	Hosts  map[*harness.Member]*netlab.Host
	faulty bool          // each node has a control file of faults
	secret *sharedSecret // nil: the nodes use certificate files
}

// NewNetworkOf prepares the hosts, certificates and keys of n voters, which [Network.Form] starts. With faulty set,
// each node gets a control file for [Network.Fault]; the program then needs the build tag faults.
func NewNetworkOf(t *testing.T, n int, program string, faulty bool, args ...string) *Network {
	t.Helper()
	w := &Network{
		Lab: netlab.New(t), Hosts: map[*harness.Member]*netlab.Host{}, faulty: faulty,
		Fleet: &harness.Fleet{
			T: t, Program: program, Home: t.TempDir(),
			Args: append([]string{
				"--bootstrap-expect", strconv.Itoa(n), "--max-staleness", Staleness.String(),
			}, args...),
		},
	}

	w.Run("ca", "init", "--cluster", "lab", "--out", w.Path("ca"))
	w.Run("ca", "issue", "client", "admin", "--role", "admin", "--ca", w.Path("ca"), "--out", w.Path("tls"))
	w.WriteFile("gossip.key", base64.StdEncoding.EncodeToString(harness.RandomBytes(32)))
	w.WriteFile("fingerprint.key", hex.EncodeToString(harness.RandomBytes(16)))
	w.WriteFile("keys.json", fmt.Sprintf(
		`{"keys":[{"kty":"OKP","crv":"Ed25519","alg":"EdDSA","use":"sig","kid":"k","x":%q}]}`,
		base64.RawURLEncoding.EncodeToString(harness.RandomBytes(32))))
	w.WriteFile("issuers.json", fmt.Sprintf(`{"issuers":[{"issuer":%q,"keys_file":"keys.json"}]}`, harness.Issuer))
	w.useSecret()

	for i := range n {
		w.Nodes = append(w.Nodes, w.Add(fmt.Sprintf("n%d", i+1)))
	}
	return w
}

// Form starts the nodes and waits until they vote.
func (w *Network) Form() {
	w.T.Helper()
	var starting sync.WaitGroup
	for _, m := range w.Nodes { // at once: none is ready before all are there
		starting.Go(func() { w.Boot(m) })
	}
	starting.Wait()
	if w.T.Failed() {
		w.T.FailNow()
	}
	w.AwaitVoters(len(w.Nodes))
}

// Path returns the path of a file in the test's directory.
func (w *Network) Path(name string) string { return filepath.Join(w.Home, name) }

// WriteFile writes content and a newline to a file in the test's directory.
func (w *Network) WriteFile(name, content string) {
	w.T.Helper()
	if err := os.WriteFile(w.Path(name), []byte(content+"\n"), 0o600); err != nil {
		w.T.Fatal(err)
	}
}

// Run runs the program in the directory of the test and returns what it prints.
func (w *Network) Run(args ...string) []byte {
	w.T.Helper()
	cmd := exec.Command(w.Program, args...)
	cmd.Env, cmd.Dir = []string{"HOME=" + w.Home, "PATH=" + os.Getenv("PATH")}, w.Home
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		w.T.Fatalf("revokd %s: %v: %s", strings.Join(args, " "), err, &stderr)
	}
	return out
}

// Add makes a host and a certificate for a node.
func (w *Network) Add(name string) *harness.Member {
	w.T.Helper()
	m := &harness.Member{Name: name}
	w.Hosts[m] = w.Lab.Add()
	w.Run("ca", "issue", "node", name, "--host", w.Hosts[m].Addr.String(), "--ca", w.Path("ca"), "--out", w.Path("tls"))

	source, err := pki.Load(pki.Config{
		CA: w.Path("tls/ca.crt"), Cert: w.Path("tls/admin.crt"), Key: w.Path("tls/admin.key"), Clock: clock.System(),
	})
	if err != nil {
		w.T.Fatal(err)
	}
	if w.secret != nil {
		source = w.secret.admin
	}

	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	transport := &http.Transport{
		Protocols: protocols, DialContext: w.Hosts[m].Dial, TLSClientConfig: source.ClientConfig(name),
	}
	w.T.Cleanup(transport.CloseIdleConnections)
	m.HTTP = &http.Client{Transport: transport}
	url := "https://" + w.Hosts[m].At(7950)
	m.API = revokdv1connect.NewRevocationServiceClient(m.HTTP, url, connect.WithReadMaxBytes(16<<20))
	m.Admin = revokdv1connect.NewClusterServiceClient(m.HTTP, url)

	if w.faulty {
		w.Fault(m, "")
	}
	return m
}

// Flags returns the command line of a node. If a flag with a single value is repeated, the last one wins.
func (w *Network) Flags(m *harness.Member) []string {
	h := w.Hosts[m]
	args := append(h.Command(), cmp.Or(m.Program, w.Program), "agent", "--node-name", m.Name, "--data-dir", w.Home,
		"--api-addr", h.At(7950), "--gossip-addr", h.At(7956),
		"--tls-cert", w.Path("tls/"+m.Name+".crt"), "--tls-key", w.Path("tls/"+m.Name+".key"),
		"--tls-ca", w.Path("tls/ca.crt"), "--issuers", w.Path("issuers.json"),
		"--key-file", w.Path("fingerprint.key"), "--gossip-key-file", w.Path("gossip.key"))
	if w.secret != nil {
		args = append(h.Command(), cmp.Or(m.Program, w.Program), "agent", "--node-name", m.Name, "--data-dir", w.Home,
			"--cluster-secret-file", w.Path("cluster.secret"), "--issuers", w.Path("issuers.json"),
			"--api-addr", h.At(7950), "--join", h.At(7956))
	}

	for other, h := range w.Hosts {
		if other != m {
			args = append(args, "--join", h.At(7956))
		}
	}
	return append(args, w.Args...)
}

// Boot starts a node and waits until it is ready. It may be called from any goroutine.
func (w *Network) Boot(m *harness.Member) { w.StartNode(m, false) }

// StartNode is like [Network.Boot], but with unready set it waits only until the node listens.
func (w *Network) StartNode(m *harness.Member, unready bool) {
	ctx, cancel := context.WithTimeout(w.T.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, w.AgentConfig(m, unready))
	if err != nil {
		w.T.Errorf("start of %s: %v", m.Name, err)
		return
	}
	w.T.Cleanup(p.Kill)
	m.Proc = p
}

// AgentConfig returns the configuration with which [Network.StartNode] starts a node.
func (w *Network) AgentConfig(m *harness.Member, unready bool) agentproc.Config {
	env := append([]string{"HOME=" + w.Home, "PATH=" + os.Getenv("PATH")}, w.faultEnv(m)...)
	return agentproc.Config{Args: w.Flags(m), Env: env, Dir: w.Home, HTTP: m.HTTP, Unready: unready}
}

// faultEnv returns the environment variable that names a node's control file, if it has one.
func (w *Network) faultEnv(m *harness.Member) []string {
	if !w.faulty {
		return nil
	}
	return []string{"REVOKD_FAULTS=" + w.control(m)}
}

func (w *Network) control(m *harness.Member) string { return w.Path(m.Name + ".faults") }

// Fault replaces the content of a node's control file, such as "disk=ENOSPC". An empty content ends the fault.
func (w *Network) Fault(m *harness.Member, content string) {
	w.T.Helper()
	w.WriteFile(m.Name+".faults.new", content)
	if err := os.Rename(w.control(m)+".new", w.control(m)); err != nil {
		w.T.Fatal(err)
	}
}

// Connected returns nil when every node is alive for every other and has a session with it.
func (w *Network) Connected() error {
	for _, m := range w.Nodes {
		res, err := m.Admin.Members(w.T.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			return fmt.Errorf("%s: %w", m.Name, err)
		}
		good := 0
		for _, p := range res.Msg.GetMembers() {
			if p.GetSelf() || p.GetStatus() == "alive" && p.GetConnected() {
				good++
			}
		}
		if good != len(w.Nodes) {
			return fmt.Errorf("%s: %v", m.Name, res.Msg.GetMembers())
		}
	}
	return nil
}

// StopAndCompare stops all nodes and compares their journals record by record. Each must have want records; -1 accepts
// any number.
func (w *Network) StopAndCompare(want int) {
	w.T.Helper()
	for _, m := range w.Nodes {
		if err := m.Proc.Signal(syscall.SIGTERM); err != nil {
			w.T.Fatal(err)
		}
	}

	type content struct{ since, expires int64 } // Unix milliseconds
	var first map[string]content
	horizon := time.Now().Add(time.Minute) // some nodes may already have evicted records that end before this
	for _, m := range w.Nodes {
		ctx, cancel := context.WithTimeout(w.T.Context(), harness.Patience)
		code, err := m.Proc.Wait(ctx)
		cancel()
		if err != nil || code != 0 {
			w.T.Fatalf("%s after SIGTERM: exit code %d, %v, want 0\n%s", m.Name, code, err, m.Proc.Stderr())
		}

		set := map[string]content{}
		for line := range bytes.Lines(w.Run("journal", "dump", "--output", "json", w.Path(m.Name))) {
			var rec struct {
				Fingerprint, Rule string
				Since, ExpiresAt  time.Time
			}
			if err := json.Unmarshal(line, &rec); err != nil {
				w.T.Fatal(err)
			}
			if rec.ExpiresAt.Add(Slack).Before(horizon) {
				continue
			}

			// The journal has every version of a record. Merge them as a node does.
			key, c := rec.Fingerprint+" "+rec.Rule, content{rec.Since.UnixMilli(), rec.ExpiresAt.UnixMilli()}
			if old, ok := set[key]; ok {
				c.expires = max(c.expires, old.expires)
				if rec.Rule == "deny" {
					c.since = min(c.since, old.since)
				} else {
					c.since = max(c.since, old.since)
				}
			}
			set[key] = c
		}

		if want < 0 {
			want = len(set)
		}
		if len(set) != want {
			w.T.Errorf("%s has %d records on disk, want %d", m.Name, len(set), want)
		}
		if first == nil {
			first = set
		}
		for key, c := range set {
			if first[key] != c {
				w.T.Errorf("record %s on %s = %v, want %v as on %s", key, m.Name, c, first[key], w.Nodes[0].Name)
			}
		}
	}
}

// SendNoise writes up to 20 random chunks within 200 ms, and closes conn. It returns the number of bytes sent.
func SendNoise(conn net.Conn) (sent int) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(200 * time.Millisecond))
	for range 20 {
		n, err := conn.Write(harness.RandomBytes(1 + int(harness.RandomBytes(1)[0])*5))
		sent += n
		if err != nil {
			break
		}
	}
	return sent
}
