package app

import (
	"bytes"
	"fmt"
	"io"
	"net"

	"github.com/revokd/revokd/internal/node"
)

// printBanner prints the node's addresses and commands to try. It writes the whole banner with a single Write, so that
// log lines cannot interleave with it, and so that --log-format json can convert it to one JSON object.
func (a *agent) printBanner(out io.Writer) {
	w := new(bytes.Buffer)
	defer func() { _, _ = w.WriteTo(out) }()

	scheme := "http://"
	if a.tls != nil {
		scheme = "https://"
	}
	durability := "kept in " + a.dir
	if a.cfg.Node.Durability == node.DurabilityMemory {
		durability = "in memory only, and lost when this process exits"
	}

	fmt.Fprintf(w, "revokd %s, node %s\n  API          %s\n  console      %s/console\n",
		a.cfg.Version, a.cfg.NodeName, scheme+a.listener.Addr().String(), scheme+a.localAddr())
	if a.redisListener != nil {
		fmt.Fprintf(w, "  Redis        %s\n", a.redisListener.Addr())
	}
	fmt.Fprintf(w, "  revocations  %s\n%s", durability, bannerKeyLines(a.verifier))

	flag := a.clientFlags()
	if !a.cfg.Dev {
		fmt.Fprintf(w, "\n  %s status%s\n", a.cfg.Command, flag)
		return
	}
	fmt.Fprintf(w, `
A development node. Anybody who reaches it can make and revoke tokens. In another terminal:

  T=$(%[1]s dev token%[2]s --sub alice)
  %[1]s logout%[2]s --token "$T"
  %[1]s check%[2]s --token "$T"

`, a.cfg.Command, flag)
}

// localAddr returns the address at which a program on this machine reaches the API. Browsers refuse a wildcard address.
func (a *agent) localAddr() string {
	addr := a.listener.Addr().String()
	if host, port, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host).IsUnspecified() {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return addr
}
