package replica

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// policyInterval is the interval between two fetches of the policy, which replication does not carry. With an outdated
// policy a check might assume shorter token lifetimes, and call a token active after its revocation was evicted.
const policyInterval = time.Minute

// renewPolicy polls the current node for the policy until ctx ends.
func (m *mirror) renewPolicy(ctx context.Context) {
	for {
		pause := policyInterval
		if m.pool.UsesAlone() { // the call also looks for a cluster
			pause = transport.AloneFor
		}
		if !sleep(ctx, pause-rand.N(pause/4)) {
			return
		}

		addr := m.pool.Resolve(ctx)[0]
		if m.askPolicyInStream() {
			continue
		}
		err := m.readPolicy(ctx, m.pool.Node(addr))
		if err != nil {
			m.log.Debug("the policy cannot be read from the node", "node", addr, "error", err)
		}

		// Leave the node if it has turned out to be a stray one, which runs alone beside a cluster.
		m.mu.Lock()
		if s := m.openSessionLocked(); s != nil && s.addr == addr && errors.Is(err, transport.ErrAlone) {
			s.cancel()
		}
		m.mu.Unlock()
	}
}

// askPolicyInStream makes the next message of the session ask for the policy. It returns false if that needs a call.
func (m *mirror) askPolicyInStream() bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	s := m.openSessionLocked()
	if s == nil || !s.takesRequests {
		return false
	}
	if len(m.pool.Known()) > 1 && len(m.core.VotersOf(s.id).Names) < 2 { // only a call tells whether it is a stray node
		return false
	}
	s.wantsPolicy, s.policyRequest = true, m.nextPolicyRequestLocked()
	return true
}

// readPolicy fetches the policy of a node and puts it in force.
func (m *mirror) readPolicy(ctx context.Context, n nodepool.Node) error {
	m.mu.Lock()
	request := m.nextPolicyRequestLocked()
	m.mu.Unlock()

	identity, err := identityOf(ctx, n)
	if err != nil {
		return err
	}
	var first revocation.Key
	copy(first[:], identity.GetFingerprintKey())
	m.applyPolicy(request, first.ID(), identity.GetPolicy())
	return nil
}

// identityOf asks a node for the fingerprint keys and the policy.
func identityOf(ctx context.Context, n nodepool.Node) (*revokdv1.IdentityResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, follow.IdleTimeout)
	defer cancel()
	service := revokdv1connect.NewClusterServiceClient(n.HTTP, n.URL)
	res, err := service.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// nextPolicyRequestLocked numbers a request for the policy, so that a late answer cannot replace a newer one.
func (m *mirror) nextPolicyRequestLocked() uint64 {
	m.policyRequested++
	return m.policyRequested
}

// applyPolicy puts a node's policy in force, unless it is from another cluster or a later request has already been
// answered. ring identifies the node's cluster.
func (m *mirror) applyPolicy(request uint64, ring revocation.KeyID, text []byte) {
	policy, err := revocation.ParsePolicy(text)
	if err != nil { // keep the old policy and the session, so that revocations still arrive
		m.log.Warn("the node sent a policy that cannot be read", "error", err)
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if request < m.policyAccepted || ring != m.snap.Load().cluster.ringID {
		return
	}
	m.policyAccepted = request
	if bytes.Equal(text, m.policy) {
		return
	}

	m.policy, m.tableConfig.Policy = text, policy
	for _, t := range m.store.tables() {
		t.SetPolicy(&policy)
	}
}
