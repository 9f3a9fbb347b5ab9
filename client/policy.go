package client

import (
	"bytes"
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// policyInterval is the interval between two fetches of the policy, which replication does not carry. With an outdated
// policy the client might assume shorter token lifetimes, and call a token active after its revocation was evicted.
const policyInterval = time.Minute

// renewPolicy polls the current node for the policy until ctx ends.
func (c *Client) renewPolicy(ctx context.Context) {
	for {
		wait := c.cfg.policyInterval
		if c.members.UsesAlone() { // the call also looks for a cluster
			wait = min(wait, transport.AloneFor)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait - time.Duration(random()%uint64(wait/4+1))): // jitter spreads the replicas out
		}

		addrs := c.resolveAddresses(ctx)
		if len(addrs) == 0 || c.askPolicyInStream() { // no DNS name resolves, or no call is needed
			continue
		}
		callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := c.readPolicy(callCtx, addrs[0]) // addrs[0] is the current node
		cancel()

		// Leave the node if it has turned out to be a stray one, which runs alone beside a cluster.
		c.mu.Lock()
		if errors.Is(err, transport.ErrAlone) && c.stream != nil && c.node == addrs[0] {
			c.stream.cancel()
		}
		c.mu.Unlock()
		if err != nil {
			c.log.Debug("the policy cannot be read from the node", "node", addrs[0], "error", err)
		}
	}
}

// askPolicyInStream makes the next message of the session ask for the policy. It returns false if that needs a call.
func (c *Client) askPolicyInStream() bool {
	request := c.nextPolicyRequest()
	c.mu.Lock()
	defer c.mu.Unlock()

	s := c.stream
	if s == nil || !s.takesRequests {
		return false
	}
	if c.nodes.count > 1 && len(c.core.VotersOf(s.id).Names) < 2 { // only a call can tell whether it is a stray node
		return false
	}

	s.wantsPolicy = true
	s.policyRequest.Store(request)
	return true
}

// readPolicy fetches the policy of a node and puts it in force.
func (c *Client) readPolicy(ctx context.Context, addr string) error {
	request := c.nextPolicyRequest()
	res, err := c.clusterService(addr).Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
	if err != nil {
		return err
	}
	var first revocation.Key
	copy(first[:], res.Msg.GetFingerprintKey())
	c.applyPolicy(request, first.ID(), res.Msg.GetPolicy())
	return nil
}

// nextPolicyRequest numbers a request for the policy, so that a late answer cannot replace a newer one.
func (c *Client) nextPolicyRequest() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.policyRequested++
	return c.policyRequested
}

// applyPolicy puts a node's policy in force, unless it is from another cluster or a later request has already been
// answered. request is the number from nextPolicyRequest, and ring identifies the node's cluster.
func (c *Client) applyPolicy(request uint64, ring revocation.KeyID, text []byte) {
	policy, err := revocation.ParsePolicy(text)
	if err != nil { // keep the old policy and the session, so that revocations still arrive
		c.log.Warn("the node sent a policy that cannot be read", "error", err)
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if request < c.policyAccepted || ring != c.ringID {
		return
	}
	c.policyAccepted = request
	if bytes.Equal(text, c.policy) {
		return
	}

	c.policy = text
	c.tableConfig.Policy = policy
	c.data.Load().table.SetPolicy(&policy)
	if c.store.next != nil {
		c.store.next.Table.SetPolicy(&policy)
	}
}
