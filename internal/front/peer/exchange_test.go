package peer

import (
	"errors"
	"testing"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/pki"
)

// A node must use the name in its certificate, and a client may use any, but may not pose as a node. Without TLS the
// caller is nil, and the name is taken on trust. An empty name is refused.
func TestNodeMustUseNameInCertificate(t *testing.T) {
	with := func(role pki.Role) *access.Caller {
		return new((*access.Credentials)(nil).Certificate(pki.Identity{Cluster: "prod", Role: role, Name: "n1"}))
	}
	node1, reader := with(pki.RoleNode), with(pki.RoleSubscriber)

	for _, c := range []struct {
		caller *access.Caller
		peer   node.SessionPeer
		want   error
	}{
		{caller: nil, peer: node.SessionPeer{Name: "n1"}, want: nil},
		{caller: node1, peer: node.SessionPeer{Name: "n1"}, want: nil},
		{caller: node1, peer: node.SessionPeer{Name: "n2"}, want: refusal.ErrRole},
		{caller: reader, peer: node.SessionPeer{Name: "n1"}, want: refusal.ErrRole},
		{caller: reader, peer: node.SessionPeer{Name: "edge-7", Client: true}, want: nil},
	} {
		if err := checkPeerName(c.caller, c.peer); !errors.Is(err, c.want) {
			t.Errorf("checkPeerName(%+v, %+v) = %v, want %v", c.caller, c.peer, err, c.want)
		}
	}

	if err := checkPeerName(node1, node.SessionPeer{}); err == nil {
		t.Errorf("checkPeerName(peer without a name) = nil, want an error")
	}
}
