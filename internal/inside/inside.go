// Package inside describes what revokd sidecar needs of the Go client beyond its API: the table, and the way from node
// to node. The types are here so that other modules cannot depend on them.
package inside

import (
	"context"
	"net/http"
	"time"

	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// Table is the replica of a client that holds all records. The methods are those of a node.
type Table interface {
	CheckAfter(ctx context.Context, c *revocation.Claims, f Freshness, after []string) revocation.Verdict
	ReadNow(ctx context.Context) error
	Holds(ctx context.Context, after []string) bool
	Explain(c *revocation.Claims) (revocation.Verdict, []revocation.Step)
	Narrowed(c *revocation.Claims) bool
	Attached(l *revocation.Lookup) revocation.Attached
	Policy() *revocation.Policy
}

// Freshness says how old a view may be. The zero Freshness is that of the client's configuration.
type Freshness struct {
	All, Any     bool
	MaxStaleness time.Duration
}

// Nodes calls the nodes as the client does.
type Nodes interface {
	// Write calls nodes until one succeeds, or gives an error of Connect that no other node would mend.
	Write(ctx context.Context, call Call) Outcome
	// Read is Write with one attempt for each node.
	Read(ctx context.Context, call Call) Outcome
	// All returns every node that the client knows.
	All(ctx context.Context) []Node
	// Await waits until the replica holds a write that a node has taken. after counts if there are no positions.
	Await(ctx context.Context, from Node, at []*pb.Position, after []string) error
}

// Client is both.
type Client interface {
	Table
	Nodes
}

// Node is the way to one node.
type Node struct {
	Addr, URL string
	HTTP      *http.Client      // shows the client's credential
	Bare      http.RoundTripper // adds no bearer token
}

// Call is one attempt. Several may run at the same time. A call that takes long reports its progress with alive.
type Call func(ctx context.Context, n Node, alive func()) (any, error)

// Outcome is the end of all attempts.
type Outcome struct {
	Value any
	Err   error
	Node  Node // that has given Value or Err; zero if none has decided
	// Later is how much later another attempt may have chosen its cutoff. It is 0 if there was no later attempt.
	Later time.Duration
}
