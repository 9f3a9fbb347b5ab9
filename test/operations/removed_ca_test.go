//go:build long && unix

package operations_test

import (
	"os"
	"testing"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// Two nodes get certificates of a new CA and drop the old one. The third still trusts both, and has connections to the
// others and a key for gossip. It is locked out all the same, and the other two keep their quorum.
func TestRemovedCA(t *testing.T) {
	t.Parallel()
	s := harness.NewSecured(t, 3, "--ack-timeout", "4s") // longer than a node waits before it dials again
	kept, out := s.Nodes[:2], s.Nodes[2]
	trust := func(text string, dirs ...string) {
		for _, dir := range dirs {
			if err := os.WriteFile(s.Path(dir+"/ca.crt"), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.Must("ca", "init", "--cluster", "test", "--out", s.Path("ca2"))
	next := harness.ReadFile(t, s.Path("ca2/ca.crt"))
	trust(harness.ReadFile(t, s.Path("ca/ca.crt"))+next, "admin", "nodes/n1", "nodes/n2", "nodes/n3")
	s.Reload()

	// A call to all nodes leaves the third with pooled connections to the others.
	s.Must("keys", "list", "--addr", out.Host(), "--tls-ca", s.Path("admin/ca.crt"),
		"--tls-cert", s.Path("admin/admin.crt"), "--tls-key", s.Path("admin/admin.key"))
	if err := harness.Revoke(t.Context(), out.API, "before", nil); err != nil {
		t.Fatal(err)
	}

	issue := func(dir string, args ...string) {
		args = append(args, "--ca", s.Path("ca2"), "--out", s.Path(dir), "--force")
		s.Must(append([]string{"ca", "issue"}, args...)...)
	}
	issue("admin", "client", "admin", "--role", "admin")
	for _, n := range kept {
		issue("nodes/"+n.Name, "node", n.Name)
	}
	trust(harness.ReadFile(t, s.Path("ca/ca.crt"))+next, "admin")
	trust(next, "nodes/n1", "nodes/n2")
	s.Reload()

	err := harness.Revoke(t.Context(), out.API, "after", nil)
	if harness.ReceiptOf(err) == nil {
		t.Errorf("Revoke at the third node = %v, want a write that is stored without a quorum", err)
	}
	for _, n := range kept {
		if err := harness.Revoke(t.Context(), n.API, n.Name, nil); err != nil {
			t.Errorf("a write at %s: %v", n.Name, err)
		}
		if err := harness.ExpectVerdict(t.Context(), n.API, "after", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
			t.Errorf("the write of the third node, at %s: %v", n.Name, err)
		}
		res, err := n.Admin.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range res.Msg.GetMembers() {
			if m.GetName() == out.Name && m.GetConnected() {
				t.Errorf("%s has a session with the third node, want none", n.Name)
			}
		}
	}
}
