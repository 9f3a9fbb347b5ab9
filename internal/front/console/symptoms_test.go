package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/shared/health"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// threeNodes returns a healthy cluster of three, as n1 sees it.
func threeNodes(now time.Time) (*revokdv1.NodesResponse, *revokdv1.MembersResponse) {
	nodes, members := &revokdv1.NodesResponse{}, &revokdv1.MembersResponse{Voters: &revokdv1.Voters{Number: 7}}
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes.Nodes = append(nodes.Nodes, &revokdv1.NodeStatus{Name: name, Status: &revokdv1.StatusResponse{
			Node: name, Version: "v1", Ready: true, Clock: "ok", Records: 1200, RecordsLimit: 10_000, LiveShapes: 3,
			LiveShapesLimit: 64,
			CertificateEnds: timestamppb.New(now.Add(300 * 24 * time.Hour)),
			Replication: &revokdv1.ReplicationStatus{
				VotersNumber: 7, Votes: true,
				QuorumAge: durationpb.New(300 * time.Millisecond),
			},
		}})
		members.Members = append(members.Members, &revokdv1.Member{
			Name: name, Version: "v1", Status: "alive", Voter: true, Self: name == "n1", Connected: name != "n1",
			AuditAge: durationpb.New(time.Minute),
			Lag: &revokdv1.Lag{
				Count: 9, P99: durationpb.New(4 * time.Millisecond),
				Last: durationpb.New(time.Millisecond),
			},
		})
	}
	return nodes, members
}

// setNotReady marks a node's status as not ready, for one reason.
func setNotReady(n *revokdv1.NodeStatus, kind *health.Kind, message string, names ...string) {
	connectapi.AddCondition(n.Status, health.Condition{Kind: kind, Public: message, Names: names}, "")
}

// report adds the conditions of a node with these figures to its status.
func report(n *revokdv1.NodeStatus, f health.Figures) {
	for _, c := range health.Gather(f.Conditions) {
		connectapi.AddCondition(n.Status, c, "")
	}
}

