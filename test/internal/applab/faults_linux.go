//go:build long

package applab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	// downtime is the time for which a killed node stays away.
	downtime = 2 * time.Second
	// allPackets is the nftables rule that matches the packets from all hosts.
	allPackets = "ip saddr 10.77.0.0/24"
)

// Disruption is a fault, or routine maintenance, that spares a majority. Inject reports whether it took effect.
type Disruption struct {
	Name   string
	Inject func(s *Site, victims []*harness.Member) bool
}

// Disruptions lists the disruptions that apply to every site.
var Disruptions = []Disruption{
	{"kill", (*Site).killSome},
	{"pause", (*Site).freezeSome},
	{"partition/peers", (*Site).cutFromPeers},
	{"partition/isolate", (*Site).cutFromAll},
	{"wipe", (*Site).wipeOne},
	{"upgrade/rolling", (*Site).upgradeAll},
	{"replace", (*Site).replaceOne},
	{"keys", (*Site).renewKeys},
}

// disrupt injects a disruption, and waits until the cluster and the applications have recovered.
func (s *Site) disrupt(b Disruption, victims []*harness.Member) {
	s.T.Helper()
	doing := fmt.Sprintf("%s (%s)", b.Name, victims[0].Name)
	s.T.Logf("%s: %s", s.Judge.Now().Round(time.Millisecond), doing)
	s.calls.During(doing)
	if !b.Inject(s, victims) {
		s.T.Fatalf("%s has not taken effect", doing)
	}
	s.Judge.Fault(b.Name)
	s.AwaitHealthy()
	s.AwaitAnswers()
}

// Followers returns the number of followers of each node, by its name.
func (s *Site) Followers() map[string]int {
	s.T.Helper()
	res, err := s.Nodes[0].Admin.Nodes(s.T.Context(), connect.NewRequest(&revokdv1.NodesRequest{Followers: true}))
	if err != nil {
		s.T.Fatal(err)
	}
	counts := map[string]int{}
	for _, n := range res.Msg.GetNodes() {
		counts[n.GetName()] = len(n.GetFollowers().GetList())
	}
	return counts
}

// Busiest returns the nodes with the most followers, as many as can fail without loss of the majority.
func (s *Site) Busiest() []*harness.Member {
	followers := s.Followers()
	of := func(m *harness.Member) int { return followers[m.Name] }
	nodes := slices.SortedStableFunc(slices.Values(s.Nodes), func(a, b *harness.Member) int { return of(b) - of(a) })
	s.T.Logf("%s has %d followers", nodes[0].Name, of(nodes[0]))
	return nodes[:(len(nodes)-1)/2]
}

// AwaitHealthy waits until each node is ready, votes and acknowledges. Any minority can be spared from then on.
func (s *Site) AwaitHealthy() {
	s.T.Helper()
	s.Until("all nodes have found each other", s.Connected)
	s.AwaitVoters(len(s.Nodes))

	all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	for _, m := range s.Nodes {
		s.Until(m.Name+" votes, and all acknowledge its writes", func() error {
			st, err := s.Status(m)
			if err != nil || !st.GetReady() || !st.GetReplication().GetVotes() {
				return fmt.Errorf("%v %v: %v", st.GetWaitingFor(), st.GetReplication(), err)
			}
			_, err = s.Revoke(s.T.Context(), m, fmt.Sprint("whole-", s.Judge.Now()), all)
			return err
		})
	}
}

func (s *Site) killSome(victims []*harness.Member) bool {
	dead := true
	for _, m := range victims {
		s.Crash(m)
		dead = dead && m.Proc.ExitCode() == -1
	}
	time.Sleep(downtime) // for which they are down
	for _, m := range victims {
		s.Restart(m)
	}
	return dead
}

func (s *Site) freezeSome(victims []*harness.Member) bool {
	for _, m := range victims {
		defer s.Topology.Frozen(m)()
		harness.Freeze(s.T, m.Proc)
	}
	time.Sleep(s.FaultDuration) // for which they stand still
	stopped := true
	for _, m := range victims {
		stopped = harness.IsStopped(m.Proc.Pid()) && m.Proc.Signal(syscall.SIGCONT) == nil && stopped
	}
	return stopped
}

// Sides returns the hosts of the victims, and those of the other nodes.
func (s *Site) Sides(victims []*harness.Member) (minority, majority []*netlab.Host) {
	for _, m := range s.Nodes {
		if slices.Contains(victims, m) {
			minority = append(minority, s.Hosts[m])
		} else {
			majority = append(majority, s.Hosts[m])
		}
	}
	return minority, majority
}

