//go:build long

package faults_test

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
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

const (
	// downtime is the time for which a killed node stays away.
	downtime = 2 * time.Second
	// everything is a rule of nft.
	everything = "ip saddr 10.77.0.0/24"
)

// setback is a fault, or routine work, that spares a majority. It reports whether it was seen to take effect.
type setback struct {
	name   string
	strike func(s *site, victims []*harness.Member) bool
}

var setbacks = []setback{
	{"kill", (*site).killSome},
	{"pause", (*site).freezeSome},
	{"partition/peers", (*site).cutFromPeers},
	{"partition/isolate", (*site).cutFromAll},
	{"wipe", (*site).wipeOne},
	{"upgrade/rolling", (*site).upgradeAll},
	{"replace", (*site).replaceOne},
	{"keys", (*site).renewKeys},
}

// suffer lets a setback happen, and waits until the cluster is whole again.
func (s *site) suffer(b setback, victims []*harness.Member) {
	s.T.Helper()
	doing := fmt.Sprintf("%s (%s)", b.name, victims[0].Name)
	s.T.Logf("%s: %s", s.judge.Now().Round(time.Millisecond), doing)
	s.calls.During(doing)
	if !b.strike(s, victims) {
		s.T.Fatalf("%s has not taken effect", doing)
	}
	s.judge.Fault(b.name)
	s.whole()
	s.answer()
}

