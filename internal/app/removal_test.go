package app

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// closeCounter opens connections, and counts those that the server closes.
type closeCounter struct {
	t              *testing.T
	closedByServer atomic.Int32
}

// dial connects through a relay, which sees the server close the connection whatever the client does.
func (p *closeCounter) dial(_ context.Context, network, addr string) (net.Conn, error) {
	server, err := net.Dial(network, addr)
	if err != nil {
		return nil, err
	}
	p.t.Cleanup(func() { server.Close() })
	near, far := net.Pipe()
	go io.Copy(server, far)             // does not pass on the client's Close
	received := make(chan []byte, 1000) // buffered, so that a close is seen even if the client does not read
	go func() {
		defer close(received)
		for {
			b := make([]byte, 4096)
			n, err := server.Read(b)
			if err != nil {
				p.closedByServer.Add(1)
				return
			}
			received <- b[:n]
		}
	}()
	go func() {
		defer far.Close()
		for b := range received {
			_, _ = far.Write(b)
		}
	}()
	return near, nil
}

// testCaller is a caller of a node, with connections of its own.
type testCaller struct {
	*closeCounter
	tls        *tls.Config
	token      string
	api, redis string
}

func (v testCaller) http(rt http.RoundTripper) *http.Client {
	if v.token == "" {
		return &http.Client{Transport: rt}
	}
	return &http.Client{Transport: &bearer.Transport{Base: rt, Token: v.token}}
}

func (v testCaller) ordinaryClient(h2 bool) *http.Client {
	return v.http(&http.Transport{
		TLSClientConfig: v.tls.Clone(), DialContext: v.dial, ForceAttemptHTTP2: h2,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 16}, // a response that is not read stays unfinished
	})
}

func (v testCaller) post(c *http.Client, path, body string) io.Reader {
	res := must(c.Post("https://"+v.api+path, "application/json", strings.NewReader(body)))
	if res.StatusCode != http.StatusOK {
		v.t.Fatalf("POST %s = %s %s, want 200", path, res.Status, must(io.ReadAll(res.Body)))
	}
	return res.Body
}

func (v testCaller) openStream(upgraded bool) {
	dial := exchange.DialGRPC
	if upgraded {
		dial = exchange.Dial
	}
	c := v.http(transport.New(v.tls, v.dial))
	s, _, err := dial(v.t.Context(), c, "https://"+v.api, http.Header{peer.HeaderClient: {"shop"}})
	if err != nil {
		v.t.Fatal(err)
	}
	go func() { // keep sending, because a node ends an idle session
		for s.Send(new(revokdv1.ExchangeMessage)) == nil {
			time.Sleep(100 * time.Millisecond) // the interval between keepalives
		}
	}()
}

// connectionKinds open one connection each, and leave it open.
var connectionKinds = map[string]func(testCaller){
	"HTTP/1.1": func(v testCaller) {
		must(io.ReadAll(v.post(v.ordinaryClient(false), "/revokd.v1.RevocationService/Status", "{}")))
	},
	"fast path": func(v testCaller) {
		c := v.ordinaryClient(false)
		for range 3 {
			must(io.ReadAll(v.post(c, "/v1/sync", "{}")))
		}
	},
	"HTTP/2":          func(v testCaller) { must(io.ReadAll(v.post(v.ordinaryClient(true), "/v1/sync", "{}"))) },
	"gRPC stream":     func(v testCaller) { v.openStream(false) },
	"upgraded stream": func(v testCaller) { v.openStream(true) },
	"backup":          func(v testCaller) { v.post(v.ordinaryClient(true), "/backup", "") },
	"long poll": func(v testCaller) {
		c := v.ordinaryClient(false)
		var at struct {
			Run      string `json:"run"`
			Position int    `json:"position"`
			Wait     int    `json:"wait_ms"`
		}
		_ = json.Unmarshal(must(io.ReadAll(v.post(c, "/v1/sync", "{}"))), &at)
		at.Wait = 10_000
		body := strings.NewReader(string(must(json.Marshal(at))))
		go c.Do(must(http.NewRequestWithContext(v.t.Context(), "POST", "https://"+v.api+"/v1/sync", body)))
	},
	"Redis": func(v testCaller) {
		c := tls.Client(must(v.dial(v.t.Context(), "tcp", v.redis)), v.tls)
		command := "EXISTS a"
		if v.token != "" {
			command = "AUTH " + v.token
		}
		fmt.Fprint(c, command+"\r\n")
		if answer := must(bufio.NewReader(c).ReadString('\n')); strings.HasPrefix(answer, "-NOAUTH") {
			v.t.Fatalf("Redis answers %q, want the caller to be authenticated", answer)
		}
	},
	"unused": func(v testCaller) {
		if err := tls.Client(must(v.dial(v.t.Context(), "tcp", v.api)), v.tls).Handshake(); err != nil {
			v.t.Fatal(err)
		}
	},
}

