// Package clientapi declares the interfaces through which the command "revokd sidecar" uses the Go client beyond its
// public API: the replica's table, and calls to nodes with failover. The types are internal so that other modules
// cannot depend on them.
package clientapi

import (
	"context"
	"net/http"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Client is a client with a replica of all records. The methods listed here are documented on service.Replica.
type Client interface {
	Host
	Nodes
	CheckAfter(ctx context.Context, c *revocation.Claims, f Freshness, after []string) revocation.Verdict
	ReadNow(ctx context.Context) error
	Holds(ctx context.Context, after []string) bool
	Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	Narrowed(c *revocation.Claims) bool
	Spent(c *revocation.Claims, payload []byte) bool
	Attached(l *revocation.Lookup) revocation.Attached
}

// Freshness says how up to date the client's replica must be for a check to accept a token. The zero Freshness requires
// that it was in sync with a majority of the voting nodes within the client's configured MaxStaleness.
type Freshness struct {
	// All requires that the replica was in sync with all voting nodes, not just a majority. Any accepts the replica
	// however stale it is.
	All, Any     bool
	MaxStaleness time.Duration
	// Synthetic says that the checked claims are not from a real token, and must not be reported to the nodes.
	Synthetic bool
}

// Nodes calls the nodes with the client's retries and failover.
type Nodes interface {
	// Write calls nodes until one succeeds, or returns a Connect error that a retry on another node cannot fix.
	Write(ctx context.Context, call Call) Outcome
	// Logout is like Write, for calls of the RPC Logout. A node delays its answer to that RPC until a newly issued
	// token would no longer be revoked by it.
	Logout(ctx context.Context, call Call) Outcome
	// Read is Write with one attempt for each node.
	Read(ctx context.Context, call Call) Outcome
	// All returns every node that the client knows.
	All(ctx context.Context) []Node
	// Await waits until the client's replica holds a write that was accepted by from. The write is identified by the
	// log positions in at or, if at is empty, by the consistency tokens in after.
	Await(ctx context.Context, from Node, at []*pb.Position, after []string) error
}

// Node holds the address of one node and the HTTP clients to call it.
type Node struct {
	Addr, URL string
	HTTP      *http.Client      // sends the client's credential
	Bare      http.RoundTripper // adds no bearer token
}

// Call makes one attempt on node n. Several may run at the same time. A slow Call calls alive to report progress.
type Call func(ctx context.Context, n Node, alive func()) (any, error)

// Outcome is the final result of a call after all attempts.
type Outcome struct {
	Value any
	Err   error
	Node  Node // the node that returned Value or Err; zero if no node gave a final answer
	// Later is nonzero if the write was also sent to a second node (hedging). Each node revokes the tokens issued
	// before the moment at which it handles the write, so the second node's cutoff time may be later than the one in
	// Value. Later is an upper bound for that difference.
	Later time.Duration
}

// Feed is the change feed of one table, for callers that cache verdicts.
type Feed interface {
	Changes() *revocation.Changes
	Holds(ctx context.Context, after []string) bool
	FreshFor() time.Duration
	MaxStaleness() time.Duration
	Lease(c *revocation.Claims, verdict revocation.Status) revocation.Lease
}
