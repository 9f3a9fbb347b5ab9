package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/shared/followers"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxFollowerRows limits the rows of the Replicas page, which the browser reloads every few seconds.
const maxFollowerRows = 500

// followersPage is the data of the Replicas page. It lists each node's followers: the clients that keep a replica of
// the revocations by streaming them from that node.
type followersPage struct {
	Rows    []followerRow
	More    int        // number of followers omitted because of maxFollowerRows
	Slow    []slowRow  // the latest first, and at most maxFollowerRows
	Lapses  []lapseRow // likewise
	Limits  []struct{ Word, Meaning string }
	Notices []string // a sentence for each node whose followers are not known, or that holds no lease
	Every   int      // refresh interval in seconds
}

// followerRow is a row in the table of replicas, formatted for display.
type followerRow struct {
	Name, Version, View, Node, Connected, Address, Credential, Lease string

	// staleness is how far the replica lags behind, for sorting. Values below healthyStaleness are raised to it, so
	// that healthy rows keep their order from one refresh to the next.
	staleness time.Duration
}

// slowRow is a node, replica or library that has delayed the writes of Node.
type slowRow struct {
	followers.Slow
	LongestText, Ago string
}

// lapseRow is a credential whose leases are short.
type lapseRow struct {
	followers.Lapse
	Ago string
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
	p := followersPage{Every: int(peerCacheTTL / time.Second), Limits: followers.Limits}
	for _, n := range nodes.GetNodes() {
		if n.GetFollowers() == nil {
			p.Notices = append(p.Notices, fmt.Sprintf("The replicas of %s are missing: %s.", n.GetName(), n.GetError()))
		}
		if n.GetFollowers().GetNodeLacksLease() {
			p.Notices = append(p.Notices, n.GetName()+" holds no lease, so each of its checks makes a fresh read.")
		}
	}

	report := followers.Join(nodes).Folded()
	for _, f := range report.Followers {
		p.Rows = append(p.Rows, newFollowerRow(f))
	}
	for _, h := range report.Slow[:min(len(report.Slow), maxFollowerRows)] {
		longest, ago := h.GetLongest().AsDuration(), h.GetSinceLast().AsDuration()
		p.Slow = append(p.Slow, slowRow{h, formatDuration(longest), formatDuration(ago)})
	}
	for _, l := range report.Lapses[:min(len(report.Lapses), maxFollowerRows)] {
		p.Lapses = append(p.Lapses, lapseRow{l, formatDuration(l.GetSince().AsDuration())})
	}

	// Put the stalest and the late ones first, so that they survive the limit on rows.
	slices.SortStableFunc(p.Rows, func(a, b followerRow) int {
		return cmp.Or(cmp.Compare(b.staleness, a.staleness), cmp.Compare(a.Name, b.Name))
	})
	if len(p.Rows) > maxFollowerRows {
		p.More = len(p.Rows) - maxFollowerRows
		p.Rows = p.Rows[:maxFollowerRows]
	}
	return p
}

func newFollowerRow(f followers.Follower) followerRow {
	r := followerRow{
		Name: f.Title(), Version: f.GetVersion(), View: "none yet", Node: f.Node,
		Connected: formatDuration(f.GetConnected().AsDuration()), Address: f.GetAddress(),
		Credential: cmp.Or(f.GetCredential(), "-"), Lease: f.LeaseText(), staleness: math.MaxInt64,
	}
	if age := f.GetViewAge(); age != nil {
		r.View = formatDuration(age.AsDuration())
		r.staleness = max(age.AsDuration(), healthyStaleness)
	}
	if f.GetLibrary() {
		r.Version, r.View, r.Connected, r.staleness = "-", "-", "-", 0
	}
	if f.GetLimit() == "late" {
		r.staleness = max(r.staleness, healthyStaleness+1)
	}
	return r
}
