//go:build long

package partition_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// A node whose gossip address is replaced says that it needs a restart, while its streams work. A restart helps.
func TestPartitionByAddressChange(t *testing.T) {
	const before, after = "10.77.0.101", "10.77.0.102"
	w := newNetwork(t, 2)
	w.Form()
	m := w.Add("n3")
	w.Nodes = append(w.Nodes, m)

	// The API stays at the host's first address, which stands for a host name that follows the change.
	address := func(verb, ip string) { w.Lab.IP("-n", w.Hosts[m].NS, "addr", verb, ip+"/24", "dev", "eth0") }
	start := func(ip string) {
		w.Args = []string{"--gossip-addr", ip + ":7956"}
		w.Boot(m)
		w.Until("all nodes are alive and connected", w.Connected)
	}
	noted := func(want bool) error {
		res, err := m.API.Status(t.Context(), connect.NewRequest(&revokdv1.StatusRequest{}))
		if err != nil {
			return err
		}
		notes := res.Msg.GetNotes()
		if slices.ContainsFunc(notes, func(n *revokdv1.Note) bool { return n.GetKind() == "gossip_address" }) != want {
			return fmt.Errorf("notes: %v", notes)
		}
		return nil
	}

	address("add", before)
	start(before)

	address("del", before)
	address("add", after)
	w.Until("the status asks for a restart", func() error { return noted(true) })
	if _, err := w.Revoke(t.Context(), m, "by-quorum", nil); err != nil {
		t.Errorf("the streams do not work: %v", err)
	}
	moved := m.Proc
	w.Kill(m)
	if log := moved.Stderr(); strings.Count(log, "restart the node with its new address") != 1 {
		t.Errorf("want one warning:\n%s", harness.Tail(log))
	}

	start(after)
	if err := noted(false); err != nil {
		t.Error(err)
	}
}
