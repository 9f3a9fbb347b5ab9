package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxFollowerRows limits the rows of the Replicas page, which the browser reloads every few seconds.
const maxFollowerRows = 500

// followersPage is the data of the Replicas page. It lists each node's followers: the clients that keep a replica of
// the revocations by streaming them from that node.
type followersPage struct {
	Rows    []followerRow
	More    int      // number of followers omitted because of maxFollowerRows
	Missing []string // a sentence for each node whose followers are not known
	Every   int      // refresh interval in seconds
}

// followerRow is a row in the table of replicas, formatted for display.
type followerRow struct {
	Name, Version, View, Node, Connected, Address, Credential string

	// staleness is how far the replica lags behind, for sorting. Values below healthyStaleness are raised to it, so
	// that healthy rows keep their order from one refresh to the next.
	staleness time.Duration
}

// healthyStaleness is the highest staleness that is normal for a replica.
const healthyStaleness = 5 * time.Second

func (v *request) serveFollowers() error {
	nodes, err := v.allNodes(true)
	if err != nil {
		return err
	}
	return v.show("followers", newFollowersPage(nodes))
}

func newFollowersPage(nodes *revokdv1.NodesResponse) followersPage {
	p := followersPage{Every: int(peerCacheTTL / time.Second)}
	for _, n := range nodes.GetNodes() {
		if n.GetFollowers() == nil {
			p.Missing = append(p.Missing, fmt.Sprintf("The replicas of %s are missing: %s.", n.GetName(), n.GetError()))
		}

		for _, f := range n.GetFollowers().GetList() {
			r := followerRow{
				Name: f.GetName(), Version: f.GetVersion(), View: "none yet", Node: n.GetName(),
				Connected: formatDuration(f.GetConnected().AsDuration()), Address: f.GetAddress(),
				Credential: cmp.Or(f.GetCredential(), "-"), staleness: math.MaxInt64,
			}
			if age := f.GetViewAge(); age != nil {
				r.View = formatDuration(age.AsDuration())
				r.staleness = max(age.AsDuration(), healthyStaleness)
			}
			p.Rows = append(p.Rows, r)
		}
	}

	// Put the stalest replicas first, so that they survive the limit on rows.
	slices.SortStableFunc(p.Rows, func(a, b followerRow) int {
		return cmp.Or(cmp.Compare(b.staleness, a.staleness), cmp.Compare(a.Name, b.Name))
	})
	if len(p.Rows) > maxFollowerRows {
		p.More = len(p.Rows) - maxFollowerRows
		p.Rows = p.Rows[:maxFollowerRows]
	}
	return p
}
