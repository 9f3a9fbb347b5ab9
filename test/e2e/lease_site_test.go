//go:build unix

package e2e_test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"

	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// site is a cluster of three nodes, and the processes that follow it.
type site struct {
	t         *testing.T
	cli       *harness.Node
	web       *http.Client
	nodes     []*instance
	followers []*instance
	links     []*relay // between the followers and each node
}

// instance is a process that answers checks. It keeps its addresses when it restarts.
type instance struct {
	*agentproc.Process
	name, addr, redis string
	args, env         []string
	isApplication     bool // it runs runApplication
	hasAPI            bool
}

func emptySite(t *testing.T) *site {
	t.Helper()
	t.Parallel()
	s := &site{t: t, cli: harness.NewNode(t, ""), web: &http.Client{
		Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.Patience,
	}}
	for name, text := range map[string]string{
		"jwt.secret": harness.ShopSecret, "fingerprint.key": strings.Repeat("0f", 16),
		"cluster.secret": clustersecret.New([16]byte{1}),
	} {
		if err := os.WriteFile(filepath.Join(s.cli.Home, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return s
}

// newSite starts three agents, Go replicas in both modes, a sidecar and a gateway, all with the default timing.
func newSite(t *testing.T) *site {
	t.Helper()
	s := emptySite(t)
	gossip := []string{s.freeAddr(), s.freeAddr(), s.freeAddr()}
	var addrs []string
	for i := range gossip {
		name := fmt.Sprint("n", i+1)
		n := s.withAPI(s.program(name, "agent", "--node-name", name, "--data-dir=data", "--key-file=fingerprint.key",
			"--bootstrap-expect=3", "--gossip-addr", gossip[i], "--join", strings.Join(gossip, ",")))
		s.nodes = append(s.nodes, n)
		s.links = append(s.links, newRelay(t, n.addr))
		addrs = append(addrs, s.links[i].ln.Addr().String())
	}
	s.start(s.nodes...)

	follow := "--follow=" + strings.Join(addrs, ",")
	s.followers = []*instance{
		s.application("replica", follow), s.application("filter", follow, "--filter"),
		s.withAPI(s.program("sidecar", "sidecar", follow)), s.program("gateway", "gateway", follow),
	}
	s.start(s.followers...)
	return s
}

// newEmbeddedSite starts three applications with embedded nodes.
func newEmbeddedSite(t *testing.T) *site {
	t.Helper()
	s := emptySite(t)
	gossip := []string{s.freeAddr(), s.freeAddr(), s.freeAddr()}
	for i := range gossip {
		name := fmt.Sprint("e", i+1)
		s.nodes = append(s.nodes,
			s.application(name, "--node-name", name, "--gossip-addr", gossip[i], "--join", strings.Join(gossip, ",")))
	}
	s.start(s.nodes...)
	return s
}

// onBothSites runs a test with agents, and with embedded nodes.
func onBothSites(t *testing.T, test func(t *testing.T, s *site)) {
	t.Parallel()
	t.Run("agents", func(t *testing.T) { test(t, newSite(t)) })
	t.Run("embedded", func(t *testing.T) { test(t, newEmbeddedSite(t)) })
}

func (s *site) freeAddr() string {
	s.t.Helper()
	addr, err := agentproc.FreeAddr()
	if err != nil {
		s.t.Fatal(err)
	}
	return addr
}

func (s *site) program(name string, args ...string) *instance {
	args = slices.Concat([]string{s.cli.Program}, args, []string{"--jwt-secret-file=jwt.secret"})
	return &instance{name: name, addr: s.freeAddr(), args: args}
}

func (s *site) withAPI(p *instance) *instance {
	p.hasAPI, p.redis = true, s.freeAddr()
	p.args = append(p.args, "--redis-addr", p.redis)
	return p
}

func (s *site) application(name string, args ...string) *instance {
	s.t.Helper()
	self, err := os.Executable()
	if err != nil {
		s.t.Fatal(err)
	}
	return &instance{name: name, addr: s.freeAddr(), args: append([]string{self}, args...), isApplication: true}
}

// start starts processes, and waits until they are ready and accept a token.
func (s *site) start(all ...*instance) {
	t := s.t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	for _, p := range all {
		cfg := agentproc.Config{
			Args: append(p.args, "--api-addr", p.addr), Env: slices.Concat(s.cli.Env, p.env), Dir: s.cli.Home,
			Unready: true,
		}
		if p.isApplication {
			cfg.Env = append(cfg.Env, applicationVariable+"=1")
		}
		process, err := agentproc.Start(ctx, cfg)
		if err != nil {
			t.Fatalf("starting %s: %v", p.name, err)
		}
		p.Process = process
		t.Cleanup(func() {
			process.Kill()
			if t.Failed() {
				t.Logf("%s:\n%s", p.name, harness.Tail(process.Stderr()))
			}
		})
	}

	for _, p := range all {
		harness.WaitFor(t, p.name+" is ready", func() error {
			if got := s.checksOf(p)[0].ask(newLogin()); got != "active" || !p.Ready(ctx) {
				return fmt.Errorf("it is not, and calls a token %s", got)
			}
			return nil
		})
	}
	if t.Failed() {
		t.FailNow()
	}
}

// stop ends a process in good order.
func (s *site) stop(p *instance) {
	s.t.Helper()
	s.signal(p, syscall.SIGTERM)
	ctx, cancel := context.WithTimeout(s.t.Context(), harness.Patience)
	defer cancel()
	if code, err := p.Wait(ctx); code != 0 || err != nil {
		s.t.Fatalf("%s after SIGTERM: exit code %d, %v; want 0", p.name, code, err)
	}
}

func (s *site) signal(p *instance, signal syscall.Signal) {
	s.t.Helper()
	if err := p.Signal(signal); err != nil {
		s.t.Fatal(err)
	}
}

// except returns the nodes and then the followers, without some.
func (s *site) except(some ...*instance) []*instance {
	return slices.DeleteFunc(slices.Concat(s.nodes, s.followers), func(p *instance) bool {
		return slices.Contains(some, p)
	})
}

// login is a token of a new user, with the jti "of-" and that name.
type login struct{ user, token string }

func newLogin() login {
	user, now := rand.Text(), time.Now().Unix()
	claims := fmt.Sprintf(`{"jti":%q,"sub":%q,"sid":%q,"ver":7,"iat":%d,"exp":%d}`,
		"of-"+user, user, rand.Text(), now-60, now+3600)
	return login{user, harness.SignHS256(harness.ShopSecret, claims)}
}

// check is one way to ask a process. ask returns "active", "revoked", or what else has happened.
type check struct {
	name string
	ask  func(login) string
}

func (s *site) checksOf(p *instance) []check {
	if p.isApplication {
		return []check{{p.name, func(l login) string {
			_, body, err := s.get(p, "/check", l)
			return orError(body, err)
		}}}
	}

	all := []check{{"forward auth of " + p.name, func(l login) string {
		header, _, _ := s.get(p, "/gateway/check", l) // the header explains the status
		return strings.TrimSpace(header.Get("X-Revokd-Status") + " " + header.Get("X-Revokd-Cause"))
	}}}
	if !p.hasAPI {
		return all
	}
	return append(all, check{"API of " + p.name, func(l login) string {
		req := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: l.token}}
		res, err := s.api(p).Check(s.t.Context(), connect.NewRequest(req))
		if err != nil {
			return err.Error()
		}
		verdict := strings.TrimPrefix(res.Msg.GetVerdict().String(), "VERDICT_")
		return strings.TrimSpace(strings.ToLower(verdict) + " " + res.Msg.GetUnknownCause())
	}}, check{"Redis port of " + p.name, func(l login) string {
		exists, err := redis.Bool(p.command("EXISTS", "blacklist:"+l.token))
		return orError(map[bool]string{false: "active", true: "revoked"}[exists], err)
	}})
}

func orError(answer string, err error) string {
	if err != nil {
		return err.Error()
	}
	return answer
}

// get sends a request with the token of a login. Any status but 200 is an error.
func (s *site) get(p *instance, path string, l login) (_ http.Header, body string, _ error) {
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+p.addr+path+"?user="+l.user, nil)
	if err != nil {
		return nil, "", err
	}
	r.Header.Set("Authorization", "Bearer "+l.token)
	res, err := s.web.Do(r)
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()

	body, err = harness.ReadBody(res)
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, body)
	}
	return res.Header, body, err
}

