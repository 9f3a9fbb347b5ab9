//go:build long

package faultlab

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// fault injects a fault for about the time hold, and undoes it. It reports whether the fault was seen to take effect.
type fault func(f *Faults, rng *rand.Rand, hold time.Duration) (effective bool)

// Deck lists the faults that rounds draw from. Times is the weight of a fault in the draw. In a name, the part after a
// slash is the variant.
var Deck = []struct {
	Name  string
	fault fault
	Times int
}{
	{"kill", (*Faults).kill, 3},
	{"kill/all", (*Faults).killAll, 1},
	{"pause", (*Faults).pause, 5},
	{"partition/halves", (*Faults).halves, 1},
	{"partition/isolate", (*Faults).isolate, 2},
	{"partition/oneway", (*Faults).oneWay, 2},
	{"partition/bridge", (*Faults).bridge, 1},
	{"partition/streams", (*Faults).streams, 2},
	{"loss", (*Faults).loss, 1},
	{"weather", (*Faults).unreliableLink, 2},
	{"slow-link", (*Faults).slowLink, 1},
	{"clock", (*Faults).clock, 3},
	{"disk", (*Faults).disk, 3},
	{"disk/lost-write", (*Faults).lostWrite, 2},
	{"disk/recovers", (*Faults).diskRecovers, 1},
	{"wipe", (*Faults).wipe, 1},
	{"damage", (*Faults).damage, 1},
	{"restart/rolling", (*Faults).rolling, 1},
	{"upgrade/rolling", (*Faults).upgrade, 1},
	{"reload", (*Faults).reload, 1},
	{"gossip-key", (*Faults).gossipKey, 1},
	{"subscriber/slow", (*Faults).slowSubscriber, 1},
	{"flood/connections", (*Faults).flood, 1},
	{"flood/logouts", (*Faults).logouts, 1},
	{"reconnects", (*Faults).reconnects, 1},
}

// Faults injects faults into a trial. Several faults may run concurrently.
type Faults struct {
	tr       *Trial
	Next     string // the program of a later version
	Topology *Topology

	Mu          sync.Mutex                        // guards what follows
	busy        map[*harness.Member]bool          // nodes that a fault has reserved
	links       map[*netlab.Host]bool             // hosts whose packets go through a relay
	cuts        map[int]map[*netlab.Host][]string // the drop rules of each current partition, by its id
	lastCut     int                               // the id of the latest partition
	drops       int                               // packets dropped by rules that have since been replaced
	DataLost    bool                              // a node may have lost its data since the cluster last settled
	wrongClocks int                               // the number of nodes whose clock is wrong
}

// Init binds f to a trial, and gives each host an empty set of drop rules.
func (f *Faults) Init(tr *Trial) {
	*f = Faults{
		tr: tr, busy: map[*harness.Member]bool{}, links: map[*netlab.Host]bool{},
		cuts: map[int]map[*netlab.Host][]string{}, Topology: newTopology(tr),
	}
	for _, h := range tr.Lab.Hosts {
		h.Drop()
	}
}

// reserve reserves a random node that no other fault has reserved, or returns nil. The caller must release it.
func (f *Faults) reserve(rng *rand.Rand) *harness.Member { return f.reserveAmong(rng, f.tr.Nodes) }

// reserveAmong is like reserve, but chooses among the given nodes.
func (f *Faults) reserveAmong(rng *rand.Rand, nodes []*harness.Member) *harness.Member {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(nodes), func(m *harness.Member) bool { return f.busy[m] })
	if len(free) == 0 {
		return nil
	}
	m := free[rng.IntN(len(free))]
	f.busy[m] = true
	return m
}

func (f *Faults) release(m *harness.Member) {
	f.Mu.Lock()
	defer f.Mu.Unlock()
	delete(f.busy, m)
}

// Status returns the status of a node. It gives up after three seconds.
func (f *Faults) Status(m *harness.Member) (*revokdv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(f.tr.T.Context(), 3*time.Second)
	defer cancel()
	st, err := m.API.Status(ctx, connect.NewRequest(&revokdv1.StatusRequest{}))
	if err != nil {
		return nil, err
	}
	return st.Msg, nil
}

// Round runs the faults with these indexes in [Deck] concurrently. Each begins at a random time in the first half of
// the round. The log shows those without effect in parentheses.
func (f *Faults) Round(rng *rand.Rand, cards []int, lasts time.Duration) {
	var running sync.WaitGroup
	var mu sync.Mutex
	var words []string
	for _, c := range cards {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		begins := time.Duration(rng.Int64N(int64(lasts / 2)))
		hold := time.Second + time.Duration(rng.Int64N(int64(lasts-begins-time.Second)))
		running.Go(func() {
			time.Sleep(begins) // its place in the round
			effective := Deck[c].fault(f, own, hold)
			mu.Lock()
			defer mu.Unlock()
			word := Deck[c].Name
			if effective {
				f.tr.Judge.Fault(word)
			} else {
				word = "(" + word + ")"
			}
			words = append(words, word)
		})
	}

	running.Wait()
	f.tr.T.Logf("%s: %s", f.tr.Judge.Now().Round(time.Second), strings.Join(words, ", "))
}

// FormatCounts formats counts, sorted by name.
func FormatCounts(counts map[string]int) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "%s %d, ", name, counts[name])
	}
	return strings.TrimSuffix(b.String(), ", ")
}
