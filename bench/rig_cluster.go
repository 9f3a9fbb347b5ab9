package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// node is a process of revokd, with a journal on disk.
type node struct {
	name, addr, dir string
	args            []string
	proc            *agentproc.Process // nil while it is stopped
	admin           credential         // for calls of the benchmark itself
}

// newNode returns a node on loopback that is not started yet.
func (r *rig) newNode(name string, flags ...string) (*node, error) {
	addr, err := freeAddr()
	if err != nil {
		return nil, err
	}
	return r.newNodeOn(loopback, name, addr, append([]string{"--dev"}, flags...)...)
}

func (r *rig) newNodeOn(h host, name, addr string, flags ...string) (*node, error) {
	issuers := fmt.Appendf(nil, `{"issuers":[{"issuer":%q,"secret_file":"secret"}]}`, issuer)
	args := append(h.command(
		r.program, "agent", "--issuers", "issuers.json", "--node-name", name, "--data-dir", r.dir,
		"--api-addr", addr, "--log-level", "warn",
	), flags...)
	n := &node{name: name, addr: addr, dir: r.dir, args: r.slowDisk.command(revokdName, args), admin: anonymous}
	r.onExit(func() {
		if n.proc != nil {
			n.proc.Kill()
		}
	})
	return n, errors.Join(
		os.WriteFile(filepath.Join(r.dir, "secret"), []byte(secret), 0o600),
		os.WriteFile(filepath.Join(r.dir, "issuers.json"), issuers, 0o600))
}

// start returns when the node is ready.
func (n *node) start(ctx context.Context, flags ...string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	n.proc, err = agentproc.Start(ctx, agentproc.Config{
		Args: slices.Concat(n.args, flags), Env: []string{"HOME=" + n.dir}, Dir: n.dir, Sys: dieWithParent(),
		HTTP: n.admin.http, // the default client would ask a proxy for addresses beyond loopback
	})
	return err
}

// stop shuts the node down gracefully.
func (n *node) stop(ctx context.Context) error {
	if err := n.proc.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	code, err := n.proc.Wait(ctx)
	if err != nil {
		return err
	}
	if code != 0 {
		return fmt.Errorf("%s: exit code %d: %s", n.name, code, lastLines(n.proc.Stderr()))
	}
	n.proc = nil
	return nil
}

func (r *rig) startNode(ctx context.Context, flags ...string) (*node, error) {
	n, err := r.newNode("n1", flags...)
	if err != nil {
		return nil, err
	}
	return n, n.start(ctx)
}

// startCluster returns when all nodes are voters.
func (r *rig) startCluster(ctx context.Context, count int, flags ...string) ([]*node, error) {
	return r.growCluster(ctx, nil, count, flags...)
}

// growCluster adds nodes until there are count voters.
func (r *rig) growCluster(ctx context.Context, nodes []*node, count int, flags ...string) ([]*node, error) {
	for i := len(nodes); i < count; i++ {
		n, err := r.newNode(fmt.Sprint("n", i+1), flags...)
		if err != nil {
			return nil, err
		}
		if err := n.start(ctx, joining(nodes)...); err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	if err := awaitVoters(ctx, nodes); err != nil || count == 1 {
		return nodes, err
	}
	rest(ctx, replication.LeaseWait) // after a change of the voters, writes wait that long
	return nodes, nil
}

// startClusterOn is startCluster beyond loopback, where --dev is not allowed and gossip needs a key.
func (r *rig) startClusterOn(ctx context.Context, hosts []host) (nodes []*node, err error) {
	for name, key := range map[string]string{
		"gossip.key":      base64.StdEncoding.EncodeToString([]byte(secret[:32])),
		"fingerprint.key": fmt.Sprintf("%x", secret[:16]),
	} {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(key), 0o600); err != nil {
			return nil, err
		}
	}
	for i, h := range hosts {
		n, err := r.newNodeOn(h, fmt.Sprint("n", i+1), h.ip+":7950", "--insecure",
			"--gossip-key-file", "gossip.key", "--key-file", "fingerprint.key",
			"--gossip-addr", h.ip+":7956", "--join", hosts[0].ip+":7956", "--bootstrap-expect", fmt.Sprint(len(hosts)))
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	var wg sync.WaitGroup
	var failure firstError
	for _, n := range nodes { // none is ready without the others
		wg.Go(func() { failure.set(n.start(ctx)) })
	}
	wg.Wait()
	if err := failure.get(); err != nil {
		return nil, err
	}
	return nodes, awaitVoters(ctx, nodes)
}

func pidsOf(nodes []*node) (pids []int) {
	for _, n := range nodes {
		pids = append(pids, n.proc.Pid())
	}
	return pids
}

func joining(nodes []*node) (flags []string) {
	for _, n := range nodes {
		flags = append(flags, "--join", n.addr)
	}
	return flags
}

func awaitVoters(ctx context.Context, nodes []*node) error {
	return until(ctx, func() error {
		for _, n := range nodes {
			var members struct{ Voters struct{ Names []string } }
			if err := n.call("ClusterService/Members", struct{}{}, &members); err != nil {
				return err
			}
			if got := len(members.Voters.Names); got != len(nodes) {
				return fmt.Errorf("%s knows %d voters of %d", n.name, got, len(nodes))
			}
		}
		return nil
	})
}

var httpClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: manyCallers}}

// call posts to the JSON API.
func (n *node) call(method string, request, response any) error {
	return n.admin.post(n.addr, "/revokd.v1."+method, request, response)
}

// openClient returns a Go client that has caught up with a node.
func (r *rig) openClient(ctx context.Context, n *node) (*client.Client, error) {
	return r.openClientWith(ctx, client.Config{URL: n.admin.url, Addrs: []string{n.addr}})
}

func (r *rig) openClientWith(ctx context.Context, cfg client.Config) (*client.Client, error) {
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	r.onExit(func() { _ = c.Close() })
	return c, c.Ready(ctx)
}
