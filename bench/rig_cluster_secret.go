package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/agentproc"
)

const clusterSecretFile = "cluster.secret"

// Callers in the cluster secret, beside the admin.
const appName, readerName = "app", "monitor"

// secureCluster is three nodes with a cluster secret, and so with TLS, as in production.
type secureCluster struct {
	nodes []*node
	url   string // for applications, with all addresses

	mu      sync.Mutex
	started []*agentproc.Process // also those that have ended, for their logs
}

// startSecureCluster returns when all nodes are voters. The wrapper, if any, is a command that executes each node. The
// nodes' warnings are printed when the scope ends.
func (r *rig) startSecureCluster(ctx context.Context, wrapper ...string) (*secureCluster, error) {
	names := []string{"n1", "n2", "n3"}
	addrs, err1 := freeAddrs(len(names))
	gossip, err2 := freeAddrs(len(names))
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	url, admin, err := r.makeSecret(ctx, addrs)
	if err != nil {
		return nil, err
	}

	c := &secureCluster{url: url}
	for i, name := range names {
		n, err := r.newNodeOn(loopback, name, addrs[i], "--cluster-secret-file", clusterSecretFile,
			"--gossip-addr", gossip[i], "--join", strings.Join(gossip, ","), "--first-voters", strings.Join(names, ","))
		if err != nil {
			return nil, err
		}
		n.args, n.admin = slices.Concat(wrapper, n.args), admin
		c.nodes = append(c.nodes, n)
	}
	r.onExit(c.printWarnings)

	// No node is ready without the others.
	if err := allAtOnce(len(names), func(i int) error { return c.start(ctx, c.nodes[i]) }); err != nil {
		return nil, err
	}
	return c, awaitVoters(ctx, c.nodes)
}

// makeSecret writes the cluster secret, and returns the URL of applications and the credential of an admin.
func (r *rig) makeSecret(ctx context.Context, addrs []string) (url string, admin credential, err error) {
	var failure firstError
	revokd := func(args ...string) string {
		out, err := r.revokd(ctx, args...)
		failure.set(err)
		return out
	}

	file, text := filepath.Join(r.dir, clusterSecretFile), revokd("secret", "new")
	failure.set(os.WriteFile(file, []byte(text), 0o600))
	text += revokd("secret", "add", "bench", "--role", "admin")
	text += revokd("secret", "add", readerName, "--role", "reader")
	failure.set(os.WriteFile(file, []byte(text), 0o600))

	nodes := strings.Join(addrs, ",")
	url = revokd("url", "--nodes", nodes)
	admin, err = newCredential(revokd("url", "bench", "--nodes", nodes))
	failure.set(err)
	return url, admin, failure.get()
}

// revokd runs a command with the cluster secret, and returns its output.
func (r *rig) revokd(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, r.program, args...)
	cmd.Dir, cmd.Stderr, cmd.Env = r.dir, os.Stderr, []string{"REVOKD_CLUSTER_SECRET_FILE=" + clusterSecretFile}
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("revokd %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}

// start returns when the node is ready.
func (c *secureCluster) start(ctx context.Context, n *node) error {
	if err := n.start(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = append(c.started, n.proc)
	return nil
}

// printWarnings prints the beginning of each log, which has nothing but warnings and errors.
func (c *secureCluster) printWarnings() {
	const most = 12
	for _, p := range c.started {
		lines := slices.Collect(strings.Lines(p.Stderr()))
		for _, line := range lines[:min(len(lines), most)] {
			fmt.Printf("      the node at %s: %.300s\n", portOf(p.URL), strings.TrimSpace(line))
		}
		if len(lines) > most {
			fmt.Printf("      the node at %s: %d more lines\n", portOf(p.URL), len(lines)-most)
		}
	}
}

// applicationConfig has the defaults, but logs nothing.
func applicationConfig(url string) client.Config {
	return client.Config{URL: url, Slog: slog.New(slog.DiscardHandler)}
}

// writer is an application's client in this process.
type writer struct {
	ctx    context.Context
	client *client.Client
}

func (r *rig) openWriter(ctx context.Context, url string) (writer, error) {
	opening, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c, err := r.openClientWith(opening, applicationConfig(url))
	return writer{ctx, c}, err
}

func (w writer) revoke(id string) error {
	ctx, cancel := context.WithTimeout(w.ctx, writeTimeout)
	defer cancel()
	return revokeByID(ctx, w.client, id)
}

// logout ends the session of a new token.
func (w writer) logout() error {
	ctx, cancel := context.WithTimeout(w.ctx, writeTimeout)
	defer cancel()
	_, err := w.client.Logout(ctx, newToken())
	return err
}
