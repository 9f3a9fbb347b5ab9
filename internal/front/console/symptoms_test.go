package console

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/notready"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// unseen has the alerts that the state of the nodes at one moment does not show.
var unseen = map[string]string{
	"RevokdUnknownVerdicts": "a share over time: the page Live has it", "RevokdWritesFailing": "a rate", "RevokdOverloaded": "a rate", "RevokdDiskSlow": "a rate",
	"RevokdRecordsRefused": "an increase", "RevokdAuditLogFailed": "a node that refuses changes for it is not ready", "RevokdLogoutsRefused": "a note of the node says so",
	"RevokdGossipKeys": "an increase", "RevokdGossipKeyWornOut": "a count since the key is in use", "RevokdClientCertificateEnding": "only metrics name clients",
	"RevokdInsecure": "the setting is no state of the node, and the log repeats it", "RevokdPanic": "an increase",
	"RevokdTokensInvalid": "a share over time", "RevokdTokenReused": "an increase",
	"RevokdLogoutsFailing": "a note of the node says so", "RevokdLogoutsLost": "only a sidecar sees it",
	"RevokdRedisRefused": "a note of the node says so", "RevokdProviderEventsMissed": "a note of the node says so",
	"RevokdManyRestarts": "a note of the node says so",

	"RevokdAbsent": "it is about Prometheus", "RevokdBackupOld": "only a metric has the time",
}

// handbook returns the rows of a table in docs/operations, with the first column as it is between its backquotes.
func handbook(t *testing.T, page, section string) map[string][2]string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/operations/" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, part, _ := strings.Cut(string(text), "\n## "+section+"\n")
	part, _, _ = strings.Cut(part, "\n## ")
	rows := map[string][2]string{}
	for line := range strings.Lines(part) {
		cells := strings.Split(strings.TrimSuffix(strings.TrimSpace(line), " |"), " | ")
		if name, ok := strings.CutPrefix(cells[0], "| `"); ok && len(cells) == 3 {
			rows[strings.TrimSuffix(name, "`")] = [2]string{cells[1], cells[2]}
		}
	}
	if len(rows) < 10 {
		t.Fatalf("%d rows in %s", len(rows), section)
	}
	return rows
}

// The page and the handbook say the same.
func TestSymptomsAreThoseOfTheHandbook(t *testing.T) {
	rows := handbook(t, "monitor.md", "A node is not ready")
	delete(rows, "a node called n2 runs at") // such a node exits, so no status has this message
	for _, code := range notready.Codes {
		s, ok := notReadyReasons[code]
		if !ok {
			t.Errorf("the page does not know the code %s", code)
		}
		if rows[s.says] != [2]string{s.cause, s.helps} {
			t.Errorf("%q: %q, %q\nin the handbook %q", s.says, s.cause, s.helps, rows[s.says])
		}
		if s.example != "" && !strings.Contains(s.helps, s.example) {
			t.Errorf("%q: there is no %q to replace", s.says, s.example)
		}
		delete(rows, s.says)
	}
	for says := range rows {
		t.Errorf("the page does not know %q", says)
	}
	rows = handbook(t, "monitor.md", "Alerts")
	for i, s := range alertRules {
		if i > 0 && s.urgent && !alertRules[i-1].urgent {
			t.Errorf("%s is urgent, but follows a rule that is not", s.alert)
		}
		if rows[s.alert] != [2]string{s.means, s.helps} {
			t.Errorf("%s: %q, %q\nin the handbook %q", s.alert, s.means, s.helps, rows[s.alert])
		}
		delete(rows, s.alert)
	}
	for name := range rows {
		if unseen[name] == "" {
			t.Errorf("the page does not know %s", name)
		}
	}
}

