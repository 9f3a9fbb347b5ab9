package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// caller is one way to ask over the network; it makes one call.
type caller struct {
	name  string
	batch int // keys in a call
	call  func(worker, i int) error
}

// connections of those who do not have a pool of their own: calls are spread over them.
const connections = 8

// The subjects that goals and the first page name.
const (
	checkByGRPC     = "revokd Check, gRPC"
	checkByJSON     = "revokd Check, JSON over HTTP/1.1"
	checkByFastJSON = checkByJSON + ", fasthttp"
	checkByJSONTLS  = checkByJSON + " with TLS"
)

func runRemote(ctx context.Context, r *Result, o options) error {
	n, rounds, slot := 1_000_000, 3, 250*time.Millisecond
	if o.quick {
		n, rounds, slot = 10_000, 1, 100*time.Millisecond
	}
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL runs as somebody else
		return err
	}
	port, err := freePort()
	if err != nil {
		return err
	}
	redisAddr := "127.0.0.1:" + strconv.Itoa(port)
	home := filepath.Join(dir, "plain")
	if err := os.Mkdir(home, 0o700); err != nil {
		return err
	}
	agents, err := filled(ctx, o.program, home, n, "--redis-addr", redisAddr)
	if err != nil {
		return err
	}
	defer agents.stop()
	url, q := agents.nodes[0].proc.URL, checks{newProbes(n, 0.01, time.Now()), time.Now()}
	list := []caller{
		{checkByJSON, 0, q.byConnect(ctx, jsonClient(url, nil, false))}, {checkByFastJSON, 0, q.byFastHTTP(url, nil)},
	}
	add := func(s *subject) {
		ask := s.ask(q.probes, 0)
		list = append(list, caller{s.name, s.batch, func(worker, i int) error {
			if !ask(worker*7919 + i) {
				return fmt.Errorf("a wrong answer to question %d", i)
			}
			return nil
		}})
	}
	var servers []*server
	var asked []*subject
	if o.front {
		servers, asked = serveRedis(ctx, r, dir, n)
	} else {
		servers, asked = serveAll(ctx, r, dir, n)
	}
	defer stopAll(servers)
	for _, s := range asked {
		if s.close != nil {
			defer s.close()
		}
		if s.name == redisTCP || !o.front && s.remote && s.name != newToken {
			add(s)
		}
	}
	if o.front {
		return askClosely(ctx, r, list, []int{1, 64}, n, min(rounds, 2), min(slot, 160*time.Millisecond))
	}
	secure, client, err := twinWithTLS(ctx, agents, filepath.Join(dir, "tls"))
	if err != nil {
		return err
	}
	defer secure.Kill()
	list = slices.Concat(q.byGRPC(ctx, url), list[:2], []caller{
		{checkByJSONTLS, 0, q.byConnect(ctx, jsonClient(secure.URL, client, false))},
		{checkByJSONTLS + ", fasthttp", 0, q.byFastHTTP(secure.URL, client)},
		{"revokd Check, JSON over HTTP/2 with TLS", 0, q.byConnect(ctx, jsonClient(secure.URL, client, true))},
	}, list[2:])
	if err := askClosely(ctx, r, list, []int{1, 8, 64}, n, rounds, slot); err != nil {
		return err
	}
	askOpenly(r, list, rounds, slot)
	return costs(ctx, r, agents, redisAddr, rounds, 4*slot)
}

// serveRedis is serveAll for Redis alone.
func serveRedis(ctx context.Context, r *Result, dir string, n int) ([]*server, []*subject) {
	start := func(ctx context.Context, dir string) (*server, error) { return startRedis(ctx, dir, nil) }
	s, list := serve(ctx, r, dir, "redis", start, func(s *server) ([]*subject, error) {
		if err := fillRedis(s, 0, n, lifetime); err != nil {
			return nil, err
		}
		return redisSubjects(ctx, s)
	})
	if s == nil {
		return nil, nil
	}
	return []*server{s}, list
}

