package node

import (
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/ttlstore"
)

// Sandbox is a dry run that keeps its records in a scratch table, so that tokens can be checked against them.
type Sandbox struct {
	// Node stands in for the real node while requests are planned and tokens explained, and can do nothing else. It has
	// the real node's settings and peers, a copy of its token statistics, and a table of its own.
	Node *Node

	real *Node // the node that the sandbox was made from, which decides whether a request is admitted
}

// Sandbox returns a Sandbox without revocations, which the caller must close.
func (n *Node) Sandbox() (*Sandbox, error) {
	table, err := revocation.NewTable(revocation.TableConfig{
		Ring: n.table.Ring(), Policy: *n.Policy(),
		Store: ttlstore.Config{MaxItems: maxRecordsPerWrite, Shards: 1, Heap: true},
		Wall:  n.cfg.wallMillis,
	})
	if err != nil {
		return nil, err
	}

	s := &Node{cfg: n.cfg, log: hclog.NewNullLogger(), table: table, replicator: n.replicator, members: n.members}
	s.now.Store(n.Now())
	s.caughtUp.Store(true)
	s.tokenStats.trusted, s.tokenStats.all = revocation.NewTokenStats(), revocation.NewTokenStats()
	s.Learn(n.Report(), "")
	return &Sandbox{s, n}, nil
}

// Close frees the table.
func (s *Sandbox) Close() error { return s.Node.table.Close() }

// Write carries out a request in the sandbox, if the real node would admit it.
func (s *Sandbox) Write(r revocation.Request, by *Writer) (Result, error) {
	result, err := s.real.Foresee(r, by)
	if err != nil {
		return result, err
	}

	table := s.Node.table
	now := s.Node.Now()
	// Plan the request again, against the scratch table, and merge its records there.
	plan, err := s.Node.plan(r, by, s.real.tick())
	for _, rev := range plan.Revocations {
		record := table.Record(rev)
		if err == nil {
			_, err = table.Define(rev.Shape, record.RetainUntil(), now, revocation.Unbound)
		}
		if err == nil {
			_, err = table.Merge(record, 0, now, false)
		}
	}

	result.UsableAfter = plan.UsableAfter
	return result.WithNotes(plan.Notes), err
}
