package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// The verbs of orders.
const (
	openVerb   = "open"   // connect Count followers to Target, a few at a time, and reply when all are ready
	rushVerb   = "rush"   // the same for replicas that all start at once, and check tokens from the start
	checkVerb  = "check"  // each replica checks a good token now, and then once a second
	expectVerb = "expect" // look out for the revocations of IDs
	awaitVerb  = "await"  // reply when all followers have those
	countVerb  = "count"  // only reply
)

// order is a line of JSON to a process of a crowd, which answers with a reply.
type order struct {
	Verb   string
	Target target
	Count  int
	IDs    []string
}

// target says what to follow.
type target struct {
	Name        string // of the contender
	Addr        string // for nodes, their URL
	Certificate []byte // of any other server with TLS
}

type reply struct {
	Error          string
	Dials, Refused int64           // of all replicas so far
	Arrivals       []time.Duration // by monotonicNow: when the last follower had each expected id, or never
}

// followers are those of one process. Their goroutines end with it.
type followers struct {
	count    int
	replicas replicas
	polls    polls

	expected atomic.Pointer[arrivals]
	failure  firstError // of a follower that has ended
}

// obeyOrders is a process of a crowd.
func obeyOrders(in io.Reader, out io.Writer) error {
	f, orders, replies := new(followers), json.NewDecoder(in), json.NewEncoder(out)
	f.expected.Store(newArrivals(nil, 0))
	for orders.More() {
		var o order
		if err := orders.Decode(&o); err != nil {
			return err
		}

		var r reply
		if err := cmp.Or(f.obey(o, &r), f.failure.get()); err != nil {
			r.Error = err.Error()
		}
		r.Dials, r.Refused = f.replicas.dials.Load(), f.replicas.refused.Load()
		if err := replies.Encode(r); err != nil {
			return err
		}
	}
	return nil
}

func (f *followers) obey(o order, r *reply) error {
	switch o.Verb {
	case openVerb:
		f.count = o.Count
		return f.open(o.Target)
	case rushVerb:
		f.count = o.Count
		return allAtOnce(f.count, func(int) error { return f.replicas.openAndCheck(o.Target.Addr) })
	case checkVerb:
		return f.replicas.startChecks()
	case expectVerb:
		a := newArrivals(o.IDs, f.count)
		f.expected.Store(a)
		return cmp.Or(f.replicas.expect(a), f.polls.expect(a))
	case awaitVerb:
		r.Arrivals = f.expected.Load().await()
		return nil
	case countVerb:
		return nil
	}
	return fmt.Errorf("no verb %q", o.Verb)
}

func (f *followers) open(t target) error {
	slots := make(chan struct{}, 12) // a node closes connections if too many are in their handshake
	return allAtOnce(f.count, func(i int) error {
		slots <- struct{}{}
		defer func() { <-slots }()
		if err := f.failure.get(); err != nil {
			return err // each further one could wait as long
		}

		f.failure.set(f.openOne(t, i))
		return nil
	})
}

func (f *followers) openOne(t target, i int) error {
	switch t.Name {
	case revokdName:
		return f.replicas.open(t.Addr)
	case pollsName:
		return f.polls.open(t.Addr, i, &f.failure)
	case redisName:
		return f.subscribe(t)
	case floorName:
		return f.followFloor(t, time.Duration(i)*time.Second/time.Duration(f.count))
	}
	return fmt.Errorf("no followers of %q", t.Name)
}

// arrivals notes when the last follower of this process learns of each id. The followers share no lock.
type arrivals struct {
	ids     []string
	byID    map[string]*arrival
	pending sync.WaitGroup
}

type arrival struct {
	missing atomic.Int64 // followers
	last    atomic.Int64 // by monotonicNow
}

func newArrivals(ids []string, followers int) *arrivals {
	a := &arrivals{ids: ids, byID: map[string]*arrival{}}
	a.pending.Add(len(ids))
	for _, id := range ids {
		a.byID[id] = new(arrival)
		a.byID[id].missing.Store(int64(followers))
		a.byID[id].last.Store(int64(never))
	}
	return a
}

// saw ignores an id that is not expected. Each follower may report an id only once.
func (a *arrivals) saw(id string) {
	if one := a.byID[id]; one != nil && one.missing.Add(-1) == 0 {
		one.last.Store(int64(monotonicNow()))
		a.pending.Done()
	}
}

func (a *arrivals) await() (last []time.Duration) {
	complete := make(chan struct{})
	go func() { a.pending.Wait(); close(complete) }()
	select {
	case <-complete:
	case <-time.After(arrivalTimeout):
	}

	for _, id := range a.ids {
		last = append(last, time.Duration(a.byID[id].last.Load()))
	}
	return last
}