// testCA is a CA in a directory.
type testCA struct {
	*pki.Authority
	dir string
}

func newCA(t *testing.T) testCA {
	dir := t.TempDir()
	return testCA{must(pki.Create(dir, "prod", 0, false, time.Now())), dir}
}

// issue returns the files of a certificate whose owner trusts the CAs in the file trusted.
func (ca testCA) issue(role pki.Role, name, trusted string) TLSConfig {
	files := must(ca.Issue(ca.dir, pki.Request{Role: role, Name: name}, true, time.Now()))
	return TLSConfig{Cert: files.Cert, Key: files.Key, CA: trusted}
}

func (ca testCA) text() string {
	return string(must(os.ReadFile(filepath.Join(ca.dir, pki.AuthorityCert))))
}

func mustLoadTLS(c TLSConfig) *pki.Source {
	return must(pki.Load(pki.Config{CA: c.CA, Cert: c.Cert, Key: c.Key, Clock: clock.System()}))
}

// removal describes how a credential is removed from a node.
type removal struct {
	cfg        AgentConfig
	path, text string     // the file to change, and its new content
	gone, kept testCaller // a caller with the removed credential, and one with another
}

// removals returns a case for each kind of credential that can be removed.
func removals(t *testing.T) map[string]removal {
	file := func(text string) string { return writeFile(t, filepath.Join(t.TempDir(), "file"), text) }
	oldCA, nextCA := newCA(t), newCA(t)
	both := file(oldCA.text() + nextCA.text())
	trusted := file(oldCA.text() + nextCA.text())
	byCA := func(ca testCA) testCaller {
		return testCaller{tls: mustLoadTLS(ca.issue(pki.RoleAdmin, "ann", both)).ClientConfig("")}
	}
	byToken := func(token string) testCaller {
		return testCaller{tls: &tls.Config{InsecureSkipVerify: true}, token: token}
	}

	// The remaining entry needs the same expiry in both versions of the file, because a change would end its streams.
	now := time.Now()
	entry := func(token string) string {
		e := must(access.NewEntry(token, "ann", pki.RoleAdmin, nil, 0, 0, now.Add(time.Hour), now))
		return string(must(e.YAML()))
	}
	a, b := strings.Repeat("a", 30), strings.Repeat("b", 30)
	credentials := file("tokens:\n" + entry(a) + entry(b))
	own := nextCA.issue(pki.RoleNode, "n1", trusted)

	parse := func(text string) *clustersecret.File { return must(clustersecret.Parse([]byte(text))) }
	// Keep only the secret of a new file, without its default caller.
	old, _, _ := strings.Cut(clustersecret.New([16]byte{}), "app ")
	next := must(parse(old).Next())
	const ann, bob = "admin ann a\n", "admin bob b\n"
	bySecretCert := func(secrets string) testCaller {
		return testCaller{tls: must(pki.Load(pki.Config{
			Derived: parse(secrets).Authorities(), Clock: clock.System(),
			Self: func() pki.Request { return pki.Request{Role: pki.RoleAdmin, Name: "ann", Lifetime: time.Hour} },
		})).ClientConfig("")}
	}
	bySecretToken := func(secret,
		name string,
	) testCaller {
		return byToken(must(parse(secret + ann + bob).Token(name)))
	}
	secretRemoval := func(text string, gone, kept testCaller) removal {
		path := file(next + old + ann + bob)
		return removal{AgentConfig{ClusterSecretFile: path, Alone: true}, path, text, gone, kept}
	}

	return map[string]removal{
		"CA": {AgentConfig{TLS: own}, trusted, nextCA.text(), byCA(oldCA), byCA(nextCA)},
		"entry of the credentials": {
			AgentConfig{TLS: TLSConfig{own.Cert, own.Key, both}, CredentialsFile: credentials},
			credentials, "tokens:\n" + entry(b), byToken(a), byToken(b),
		},
		"secret, for certificates": secretRemoval(next+ann+bob, bySecretCert(old+next), bySecretCert(next+old)),
		"secret, for tokens":       secretRemoval(next+ann+bob, bySecretToken(old, "ann"), bySecretToken(next, "ann")),
		"line of the secret":       secretRemoval(next+old+bob, bySecretToken(next, "ann"), bySecretToken(next, "bob")),
	}
}

