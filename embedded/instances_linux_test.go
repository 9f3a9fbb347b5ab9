//go:build long

package embedded

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/testkit/wait"
)

const instanceVariable = "EMBEDDED_TEST_INSTANCE"

type instanceConfig struct {
	Secret, Dir, Name, API, Gossip, Web string
	Join                                []string
}

func init() {
	if text := os.Getenv(instanceVariable); text != "" {
		runInstance = func() {
			if err := serve(text); err != nil {
				log.Fatal(err)
			}
			os.Exit(0)
		}
	}
}

// serve is one instance of a service. It serves from the start, also while its node is not ready.
func serve(text string) error {
	var c instanceConfig
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	n, err := Start(ctx, Config{
		ClusterSecretFile: c.Secret, DataDir: c.Dir, Join: c.Join, JWTSecret: jwtSecret,
		Name: c.Name, APIAddr: c.API, GossipAddr: c.Gossip,
	})
	if err != nil {
		return err
	}

	protect, err := revokdhttp.Protect(n.Client, revokdauth.Config{Secret: jwtSecret})
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/ready", func(w http.ResponseWriter, r *http.Request) {
		if err := n.Ready(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.Handle("/me", protect(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})))
	mux.Handle("/logout", protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		receipt, err := revokdauth.Logout(r.Context())
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprint(w, receipt.After)
	})))

	failed := make(chan error, 1)
	go func() { failed <- http.ListenAndServe(c.Web, mux) }()
	select {
	case err = <-failed:
	case <-n.Done():
		err = n.Err()
	case <-ctx.Done():
	}
	return errors.Join(err, n.Close())
}

// process is an instance that runs as a child process.
type process struct {
	t   *testing.T
	cfg instanceConfig
	cmd *exec.Cmd
}

// threeProcesses returns three instances with loopback addresses of their own, which they keep across restarts.
func threeProcesses(t *testing.T) (all []*process) {
	secret, network := singleNodeConfig(t).ClusterSecretFile, fmt.Sprintf("127.%d.%d.", 1+rand.N(250), rand.N(250))
	var ports, join []string
	for range 3 {
		ln, err := net.Listen("tcp", network+"1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		ports = append(ports, fmt.Sprint(":", ln.Addr().(*net.TCPAddr).Port))
	}

	for i := range 3 {
		join = append(join, fmt.Sprint(network, i+1, ports[1]))
	}
	for i := range 3 {
		ip := fmt.Sprint(network, i+1)
		all = append(all, &process{t: t, cfg: instanceConfig{
			Secret: secret, Dir: t.TempDir(), Name: fmt.Sprint("shop-", i+1), Join: join,
			API: ip + ports[0], Gossip: join[i], Web: ip + ports[2],
		}})
	}
	return all
}

func (p *process) start() {
	text, err := json.Marshal(p.cfg)
	if err != nil {
		p.t.Fatal(err)
	}
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = []string{instanceVariable + "=" + string(text)}, p.t.Output()
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.cmd = cmd
	p.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() }) // it may have ended
}

func (p *process) stop(how syscall.Signal) {
	if err := p.cmd.Process.Signal(how); err != nil {
		p.t.Fatal(err)
	}
	if err := p.cmd.Wait(); err != nil && how != syscall.SIGKILL {
		p.t.Errorf("%s exits with %v after the signal %q, want success", p.cfg.Name, err, how)
	}
}

var web = &http.Client{Transport: &http.Transport{}, Timeout: time.Minute}

// call posts to the instance with a JWT and an optional consistency token. The status is 0 if the instance is down.
func (p *process) call(path, token, after string) (status int, body string) {
	r, _ := http.NewRequest(http.MethodPost, "http://"+p.cfg.Web+path, nil) // the URL is valid
	r.Header.Set("Authorization", "Bearer "+token)
	if after != "" {
		r.Header.Set(client.HeaderAfter, after)
	}

	res, err := web.Do(r)
	if err != nil {
		return 0, ""
	}
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, ""
	}
	return res.StatusCode, string(b)
}

