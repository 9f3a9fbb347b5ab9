//go:build long

package e2e_test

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
)

const (
	// outlast is the length of a fault that ends no connection. A follower that stays with its node is stale by then.
	outlast = appStaleness + 2*time.Second
	// downtime is the time for which a killed node stays away.
	downtime = 2 * time.Second
	// everything is a rule of nft.
	everything = "ip saddr 10.77.0.0/24"
)

// setback is a fault, or routine work, that spares a majority. It reports whether it was seen to take effect.
type setback struct {
	name   string
	strike func(s *site, victims []*member) bool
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
func (s *site) suffer(b setback) {
	s.t.Helper()
	victims, followers := s.victims()
	doing := fmt.Sprintf("%s (%s, with %d followers)", b.name, victims[0].name, followers)
	s.t.Logf("%s: %s", s.judge.Now().Round(time.Millisecond), doing)
	s.calls.During(doing)
	if !b.strike(s, victims) {
		s.t.Fatalf("%s has not taken effect", doing)
	}
	s.judge.Fault(b.name)
	s.whole()
	s.answer()
}

// victims returns the largest minority with the most followers, and the number of followers of its first node.
func (s *site) victims() ([]*member, int) {
	followers := map[string]int{}
	for _, a := range s.apps {
		if f, ok := a.endpoint.(goFollower); ok {
			followers[f.Status().Node]++
		}
	}
	of := func(m *member) int { return followers[s.hosts[m].at(7950)] }
	nodes := slices.SortedStableFunc(slices.Values(s.nodes), func(a, b *member) int { return of(b) - of(a) })
	return nodes[:(len(nodes)-1)/2], of(nodes[0])
}

// whole waits until each node is ready, votes and acknowledges. Any minority can be spared from then on.
func (s *site) whole() {
	s.t.Helper()
	s.until("all nodes have found each other", s.connected)
	s.voters(len(s.nodes))
	all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	for _, m := range s.nodes {
		s.until(m.name+" votes, and all acknowledge its writes", func() error {
			st, err := s.status(m)
			if err != nil || !st.GetReady() || !st.GetReplication().GetVotes() {
				return fmt.Errorf("%v %v: %v", st.GetWaitingFor(), st.GetReplication(), err)
			}
			_, err = s.revoke(s.t.Context(), m, fmt.Sprint("whole-", s.judge.Now()), all)
			return err
		})
	}
}

func (s *site) killSome(victims []*member) bool {
	dead := true
	for _, m := range victims {
		s.killed(m)
		dead = dead && m.proc.ExitCode() == -1
	}
	time.Sleep(downtime) // for which they are down
	for _, m := range victims {
		s.started(m)
	}
	return dead
}

func (s *site) freezeSome(victims []*member) bool {
	for _, m := range victims {
		freeze(s.t, m.proc)
	}
	time.Sleep(outlast) // for which they stand still
	stopped := true
	for _, m := range victims {
		stopped = isStopped(m.proc.Pid()) && m.proc.Signal(syscall.SIGCONT) == nil && stopped
	}
	return stopped
}

// sides returns the hosts of the victims, and those of the other nodes.
func (s *site) sides(victims []*member) (minority, majority []*host) {
	for _, m := range s.nodes {
		if slices.Contains(victims, m) {
			minority = append(minority, s.hosts[m])
		} else {
			majority = append(majority, s.hosts[m])
		}
	}
	return minority, majority
}

// cutFromPeers cuts the victims off from the other nodes. They go on talking to their followers.
func (s *site) cutFromPeers(victims []*member) bool {
	return s.cutOff(apart(s.sides(victims)), outlast)
}

// cutFromAll leaves the victims alone with the remote applications, which must stop accepting tokens.
func (s *site) cutFromAll(victims []*member) bool {
	for _, a := range s.apps {
		a.unknown.Store(0)
	}
	minority, majority := s.sides(victims)
	dropped := s.cutOff(apart(append(minority, s.remote), append(majority, s.near)), outlast)
	return dropped && slices.ContainsFunc(s.apps, func(a *caller) bool { return a.remote && a.unknown.Load() > 0 })
}

func (s *site) wipeOne(victims []*member) bool {
	m := victims[0]
	s.killed(m)
	s.erase(m)
	s.started(m)
	return true
}

// erase removes the data of a node that has ended.
func (s *site) erase(m *member) {
	s.t.Helper()
	_, err := os.Stat(s.path(m.name))
	if err := errors.Join(err, os.RemoveAll(s.path(m.name))); err != nil {
		s.t.Fatal(err)
	}
}

// upgradeAll gives one node after another the later version, or the former one if it has the later one.
func (s *site) upgradeAll([]*member) bool {
	all := true
	for _, m := range s.nodes {
		to := s.next
		if m.program == to {
			to = ""
		}
		all = s.replace(m, to) && all
		s.whole()
	}
	return all
}

// replaceOne puts the spare machine in the place of a node, as docs/operations/cluster.md says.
func (s *site) replaceOne(victims []*member) bool {
	t, old, fresh := s.t, victims[0], s.spare
	t.Helper()
	change := func(req *revokdv1.ChangeVotersRequest) {
		t.Helper()
		if _, err := fresh.adm.ChangeVoters(t.Context(), connect.NewRequest(req)); err != nil {
			t.Fatalf("%v: %v", req, err)
		}
	}
	s.hosts[fresh].drop()
	s.boot(fresh)
	s.nodes = append(s.nodes, fresh)
	s.until("all nodes have met "+fresh.name, s.connected)
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Add{Add: fresh.name}})
	s.whole()
	change(&revokdv1.ChangeVotersRequest{Change: &revokdv1.ChangeVotersRequest_Remove{Remove: old.name}})
	s.voters(len(s.nodes) - 1)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := old.adm.Leave(ctx, connect.NewRequest(&revokdv1.LeaveRequest{})); err != nil {
		t.Fatalf("%s leaves: %v", old.name, err)
	}
	if code, err := old.proc.Wait(ctx); err != nil || code != 0 {
		t.Fatalf("%s has left: exit code %d, %v", old.name, code, err)
	}
	s.nodes, s.spare = slices.DeleteFunc(s.nodes, func(m *member) bool { return m == old }), old
	s.hosts[old].drop(everything)
	s.erase(old)
	return true
}

// renewKeys gives a node a new certificate. The first time, the cluster gets a new fingerprint key too: there is room
// for only a few, and the old one has live records.
func (s *site) renewKeys(victims []*member) bool {
	t := s.t
	t.Helper()
	change := func(req *revokdv1.FingerprintKeysRequest) []*revokdv1.FingerprintKey {
		t.Helper()
		res, err := s.nodes[0].adm.FingerprintKeys(t.Context(), connect.NewRequest(req))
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
		s.until(m.name+" shows a certificate other than "+other, func() error {
			if serial = s.certificate(m); serial == "" || serial == other {
				return fmt.Errorf("it shows %q", serial)
			}
			return nil
		})
		return serial
	}
	before := shows("")
	s.run("ca", "issue", "node", m.name, "--host", s.hosts[m].addr.String(),
		"--ca", s.path("ca"), "--out", s.path("tls"), "--force")
	return m.proc.Signal(syscall.SIGHUP) == nil && shows(before) != before
}