// followers returns the number of followers of each node, by its name.
func (s *site) followers() map[string]int {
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

// busiest returns the largest minority with the most followers.
func (s *site) busiest() []*harness.Member {
	followers := s.followers()
	of := func(m *harness.Member) int { return followers[m.Name] }
	nodes := slices.SortedStableFunc(slices.Values(s.Nodes), func(a, b *harness.Member) int { return of(b) - of(a) })
	s.T.Logf("%s has %d followers", nodes[0].Name, of(nodes[0]))
	return nodes[:(len(nodes)-1)/2]
}

// whole waits until each node is ready, votes and acknowledges. Any minority can be spared from then on.
func (s *site) whole() {
	s.T.Helper()
	s.Until("all nodes have found each other", s.connected)
	s.AwaitVoters(len(s.Nodes))
	all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	for _, m := range s.Nodes {
		s.Until(m.Name+" votes, and all acknowledge its writes", func() error {
			st, err := s.status(m)
			if err != nil || !st.GetReady() || !st.GetReplication().GetVotes() {
				return fmt.Errorf("%v %v: %v", st.GetWaitingFor(), st.GetReplication(), err)
			}
			_, err = s.Revoke(s.T.Context(), m, fmt.Sprint("whole-", s.judge.Now()), all)
			return err
		})
	}
}

func (s *site) killSome(victims []*harness.Member) bool {
	dead := true
	for _, m := range victims {
		s.killed(m)
		dead = dead && m.Proc.ExitCode() == -1
	}
	time.Sleep(downtime) // for which they are down
	for _, m := range victims {
		s.started(m)
	}
	return dead
}

func (s *site) freezeSome(victims []*harness.Member) bool {
	for _, m := range victims {
		harness.Freeze(s.T, m.Proc)
	}
	time.Sleep(s.outlast) // for which they stand still
	stopped := true
	for _, m := range victims {
		stopped = harness.IsStopped(m.Proc.Pid()) && m.Proc.Signal(syscall.SIGCONT) == nil && stopped
	}
	return stopped
}

// sides returns the hosts of the victims, and those of the other nodes.
func (s *site) sides(victims []*harness.Member) (minority, majority []*netlab.Host) {
	for _, m := range s.Nodes {
		if slices.Contains(victims, m) {
			minority = append(minority, s.hosts[m])
		} else {
			majority = append(majority, s.hosts[m])
		}
	}
	return minority, majority
}

// cutFromPeers cuts the victims off from the other nodes. They go on talking to their followers.
func (s *site) cutFromPeers(victims []*harness.Member) bool {
	return s.cutOff(apart(s.sides(victims)), s.outlast)
}

// cutFromAll leaves the victims alone with the remote applications, which must stop accepting tokens.
func (s *site) cutFromAll(victims []*harness.Member) bool {
	for _, a := range s.apps {
		a.unknown.Store(0)
	}
	minority, majority := s.sides(victims)
	dropped := s.cutOff(apart(append(minority, s.remote), append(majority, s.near)), s.outlast+s.outageWait)
	return dropped && slices.ContainsFunc(s.apps, func(a *caller) bool { return a.remote && a.unknown.Load() > 0 })
}

func (s *site) wipeOne(victims []*harness.Member) bool {
	m := victims[0]
	s.killed(m)
	s.erase(m)
	s.started(m)
	return true
}

// erase removes the data of a node that has ended.
func (s *site) erase(m *harness.Member) {
	s.T.Helper()
	_, err := os.Stat(s.path(m.Name))
	if err := errors.Join(err, os.RemoveAll(s.path(m.Name))); err != nil {
		s.T.Fatal(err)
	}
}

// upgradeAll gives one node after another the later version, or the former one if it has the later one.
func (s *site) upgradeAll([]*harness.Member) bool {
	all := true
	for _, m := range s.Nodes {
		to := s.next
		if m.Program == to {
			to = ""
		}
		all = s.replace(m, to) && all
		s.whole()
	}
	return all
}

// replaceOne puts the spare machine in the place of a node, as docs/operations/maintain.md says.
func (s *site) replaceOne(victims []*harness.Member) bool {
	t, old, fresh := s.T, victims[0], s.spare
	t.Helper()
	change := func(req *revokdv1.ChangeVotersRequest) {
		t.Helper()
		if _, err := fresh.Admin.ChangeVoters(t.Context(), connect.NewRequest(req)); err != nil {
			t.Fatalf("%v: %v", req, err)
		}
	}
	s.hosts[fresh].Drop()
	s.boot(fresh)
	s.Nodes = append(s.Nodes, fresh)
	s.Until("all nodes have met "+fresh.Name, s.connected)
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Add{Add: fresh.Name}})
	s.whole()
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: old.Name}})
	s.AwaitVoters(len(s.Nodes) - 1)
	ctx, cancel := context.WithTimeout(t.Context(), harness.Patience)
	defer cancel()
	if _, err := old.Admin.Leave(ctx, connect.NewRequest(&revokdv1.LeaveRequest{})); err != nil {
		t.Fatalf("%s leaves: %v", old.Name, err)
	}
	if code, err := old.Proc.Wait(ctx); err != nil || code != 0 {
		t.Fatalf("%s has left: exit code %d, %v", old.Name, code, err)
	}
	s.Nodes, s.spare = slices.DeleteFunc(s.Nodes, func(m *harness.Member) bool { return m == old }), old
	s.hosts[old].Drop(everything)
	s.erase(old)
	return true
}

// renewKeys gives a node a new certificate. The first time, the cluster gets a new fingerprint key too: there is room
// for only a few, and the old one has live records.
func (s *site) renewKeys(victims []*harness.Member) bool {
	t := s.T
	t.Helper()
	change := func(req *revokdv1.FingerprintKeysRequest) []*revokdv1.FingerprintKey {
		t.Helper()
		res, err := s.Nodes[0].Admin.FingerprintKeys(t.Context(), connect.NewRequest(req))
		if err != nil {
			t.Fatalf("%v: %v", req, err)
		}
		return res.Msg.GetKeys()
	}
	if !s.rekeyed {
		s.rekeyed = true
		id := change(&revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Add{Add: true}})[1].GetId()
		change(&revokdv1.FingerprintKeysRequest{Change: &revokdv1.FingerprintKeysRequest_Use{Use: id}})
	}
	m := victims[0]
	shows := func(other string) (serial string) {
		s.Until(m.Name+" shows a certificate other than "+other, func() error {
			serial = s.certificate(m)
			if serial == "" || serial == other {
				return fmt.Errorf("it shows %q", serial)
			}
			return nil
		})
		return serial
	}
	before := shows("")
	s.certify(m.Name, s.hosts[m])
	return m.Proc.Signal(syscall.SIGHUP) == nil && shows(before) != before
}