func (s *site) api(p *instance) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(s.web, "http://"+p.addr)
}

// command sends a command to the Redis port.
func (p *instance) command(name string, args ...any) (any, error) {
	conn, err := redis.Dial("tcp", p.redis, redis.DialReadTimeout(harness.Patience))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Do(name, args...)
}

// expect checks a token once in each way at each process, all at the same time.
func (s *site) expect(when string, l login, want string, at []*instance) {
	s.t.Helper()
	s.beginChecks(when, l, want, at)()
}

// beginChecks is like expect, but returns a function that waits for the answers.
func (s *site) beginChecks(when string, l login, want string, at []*instance) (wait func()) {
	var asking sync.WaitGroup
	for _, p := range at {
		for _, c := range s.checksOf(p) {
			asking.Go(func() {
				if got := c.ask(l); got != want {
					s.t.Errorf("%s: check at %s = %q, want %s", when, c.name, got, want)
				}
			})
		}
	}
	return asking.Wait
}

// logOut logs out through a process, and returns how long that took.
func (s *site) logOut(p *instance, l login) time.Duration {
	s.t.Helper()
	began := time.Now()
	if err := s.storiesOf(p)[0][0].do(l); err != nil {
		s.t.Errorf("logout through %s: %v", p.name, err)
	}
	return time.Since(began)
}
