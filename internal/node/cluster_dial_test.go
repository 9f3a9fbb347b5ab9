package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/revocation"
)

// The pause after a failed dial doubles up to a limit. After a dial that timed out there is no pause, because it would
// only delay the recovery from a partition.
func TestDialBacksOffUnlessTimedOut(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		var takes time.Duration
		dial := func(context.Context, string, string) (Stream, error) {
			time.Sleep(takes) // virtual time
			return nil, errors.New("no connection")
		}
		cfg := Config{Name: "a", Key: revocation.Key{1}, Durability: DurabilityMemory, Clock: newRuntimeClock()}
		cfg.Cluster = &ClusterConfig{Dial: dial}
		n, err := New(cfg)
		if err != nil {
			t.Fatalf("New: %v", err)
		}
		defer n.Close()

		m := n.members
		d := new(dialState)
		for i, step := range []struct{ takes, backoff time.Duration }{
			// Dials that fail at once double the backoff, up to the limit.
			{takes: 0, backoff: minDialBackoff},
			{takes: 0, backoff: 2 * minDialBackoff},
			{takes: 0, backoff: 4 * minDialBackoff},
			{takes: 0, backoff: maxDialBackoff},
			{takes: 0, backoff: maxDialBackoff},
			// Dials that take maxDialBackoff or longer count as timed out, and are repeated at once.
			{takes: 3 * time.Second, backoff: 0},
			{takes: dialTimeout, backoff: 0},
			// After that the backoff starts over.
			{takes: 0, backoff: minDialBackoff},
		} {
			takes = step.takes
			m.dialAndServe(t.Context(), "b", "b:7950", d) // the fake dial ignores the address
			// With jitter, the pause is between half of the backoff and all of it.
			if pause := d.nextAttempt - cfg.Clock.Mono(); pause < step.backoff/2 || pause > step.backoff {
				t.Errorf("dial %d: pause = %s, want %s to %s", i, pause, step.backoff/2, step.backoff)
			}
			woken := len(m.dialWake) > 0
			if woken != (step.backoff == 0) {
				t.Errorf("dial %d: dialer woken = %t, want %t", i, woken, step.backoff == 0)
			}
			if woken {
				<-m.dialWake
			}
		}
	})
}

// numberedMembers returns count live members named n000, n001 and so on.
func numberedMembers(count int) []cluster.Member {
	var members []cluster.Member
	for i := range count {
		members = append(members, cluster.Member{
			Name: fmt.Sprintf("n%03d", i), Status: cluster.Alive,
			Meta: cluster.Meta{APIAddr: "a", State: cluster.Ready},
		})
	}
	return members
}

// In a large cluster the sessions form a sparse graph that still reaches every node in three hops. Each session is
// wanted by both of its ends, and each node wants one with every voter, even a dead one.
func TestLargeClusterIsConnectedByFewSessions(t *testing.T) {
	t.Parallel()

	// Of 200 members, n003 and n100 vote, and n007 and n100 are dead.
	members := numberedMembers(200)
	members[7].Status = cluster.Dead
	members[100].Status = cluster.Dead
	config := voters.Config{Number: 1, Voters: []voters.Voter{{Name: "n003"}, {Name: "n100"}}}
	wanted := map[string]map[string]string{}
	for _, m := range members {
		wanted[m.Name] = neighbours(members, config, m.Name)
	}

	// Follow the sessions breadth first from n000, and count the hops to each member. Only voters may have many
	// neighbours.
	hops := map[string]int{"n000": 0}
	for queue := []string{"n000"}; len(queue) > 0; queue = queue[1:] {
		list := wanted[queue[0]]
		if len(list) > 20 && queue[0] != "n003" && queue[0] != "n100" {
			t.Fatalf("%s has %d neighbours, want at most 20", queue[0], len(list))
		}
		if queue[0] != "n003" && list["n003"] == "" || queue[0] != "n100" && list["n100"] == "" {
			t.Fatalf("neighbours(%s) = %v, want both voters among them", queue[0], list)
		}
		for name := range list {
			if wanted[name][queue[0]] == "" {
				t.Fatalf("%s is a neighbour of %s but not the reverse, want both", name, queue[0])
			}
			if _, seen := hops[name]; !seen {
				hops[name] = hops[queue[0]] + 1
				queue = append(queue, name)
			}
		}
	}

	for name, n := range hops {
		if n > 3 {
			t.Fatalf("%s is %d hops away, want at most 3", name, n)
		}
	}
	if len(hops) != 199 {
		t.Fatalf("%d members are reached, want all but the dead one that does not vote", len(hops))
	}
}

// In a small cluster a node wants a session with every other live member, even if none of them votes.
func TestSmallClusterIsFullyConnected(t *testing.T) {
	t.Parallel()
	members := numberedMembers(10)
	members[7].Status = cluster.Dead
	if list := neighbours(members, voters.Config{}, "n001"); len(list) != 8 {
		t.Fatalf("neighbours(in a cluster of 10) has %d members, want the 8 other live ones", len(list))
	}
}