func waitUntil(t *testing.T, what string, ok func() bool) {
	t.Helper()
	wait.For(t, 2*time.Minute, what, ok)
}

// users log out at random instances, and ask all instances about revoked and good tokens.
type users struct {
	t        *testing.T
	all      []*process
	verdicts atomic.Int64

	mu      sync.Mutex
	revoked []string // the tokens whose logout was acknowledged
}

func (u *users) loggedOut() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.revoked)
}

// want fails the test if an instance gives a verdict other than status. Being down or answering 503 is no verdict.
func (u *users) want(status int, p *process, token, after string) {
	switch got, _ := p.call("/me", token, after); got {
	case status:
		u.verdicts.Add(1)
	case 0, http.StatusServiceUnavailable:
	default:
		u.t.Errorf("%s answers %d, want %d", p.cfg.Name, got, status)
	}
}

func (u *users) run(ctx context.Context, name string) {
	for i := 0; ctx.Err() == nil; i++ {
		token := sign(fmt.Sprint(name, i))
		u.want(http.StatusOK, u.all[rand.N(3)], token, "")
		if status, after := u.all[rand.N(3)].call("/logout", token, ""); status == http.StatusOK {
			u.mu.Lock()
			u.revoked = append(u.revoked, token)
			u.mu.Unlock()
			for _, p := range u.all {
				u.want(http.StatusUnauthorized, p, token, after)
			}
		}
		time.Sleep(10 * time.Millisecond) // limits the load
	}
}

// awaitLogouts waits until ten more logouts have succeeded.
func (u *users) awaitLogouts(what string) {
	u.t.Helper()
	n := len(u.loggedOut())
	waitUntil(u.t, "logouts work "+what, func() bool { return len(u.loggedOut()) >= n+10 })
}

// restart starts instances. From their first answer on, they must accept no token that was logged out before.
func (u *users) restart(list ...*process) {
	u.t.Helper()
	revoked := u.loggedOut()
	for _, p := range list {
		p.start()
	}

	for _, p := range list {
		waitUntil(u.t, p.cfg.Name+" is ready", func() bool {
			if len(revoked) > 0 {
				u.want(http.StatusUnauthorized, p, revoked[len(revoked)-1], "")
			}
			status, _ := p.call("/ready", "", "")
			return status == http.StatusOK
		})

		if status, _ := p.call("/me", sign("good"), ""); status != http.StatusOK {
			u.t.Errorf("%s is ready and answers %d for a good token, want 200", p.cfg.Name, status)
		}
		for _, token := range revoked {
			if status, _ := p.call("/me", token, ""); status != http.StatusUnauthorized {
				u.t.Fatalf("%s answers %d for a token revoked before its restart, want 401", p.cfg.Name, status)
			}
		}
	}
}

// Three instances lose no revocation and give no wrong verdict while they are killed or restarted, one by one or all at
// once.
func TestThreeInstances(t *testing.T) {
	t.Parallel()
	all := threeProcesses(t)
	defer web.CloseIdleConnections()
	u := &users{t: t, all: all}
	u.restart(all...)

	// Users log out and check tokens throughout the test.
	ctx, cancel := context.WithCancel(t.Context())
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	for _, name := range []string{"a", "b", "c"} {
		load.Go(func() { u.run(ctx, name) })
	}
	u.awaitLogouts("at the start")

	// Stop each instance in turn, first by force and then gracefully.
	for _, how := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		for _, p := range all {
			p.stop(how)
			u.awaitLogouts("without " + p.cfg.Name)
			u.restart(p)
		}
	}

	// Kill all at once.
	for _, p := range all {
		p.stop(syscall.SIGKILL)
	}
	u.restart(all...)
	u.awaitLogouts("after all were killed")
	t.Logf("%d logouts, %d verdicts", len(u.loggedOut()), u.verdicts.Load())
}