// cutFromPeers cuts the victims off from the other nodes. They go on talking to their followers.
func (s *Site) cutFromPeers(victims []*harness.Member) bool {
	return s.CutOff(faultlab.Partition(s.Sides(victims)), s.FaultDuration)
}

// cutFromAll leaves the victims alone with the remote applications, which must stop accepting tokens.
func (s *Site) cutFromAll(victims []*harness.Member) bool {
	for _, a := range s.Apps {
		a.unknown.Store(0)
	}
	minority, majority := s.Sides(victims)
	dropped := s.CutOff(faultlab.Partition(append(minority, s.Remote), append(majority, s.Near)),
		s.FaultDuration+s.outageWait)
	return dropped && slices.ContainsFunc(s.Apps, func(a *Caller) bool { return a.remote && a.unknown.Load() > 0 })
}

func (s *Site) wipeOne(victims []*harness.Member) bool {
	m := victims[0]
	s.Crash(m)
	s.erase(m)
	s.Restart(m)
	return true
}

// erase removes the data of a node that has ended.
func (s *Site) erase(m *harness.Member) {
	s.T.Helper()
	_, err := os.Stat(s.Path(m.Name))
	if err := errors.Join(err, os.RemoveAll(s.Path(m.Name))); err != nil {
		s.T.Fatal(err)
	}
}

// upgradeAll gives one node after another the later version, or the former one if it has the later one.
func (s *Site) upgradeAll([]*harness.Member) bool {
	all := true
	for _, m := range s.Nodes {
		to := s.Next
		if m.Program == to {
			to = ""
		}
		all = s.Replace(m, to) && all
		s.AwaitHealthy()
	}
	return all
}

// replaceOne puts the spare machine in the place of a node, as docs/operations/maintain.md says.
func (s *Site) replaceOne(victims []*harness.Member) bool {
	t, old, fresh := s.T, victims[0], s.spare
	t.Helper()
	change := func(req *revokdv1.ChangeVotersRequest) {
		t.Helper()
		if _, err := fresh.Admin.ChangeVoters(t.Context(), connect.NewRequest(req)); err != nil {
			t.Fatalf("ChangeVoters(%v): %v", req, err)
		}
	}

	// The spare machine joins and becomes a voter.
	s.Hosts[fresh].Drop()
	s.Boot(fresh)
	s.Nodes = append(s.Nodes, fresh)
	s.Until("all nodes have met "+fresh.Name, s.Connected)
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Add{Add: fresh.Name}})
	s.AwaitHealthy()

	// The old node stops voting and leaves.
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: old.Name}})
	s.AwaitVoters(len(s.Nodes) - 1)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	if _, err := old.Admin.Leave(ctx, connect.NewRequest(&revokdv1.LeaveRequest{})); err != nil {
		t.Fatalf("%s leaves: %v", old.Name, err)
	}
	if code, err := old.Proc.Wait(ctx); err != nil || code != 0 {
		t.Fatalf("%s after Leave: exit code %d, %v, want 0", old.Name, code, err)
	}

	// Its machine is the next spare.
	s.Nodes = slices.DeleteFunc(s.Nodes, func(m *harness.Member) bool { return m == old })
	s.spare = old
	s.Hosts[old].Drop(allPackets)
	s.erase(old)
	return true
}

// renewKeys gives a node a new certificate. The first time, the cluster gets a new fingerprint key too: there is room
// for only a few, and the old one has live records.
func (s *Site) renewKeys(victims []*harness.Member) bool {
	t := s.T
	t.Helper()
	change := func(req *revokdv1.FingerprintKeysRequest) []*revokdv1.FingerprintKey {
		t.Helper()
		res, err := s.Nodes[0].Admin.FingerprintKeys(t.Context(), connect.NewRequest(req))
		if err != nil {
			t.Fatalf("FingerprintKeys(%v): %v", req, err)
		}
		return res.Msg.GetKeys()
	}

	if !s.rekeyed {
		s.rekeyed = true
		id := change(&revokdv1.FingerprintKeysRequest{
			Change: &revokdv1.FingerprintKeysRequest_Add{Add: true},
		})[1].GetId()
		change(&revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Use{Use: id}})
	}

	m := victims[0]
	shows := func(other string) (serial string) {
		s.Until(m.Name+" shows a certificate other than "+other, func() error {
			serial = s.Certificate(m)
			if serial == "" || serial == other {
				return fmt.Errorf("it shows %q", serial)
			}
			return nil
		})
		return serial
	}
	before := shows("")
	s.certify(m.Name, s.Hosts[m])
	return m.Proc.Signal(syscall.SIGHUP) == nil && shows(before) != before
}
