package replication

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"testing"
	"time"
)

// Indices of the replicas in a pair or a mesh, whose names are "a", "b" and so on.
const (
	nodeA = iota
	nodeB
	nodeC
)

// pairSession is the id of the session between the replicas of a pair, on both sides.
const pairSession = 1

// earlyFlag is the index of a record byte that tests set to 1 in the records that Store.Early should select.
const earlyFlag = RecordSize - 1

// Hashes of two different voter configurations.
const (
	testVotersHash  = 7
	otherVotersHash = 8
)

// mapStore is a minimal Store. Of two records with the same key, the one with the greater value wins.
type mapStore struct {
	records map[Key]Record
	dots    map[Key]Dot
	refuse  func(*Record) error // if set, Merge calls it first and returns its error
	early   func(*Record) bool  // the result of Early
}

func newMapStore() *mapStore { return &mapStore{records: map[Key]Record{}, dots: map[Key]Dot{}} }

func (*mapStore) Ahead([]Key) {}

func (t *mapStore) Merge(r *Record, d Dot, _ Now, _ bool) (Merged, error) {
	if t.refuse != nil {
		if err := t.refuse(r); err != nil {
			return Merged{}, err
		}
	}
	if old, ok := t.records[r.Key()]; ok && bytes.Compare(old[16:], r[16:]) >= 0 {
		return Merged{}, nil
	}
	t.records[r.Key()], t.dots[r.Key()] = *r, d
	return Merged{Changed: true, Unnamed: d.Index() == 0}, nil
}

func (t *mapStore) Held(r *Record, _ Now) (Record, Dot, bool) {
	held, ok := t.records[r.Key()]
	return held, t.dots[r.Key()], ok
}

func (t *mapStore) Scan(from Key, budget int, _ Now, keep func(Dot) bool, fn func(*Record, Dot) bool) (Key, bool) {
	var keys []Key
	for k := range t.records {
		if !k.less(from) {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, func(a, b Key) int {
		if a.less(b) {
			return -1
		}
		return 1
	})

	for i, k := range keys {
		r := t.records[k]
		budget--
		if budget < 0 {
			return k, true
		}
		if keep(t.dots[k]) && !fn(&r, t.dots[k]) {
			if i+1 == len(keys) {
				return Key{}, false
			}
			return keys[i+1], true
		}
	}
	return Key{}, false
}

func (t *mapStore) Each(from Key, budget int, now Now, fn func(*Record, Dot)) (Key, bool) {
	return t.Scan(from, budget, now, func(Dot) bool { return true }, func(r *Record, d Dot) bool {
		fn(r, d)
		return true
	})
}

func (t *mapStore) Size() int { return len(t.records) }

func (t *mapStore) Early(Now) func(*Record) bool { return t.early }

func (t *mapStore) Definition(uint64) []byte { return nil }

func (t *mapStore) Define(_ []byte, _ Now) error { return nil }

// testConfig returns a deterministic configuration in which anti-entropy is off and records do not expire.
func testConfig(name string) Config {
	n := uint64(1)
	return Config{
		Name: name, AuditEvery: -1,
		Digest:       func(r *Record) uint64 { return binary.BigEndian.Uint64(r[:]) },
		Deadline:     func(*Record) uint32 { return math.MaxUint32 - 1 },
		DefinitionID: func(*Record) uint64 { return 0 },
		Random:       func() uint64 { n = n*6364136223846793005 + 1442695040888963407; return n >> 1 },
	}
}

// testRecord returns a record with this value. Consecutive values of key are spread over the whole key space.
func testRecord(key, value uint64) (r Record) {
	binary.BigEndian.PutUint64(r[:], key*0x9e3779b97f4a7c15)
	binary.BigEndian.PutUint64(r[8:], key)
	binary.BigEndian.PutUint64(r[16:], value)
	return r
}

// pair is two replicas, a (side 0) and b (side 1), and the session between them, without a network.
type pair struct {
	t           testing.TB
	replicas    [2]*Replica
	store       [2]*mapStore
	originIndex [2]uint32 // index of each side's origin
	nextNumber  [2]uint64 // sequence number of each side's next write
	now         Now
	sessionErr  error // why a replica last closed a session
}

// newPair returns two connected replicas. change, if not nil, adjusts the configuration of each side.
func newPair(t testing.TB, change func(side int, c *Config)) *pair {
	p := &pair{t: t, now: Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}}
	for i := range 2 {
		cfg := testConfig(string(rune('a' + i)))
		if change != nil {
			change(i, &cfg)
		}
		p.store[i] = newMapStore()
		r, err := New(cfg, p.store[i], nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		p.replicas[i] = r
		if !cfg.Client {
			// Any id will do, as long as those of the two sides differ.
			if p.originIndex[i], err = r.NewOrigin(MakeOrigin(uint64(i+1)<<20, Urgent)); err != nil {
				t.Fatal(err)
			}
		}
		p.nextNumber[i] = 1
	}

	p.step(nodeA, Connected{Peer: pairSession, Name: p.replicas[nodeB].cfg.Name, Client: p.replicas[nodeB].cfg.Client})
	p.step(nodeB, Connected{Peer: pairSession, Name: p.replicas[nodeA].cfg.Name, Client: p.replicas[nodeA].cfg.Client})
	p.exchange(50 * time.Millisecond)
	return p
}

// step passes an event to one side. Its journal writes become durable at once.
func (p *pair) step(side int, e Event) {
	out := p.replicas[side].Step(p.now, e)
	if len(out.Close) > 0 {
		p.sessionErr = out.Close[0].Err
	}
	token := uint64(0)
	for _, j := range out.Journal {
		token = j.Token
	}
	if token > 0 {
		p.step(side, Journaled{token})
	}
}

// exchange lets d pass in steps of a millisecond, and delivers all messages.
func (p *pair) exchange(d time.Duration) {
	for end := p.now.Mono + d; p.now.Mono < end; p.now.Mono += time.Millisecond {
		for side := range 2 {
			p.step(side, Tick{})
			for {
				b := p.replicas[side].Fill(p.now, pairSession, nil)
				if len(b) == 0 {
					break
				}
				if len(b) > MaxMessage {
					p.t.Fatalf("Fill returned %d bytes, want at most %d", len(b), MaxMessage)
				}
				p.step(1-side, Received{pairSession, b})
			}
		}
	}
}

// write stores records on one side as one write. They reach the other side in the next exchange.
func (p *pair) write(side int, records ...Record) {
	for i := range records {
		if _, err := p.store[side].Merge(&records[i], MakeDot(p.originIndex[side], p.nextNumber[side]+uint64(i)), p.now,
			true); err != nil {
			p.t.Fatal(err)
		}
	}
	first := p.nextNumber[side]
	p.nextNumber[side] += uint64(len(records))
	p.step(side, Written{Index: p.originIndex[side], First: first, Records: records})
}

// buildMessage returns the message that fn writes.
func buildMessage(fn func(w *writer)) []byte {
	w := &writer{}
	fn(w)
	return w.b
}
