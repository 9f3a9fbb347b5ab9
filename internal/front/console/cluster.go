package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// clusterPage is the data of the Cluster page.
type clusterPage struct {
	Problems []problem
	Notes    []clusterNote
	Rows     []clusterRow
	Stores   []storeRow
	Alone    bool   // the cluster has only one node
	Agent    bool   // the person is a support agent, so advice about commands and flags is hidden
	Limited  bool   // the person has grants, so counts and messages, which are about all tenants, are hidden
	Majority string // a sentence on how many voting nodes must be reachable
	Every    int    // refresh interval in seconds
}

// clusterNote is a status note that one or several nodes report.
type clusterNote struct {
	Nodes   []string
	Message string
}

// clusterRow is a row in the table of nodes, formatted for display.
type clusterRow struct {
	Name, State, Class, Gossip                 string
	Self                                       bool
	View, Lacks, Lag, Records, Version, Expiry string
}

// serveCluster shows the Cluster page: the problems first, then all nodes.
func (v *request) serveCluster() error {
	c, err := v.clusterState()
	if err != nil {
		return err
	}
	p := c.page()

	// Hide operational details from support agents, who are recognised by having write access without being
	// administrators. Read-only visitors still see them, because they may be operators on call.
	p.Limited = v.limited()
	if p.Limited || v.caller.Writes && !v.caller.Admin {
		p.Agent = true
		p.Notes = nil
	}
	return v.show("cluster", p)
}

// peerCacheTTL is how long the status of the other nodes is cached.
const peerCacheTTL = 3 * time.Second

// peerCache caches the status of the other nodes. All visitors share it, so the load on those nodes does not grow with
// the number of open pages.
type peerCache struct {
	mu        sync.Mutex             // guards the fields below, and is held during a fetch
	fetchedAt time.Time              // when nodes was fetched
	nodes     []*revokdv1.NodeStatus // shared between requests, so it must not be modified
}

// get returns the status of the other nodes, and fetches it if the cache has expired. If followers is true, the fetch
// includes the client replicas connected to each node. Concurrent callers wait for a single fetch, which the API limits
// to a few seconds.
func (o *peerCache) get(v *request, followers bool) ([]*revokdv1.NodeStatus, error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	now := v.cfg.Now()
	if age := now.Sub(o.fetchedAt); age >= 0 && age < peerCacheTTL {
		return o.nodes, nil
	}

	// The result is shared, so this visitor's disconnect must not cancel the request.
	req := connect.NewRequest(&revokdv1.NodesRequest{Followers: followers})
	res, err := v.clusterAPI().Nodes(context.WithoutCancel(v.r.Context()), req)
	if err != nil {
		return nil, err
	}

	o.fetchedAt = now
	o.nodes = slices.DeleteFunc(res.Msg.GetNodes(), func(n *revokdv1.NodeStatus) bool {
		return n.GetName() == v.cfg.Node
	})
	return o.nodes, nil
}

// allNodes returns the status of all nodes and, if followers is true, the client replicas connected to each. This
// node's status is never cached, so that the API checks the visitor's permission on every call.
func (v *request) allNodes(followers bool) (*revokdv1.NodesResponse, error) {
	req := connect.NewRequest(&revokdv1.NodesRequest{Local: true, Followers: followers})
	res, err := v.clusterAPI().Nodes(v.r.Context(), req)
	if err != nil {
		return nil, err
	}

	shared := &v.peers
	if followers {
		shared = &v.peersWithReplicas
	}
	others, err := shared.get(v, followers)
	res.Msg.Nodes = append(res.Msg.GetNodes(), others...)
	return res.Msg, err
}

