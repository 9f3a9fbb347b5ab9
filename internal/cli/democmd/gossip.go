package democmd

import (
	"context"
	"errors"
	"sync"

	revokdnode "github.com/revokd/revokd/node"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// blockable is a replication stream that delivers nothing while blocked is locked, like TCP behind a firewall.
type blockable struct {
	revokdnode.Stream
	blocked *sync.RWMutex
}

func (s blockable) wait() {
	s.blocked.RLock()
	defer s.blocked.RUnlock()
}

func (s blockable) Send(message []byte) error {
	s.wait()
	return s.Stream.Send(message)
}

func (s blockable) Receive() ([]byte, error) {
	defer s.wait()
	return s.Stream.Receive()
}

func (d *demo) gossipAlone(ctx context.Context) error {
	jwt, err := d.login(ctx, "carol")
	if err != nil {
		return err
	}
	third := d.nodes[2]
	before, err := third.status(ctx)
	if err != nil {
		return err
	}
	d.blocked.Lock()
	defer d.blocked.Unlock()
	d.report("node 3's TCP streams are blocked, and node 1 revokes carol's token")
	began := d.elapsed()
	if err := d.nodes[0].revoke(ctx, jwt); err != nil {
		return err
	}
	if err := await(ctx, third.name, revoked, func() (pb.Verdict, error) { return third.check(ctx, jwt) }); err != nil {
		return err
	}
	took := d.elapsed() - began
	after, err := third.status(ctx)
	if err != nil {
		return err
	}
	if after.GetReplication().GetGossiped() == before.GetReplication().GetGossiped() {
		return errors.New("node 3 did not get the revocation by gossip")
	}
	d.report("node 3 gets it by gossip over UDP, and rejects the token after %s", millis(took))
	return nil
}
