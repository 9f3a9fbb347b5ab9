package node_test

import (
	"context"
	"fmt"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// This example embeds a node in a program, which then revokes and checks tokens without a network.
func Example() {
	n, err := node.New(node.Config{Name: "web-1", Durability: node.DurabilityMemory, Key: revocation.Key{1, 2, 3}})
	if err != nil {
		panic(err)
	}
	defer n.Close()

	// Start the node, and wait until no reason is left why it is not ready.
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	for len(n.Ready()) > 0 {
		<-time.After(time.Millisecond)
	}

	// Log out one session.
	session, _ := revocation.ParseMatch("iss=https://id.example,sid=s1")
	logout := revocation.Request{Match: session, Reason: revocation.ReasonLogout}
	results, receipt, err := n.Write(ctx, []revocation.Request{logout}, node.WriteOptions{})
	if err != nil || results[0].Err != nil {
		panic(fmt.Sprint(err, results))
	}
	fmt.Println(results[0].Outcome, "in", receipt.Durability)

	// Check a token of that session.
	now := time.Now().Unix()
	payload := fmt.Appendf(nil, `{"iss":"https://id.example","sid":"s1","iat":%d,"exp":%d}`, now, now+60)
	claims, _ := revocation.ParseClaims(payload)
	v := n.Check(claims)
	fmt.Println(v.Status, v.Rule.Class, v.Rule.Reason)

	cancel()
	if err := <-done; err != nil {
		panic(err)
	}
	// Output:
	// revoked in memory
	// revoked deny logout
}