// clusterState returns the status and the membership of all nodes.
func (v *request) clusterState() (*clusterState, error) {
	nodes, err := v.allNodes(false)
	if err != nil {
		return nil, err
	}

	members, err := v.clusterAPI().Members(v.r.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
	var refused *connect.Error
	if errors.As(err, &refused) && refused.Code() == connect.CodeFailedPrecondition { // this node is standalone
		members, err = connect.NewResponse(&revokdv1.MembersResponse{}), nil
	}
	if err != nil {
		return nil, err
	}

	return newClusterState(nodes, members.Msg, v.cfg.Node, v.cfg.Now()), nil
}

// newClusterState joins each node's own status with this node's member list.
func newClusterState(
	nodes *revokdv1.NodesResponse, members *revokdv1.MembersResponse, self string, now time.Time,
) *clusterState {
	c := &clusterState{now: now, newestVotersVersion: members.GetVoters().GetNumber()}
	for _, n := range nodes.GetNodes() {
		c.nodes = append(c.nodes, &nodeState{
			Name: n.GetName(), Self: n.GetName() == self, Status: n.GetStatus(), Error: n.GetError(),
		})
		c.newestVotersVersion = max(c.newestVotersVersion, n.GetStatus().GetReplication().GetVotersNumber())
	}

	// A member without a status is listed too, unless it has left the cluster and no longer votes.
	for _, p := range members.GetMembers() {
		i := slices.IndexFunc(c.nodes, func(m *nodeState) bool { return m.Name == p.GetName() })
		if i < 0 {
			if p.GetStatus() == "left" && !p.GetVoter() {
				continue
			}
			i = len(c.nodes)
			c.nodes = append(c.nodes, &nodeState{Name: p.GetName()})
		}
		c.nodes[i].Member = p
		if p.GetStatus() == "left" {
			c.nodes[i].Error = "it was shut down, and still votes"
		}
	}

	slices.SortFunc(c.nodes, func(a, b *nodeState) int { return strings.Compare(a.Name, b.Name) })
	return c
}

func (c *clusterState) page() clusterPage {
	p := clusterPage{Problems: c.problems(), Alone: len(c.nodes) == 1, Every: int(peerCacheTTL / time.Second)}
	voters := 0
	for _, m := range c.nodes {
		if m.Member.GetVoter() {
			voters++
		}
		p.Rows = append(p.Rows, c.row(m))
		if m.Status.GetStore() != nil { // nil if the node is down
			p.Stores = append(p.Stores, storeRowOf(m.Status))
		}

		// Show each note once, with all nodes that report it. Skip those that are already shown as a problem.
		for _, n := range m.Status.GetNotes() {
			repeats := func(o problem) bool { return strings.HasPrefix(n.GetMessage(), o.Public) }
			if slices.ContainsFunc(p.Problems, repeats) {
				continue
			}
			i := slices.IndexFunc(p.Notes, func(o clusterNote) bool { return o.Message == asSentence(n.GetMessage()) })
			if i < 0 {
				i = len(p.Notes)
				p.Notes = append(p.Notes, clusterNote{Message: asSentence(n.GetMessage())})
			}
			p.Notes[i].Nodes = append(p.Notes[i].Nodes, m.Name)
		}
	}

	if voters == 2 {
		p.Majority = "Two nodes vote. They lose the quorum if either fails."
	} else if spare := (voters - 1) / 2; voters > 2 {
		p.Majority = fmt.Sprintf("%d nodes vote. Revocations work as long as %d of them are reachable.", voters, voters-spare)
	}
	return p
}

func (c *clusterState) row(m *nodeState) clusterRow {
	r := clusterRow{Name: m.Name, Self: m.Self, State: "ready", Class: "good", Version: m.Status.GetVersion(), View: "-", Lacks: "-", Lag: "-", Records: "-", Expiry: "-"}
	r.Version = cmp.Or(r.Version, m.Member.GetVersion())
	r.Gossip = cmp.Or(m.Member.GetStatus(), "-")
	if m.Status == nil {
		r.State, r.Class = "does not answer", "bad"
		return r
	}

	if !m.Status.GetReady() {
		r.State, r.Class = "not ready", "bad"
	}
	if age := m.Status.GetReplication().GetQuorumAge(); age != nil {
		r.View = formatDuration(age.AsDuration())
	}
	if m.Member != nil {
		r.Lacks = formatCount(int64(m.Member.GetBehind()))
	}
	if lag := m.Member.GetLag(); lag.GetCount() > 0 {
		r.Lag = formatDuration(lag.GetP99().AsDuration())
	}
	r.Records = formatCount(m.Status.GetRecords())
	if end := m.Status.GetCertificateEnds(); end != nil {
		r.Expiry = relativeTime(end.AsTime(), c.now)
	}
	return r
}

// formatDuration formats a duration in a suitable unit, with one decimal for values below 10.
func formatDuration(d time.Duration) string {
	number := func(x float64, unit string) string {
		digits := 0
		if x < 9.95 {
			digits = 1
		}
		return strings.TrimSuffix(strconv.FormatFloat(x, 'f', digits, 64), ".0") + " " + unit
	}

	switch {
	case d < time.Millisecond:
		return number(float64(d)/1e3, "µs")
	case d < time.Second:
		return number(float64(d)/1e6, "ms")
	case d < 2*time.Minute:
		return number(d.Seconds(), "s")
	case d < 2*time.Hour:
		return number(d.Minutes(), "min")
	}
	return number(d.Hours(), "h")
}

// formatCount formats a number with thousands separators.
func formatCount(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// codeSpansToHTML converts a sentence with code spans to HTML.
func codeSpansToHTML(text string) template.HTML {
	var b strings.Builder
	for i, part := range strings.Split(text, "`") {
		part = template.HTMLEscapeString(part)
		if i%2 == 1 {
			part = "<code>" + part + "</code>"
		}
		b.WriteString(part)
	}
	return template.HTML(b.String())
}
