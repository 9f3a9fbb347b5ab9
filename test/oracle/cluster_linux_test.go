//go:build long

package oracle_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// oracleCluster is nodes with all fronts, "revokd gateway", and a Go client of each mode.
type oracleCluster struct {
	t             *testing.T
	program, home string
	tokens        []string // the flags that say whose tokens the nodes take
	size          int
	nodes         []*oracleNode
	gateway       *agentproc.Process
	full, filter  *replica.Client
	tls           *tls.Config
	web, grpc     *http.Client // of HTTP/1.1 and HTTP/2
}

// oracleNode keeps its addresses when it is started again. They are on a loopback address of its own, so that no other
// test takes a port meanwhile.
type oracleNode struct {
	name               string
	api, gossip, redis string
	proc               *agentproc.Process // nil: it is down
	tls                *tls.Config
	conns              map[string]redis.Conn
}

var oracleClusters atomic.Uint32

// Names of the credentials that exist besides the history's writers.
const oracleReader, oracleService = "reader", "service"

func oracleSecret(name string) string { return fmt.Sprintf("rvk_%x", sha256.Sum256([]byte(name))) }

func newOracleCluster(t *testing.T, program string, h *oracle.History, size int) *oracleCluster {
	t.Helper()
	c := &oracleCluster{t: t, program: program, home: t.TempDir(), size: size}
	c.configure(h)
	c.run("ca", "init", "--cluster", "oracle", "--out", "ca")
	c.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	c.tls.RootCAs.AppendCertsFromPEM([]byte(harness.ReadFile(t, filepath.Join(c.home, "ca", "ca.crt"))))
	c.grpc = harness.HTTPSClient(t, c.tls)
	c.web = &http.Client{Transport: &http.Transport{TLSClientConfig: c.tls, DisableCompression: true}, Timeout: harness.Patience}
	t.Cleanup(c.web.CloseIdleConnections)

	number := oracleClusters.Add(1) % 256
	for i := 1; i <= size; i++ {
		host := fmt.Sprintf("127.31.%d.%d", number, i)
		n := &oracleNode{name: fmt.Sprint("n", i), api: host + ":0", gossip: host + ":0", redis: host + ":0", tls: c.tls}
		c.run("ca", "issue", "node", n.name, "--ca", "ca", "--out", n.name, "--host", host)
		c.nodes = append(c.nodes, n)
		c.start(n)
	}
	for _, n := range c.nodes {
		c.awaitReady(n)
	}

	c.gateway = c.follow("gateway")
	c.openClients()
	t.Cleanup(c.closeClients)
	return c
}

// configure writes the credentials, issuers and keys that the history needs.
func (c *oracleCluster) configure(h *oracle.History) {
	type object = map[string]any
	var credentials, issuers []object
	credential := func(name, role string, grant oracle.Claims) {
		entry := object{
			"name": name, "role": role, "sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(oracleSecret(name)))),
			"expires": time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339),
		}
		if grant != nil {
			entry["grants"] = []oracle.Claims{grant}
		}
		credentials = append(credentials, entry)
	}
	credential(oracleReader, "reader", nil)
	credential(oracleService, "subscriber,writer", nil)
	for _, w := range h.Writers {
		if w.Name == oracle.Admin.Name {
			credential(w.Name, "admin", nil)
		} else {
			credential(w.Name, "writer", w.Grant)
		}
	}

	lifetime := oracle.Lifetime.String()
	c.tokens = []string{"--jwt-secret-file", "secret", "--token-lifetime", lifetime}
	for _, iss := range h.Model.Issuers {
		entry := object{"issuer": iss, "secret_file": "secret", "max_token_lifetime": lifetime}
		if iss == "" {
			entry["lifetime_without_iat"] = lifetime
		} else {
			entry["logout_address"] = harness.LogoutAddress
		}
		if claim := h.Model.UserClaims[iss]; claim != "" {
			entry["user_claim"] = claim
		}
		issuers, c.tokens = append(issuers, entry), []string{"--issuers", "issuers.json"}
	}

	for name, text := range map[string]string{
		"secret": oracle.Secret, "service.token": oracleSecret(oracleService),
		"fingerprint.key":  "6f7261636c652773206b65792c203136",
		"credentials.json": oracleJSON(object{"tokens": credentials}),
		"issuers.json":     oracleJSON(object{"issuers": issuers}),
	} {
		if err := os.WriteFile(filepath.Join(c.home, name), []byte(text), 0o600); err != nil {
			c.t.Fatal(err)
		}
	}
}

