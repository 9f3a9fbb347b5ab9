package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// The kinds of processes beside the libraries' languages.
const (
	goKind      = "Go"
	sidecarKind = "sidecar"
)

// neighbourTools is what the machine has for the neighbours. As JSON it is the command of the scenario.
type neighbourTools struct {
	Workers map[string][]string // the command of each kind
	HAProxy string              // the configuration for users, if the program is installed
}

func prepareNeighbours(root string, builds map[string]func() (string, error)) (string, error) {
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	tools := neighbourTools{Workers: map[string][]string{goKind: {self, "-work"}}}
	for _, l := range libraries {
		switch command, err := builds[l.name](); {
		case err == nil:
			tools.Workers[l.language] = slices.Insert(strings.Fields(workerOf(command)), 1, l.noJIT...)
		case !errors.Is(err, errMissing):
			return "", err
		}
	}
	if installed("haproxy") == nil {
		tools.HAProxy = filepath.Join(root, "deploy", "haproxy", "haproxy.cfg")
	}

	text, err := json.Marshal(tools)
	return string(text), err
}

func (r *rig) neighbourTools() (tools neighbourTools) {
	_ = json.Unmarshal([]byte(r.command), &tools) // prepareNeighbours has made it
	return tools
}

func (t neighbourTools) suffice(n neighbour) bool {
	return (n.kind == "" || n.kind == sidecarKind || t.Workers[n.kind] != nil) && (!n.balanced || t.HAProxy != "")
}

// site is the cluster of one neighbour.
type site struct {
	*rig
	kind  string   // of the neighbour
	addrs []string // of the nodes, or of their balancer
	url   string   // of all applications
	good  login

	from   time.Time // the logouts count from then on, for span
	span   time.Duration
	served atomic.Bool // the neighbour has accepted a token
}

func (r *rig) startSite(ctx context.Context, n neighbour) (*site, error) {
	c, err := r.startSecureCluster(ctx)
	if err != nil {
		return nil, err
	}
	s := &site{rig: r, kind: n.kind, addrs: c.nodes[0].admin.addrs, good: newLogin()}
	if n.balanced {
		addr, err := r.startHAProxy(ctx, s.addrs)
		if err != nil {
			return nil, err
		}
		s.addrs = []string{addr}
	}
	s.url, err = s.urlOf(ctx, appName, s.addrs...)
	return s, err
}

func (s *site) urlOf(ctx context.Context, caller string, addrs ...string) (string, error) {
	url, err := s.revokd(ctx, "url", caller, "--nodes", strings.Join(addrs, ","))
	return strings.TrimSpace(url), err
}

// startHAProxy changes only the addresses and the path in the configuration for users.
func (r *rig) startHAProxy(ctx context.Context, nodes []string) (string, error) {
	addr, err1 := freeAddr()
	ca, err2 := r.revokd(ctx, "secret", "ca")
	text, err3 := os.ReadFile(r.neighbourTools().HAProxy)
	if err := errors.Join(err1, err2, err3); err != nil {
		return "", err
	}

	var servers []byte
	for i, node := range nodes {
		servers = fmt.Appendf(servers, "    server n%d %s\n", i+1, node)
	}
	text = regexp.MustCompile(`(?m)(^ +server .*\n)+`).ReplaceAll(text, servers)
	text = regexp.MustCompile(`(?m)^ +bind .*`).ReplaceAll(text, []byte("    bind "+addr))
	text = regexp.MustCompile(`ca-file \S+`).ReplaceAll(text, []byte("ca-file ca.crt"))
	if err := errors.Join(
		os.WriteFile(filepath.Join(r.dir, "ca.crt"), []byte(ca), 0o600),
		os.WriteFile(filepath.Join(r.dir, "haproxy.cfg"), text, 0o600),
	); err != nil {
		return "", err
	}
	_, err := r.launch(ctx, r.dir, listening(addr), "haproxy", "-db", "-f", "haproxy.cfg")
	return addr, err
}

// holder is a process that asks for a lease. Whoever starts it must kill it.
type holder struct {
	name    string
	url     string // of a sidecar, for its libraries
	accepts func(login) (bool, error)
	hit     func(login) (bool, error) // it accepts the token from memory
	signal  func(os.Signal) error
	kill    func()
}

func (s *site) start(ctx context.Context, kind, url string) (*holder, error) {
	if kind == sidecarKind {
		return s.startSidecar(ctx, url)
	}
	w, err := s.openWorker(kind, url)
	if err != nil {
		return nil, err
	}
	return &holder{kind, "", w.says("1"), w.says("hit"), w.cmd.Process.Signal, w.stop}, nil
}

func (s *site) openWorker(kind, url string) (*worker, error) {
	w, err := s.startWorkerWith(s.neighbourTools().Workers[kind])
	if err != nil {
		return nil, err
	}
	if _, err := w.ask("open", url); err != nil {
		w.stop()
		return nil, err
	}
	return w, nil
}

// says returns whether the worker answers a command about a login with 1.
func (w *worker) says(command string) func(login) (bool, error) {
	return func(l login) (bool, error) {
		answer, err := w.ask(command, l.words())
		return answer == "1", err
	}
}

func (s *site) startSidecar(ctx context.Context, url string) (*holder, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	n := &node{addr: addr, dir: s.dir, admin: anonymous, args: []string{
		"env", "REVOKD_URL=" + url,
		s.program, "sidecar", "--issuers", "issuers.json", "--api-addr", addr, "--log-level", "warn",
	}}
	if err := n.start(ctx); err != nil {
		return nil, err
	}

	accepts := func(l login) (bool, error) {
		var answer struct{ Verdict string }
		err := n.call("RevocationService/Check", map[string]string{"token": l.token()}, &answer)
		return answer.Verdict == "VERDICT_ACTIVE", err
	}
	leased := func(login) (bool, error) { // a sidecar does not count its hits
		held, err := sumOfMetric(n.proc.URL, "revokd_lease_held ")
		return held == 1, err
	}
	return &holder{sidecarKind, n.proc.URL, accepts, leased, n.proc.Signal, n.proc.Kill}, nil
}

// startHealthy starts a Go client, and a library: in the neighbour's language, if it has one. Beside a sick sidecar,
// the library has a healthy one.
func (s *site) startHealthy(ctx context.Context) (list []*healthy, err error) {
	kinds := []string{goKind}
	if s.kind == sidecarKind {
		kinds = append(kinds, sidecarKind)
	}
	for _, kind := range []string{s.kind, nodeLibrary.language, pythonLibrary.language, javaLibrary.language} {
		if kind != goKind && s.neighbourTools().Workers[kind] != nil {
			kinds = append(kinds, kind)
			break
		}
	}

	var sidecar string
	for _, kind := range kinds {
		h, err := s.start(ctx, kind, cmp.Or(sidecar, s.url))
		if err != nil {
			return nil, err
		}
		s.onExit(h.kill)
		if _, err := h.accepts(s.good); err != nil { // the first check is slow, and would hold up the next ones
			return nil, err
		}
		if sidecar != "" {
			h.name += " behind that sidecar"
		}
		list, sidecar = append(list, &healthy{holder: h}), h.url
	}
	return list, nil
}

// serve lets a process of the neighbour check the good token. A sick one may refuse it.
func (s *site) serve(accepts func(login) (bool, error)) error {
	ok, err := accepts(s.good)
	if ok {
		s.served.Store(true)
	}
	return err
}
