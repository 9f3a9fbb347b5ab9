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
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// tap opens connections, and counts those that the server closes.
type tap struct {
	t        *testing.T
	byServer atomic.Int32
}

func (p *tap) dial(_ context.Context, network, addr string) (net.Conn, error) {
	server, err := net.Dial(network, addr)
	if err != nil {
		return nil, err
	}
	p.t.Cleanup(func() { server.Close() })
	near, far := net.Pipe()
	go io.Copy(server, far)             // the client's end of a connection is not passed on
	received := make(chan []byte, 1000) // so that the end is seen although the client does not read
	go func() {
		defer close(received)
		for {
			b := make([]byte, 4096)
			n, err := server.Read(b)
			if err != nil {
				p.byServer.Add(1)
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

// visitor is a caller of a node, with connections of its own.
type visitor struct {
	*tap
	tls        *tls.Config
	token      string
	api, redis string
}

func (v visitor) http(rt http.RoundTripper) *http.Client {
	if v.token == "" {
		return &http.Client{Transport: rt}
	}
	return &http.Client{Transport: &bearer.Transport{Base: rt, Token: v.token}}
}

func (v visitor) plain(h2 bool) *http.Client {
	return v.http(&http.Transport{
		TLSClientConfig: v.tls.Clone(), DialContext: v.dial, ForceAttemptHTTP2: h2,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 16}, // a response that is not read stays unfinished
	})
}

func (v visitor) post(c *http.Client, path, body string) io.Reader {
	res := must(c.Post("https://"+v.api+path, "application/json", strings.NewReader(body)))
	if res.StatusCode != http.StatusOK {
		v.t.Fatalf("%s: %s %s", path, res.Status, must(io.ReadAll(res.Body)))
	}
	return res.Body
}

func (v visitor) stream(upgraded bool) {
	dial := exchange.DialGRPC
	if upgraded {
		dial = exchange.Dial
	}
	c := v.http(transport.New(v.tls, v.dial))
	s, _, err := dial(v.t.Context(), c, "https://"+v.api, http.Header{peer.HeaderClient: {"shop"}})
	if err != nil {
		v.t.Fatal(err)
	}
	go func() { // a node ends a silent session
		for s.Send(new(revokdv1.ExchangeMessage)) == nil {
			time.Sleep(100 * time.Millisecond)
		}
	}()
}

// connectionKinds open one connection each, and leave it open.
var connectionKinds = map[string]func(visitor){
	"HTTP/1.1": func(v visitor) {
		must(io.ReadAll(v.post(v.plain(false), "/revokd.v1.RevocationService/Status", "{}")))
	},
	"fast path": func(v visitor) {
		c := v.plain(false)
		for range 3 {
			must(io.ReadAll(v.post(c, "/v1/sync", "{}")))
		}
	},
	"HTTP/2":          func(v visitor) { must(io.ReadAll(v.post(v.plain(true), "/v1/sync", "{}"))) },
	"gRPC stream":     func(v visitor) { v.stream(false) },
	"upgraded stream": func(v visitor) { v.stream(true) },
	"backup":          func(v visitor) { v.post(v.plain(true), "/backup", "") },
	"long poll": func(v visitor) {
		c := v.plain(false)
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
	"Redis": func(v visitor) {
		c, command := tls.Client(must(v.dial(v.t.Context(), "tcp", v.redis)), v.tls), "EXISTS a"
		if v.token != "" {
			command = "AUTH " + v.token
		}
		fmt.Fprint(c, command+"\r\n")
		if answer := must(bufio.NewReader(c).ReadString('\n')); strings.HasPrefix(answer, "-NOAUTH") {
			v.t.Fatal(answer)
		}
	},
	"unused": func(v visitor) {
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

func load(c TLSConfig) *pki.Source {
	return must(pki.Load(pki.Config{CA: c.CA, Cert: c.Cert, Key: c.Key, Clock: clock.System()}))
}

// removal is a node's configuration, and the text that takes a credential out of one of its files.
type removal struct {
	cfg        AgentConfig
	path, text string
	gone, kept visitor
}

func removals(t *testing.T) map[string]removal {
	file := func(text string) string { return save(t, filepath.Join(t.TempDir(), "file"), text) }
	oldCA, nextCA := newCA(t), newCA(t)
	both, trusted := file(oldCA.text()+nextCA.text()), file(oldCA.text()+nextCA.text())
	byCA := func(ca testCA) visitor {
		return visitor{tls: load(ca.issue(pki.RoleAdmin, "ann", both)).ClientConfig("")}
	}
	byToken := func(token string) visitor { return visitor{tls: &tls.Config{InsecureSkipVerify: true}, token: token} }

	entry := func(token string) string {
		now := time.Now()
		e := must(access.NewEntry(token, "ann", pki.RoleAdmin, nil, 0, 0, now.Add(time.Hour), now))
		return string(must(e.YAML()))
	}
	a, b := strings.Repeat("a", 30), strings.Repeat("b", 30)
	credentials, own := file("tokens:\n"+entry(a)+entry(b)), nextCA.issue(pki.RoleNode, "n1", trusted)

	parse := func(text string) *clustersecret.File { return must(clustersecret.Parse([]byte(text))) }
	old, _, _ := strings.Cut(clustersecret.New([16]byte{}), "app ")
	next := must(parse(old).Next())
	const ann, bob = "admin ann a\n", "admin bob b\n"
	bySecret := func(secrets string) visitor {
		return visitor{tls: must(pki.Load(pki.Config{
			Derived: parse(secrets).Authorities(), Clock: clock.System(),
			Self: func() pki.Request { return pki.Request{Role: pki.RoleAdmin, Name: "ann", Lifetime: time.Hour} },
		})).ClientConfig("")}
	}
	byLine := func(secret, name string) visitor { return byToken(must(parse(secret + ann + bob).Token(name))) }
	ofSecret := func(text string, gone, kept visitor) removal {
		path := file(next + old + ann + bob)
		return removal{AgentConfig{ClusterSecretFile: path}, path, text, gone, kept}
	}

	return map[string]removal{
		"CA": {AgentConfig{TLS: own}, trusted, nextCA.text(), byCA(oldCA), byCA(nextCA)},
		"entry of the credentials": {
			AgentConfig{TLS: TLSConfig{own.Cert, own.Key, both}, CredentialsFile: credentials},
			credentials, "tokens:\n" + entry(b), byToken(a), byToken(b),
		},
		"secret, for certificates": ofSecret(next+ann+bob, bySecret(old+next), bySecret(next+old)),
		"secret, for tokens":       ofSecret(next+ann+bob, byLine(old, "ann"), byLine(next, "ann")),
		"line of the secret":       ofSecret(next+old+bob, byLine(next, "ann"), byLine(next, "bob")),
	}
}

// Each kind of removal closes each kind of accepted connection that depends on it, and no other.
func TestRemovalClosesAccepted(t *testing.T) {
	t.Parallel()
	for name, r := range removals(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, signals, out := r.cfg, make(chan os.Signal), new(output)
			cfg.NodeName, cfg.APIAddr, cfg.DataDir, cfg.Domain.NoIssuer = "n1", "127.0.0.1:0", t.TempDir(), true
			cfg.Reload, cfg.Stdout, cfg.Logger = signals, out, hclog.New(&hclog.LoggerOptions{Output: out})
			cfg.Edge.Redis.Addr, cfg.Edge.Limits.Headers, cfg.Edge.Drain = "127.0.0.1:0", time.Minute, time.Millisecond
			listening, done := make(chan string, 1), make(chan error, 1)
			cfg.Listening = func(addr string) { listening <- addr }
			go func() {
				defer close(listening)
				done <- Agent(t.Context(), cfg)
			}()
			api, ok := <-listening
			if !ok {
				t.Fatal(<-done)
			}
			t.Cleanup(func() { <-done })
			redis := regexp.MustCompile(`Redis +(\S+)`).FindStringSubmatch(out.String())[1]
			eventually(t, "the node is ready", func() bool { return strings.Contains(out.String(), "ready: ") })

			open := func(v visitor) map[string]*tap {
				taps := map[string]*tap{}
				for kind, connect := range connectionKinds {
					if kind == "unused" && v.token != "" { // it has shown no token yet
						continue
					}
					v.tap, v.api, v.redis = &tap{t: t}, api, redis
					connect(v)
					taps[kind] = v.tap
				}
				return taps
			}
			gone, kept := open(r.gone), open(r.kept)
			for kind, p := range gone {
				if p.byServer.Load() > 0 {
					t.Errorf("%s: closed before the removal", kind)
				}
			}

			save(t, r.path, r.text)
			signals <- syscall.SIGHUP
			eventually(t, "the node has reloaded", func() bool { return strings.Contains(out.String(), "reloaded: ") })
			for kind, p := range gone {
				eventually(t, kind+" is closed", func() bool { return p.byServer.Load() > 0 })
			}
			for kind, p := range kept {
				if p.byServer.Load() > 0 {
					t.Errorf("%s: closed, although its credential is left", kind)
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
func TestRemovalClosesDialed(t *testing.T) {
	t.Parallel()
	old, next := newCA(t), newCA(t)
	both := save(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
	trusted := save(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
	a := &agent{cfg: AgentConfig{
		NodeName: "n1", TLS: next.issue(pki.RoleNode, "n1", trusted), Logger: hclog.NewNullLogger(),
	}}
	a.node = idleNode(t)
	if err := a.loadTLS(); err != nil {
		t.Fatal(err)
	}
	defer a.closePeers()

	// dial returns a call on a pooled connection, and a stream.
	dial := func(ca testCA, name string) (call func() error, stream node.Stream) {
		r := run(t, AgentConfig{
			Dev: true, NodeName: name, APIAddr: "127.0.0.1:0", DataDir: t.TempDir(),
			TLS: ca.issue(pki.RoleNode, name, both),
		})
		addr := strings.TrimPrefix(r.url, "https://")
		call = func() error {
			_, err := a.fetchPolicy(t.Context(), name, addr)
			return err
		}
		eventually(t, name+" answers", func() bool { return call() == nil })
		s := must(a.dial(t.Context(), name, addr))
		t.Cleanup(s.Close)
		return call, s
	}
	callGone, streamGone := dial(old, "n2")
	callKept, streamKept := dial(next, "n3")

	save(t, trusted, next.text())
	group := tlsFiles(a.cfg.TLS, func() *pki.Source { return a.tls }, a.disconnectUntrusted)
	if err := newReloader(a.cfg.Logger, group).reloadAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if callGone() == nil || streamGone.Send(nil) == nil {
		t.Error("the node of the removed CA is still reached")
	}
	if err := errors.Join(callKept(), streamKept.Send(nil)); err != nil {
		t.Errorf("the other node: %v", err)
	}
}

// Whoever holds a replica leaves a node whose CA was removed from its file, although that node still accepts it.
func TestRemovalClosesReplicas(t *testing.T) {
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
			old, next := newCA(t), newCA(t)
			both := save(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
			trusted := save(t, filepath.Join(t.TempDir(), "ca"), old.text()+next.text())
			domain := DomainConfig{SecretFiles: []string{save(t, filepath.Join(t.TempDir(), "jwt"), oneSecret)}}
			own := old.issue(pki.RoleNode, "n1", both)
			r := run(t, AgentConfig{
				NodeName: "n1", APIAddr: "127.0.0.1:0", DataDir: t.TempDir(), TLS: own, Domain: domain,
			})
			probe := r.client(own)
			follows := func() bool {
				res := must(probe.Get(r.url + "/metrics"))
				defer res.Body.Close()
				return strings.Contains(string(must(io.ReadAll(res.Body))), `replication_sessions{kind="client"} 1`)
			}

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
			eventually(t, "it follows", follows)

			save(t, trusted, next.text())
			signals <- syscall.SIGHUP
			eventually(t, "it has left", func() bool { return !follows() })
		})
	}
}
