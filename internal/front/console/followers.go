package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxFollowerRows limits the page, which is fetched again every few seconds.
const maxFollowerRows = 500

// followersPage is the data of the page Followers.
type followersPage struct {
	Rows    []followerRow
	More    int      // followers beyond the rows
	Missing []string // a sentence for each node whose followers are not known
	Every   int      // seconds until the page looks again
}

// followerRow describes a follower in words.
type followerRow struct {
	Name, Version, View, Node, Connected, Address, Credential string

	// lateness orders the rows. It is the same for all young views, so that their rows stay in place.
	lateness time.Duration
}

// youngView is the largest age of the view of a follower that is well.
const youngView = 5 * time.Second

// followers shows the followers of all nodes.
func (v *visit) followers() error {
	nodes, err := v.allNodes(true)
	if err != nil {
		return err
	}
	return v.show("followers", newFollowersPage(nodes))
}

func newFollowersPage(nodes *revokdv1.NodesResponse) followersPage {
	p := followersPage{Every: int(askEvery / time.Second)}
	for _, n := range nodes.GetNodes() {
		if n.GetFollowers() == nil {
			why := n.GetError()
			if st := n.GetStatus(); st != nil {
				why = fmt.Sprint("it runs an earlier release, which only counts them: ", st.GetReplication().GetClients())
			}
			p.Missing = append(p.Missing, fmt.Sprintf("The followers of %s are missing: %s.", n.GetName(), why))
		}
		for _, f := range n.GetFollowers().GetList() {
			r := followerRow{
				Name: f.GetName(), Version: cmp.Or(f.GetVersion(), "earlier"), View: "-", Node: n.GetName(),
				Connected: span(f.GetConnected().AsDuration()), Address: f.GetAddress(),
				Credential: cmp.Or(f.GetCredential(), "-"), lateness: youngView,
			}
			if age := f.GetViewAge(); age != nil {
				r.View, r.lateness = span(age.AsDuration()), max(age.AsDuration(), youngView)
			} else if f.GetVersion() != "" {
				r.View, r.lateness = "none yet", math.MaxInt64
			}
			p.Rows = append(p.Rows, r)
		}
	}
	slices.SortStableFunc(p.Rows, func(a, b followerRow) int {
		return cmp.Or(cmp.Compare(b.lateness, a.lateness), cmp.Compare(a.Name, b.Name))
	})
	if len(p.Rows) > maxFollowerRows {
		p.Rows, p.More = p.Rows[:maxFollowerRows], len(p.Rows)-maxFollowerRows
	}
	return p
}