// machines returns a healthy cluster of three, as n1 sees it.
func threeNodes(now time.Time) (*revokdv1.NodesResponse, *revokdv1.MembersResponse) {
	nodes, members := &revokdv1.NodesResponse{}, &revokdv1.MembersResponse{Voters: &revokdv1.Voters{Number: 7}}
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes.Nodes = append(nodes.Nodes, &revokdv1.NodeStatus{Name: name, Status: &revokdv1.StatusResponse{
			Node: name, Version: "v1", Ready: true, Clock: "ok", Records: 1200, RecordsLimit: 10_000, LiveShapes: 3, LiveShapesLimit: 64,
			CertificateEnds: timestamppb.New(now.Add(300 * 24 * time.Hour)),
			Replication:     &revokdv1.ReplicationStatus{VotersNumber: 7, Votes: true, QuorumAge: durationpb.New(300 * time.Millisecond)},
		}})
		members.Members = append(members.Members, &revokdv1.Member{
			Name: name, Version: "v1", Status: "alive", Voter: true, Self: name == "n1", Connected: name != "n1", AuditAge: durationpb.New(time.Minute),
			Lag: &revokdv1.Lag{Count: 9, P99: durationpb.New(4 * time.Millisecond), Last: durationpb.New(time.Millisecond)},
		})
	}
	return nodes, members
}

func setNotReady(n *revokdv1.NodeStatus, code, message string, names ...string) {
	n.Status.Ready, n.Status.WaitingFor = false, []string{message}
	n.Status.NotReadyReasons = []*revokdv1.NotReadyReason{{Message: message, Code: code, Names: names}}
}