func oracleJSON(value any) string {
	b, err := json.Marshal(value)
	if err != nil {
		panic(err) // only texts, numbers, and lists and maps of them
	}
	return string(b)
}

func (c *oracleCluster) run(args ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), c.program, args...)
	cmd.Dir, cmd.Env = c.home, []string{"HOME=" + c.home}
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("revokd %v failed: %v\n%s", args, err, out)
	}
}

func (c *oracleCluster) launch(args ...string) *agentproc.Process {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append(append([]string{c.program}, args...), c.tokens...), Dir: c.home, Unready: args[0] == "agent",
		Env: []string{"HOME=" + c.home}, HTTP: c.web,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(p.Kill)
	return p
}

// follow starts a gateway or a sidecar.
func (c *oracleCluster) follow(command string) *agentproc.Process {
	c.t.Helper()
	return c.launch(command, "--api-addr", "127.0.0.1:0", "--token-file", "service.token",
		"--tls-ca", "ca/ca.crt", "--follow", strings.Join(c.addresses(), ","))
}

// until polls until ok returns nil. After [harness.Patience] it prints the nodes' logs and ends the test.
func (c *oracleCluster) until(what string, ok func() error) {
	c.t.Helper()
	if err := wait.Poll(harness.Patience, 5*time.Millisecond, ok); err != nil {
		for _, n := range c.running() {
			c.t.Logf("%s:\n%s", n.name, n.proc.Stderr())
		}
		c.t.Fatalf("timed out waiting until %s: %v", what, err)
	}
}

var oracleRedisAddress = regexp.MustCompile(`redis: listening: address=(\S+)`)

// start starts a node and learns its addresses. To be ready, the node may need others.
func (c *oracleCluster) start(n *oracleNode) {
	c.t.Helper()
	args := []string{
		"agent", "--node-name", n.name, "--data-dir", "data", "--key-file", "fingerprint.key",
		"--bootstrap-expect", fmt.Sprint(c.size),
		"--credentials", "credentials.json", "--api-addr", n.api, "--gossip-addr", n.gossip, "--redis-addr", n.redis,
		"--tls-ca", "ca/ca.crt", "--tls-cert", n.name + "/" + n.name + ".crt", "--tls-key", n.name + "/" + n.name + ".key",
	}
	for _, other := range c.running() {
		args = append(args, "--join", other.gossip)
	}

	n.proc, n.conns = c.launch(args...), map[string]redis.Conn{}
	n.api = strings.TrimPrefix(n.proc.URL, "https://")
	c.until(n.name+" tells its addresses", func() error {
		members, err := c.members(n)
		address := oracleRedisAddress.FindStringSubmatch(n.proc.Stderr())
		for _, m := range members.GetMembers() {
			if m.GetSelf() && m.GetGossipAddr() != "" && address != nil {
				n.gossip, n.redis = m.GetGossipAddr(), address[1]
				return nil
			}
		}
		return fmt.Errorf("members %v, error %v", members, err)
	})
}