// twinWithTLS starts a node with TLS on a copy of the data of a lone node. It also returns a reader's configuration.
func twinWithTLS(ctx context.Context, of *cluster, dir string) (*agentproc.Process, *tls.Config, error) {
	if out, err := exec.CommandContext(ctx, "cp", "-a", of.home, dir).CombinedOutput(); err != nil { // nothing writes
		return nil, nil, fmt.Errorf("cp: %w: %s", err, out)
	}
	certs, name := filepath.Join(dir, "certificates"), of.nodes[0].name
	ca, err := pki.Create(certs, "dev", 0, false, time.Now())
	if err != nil {
		return nil, nil, err
	}
	node, err := ca.Issue(certs, pki.Request{Role: pki.RoleNode, Name: name}, false, time.Now())
	reader, err2 := ca.Issue(certs, pki.Request{Role: pki.RoleReader, Name: "bench"}, false, time.Now())
	if err = cmp.Or(err, err2); err != nil {
		return nil, nil, err
	}
	source, err := pki.Load(pki.Config{CA: reader.Root, Cert: reader.Cert, Key: reader.Key, Clock: clock.System()})
	if err != nil {
		return nil, nil, err
	}
	client := source.ClientConfig(name)
	client.NextProtos = nil // each client names its protocols
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		HTTP: &http.Client{Transport: &http.Transport{TLSClientConfig: client, DisableKeepAlives: true}},
		Args: []string{
			of.program, "agent", "--dev", "--node-name", name, "--data-dir", dir, "--api-addr", "127.0.0.1:0",
			"--log-level", "warn", "--tls-ca", node.Root, "--tls-cert", node.Cert, "--tls-key", node.Key,
		},
		Env: []string{"HOME=" + dir}, Dir: dir, Sys: dieWithParent(nil),
	})
	return p, client, err
}

// askClosely lets each number of callers ask as fast as they are answered. Round 0 warms up.
func askClosely(ctx context.Context, r *Result, list []caller, crowds []int, n, rounds int, slot time.Duration) error {
	r.note("All processes share all cores, the callers too. A pipeline or batch of 100 is one call: its latency is " +
		"that of the call, its keys/s those of all keys. Check is called by the generated client of Connect on " +
		"net/http, unless the row names fasthttp.")
	for round := range rounds + 1 {
		progress("round %d of %d, %d ways to ask", round, rounds, len(list))
		for _, workers := range crowds {
			id := fmt.Sprintf("remote/%d", workers)
			title := fmt.Sprintf("%s records, %d callers at once, as fast as they are answered", size(n), workers)
			r.table(Table{ID: id, Title: title, Reference: checkByJSON, Ratio: "keys", Higher: true})
			for _, c := range list {
				if err := ctx.Err(); err != nil {
					return err
				}
				d := slot
				if round == 0 && workers < 64 { // 64 callers need time for their handshakes
					d /= 4
				}
				before := ownTime()
				m := closedLoop(d, workers, c.call)
				used := float64((ownTime() - before).Microseconds())
				if m.failed > 0 {
					r.fail(fmt.Sprintf("%s, %d callers, %d calls", c.name, workers, m.failed), m.err)
				} else if round > 0 {
					params := map[string]float64{"callers": float64(workers), "records": float64(n)}
					r.quantiles(id, c.name, "us", m.latency, params)
					r.add(id, c.name, "keys", "/s", m.reached*float64(max(1, c.batch)), params)
					r.add(id, c.name, "caller's cpu", "us", used/float64(m.latency.TotalCount()), params)
				}
			}
		}
	}
	return nil
}

// ownTime returns the processor time of this process, in which the callers run.
func ownTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for a wrong argument
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// askOpenly makes single calls at a fixed rate.
func askOpenly(r *Result, list []caller, rounds int, slot time.Duration) {
	const id, rate = "remote/open", 4000
	r.table(Table{
		ID: id, Title: fmt.Sprintf("%d calls/s that are due whether the last one was answered or not", rate),
		Reference: checkByJSON, Ratio: "p99", Note: "Latency from when the call was due.",
	})
	for round := range rounds {
		for _, c := range list {
			if c.batch > 0 {
				continue
			}
			m := runOpen(rate, slot, 64, func(worker, i int, _ time.Time) error { return c.call(worker, i) })
			if m.failed > 0 {
				r.fail(fmt.Sprintf("%s at %d/s, %d calls", c.name, rate, m.failed), m.err)
				continue
			}
			r.quantiles(id, c.name, "us", m.latency, nil)
			r.add(id, c.name, "reached", "/s", m.reached, nil)
			if round == rounds-1 {
				r.curve(id, c.name, "us", m.latency)
			}
		}
	}
}
