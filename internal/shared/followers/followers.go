// Package followers joins what the nodes report about their followers, for "revokd followers" and the console.
package followers

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Limits explains the reasons why a lease is short or missing.
var Limits = []struct{ Word, Meaning string }{
	{"expired", "A lease of its credential has run out in the last ten minutes."},
	{"late", "It keeps being late: paused, blocked or short of CPU. It recovers within a minute."},
	{"new", "It is under 2.5 s old, and others of its credential have ended at that age."},
	{"crowded", "The node knows 16 384 holders."},
	{"unasked", "It is not asking: it runs on Lambda, accepts any staleness, catches up or is paused."},
}

// Report has the followers of a cluster.
type Report struct {
	Followers []Follower // by name
	Slow      []Slow     // the latest first
	Lapses    []Lapse    // one for each credential, the latest first
}

// Follower is a replica or library of Node.
type Follower struct {
	*pb.Follower
	Node string
	More int // how many others it stands for
}

// Slow is a node, replica or library that has delayed the writes of Node.
type Slow struct {
	*pb.SlowHolder
	Node string
	More int // how many others its figures include
}

// Lapse is a credential with short leases. Node has seen the last one run out, and is empty if no node says so.
type Lapse struct {
	*pb.Lapse
	Node string
}

// Lease returns "full", "short" or "none".
func (f Follower) Lease() string {
	switch {
	case !f.GetLeased():
		return "none"
	case f.GetLimit() != "":
		return "short"
	}
	return "full"
}

// LeaseText returns that word, and the limit if there is one.
func (f Follower) LeaseText() string {
	if f.GetLimit() == "" {
		return f.Lease()
	}
	return fmt.Sprintf("%s (%s)", f.Lease(), f.GetLimit())
}

// Title returns the name for a table.
func (f Follower) Title() string { return withMore(cmp.Or(f.GetName(), "(library)"), f.More) }

// Title returns the name for a table.
func (s Slow) Title() string { return withMore(cmp.Or(s.GetName(), "-"), s.More) }

// Title returns the credential for a table.
func (l Lapse) Title() string { return cmp.Or(l.GetCredential(), "(no credential)") }

// Holder returns the name of the last holder for a table.
func (l Lapse) Holder() string {
	if l.Node == "" {
		return "-"
	}
	return cmp.Or(l.GetName(), "(library)")
}

func withMore(name string, more int) string {
	if more == 0 {
		return name
	}
	return fmt.Sprintf("%s and %d more", name, more)
}

// Join returns all that the nodes have reported. It shares their messages, and changes none.
func Join(res *pb.NodesResponse) (r Report) {
	var lapses []Lapse
	for _, n := range res.GetNodes() {
		for _, f := range n.GetFollowers().GetList() {
			r.Followers = append(r.Followers, Follower{Follower: f, Node: n.GetName()})
		}
		for _, h := range n.GetFollowers().GetSlow() {
			r.Slow = append(r.Slow, Slow{SlowHolder: h, Node: n.GetName()})
		}
		for _, l := range n.GetFollowers().GetLapses() {
			lapses = append(lapses, Lapse{l, n.GetName()})
		}
	}

	slices.SortStableFunc(r.Followers, func(a, b Follower) int { return cmp.Compare(a.GetName(), b.GetName()) })
	slices.SortStableFunc(r.Slow, func(a, b Slow) int {
		return cmp.Compare(a.GetSinceLast().AsDuration(), b.GetSinceLast().AsDuration())
	})
	r.Lapses = joinLapses(lapses)
	return r
}

// joinLapses returns for each credential the latest time, and the latest holder that a node knows.
func joinLapses(all []Lapse) (list []Lapse) {
	slices.SortStableFunc(all, func(a, b Lapse) int {
		return cmp.Compare(a.GetSince().AsDuration(), b.GetSince().AsDuration())
	})
	index := make(map[string]int)
	for _, l := range all {
		i, ok := index[l.GetCredential()]
		if !ok {
			i, index[l.GetCredential()] = len(list), len(list)
			list = append(list, Lapse{Lapse: &pb.Lapse{Credential: l.GetCredential(), Since: l.GetSince()}})
		}
		if one := &list[i]; one.Node == "" && l.GetName()+l.GetAddress() != "" {
			one.Node, one.Name, one.Address = l.Node, l.GetName(), l.GetAddress()
		}
	}
	return list
}

// The most rows of short-lived processes that stay apart.
const (
	few  = 3
	many = 20
)

// Folded returns the report with one row for each flood of short-lived processes, which would bury the others.
func (r Report) Folded() Report {
	isNew := func(f Follower) (string, bool) { return f.GetCredential(), f.GetLimit() == "new" }
	r.Followers = fold(r.Followers, few, isNew, func(f *Follower, _ Follower) { f.More++ })

	// By host first, because a whole company may have one credential.
	r.Slow = fold(r.Slow, few, func(s Slow) (string, bool) {
		host, _, _ := net.SplitHostPort(s.GetAddress())
		return s.GetKind() + " " + host + " " + s.GetCredential(), s.isGone()
	}, (*Slow).add)
	r.Slow = fold(r.Slow, many, func(s Slow) (string, bool) {
		return s.GetKind() + " " + s.GetCredential(), s.isGone()
	}, (*Slow).add)
	return r
}

func (s Slow) isGone() bool { return s.GetLease() == "ended" && s.GetKind() != "node" }

func (s *Slow) add(other Slow) {
	longest := s.GetLongest()
	if other.GetLongest().AsDuration() > longest.AsDuration() {
		longest = other.GetLongest()
	}
	s.More += 1 + other.More
	s.SlowHolder = &pb.SlowHolder{
		Kind: s.Kind, Name: s.Name, Address: s.Address, Credential: s.Credential, Lease: s.Lease,
		Delays: s.Delays + other.Delays, Expired: s.Expired + other.Expired, Longest: longest, SinceLast: s.SinceLast,
	}
}

// fold adds the rows of each group that has more than most of them to its first row.
func fold[T any](rows []T, most int, groupOf func(T) (string, bool), add func(*T, T)) (list []T) {
	sizes, first := make(map[string]int), make(map[string]int)
	for _, row := range rows {
		if group, ok := groupOf(row); ok {
			sizes[group]++
		}
	}

	for _, row := range rows {
		if group, ok := groupOf(row); ok && sizes[group] > most {
			if i, ok := first[group]; ok {
				add(&list[i], row)
				continue
			}
			first[group] = len(list)
		}
		list = append(list, row)
	}
	return list
}