func (c *oracleCluster) members(n *oracleNode) (*revokdv1.MembersResponse, error) {
	res, err := revokdv1connect.NewClusterServiceClient(harness.WithSecret{Client: c.web, Secret: oracleSecret(oracleReader)}, n.proc.URL).
		Members(c.t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// awaitReady waits until a node is ready, and has all others as voters and peers.
func (c *oracleCluster) awaitReady(n *oracleNode) {
	c.t.Helper()
	c.until(n.name+" is ready", func() error {
		members, err := c.members(n)
		peers := 0
		for _, m := range members.GetMembers() {
			if m.GetVoter() && m.GetConnected() && !m.GetSelf() {
				peers++
			}
		}
		if peers != c.size-1 || !n.proc.Ready(c.t.Context()) {
			return fmt.Errorf("members %v, error %v", members, err)
		}
		return nil
	})
}

// kill ends a node as kill -9 does.
func (c *oracleCluster) kill(n *oracleNode) {
	n.proc.Kill()
	n.proc = nil
	for _, conn := range n.conns {
		conn.Close()
	}
	c.web.CloseIdleConnections()
	c.grpc.CloseIdleConnections()
}

func (c *oracleCluster) running() (nodes []*oracleNode) {
	for _, n := range c.nodes {
		if n.proc != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (c *oracleCluster) addresses() (all []string) {
	for _, n := range c.nodes {
		all = append(all, n.api)
	}
	return all
}

// openClients opens or replaces the Go clients. A new client gets a full copy, where the old one followed the stream.
func (c *oracleCluster) openClients() {
	c.t.Helper()
	c.closeClients()
	ctx, cancel := context.WithTimeout(c.t.Context(), harness.Patience)
	defer cancel()
	trust, err := replica.LoadTLS("", "", filepath.Join(c.home, "ca", "ca.crt"))
	if err != nil {
		c.t.Fatal(err)
	}

	for mode, place := range map[replica.Mode]**replica.Client{replica.Full: &c.full, replica.Filter: &c.filter} {
		client, err := replica.Open(c.t.Context(), replica.Config{
			Addrs: c.addresses(), TLS: trust, TokenFile: filepath.Join(c.home, "service.token"), Mode: mode,
			Slog: slog.New(slog.DiscardHandler), // the notes of careless issuers would bury a failure
		})
		if err == nil {
			*place, err = client, client.Ready(ctx)
		}
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *oracleCluster) closeClients() {
	for _, client := range []*replica.Client{c.full, c.filter} {
		if client != nil {
			client.Close()
		}
	}
}

// api returns a client of a node that speaks gRPC, or else JSON.
func (c *oracleCluster) api(n *oracleNode, caller string, grpc bool) revokdv1connect.RevocationServiceClient {
	web, protocol := c.web, connect.WithProtoJSON()
	if grpc {
		web, protocol = c.grpc, connect.WithGRPC()
	}
	return revokdv1connect.NewRevocationServiceClient(harness.WithSecret{Client: web, Secret: oracleSecret(caller)}, n.proc.URL, protocol)
}

// request sends a body, or a GET without one. The headers are names and values; empty values are left out.
func (c *oracleCluster) request(address, body string, headers ...string) (*http.Response, string, error) {
	method := http.MethodPost
	if body == "" {
		method = http.MethodGet
	}
	r, err := http.NewRequestWithContext(c.t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	for i := 0; i < len(headers); i += 2 {
		if headers[i+1] != "" {
			r.Header.Set(headers[i], headers[i+1])
		}
	}

	res, err := c.web.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	return res, string(b), err
}

func (n *oracleNode) dial(caller string) (redis.Conn, error) {
	return redis.Dial("tcp", n.redis, redis.DialReadTimeout(harness.Patience), redis.DialPassword(oracleSecret(caller)),
		redis.DialUseTLS(true), redis.DialTLSConfig(n.tls))
}

// command sends a command of Redis on the caller's connection. Only one goroutine may call it.
func (c *oracleCluster) command(n *oracleNode, caller, name string, args ...any) (any, error) {
	if n.conns[caller] == nil {
		conn, err := n.dial(caller)
		if err != nil {
			return nil, err
		}
		c.t.Cleanup(func() { conn.Close() })
		n.conns[caller] = conn
	}
	return n.conns[caller].Do(name, args...)
}