// Removing a CA, a token or a cluster secret closes the incoming connections that have used it, in every protocol. All
// other connections stay open.
func TestRemovedCredentialClosesIncomingConnections(t *testing.T) {
	t.Parallel()
	for name, r := range removals(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, signals, out := r.cfg, make(chan os.Signal), new(logtest.Buffer)
			cfg.NodeName = "n1"
			cfg.APIAddr = "127.0.0.1:0"
			cfg.DataDir = t.TempDir()
			cfg.Domain.NoIssuer = true
			cfg.Reload = signals
			cfg.Stdout = out
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: out})
			cfg.Edge.Redis.Addr = "127.0.0.1:0"
			cfg.Edge.Limits.Headers = time.Minute // so that no timeout closes the unused connection
			cfg.Edge.Drain = time.Millisecond     // so that shutdown does not wait for the open calls
			listening, done := make(chan string, 1), make(chan error, 1)
			cfg.Listening = func(addr string) { listening <- addr }
			go func() {
				defer close(listening)
				done <- Agent(t.Context(), cfg)
			}()
			api, ok := <-listening
			if !ok {
				t.Fatalf("Agent() = %v, want it to listen", <-done)
			}
			t.Cleanup(func() { <-done })
			redis := regexp.MustCompile(`Redis +(\S+)`).FindStringSubmatch(out.String())[1]
			eventually(t, "the node is ready", func() bool { return strings.Contains(out.String(), "ready: ") })

			// Both callers open one connection of each kind.
			open := func(v testCaller) map[string]*closeCounter {
				counters := map[string]*closeCounter{}
				for kind, connect := range connectionKinds {
					if kind == "unused" && v.token != "" { // it has shown no token yet
						continue
					}
					v.closeCounter, v.api, v.redis = &closeCounter{t: t}, api, redis
					connect(v)
					counters[kind] = v.closeCounter
				}
				return counters
			}
			gone, kept := open(r.gone), open(r.kept)
			for kind, p := range gone {
				if p.closedByServer.Load() > 0 {
					t.Errorf("the %s connection is closed before the removal, want it open", kind)
				}
			}

			// Remove the credential of one caller.
			writeFile(t, r.path, r.text)
			signals <- syscall.SIGHUP
			eventually(t, "the node has reloaded", func() bool { return strings.Contains(out.String(), "reloaded: ") })
			for kind, p := range gone {
				eventually(t, kind+" is closed", func() bool { return p.closedByServer.Load() > 0 })
			}
			for kind, p := range kept {
				if p.closedByServer.Load() > 0 {
					t.Errorf("the %s connection of the remaining credential is closed, want it open", kind)
				}
			}
		})
	}
}

// idleNode returns a node that does not run.
func idleNode(t *testing.T) *node.Node {
	n := must(node.New(node.Config{Name: "n1", Key: revocation.Key{1}, Durability: node.DurabilityMemory}))
	t.Cleanup(func() { n.Close() })
	return n
}

