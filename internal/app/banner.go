package app

import (
	"bytes"
	"fmt"
	"io"

	"github.com/revokd/revokd/node"
)

// banner prints the node's addresses and commands to try. It uses a single write, so that log lines cannot interleave
// with it.
func (a *agent) banner(out io.Writer) {
	w := new(bytes.Buffer)
	defer func() { _, _ = w.WriteTo(out) }()
	url := "http://" + a.listener.Addr().String()
	if a.tls != nil {
		url = "https://" + a.listener.Addr().String()
	}
	durability := "kept in " + a.dir
	if a.cfg.Node.Durability == node.DurabilityMemory {
		durability = "in memory only, and lost when this process exits"
	}
	fmt.Fprintf(w, "revokd %[1]s, node %[2]s\n  API          %[3]s\n  console      %[3]s/console\n", a.cfg.Version, a.cfg.NodeName, url)
	if a.redis != nil {
		fmt.Fprintf(w, "  Redis        %s\n", a.redis.Addr())
	}
	fmt.Fprintf(w, "  revocations  %s\n%s", durability, keyLines(a.verifier))
	if a.cfg.hasSecret() && !a.cfg.Cluster.enabled() {
		fmt.Fprintf(w, "  cluster      none: %s\n", aloneWarning)
	}
	flag := a.flags()
	if !a.cfg.Dev {
		fmt.Fprintf(w, "\n  %s status%s\n", a.cfg.Command, flag)
		return
	}
	fmt.Fprintf(w, `
A development node. Anybody who reaches it can make and revoke tokens. In another terminal:

  T=$(%[1]s dev token%[2]s --sub alice)
  %[1]s revoke%[2]s --token "$T"
  %[1]s check%[2]s --token "$T"

`, a.cfg.Command, flag)
}
