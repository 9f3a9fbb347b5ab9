//go:build long

package faultlab

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"connectrpc.com/connect"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// reload makes a node load a new certificate. In a network with a cluster secret, it changes the secret.
func (f *Faults) reload(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	before := f.Certificate(m)
	if err := f.tr.runOn(f.tr.Hosts[m], "ca", "issue", "node", m.Name, "--host", f.tr.Hosts[m].Addr.String(),
		"--ca", f.tr.Path("ca"), "--out", f.tr.Path("tls"), "--force"); err != nil {
		f.tr.T.Error(err)
		return false
	}
	if err := m.Proc.Signal(syscall.SIGHUP); err != nil {
		f.tr.T.Error(err)
	}

	return wait.Poll(5*time.Second, 50*time.Millisecond, func() error {
		if after := f.Certificate(m); before != "" && after != "" && after != before {
			return nil
		}
		return errors.New("the node presents no new certificate")
	}) == nil
}

// Certificate returns the serial number of the certificate that a node presents, or "" if the node is unreachable.
func (f *Faults) Certificate(m *harness.Member) string {
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), time.Second)
	defer cancel()
	h := f.tr.Hosts[m]
	conn, err := h.Dial(ctx, "tcp", h.At(7950))
	if err != nil {
		return ""
	}
	defer conn.Close()
	session := tls.Client(conn, f.tr.Config(h, "reload", replica.Full).TLS)
	if err := session.HandshakeContext(ctx); err != nil {
		return ""
	}
	return session.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// gossipKey installs a second gossip key and makes all nodes use it. A step that does not reach all nodes is undone. In
// a network with a cluster secret, it changes the secret.
func (f *Faults) gossipKey(rng *rand.Rand, hold time.Duration) bool {
	if f.tr.secret != nil {
		return f.changeSecret(rng, hold)
	}
	m := f.reserve(rng)
	if m == nil {
		return false
	}
	defer f.release(m)

	// change returns the key ids of m, and whether the request has succeeded on all nodes.
	change := func(req *revokdv1.GossipKeysRequest) (ids []string, all bool) {
		ctx, cancel := context.WithTimeout(f.tr.T.Context(), 5*time.Second)
		defer cancel()
		res, err := m.Admin.GossipKeys(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, false
		}

		all = true
		for _, n := range res.Msg.GetNodes() {
			if n.GetError() != "" {
				all = false
			}
			if n.GetNode() == m.Name {
				ids = n.GetIds()
			}
		}
		return ids, all && len(res.Msg.GetNodes()) == len(f.tr.Nodes)
	}

	// Install a key, unless an earlier round has done so.
	before, all := change(&revokdv1.GossipKeysRequest{})
	if !all || len(before) != 1 {
		return false
	}
	now, all := change(&revokdv1.GossipKeysRequest{
		Change: &revokdv1.GossipKeysRequest_Install{
			Install: base64.StdEncoding.EncodeToString(harness.RandomBytes(32)),
		},
	})
	added := slices.DeleteFunc(slices.Clone(now), func(id string) bool { return id == before[0] })
	if len(added) != 1 {
		return false
	}
	if !all {
		for _, n := range f.tr.Nodes { // one by one: a cluster-wide removal is refused while a node is down
			ctx, cancel := context.WithTimeout(f.tr.T.Context(), 5*time.Second)
			remove := &revokdv1.GossipKeysRequest{
				Change: &revokdv1.GossipKeysRequest_Remove{Remove: added[0]}, Local: true,
			}
			_, _ = n.Admin.GossipKeys(ctx, connect.NewRequest(remove)) // the node may be down, or lack the key
			cancel()
		}
		return false
	}

	_, used := change(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Use{Use: added[0]}})
	if !used {
		change(&revokdv1.GossipKeysRequest{Change: &revokdv1.GossipKeysRequest_Use{Use: before[0]}})
		return false
	}
	return true // both stay: the old one is in the files that the nodes are started with
}