// A node closes the connections that it has dialed to a node of a removed CA, and no others.
func TestRemovedCAClosesOutgoingConnections(t *testing.T) {
	t.Parallel()
	old, next := newCA(t), newCA(t)
	both := writeFile(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
	trusted := writeFile(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
	a := &agent{cfg: AgentConfig{
		NodeName: "n1", TLS: next.issue(pki.RoleNode, "n1", trusted), Logger: hclog.NewNullLogger(),
	}}
	a.node = idleNode(t)
	if err := a.loadTLS(); err != nil {
		t.Fatal(err)
	}
	defer a.closePeerConns()

	// dial starts a peer. It returns a function that calls the peer on a pooled connection, and a stream to it.
	dial := func(ca testCA, name string) (call func() error, stream node.Stream) {
		r := startAgent(t, AgentConfig{
			Dev: true, NodeName: name, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
			TLS: ca.issue(pki.RoleNode, name, both),
		})
		addr := strings.TrimPrefix(r.url, "https://")
		call = func() error {
			_, err := a.fetchPolicy(t.Context(), name, addr)
			return err
		}
		wait.ForSuccess(t, 30*time.Second, name+" answers", call)
		s := must(a.dialReplicationStream(t.Context(), name, addr))
		t.Cleanup(s.Close)
		return call, s
	}
	callGone, streamGone := dial(old, "n2")
	callKept, streamKept := dial(next, "n3")

	// Stop trusting the old CA.
	writeFile(t, trusted, next.text())
	group := tlsFileGroup(a.cfg.TLS, func() *pki.Source { return a.tls }, a.disconnectUntrusted)
	if err := newReloader(a.cfg.Logger, group).reloadAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if callGone() == nil {
		t.Error("fetchPolicy() from the node of the removed CA = nil, want an error")
	}
	if streamGone.Send(nil) == nil {
		t.Error("Send() to the node of the removed CA = nil, want an error")
	}
	if err := errors.Join(callKept(), streamKept.Send(nil)); err != nil {
		t.Errorf("call and stream to the node of the remaining CA = %v, want no error", err)
	}
}

// A gateway, sidecar or Go client disconnects from a node once it no longer trusts that node's CA, even though the node
// still accepts it.
func TestReplicaDisconnectsFromNodeOfRemovedCA(t *testing.T) {
	t.Parallel()
	kinds := map[string]func(context.Context, GatewayConfig) error{
		"gateway": followers["gateway"], "sidecar": followers["sidecar"],
		"Go client": func(ctx context.Context, cfg GatewayConfig) error {
			cfg.Client.TLS = must(client.LoadTLS(cfg.TLS.Cert, cfg.TLS.Key, cfg.TLS.CA))
			c, err := client.Open(ctx, cfg.Client)
			if err != nil {
				return err
			}
			<-ctx.Done()
			return c.Close()
		},
	}
	for kind, follow := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()

			// The node's certificate is from the old CA.
			old, next := newCA(t), newCA(t)
			both := writeFile(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
			trusted := writeFile(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
			domain := DomainConfig{SecretFiles: []string{writeFile(t, filepath.Join(t.TempDir(), "jwt"), oneSecret)}}
			own := old.issue(pki.RoleNode, "n1", both)
			r := startAgent(t, AgentConfig{
				NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), TLS: own, Domain: domain,
			})
			probe := r.client(own)
			replicaConnected := func() bool {
				res := must(probe.Get(r.url + "/metrics"))
				defer res.Body.Close()
				return strings.Contains(string(must(io.ReadAll(res.Body))), `replication_sessions{kind="client"} 1`)
			}

			// The replica trusts both CAs at first, and then only the new one.
			signals, done := make(chan os.Signal, 1), make(chan error, 1)
			cfg := GatewayConfig{
				APIAddr: "127.0.0.1:0", TLS: next.issue(pki.RoleSubscriberWriter, "shop", trusted), Domain: domain,
				Reload: signals,
			}
			cfg.Client.Addrs = []string{strings.TrimPrefix(r.url, "https://")}
			go func() { done <- follow(t.Context(), cfg) }()
			t.Cleanup(func() {
				if err := <-done; err != nil {
					t.Error(err)
				}
			})
			eventually(t, "the replica is connected", replicaConnected)

			writeFile(t, trusted, next.text())
			signals <- syscall.SIGHUP
			eventually(t, "the replica has disconnected", func() bool { return !replicaConnected() })
		})
	}
}