// The console joins what the nodes report with what follows from comparing them, and puts the most urgent first.
func TestProblemsOfTheCluster(t *testing.T) {
	now := time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		change                               func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse)
		wantHeading, wantMeaning, wantAdvice string // substrings of the first problem's heading, meaning and advice
	}{
		"all is well": {change: func(*revokdv1.NodesResponse, *revokdv1.MembersResponse) {}},
		"a node was killed": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				n.Nodes[2] = &revokdv1.NodeStatus{Name: "n3", Error: "it cannot be reached"}
			},
			wantHeading: "n3 does not answer: it cannot be reached",
			wantMeaning: "voter_missing",
			wantAdvice:  "`revokd voters remove n3`",
		},
		"a node has just started": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				setNotReady(n.Nodes[2], health.NoStream, "no stream to n1")
				n.Nodes[2].Status.Uptime = durationpb.New(time.Second)
			},
			wantHeading: "n3 is starting",
			wantAdvice:  "wait",
		},
		"a node has started, and does not answer yet": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				n.Nodes[2] = &revokdv1.NodeStatus{Name: "n3"}
				m.Members[2].State, m.Members[2].Since = "syncing", timestamppb.New(now.Add(-time.Second))
			},
			wantHeading: "n3 is starting",
		},
		"a start does not end": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				setNotReady(n.Nodes[2], health.NoStream, "no stream to n1")
				n.Nodes[2].Status.Uptime = durationpb.New(startTime)
			},
			wantHeading: "n3 is not ready: no stream to n1",
			wantAdvice:  "`--api-advertise`",
		},
		"a node without a vote": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				n.Nodes[1] = &revokdv1.NodeStatus{Name: "n2", Error: "no answer within 2s"}
				m.Members[1].Voter = false
			},
			wantHeading: "n2 does not answer: no answer within 2s",
			wantMeaning: "node_down",
			wantAdvice:  "The log says why it exited",
		},
		"a voter that was never met": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				n.Nodes, m.Members[2].Status = n.GetNodes()[:2], "unseen"
			},
			wantHeading: "n3 does not answer: this node has not met it",
			wantMeaning: "voter_missing",
			wantAdvice:  "`revokd members forget n3`",
		},
		"a voter only gossips": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				n.Nodes[2], m.Members[2].ApiAddr = &revokdv1.NodeStatus{Name: "n3"}, "192.0.2.9:7950"
			},
			wantHeading: "Its API address is 192.0.2.9:7950",
		},
		"a majority only gossips": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				n.Nodes[1], n.Nodes[2] = &revokdv1.NodeStatus{Name: "n2"}, &revokdv1.NodeStatus{Name: "n3"}
				n.Nodes[0].Status.Replication.QuorumAge, m.Members[1].Status = durationpb.New(20*time.Second), "dead"
			},
			wantHeading: "No majority of the voters is there",
			wantMeaning: "Gossip reaches",
			wantAdvice:  "`--api-advertise`",
		},
		"a majority is away": {
			change: func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
				m.Members[1].Status, m.Members[2].Status = "dead", "dead"
				n.Nodes[1], n.Nodes[2] = &revokdv1.NodeStatus{Name: "n2"}, &revokdv1.NodeStatus{Name: "n3"}
				setNotReady(n.Nodes[0], health.NoQuorum, "no view of a majority of the voters: n2 is dead, n3 is dead")
			},
			wantHeading: "No majority of the voters is there. No answer from n2 and n3",
			wantMeaning: "too many voters are unreachable",
			wantAdvice:  "`revokd voters accept-loss n2 n3`",
		},
		"a wrong address": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				setNotReady(n.Nodes[1], health.NoGossip, "no other node is connected", "192.0.2.9")
			},
			wantHeading: "n2 is not ready: no other node",
			wantMeaning: "names another port",
			wantAdvice:  "`revokd join 192.0.2.9:7956`",
		},
		"lost data": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				setNotReady(n.Nodes[0], health.DataLost, "in any words", "b", "c")
			},
			wantHeading: "n1 is not ready",
			wantMeaning: "the others have lost theirs",
			wantAdvice:  "`revokd voters accept-loss b c`",
		},
		"it reads its journal": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				setNotReady(n.Nodes[1], health.NotReady, "the journal is being read: 12 %")
			},
			wantHeading: "n2 is not ready: the journal is being read: 12 %",
			wantMeaning: "replaying its journal",
			wantAdvice:  "Journal: wait",
		},
		"the clock has jumped": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Clock: "has jumped"})
			},
			wantHeading: "n2: the wall clock may be wrong (has jumped)",
			wantAdvice:  "check NTP",
		},
		"records near their limit": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Records: 9600, RecordsLimit: 10_000})
			},
			wantHeading: "n2: records are above 95 %",
			wantAdvice:  "--max-memory",
		},
		"filling up": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Records: 8100, RecordsLimit: 10_000})
			},
			wantHeading: "n2: records are above 80 %",
		},
		"an old list of voters": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				n.Nodes[1].Status.Replication.VotersNumber = 6
			},
			wantHeading: "n2 has an old list of voters",
		},
		"no recent quorum": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Staleness: 20 * time.Second})
			},
			wantHeading: "n2: no quorum has answered",
		},
		"many claim combinations": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Shapes: 60, ShapesLimit: 64})
			},
			wantHeading: "n2: 80 % of the 64 combinations",
		},
		"records were repaired": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[1], health.Figures{Repaired: 1})
			},
			wantHeading: "n2: since the start, anti-entropy",
			wantAdvice:  "revokd journal verify",
		},
		"urgent first": {
			change: func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
				report(n.Nodes[0], health.Figures{Shapes: 60, ShapesLimit: 64})
				report(n.Nodes[2], health.Figures{Clock: "is behind"})
			},
			wantHeading: "n3: the wall clock may be wrong (is behind)",
		},
	} {
		nodes, members := threeNodes(now)
		c.change(nodes, members)
		list := newClusterState(nodes, members, "n1", now).problems()
		if name == "a majority is away" && len(list) != 1 {
			// The advice for a single missing voter needs a quorum, so it must not appear.
			t.Errorf("%s: problems() = %+v, want only the lost quorum", name, list)
		}

		// Check all problems backwards, so that first ends up as the first one.
		type problemText struct{ heading, meaning, advice string }
		var first problemText
		for _, p := range slices.Backward(list) {
			first = problemText{p.What(), p.Name + " " + p.Meaning, p.Advice()}
			if strings.Contains(name, "only gossips") && strings.Contains(p.Advice(), "accept-loss") {
				t.Errorf("%s: problems() has %q, want no advice to accept a loss", name, first)
			}
			if text := fmt.Sprint(first); strings.Contains(text, "%!") || strings.Contains(text, "NAMES") {
				t.Errorf("%s: problems() has %q, want all placeholders filled in", name, first)
			}
		}
		// An empty wantHeading means that there must be no problem at all.
		hasProblem, wantProblem := first.heading != "", c.wantHeading != ""
		textsMatch := strings.Contains(first.heading, c.wantHeading) &&
			strings.Contains(first.meaning, c.wantMeaning) && strings.Contains(first.advice, c.wantAdvice)
		if hasProblem != wantProblem || !textsMatch {
			t.Errorf("%s: problems()[0] = %q, want the heading %q, the meaning %q and the advice %q",
				name, first, c.wantHeading, c.wantMeaning, c.wantAdvice)
		}
	}
}

// If two nodes report the same health condition, the Cluster page has one entry for it, even for a kind that this
// release does not know. Unless it is only informational, that entry is a problem with both names and the remedy.
func TestClusterPageShowsEachConditionOnce(t *testing.T) {
	later := &health.Kind{Name: "of_a_later_release", Severity: health.Ticket, Remedy: "upgrade"}
	for _, kind := range append(slices.Clone(health.Kinds), later) {
		nodes, members := threeNodes(time.Now())
		for _, n := range nodes.Nodes[1:] {
			connectapi.AddCondition(n.Status, health.Condition{Kind: kind, Public: "something"}, "")
		}

		p := newClusterState(nodes, members, "n1", time.Now()).page()
		shownOnce := len(p.Problems)+len(p.Notes) == 1
		wantProblem := kind.Severity != health.Info
		shownAsProblem := len(p.Problems) == 1 &&
			p.Problems[0].What() == "n2 and n3: something" && p.Problems[0].Remedy == kind.Remedy
		if !shownOnce || wantProblem && !shownAsProblem {
			t.Errorf("%s: page() has the problems %+v and the notes %+v, want one entry for n2 and n3",
				kind.Name, p.Problems, p.Notes)
		}
	}
}
