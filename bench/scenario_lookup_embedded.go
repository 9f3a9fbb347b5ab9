package main

import (
	"context"
	"fmt"

	embedded "github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

const singleName = "revokd as an embedded single node"

// singleNodeStore is a node in this process. It is never stale, so it shows a check without the staleness clock.
// A client cannot show that: it reads the clock even if it follows a single node.
func (r *rig) singleNodeStore(ctx context.Context, count, kinds int) (store, error) {
	n, err := embedded.New(embedded.Config{Name: "n1", Durability: embedded.DurabilityMemory, Key: revocation.Key{1}})
	if err != nil {
		return store{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	r.onExit(func() {
		cancel()
		<-done
		_ = n.Close()
	})
	err = until(ctx, func() error {
		if reasons := n.Ready(); len(reasons) > 0 {
			return fmt.Errorf("the embedded node is not ready: %q", reasons)
		}
		return nil
	})
	for i := 0; i < count && err == nil; i++ {
		err = revokeEmbedded(ctx, n, i%kinds, id(i))
	}
	return store{name: singleName, check: func(p *probe) revocation.Status { return n.Check(p.claims).Status }}, err
}

func revokeEmbedded(ctx context.Context, n *embedded.Node, shape int, id string) error {
	request, err := logoutRequest(shape, id)
	if err != nil {
		return err
	}
	results, _, err := n.Write(ctx, []revocation.Request{request}, embedded.WriteOptions{})
	if err != nil {
		return err
	}
	return results[0].Err
}
