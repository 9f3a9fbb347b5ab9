//go:build long

package applab

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// BalancerVariable names one of the balancers, through which the applications of a site then reach the nodes.
const BalancerVariable = "REVOKD_NEMESIS_BALANCER"

// balancer is a proxy with the configuration that deploy/ has for users. Only the addresses and paths are changed.
type balancer struct {
	file     string
	command  []string       // the file follows
	upstream string         // a line for a node, given its address
	examples *regexp.Regexp // the lines with the nodes of the file
	endsTLS  bool           // nodes see no client certificate
}

var balancers = map[string]*balancer{
	"haproxy": {
		file: "haproxy/haproxy.cfg", command: []string{"haproxy", "-db", "-f"},
		upstream: "    server %[1]s %[1]s\n", examples: regexp.MustCompile(`(?m)(^ +server .*\n)+`),
	},
	"caddy": {
		file: "caddy/Caddyfile", command: []string{"caddy", "run", "--adapter", "caddyfile", "--config"},
		upstream: "\tto %s\n", examples: regexp.MustCompile(`(?m)^\t+to .*\n`), endsTLS: true,
	},
}

// useBalancer starts the balancer of the environment, if there is one, before the nodes start. Each host of
// applications has its own, so that a partition leaves it on their side.
func (s *Site) useBalancer() {
	t, name := s.T, os.Getenv(BalancerVariable)
	t.Helper()
	if name == "" {
		return
	}

	b := balancers[name]
	if b == nil {
		t.Fatalf("%s: want one of %v", BalancerVariable, slices.Sorted(maps.Keys(balancers)))
	}
	if _, err := exec.LookPath(name); err != nil {
		t.Skipf("%v; .ci/gateways installs it", err)
	}
	s.Balancer = b
	s.certify("balancer", s.Near)

	// Put the addresses and paths of this site into the configuration.
	var upstreams strings.Builder
	for _, m := range append(slices.Clone(s.Nodes), s.spare) {
		s.certify(m.Name, s.Hosts[m])
		fmt.Fprintf(&upstreams, b.upstream, s.Hosts[m].At(7950))
	}
	text := b.examples.ReplaceAllLiteralString(harness.ReadFile(t, "../../deploy/"+b.file), upstreams.String())
	s.WriteFile("balancer.conf", strings.TrimSpace(strings.ReplaceAll(text, "/etc/revokd", s.Path("tls"))))

	for _, h := range []*netlab.Host{s.Near, s.Remote} {
		args := slices.Concat(h.Command(), b.command, []string{s.Path("balancer.conf")})
		ctx, stop := context.WithCancel(context.Background()) // it outlives the applications
		cmd, log := exec.CommandContext(ctx, args[0], args[1:]...), new(strings.Builder)
		cmd.Env = []string{"HOME=" + s.Home, "PATH=" + os.Getenv("PATH")}
		cmd.Stdout, cmd.Stderr = log, log
		t.Cleanup(func() {
			stop()
			_ = cmd.Wait() // it is killed
			if t.Failed() {
				t.Logf("%s at %s:\n%s", name, h.Addr, harness.Tail(log.String()))
			}
		})
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
	}
}

// certify issues a node's certificate anew. It is valid for the addresses of the balancers too.
func (s *Site) certify(name string, h *netlab.Host) {
	s.T.Helper()
	args := []string{"ca", "issue", "node", name, "--ca", s.Path("ca"), "--out", s.Path("tls"), "--force"}
	for _, h := range slices.Compact([]*netlab.Host{h, s.Near, s.Remote}) {
		args = append(args, "--host", h.Addr.String())
	}
	s.Run(args...)
}

// addresses returns what an application on a host connects to: its balancer, or all nodes and the spare machine.
func (s *Site) addresses(from *netlab.Host) (addrs []string) {
	if s.Balancer != nil {
		return []string{from.At(7950)}
	}
	for _, h := range s.Hosts {
		addrs = append(addrs, h.At(7950))
	}
	return addrs
}

// NeedsToken reports whether all applications need the bearer token.
func (s *Site) NeedsToken() bool { return s.Balancer != nil && s.Balancer.endsTLS }