func TestProblems(t *testing.T) {
	now := time.Date(2026, 11, 2, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		change            func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse)
		what, means, help string // parts of the first problem
	}{
		"all is well": {func(*revokdv1.NodesResponse, *revokdv1.MembersResponse) {}, "", "", ""},
		"a node was killed": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[2] = &revokdv1.NodeStatus{Name: "n3", Error: "it cannot be reached"}
		}, "n3 does not answer: it cannot be reached", "A voter does not answer", "`revokd voters remove n3`"},
		"a node without a vote": {func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			n.Nodes[1] = &revokdv1.NodeStatus{Name: "n2", Error: "no answer within 2s"}
			m.Members[1].Voter = false
		}, "n2 does not answer: no answer within 2s", "The node does not answer", "The log says why it exited"},
		"one voter": {func(_ *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			m.Members[0].Voter, m.Members[2].Voter = false, false
		}, "n2 is the only voter", "has only one voter", "`revokd voters add NAME`"},
		"a voter that was never met": {func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			n.Nodes, m.Members[2].Status = n.GetNodes()[:2], "unseen"
		}, "n3 does not answer: this node has not met it", "A voter does not answer", "`revokd members forget n3`"},
		"a voter only gossips": {func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			n.Nodes[2], m.Members[2].ApiAddr = &revokdv1.NodeStatus{Name: "n3"}, "192.0.2.9:7950"
		}, "Its API address is 192.0.2.9:7950", "", ""},
		"a majority only gossips": {func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			n.Nodes[1], n.Nodes[2] = &revokdv1.NodeStatus{Name: "n2"}, &revokdv1.NodeStatus{Name: "n3"}
			n.Nodes[0].Status.Replication.QuorumAge, m.Members[1].Status = durationpb.New(20*time.Second), "dead"
		}, "No majority of the voters is there", "Gossip reaches", "`--api-advertise`"},
		"a majority is away": {func(n *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			m.Members[1].Status, m.Members[2].Status = "dead", "dead"
			n.Nodes[1], n.Nodes[2] = &revokdv1.NodeStatus{Name: "n2"}, &revokdv1.NodeStatus{Name: "n3"}
			setNotReady(n.Nodes[0], notready.NoQuorum, "no view of a majority of the voters: n2 is dead, n3 is dead")
		}, "No majority of the voters is there. No answer from n2 and n3", "too many voters are unreachable", "`revokd voters accept-loss n2 n3`"},
		"a wrong address": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			setNotReady(n.Nodes[1], notready.NoGossip, "no other node is connected", "192.0.2.9")
		}, "n2 is not ready: no other node", "names another port", "`revokd join 192.0.2.9:7956`"},
		"lost data": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			setNotReady(n.Nodes[0], notready.DataLost, "in any words", "b", "c")
		}, "n1 is not ready", "comes from a cluster that was lost", "`revokd voters accept-loss b c`"},
		"a node of 0.4 sends no codes": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Ready, n.Nodes[1].Status.WaitingFor = false, []string{"nobody gossips at 192.0.2.9:7957"}
		}, "n2 is not ready: nobody gossips at 192.0.2.9:7957", "waiting for a peer", "`revokd status` says which"},
		"a code of a later release": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			setNotReady(n.Nodes[1], "new", "something new")
		}, "n2 is not ready: something new", "waiting for a peer", "`revokd status` says which"},
		"it reads its journal": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Ready, n.Nodes[1].Status.WaitingFor = false, []string{"the journal is being read: 12 %"}
		}, "n2 is not ready: the journal is being read: 12 %", "replaying its journal", "Journal: wait"},
		"the disk": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Journal = &revokdv1.JournalStatus{Error: "input/output error"}
		}, "The disk of n2 refuses writes", "Checks continue", "replace the disk"},
		"the clock": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Clock = "has jumped"
		}, "The clock of n2 has jumped", "", "Check NTP"},
		"full": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Records = 9600
		}, "n2 is nearly full", "", "--max-memory"},
		"filling up, after an eviction": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Records = 8100
			n.Nodes[1].Status.MemoryBytes, n.Nodes[1].Status.MemoryLimitBytes = 96, 100
		}, "n2 is filling up", "", ""},
		"the certificate": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.CertificateEnds = timestamppb.New(now.Add(72 * time.Hour))
		}, "The certificate of n2 ends in 3 days", "", "`revokd ca renew`"},
		"an old list": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Replication.VotersNumber = 6
		}, "n2 has an old list of voters", "", ""},
		"an old view": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Replication.QuorumAge = durationpb.New(20 * time.Second)
		}, "n2 has not heard from a majority for 20 s", "", ""},
		"slow": {func(_ *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			m.Members[1].Lag.Last = durationpb.New(2 * time.Second)
		}, "n2 gets revocations late", "", ""},
		"not compared": {func(_ *revokdv1.NodesResponse, m *revokdv1.MembersResponse) {
			m.Members[1].AuditAge = durationpb.New(2 * time.Hour)
		}, "n2 could not be compared", "", ""},
		"shapes": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.LiveShapes = 60
		}, "n2 has many combinations", "", ""},
		"repaired": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[1].Status.Replication.Repaired = 1
		}, "n2 lacked records", "", "revokd journal verify"},
		"blocks": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[0].Status.BlocksEndingSoon, n.Nodes[1].Status.BlocksEndingSoon = 2, 2
		}, "Blocks of suspended users expire soon", "", "Renew the blocks"},
		"urgent first": {func(n *revokdv1.NodesResponse, _ *revokdv1.MembersResponse) {
			n.Nodes[0].Status.LiveShapes, n.Nodes[2].Status.Clock = 60, "is behind"
		}, "The clock of n3 is behind", "", ""},
	} {
		nodes, members := threeNodes(now)
		c.change(nodes, members)
		list := newStates(nodes, members, "n1", now).problems()
		if name == "a majority is away" && len(list) != 1 {
			t.Errorf("%+v", list) // what only a majority can do does not help
		}
		if strings.Contains(name, "only gossips") && strings.Contains(fmt.Sprint(list), "accept-loss") {
			t.Errorf("%s: problems() = %+v, want no advice to accept a loss", name, list)
		}
		if len(list) == 0 {
			list = []problem{{}}
		}
		if strings.Contains(fmt.Sprint(list), "%!") {
			t.Errorf("%s: a format does not fit its arguments: %+v", name, list)
		}
		if first := list[0]; !strings.Contains(first.What, c.what) || (c.what == "") != (first.What == "") || !strings.Contains(first.Means, c.means) || !strings.Contains(first.Helps, c.help) {
			t.Errorf("%s: %+v", name, list)
		}
	}
}
