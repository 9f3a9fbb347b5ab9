package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

// leaveOut is a Config.Mutant; empty: with all rules.
func leaveOut(rule string) func(string) bool {
	if rule == "" {
		return nil
	}
	return func(name string) bool { return name == rule }
}

// Votes count under one configuration, and only those of voters (guarantees 1, rule 3).
func TestVotesCountUnderOneConfiguration(t *testing.T) {
	for _, c := range []struct {
		name   string
		hash   uint64
		votes  bool
		counts bool
	}{
		{name: "the same voters", hash: 7, votes: true, counts: true},
		{name: "other voters", hash: 8, votes: true},
		{name: "no voter", hash: 7, votes: false},
	} {
		if confirms, views := voteOf(t, c.hash, c.votes, ""); confirms != c.counts || views != c.counts {
			t.Errorf("%s: confirmed %v, a view of all %v", c.name, confirms, views)
		}
	}
}

// voteOf reports whether a, which has voters of the hash 7, counts what b confirms and what it says about views.
func voteOf(t testing.TB, hash uint64, votes bool, mutant string) (confirms, views bool) {
	names := []string{"a", "b"}
	p := newPair(t, func(_ int, cfg *Config) { cfg.Mutant = leaveOut(mutant) })
	p.step(0, SetVoters{Voters{1, 7, names}, true})
	p.step(1, SetVoters{Voters{1, hash, names}, votes})
	p.write(0, testRecord(1, 1))
	p.exchange(3 * time.Second)
	_, all := p.r[0].FreshSince()
	return len(p.r[0].Confirmed(p.own[0], 1)) == 1, all != never
}

// A record that the store refuses holds the vector, and what follows over the hole does not raise it.
func TestRefusedRecordHoldsTheVector(t *testing.T) {
	p := refusing(t, "")
	if !p.holdsAt(2) {
		t.Errorf("the vector is %v", p.r[1].Vector())
	}
	if st := p.r[1].Stats(); st.Refused == 0 || !errors.Is(st.LastRefused, errFull) {
		t.Errorf("%+v", st)
	}
	p.store[1].refuse = nil
	p.exchange(3 * time.Second)
	if !p.holdsAt(5) {
		t.Errorf("not level when there is room: %v", p.r[1].Vector())
	}
}

var errFull = errors.New("full")

// refusing is a pair in which b has refused the third of a's five records.
func refusing(t testing.TB, mutant string) *pair {
	p := newPair(t, func(side int, c *Config) {
		if side == 1 {
			c.Mutant = leaveOut(mutant)
		}
	})
	p.store[1].refuse = func(r *Record) error {
		if *r == testRecord(3, 1) {
			return errFull
		}
		return nil
	}
	for k := range uint64(5) {
		p.write(0, testRecord(k+1, 1))
		p.exchange(2 * time.Millisecond)
	}
	return p
}

// holdsAt reports whether b's vector says so many of a's records, and nothing else.
func (p *pair) holdsAt(number uint64) bool {
	v := p.r[1].Vector()
	return len(v) == 1 && v[0].Number == number
}

// A missing definition ends the session; the next one brings it.
func TestMissingDefinitionEndsTheSession(t *testing.T) {
	p := newPair(t, nil)
	p.store[1].refuse = func(*Record) error { return fmt.Errorf("%w: 7", ErrDefinition) }
	p.write(0, testRecord(1, 1))
	p.exchange(10 * time.Millisecond)
	if !errors.Is(p.ended, ErrDefinition) {
		t.Fatal(p.ended)
	}
}

// A session begins with what the peer lacks, and not with the whole log.
func TestReconnectSendsOnlyWhatIsMissing(t *testing.T) {
	p := newPair(t, nil)
	for k := range uint64(1000) {
		p.write(0, testRecord(k, 1))
	}
	p.exchange(20 * time.Millisecond)
	p.step(0, Disconnected{1})
	p.step(1, Disconnected{1})
	p.write(0, testRecord(5000, 1), testRecord(5001, 1))
	sent := p.r[0].Stats().Sent
	p.step(0, Connected{Peer: 1, Name: "b"})
	p.step(1, Connected{Peer: 1, Name: "a"})
	p.exchange(50 * time.Millisecond)
	if n := p.r[0].Stats().Sent - sent; n != 2 || p.r[1].Stats().Duplicates != 0 {
		t.Errorf("%d records were sent again", n)
	}
}

// A client says nothing about anybody but itself.
func TestClientIsBelievedAboutItselfOnly(t *testing.T) {
	p := newPair(t, func(side int, c *Config) { c.Client = side == 1 })
	p.write(0, testRecord(1, 1))
	p.exchange(20 * time.Millisecond)
	p.step(0, Received{1, frames(func(w *writer) {
		w.origin(&origin{Origin: Origin{Index: 1, ID: p.r[0].own[Urgent].ID, Node: "a", Sealed: 1, Expires: 1}})
		w.origin(&origin{Origin: Origin{Index: 2, ID: 12345, Node: "x"}})
		w.frame(frameVector)
		w.uint(2)
		for ref := range uint64(2) {
			w.uint(ref + 1)
			w.uint(1 << 30)
			w.uint(1 << 30)
		}
		w.end()
	})})
	out := p.r[0].Step(p.now, Tick{})
	if p.ended != nil || out.Fence || len(p.r[0].Origins()) != 1 || p.r[0].Origins()[0].Sealed != 0 || len(p.r[0].Confirmed(p.own[0], 1)) != 0 || len(p.r[0].Barrier([]string{"b"})) != 0 || p.r[0].Stats().Behind != 0 {
		t.Errorf("%v %+v %+v", p.ended, p.r[0].Origins(), p.r[0].Stats())
	}
	p.step(0, Received{1, frames(func(w *writer) {
		w.frame(frameDefine)
		w.uint(1)
		w.end()
	})})
	if !errors.Is(p.ended, ErrProtocol) {
		t.Errorf("a client defines: %v", p.ended)
	}
}

// Another key, another name, no hello.
func TestIncompatiblePeers(t *testing.T) {
	for name, message := range map[string][]byte{
		"another key":  frames(func(w *writer) { w.hello(hello{1, 99, "b", Incarnation{}, 1, false, true}) }),
		"another name": frames(func(w *writer) { w.hello(hello{1, 0, "c", Incarnation{}, 1, false, true}) }),
		"this name":    frames(func(w *writer) { w.hello(hello{1, 0, "a", Incarnation{}, 1, false, true}) }),
		"version 0":    frames(func(w *writer) { w.hello(hello{0, 0, "b", Incarnation{}, 1, false, true}) }),
		"no hello":     frames(func(w *writer) { w.frame(frameProbe); w.uint(1); w.end() }),
	} {
		if !newAlone(t, "").turnsAway(message) {
			t.Error(name)
		}
	}
}

// newAlone is a replica without sessions.
func newAlone(t testing.TB, mutant string) *Replica {
	cfg := testConfig("a")
	cfg.Mutant = leaveOut(mutant)
	r, err := New(cfg, newTable(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// turnsAway reports whether a session with b ends at its first message.
func (r *Replica) turnsAway(message []byte) bool {
	r.Step(Now{}, Connected{Peer: 1, Name: "b"})
	out := r.Step(Now{}, Received{1, message})
	return len(out.Close) == 1 && (errors.Is(out.Close[0].Err, ErrIncompatible) || errors.Is(out.Close[0].Err, ErrProtocol))
}

// Who knows of one key is talked to as long as there is one. What is known of the keys goes ahead of all that follows.
func TestVersionsWithOneKey(t *testing.T) {
	for _, knows := range []bool{false, true} {
		r, err := New(testConfig("a"), newTable(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		greet := func(id PeerID, name string) *Outputs {
			r.Step(Now{}, Connected{Peer: id, Name: name})
			return r.Step(Now{}, Received{id, frames(func(w *writer) { w.hello(hello{1, 0, name, Incarnation{}, 1, false, knows}) })})
		}
		r.Step(Now{}, SetKeys{Keys: []byte("one")})
		if out := greet(1, "b"); len(out.Close) != 0 {
			t.Fatalf("%v: %v", knows, out.Close)
		}
		for len(r.Fill(Now{}, 1, nil)) > 0 {
			continue
		}
		out := r.Step(Now{}, SetKeys{Keys: []byte("two"), Several: true})
		if closed := len(out.Close) == 1 && errors.Is(out.Close[0].Err, ErrIncompatible); closed == knows {
			t.Errorf("%v: %+v", knows, out.Close)
		}
		out = greet(2, "c")
		if (len(out.Close) == 0) != knows {
			t.Errorf("%v: %+v", knows, out.Close)
		}
		if !knows {
			continue
		}
		in := reader{b: r.Fill(Now{}, 1, nil)}
		if frame, f, ok := in.next(); !ok || frame != frameKeys || f.string(maxKeys) != "two" {
			t.Errorf("the first frame is %d", frame)
		}
	}

	// Nodes tell each other; a client tells nobody.
	p := newPair(t, nil)
	p.step(0, SetKeys{Keys: []byte("x")})
	message := frames(func(w *writer) { w.frame(frameKeys); w.string("y"); w.bytes('m', 'o', 'r', 'e'); w.end() })
	if out := p.r[0].Step(p.now, Received{1, message}); len(out.Keys) != 1 || string(out.Keys[0].Keys) != "y" || len(out.Close) != 0 {
		t.Errorf("%+v", out)
	}
	long := frames(func(w *writer) { w.frame(frameKeys); w.string(string(make([]byte, maxKeys+1))); w.end() })
	if out := p.r[0].Step(p.now, Received{1, long}); len(out.Close) != 1 || !errors.Is(out.Close[0].Err, ErrProtocol) {
		t.Errorf("%+v", out)
	}
}

// A node tells with its answers how many records it holds; earlier versions do not.
func TestAnswerTellsHowManyRecords(t *testing.T) {
	p := newPair(t, nil)
	p.write(1, testRecord(1, 1), testRecord(2, 1), testRecord(3, 1))
	p.exchange(3 * time.Second)
	for side := range 2 {
		if s := p.r[side].Peers()[0]; s.Records != 3 || !s.Counted {
			t.Errorf("%d knows of %d records, %v", side, s.Records, s.Counted)
		}
	}
	for _, c := range []struct {
		name    string
		rest    []byte // of the answer
		records uint64
		counted bool
		ended   error
	}{
		{name: "an earlier version"},
		{name: "none", rest: []byte{0}, counted: true},
		{name: "a later version", rest: []byte{7, 'm', 'o', 'r', 'e'}, records: 7, counted: true},
		{name: "more than there can be", rest: binary.AppendUvarint(nil, 1<<62+1), ended: ErrProtocol},
		{name: "cut short", rest: []byte{0x80}, ended: ErrProtocol},
	} {
		p := newPair(t, nil)
		p.now.Mono += time.Second
		p.step(0, Tick{}) // it asks
		p.step(0, Received{1, frames(func(w *writer) {
			w.frame(frameAnswer)
			w.uint(p.r[0].peers[1].probeID)
			w.uint(uint64(p.now.Wall))
			w.uint(uint64(p.now.Guarded))
			w.uint(0)
			w.bytes(c.rest...)
			w.end()
		})})
		if c.ended != nil {
			if !errors.Is(p.ended, c.ended) {
				t.Errorf("%s: %v", c.name, p.ended)
			}
			continue
		}
		if s := p.r[0].Peers()[0]; p.ended != nil || s.Records != c.records || s.Counted != c.counted || s.GuardedAt != p.now.Mono {
			t.Errorf("%s: %v, %+v", c.name, p.ended, s)
		}
	}
}

// Frames of a later version are passed over.
func TestUnknownFrameIsPassedOver(t *testing.T) {
	p := newPair(t, nil)
	p.step(0, Received{1, frames(func(w *writer) { w.frame(200); w.uint(5); w.end() })})
	p.write(1, testRecord(1, 1))
	p.exchange(10 * time.Millisecond)
	if p.ended != nil || len(p.store[0].records) != 1 {
		t.Error(p.ended)
	}
}

// Origins whose records have expired are forgotten, those of a run that was lost with its disk too, and their indices come again without claims.
func TestOriginsAreBounded(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) {
		c.Deadline = func(r *Record) uint32 { return binary.BigEndian.Uint32(r[32:]) }
	})
	record := func(k uint64) Record {
		r := testRecord(k, 1)
		binary.BigEndian.PutUint32(r[32:], uint32(p.now.Guarded/1000)+60)
		return r
	}
	for run := range uint64(20) {
		// "a" begins anew with an empty disk; only "b" knows what it wrote.
		r, err := New(p.r[0].cfg, newTable(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		p.step(1, Disconnected{1})
		p.r[0], p.store[0], p.next[0] = r, r.store.(*table), 1
		p.step(0, Connected{Peer: 1, Name: "b"})
		p.step(1, Connected{Peer: 1, Name: "a"})
		if p.own[0], err = r.NewOrigin(MakeOrigin(1000+2*run, Urgent)); err != nil {
			t.Fatal(err)
		}
		p.exchange(1500 * time.Millisecond)
		p.write(0, record(run), record(run+100))
		p.exchange(20 * time.Millisecond)
		for range 4 { // an hour passes
			p.now.Mono += 15 * time.Minute
			p.now.Guarded += (15 * time.Minute).Milliseconds()
			p.exchange(100 * time.Millisecond)
		}
		for side := range 2 {
			if n := len(p.r[side].Origins()); n > 6 {
				t.Fatalf("run %d: replica %d knows %d origins: %+v; %v %+v", run, side, n, p.r[side].Origins(), p.ended, p.r[0].Origins())
			}
		}
	}
}

// When a clone is noticed in one lane, records of this run may be on their way to the disk under the origin of the other, too.
func TestCloneNoticedInOneLane(t *testing.T) {
	r, err := New(testConfig("a"), newTable(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	now := Now{Mono: time.Second}
	var index [lanes]uint32
	for lane := range Lane(lanes) {
		if index[lane], err = r.NewOrigin(MakeOrigin(uint64(100+lane), lane)); err != nil {
			t.Fatal(err)
		}
	}
	r.Step(now, Written{Index: index[Urgent], First: 1, Records: []Record{testRecord(1, 1)}})
	_ = r.fence(&peer{name: "b"})
	next, err := r.NewOrigin(MakeOrigin(200, Bulk))
	if err != nil || next == index[Bulk] {
		t.Fatalf("index %d again: %v", next, err)
	}
	r.Step(now, Written{Index: index[Bulk], First: 1, Records: []Record{testRecord(2, 2)}})
	if len(r.unnamed) == 0 || len(r.Own()) != 0 {
		t.Errorf("%d records wait for other numbers, %v", len(r.unnamed), r.Own())
	}
	r.Step(now, Written{Index: next, First: 1, Records: []Record{testRecord(3, 3)}})
	if own := r.Own(); len(own) != 1 || own[0] != MakeDot(next, 1) {
		t.Errorf("%v", own)
	}
}

// A disk that takes nothing for long costs no more memory with each message, and what it then takes counts.
func TestRaisesAreBounded(t *testing.T) {
	r, err := New(testConfig("a"), newTable(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	o := r.reg.add(Origin{ID: 101, Node: "b"})
	const n = 3 * maxRaises
	for i := range uint64(n) {
		r.out.reset()
		o.applied = i + 1
		r.journal([]Record{testRecord(i, i)}, []Dot{MakeDot(o.Index, i+1)}, VectorEntry{o.Index, i + 1})
		r.flush()
	}
	if len(r.raises) > maxRaises {
		t.Errorf("%d wait", len(r.raises))
	}
	r.journaled(n - 1)
	if o.durable >= n-1 {
		t.Errorf("durable up to %d", o.durable)
	}
	r.journaled(n)
	if o.durable != n {
		t.Errorf("durable up to %d of %d", o.durable, n)
	}
}

// What was written under a name that somebody else has used is asked for again until it has another, however often the host has no room for it.
func TestFencedContentIsAskedForAgain(t *testing.T) {
	store := newTable()
	r, err := New(testConfig("a"), store, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	now := Now{Mono: time.Second}
	index, err := r.NewOrigin(MakeOrigin(100, Urgent))
	if err != nil {
		t.Fatal(err)
	}
	rec := testRecord(1, 1)
	_, _ = store.Merge(&rec, MakeDot(index, 1), now, true)
	r.Step(now, Written{Index: index, First: 1, Records: []Record{rec}})
	r.out.reset()
	if err := r.fence(&peer{name: "b"}); err != nil {
		t.Fatal(err)
	}
	if len(r.out.Origins) != 1 || !r.out.Origins[0].Fenced {
		t.Errorf("the host is told %+v", r.out.Origins)
	}
	r.Step(now, Journaled{r.token})
	if r.Durable(MakeDot(index, 1)) {
		t.Error("an fsync from before the fence makes the clone's record durable")
	}
	asked := 0
	for range 50 {
		now.Mono += 100 * time.Millisecond
		asked += len(r.Step(now, Tick{}).Reissue)
	}
	if asked < 2 || asked > 4 {
		t.Errorf("asked for %d times in 5 s", asked)
	}
	other, err := r.NewOrigin(MakeOrigin(200, Urgent))
	if err != nil {
		t.Fatal(err)
	}
	store.dots[rec.Key()] = MakeDot(other, 1)
	r.Step(now, Written{Index: other, First: 1, Records: []Record{rec}})
	for range 50 {
		now.Mono += 100 * time.Millisecond
		if n := len(r.Step(now, Tick{}).Reissue); n > 0 || len(r.unnamed) > 0 && now.Mono > 10*time.Second {
			t.Fatalf("asked for %d times after it has a name, %d wait", n, len(r.unnamed))
		}
	}

	// So it is after a restart that finds the origin marked.
	r, err = New(testConfig("a"), store, []Origin{{Index: index, ID: MakeOrigin(100, Urgent), Node: "a", Fenced: true}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	store.dots[rec.Key()] = MakeDot(index, 1)
	asked = 0
	for range 5 {
		now.Mono += 100 * time.Millisecond
		asked += len(r.Step(now, Tick{}).Reissue)
	}
	if asked != 1 || len(r.Confirmed(index, 1)) != 0 || len(r.Vector()) != 0 {
		t.Errorf("after a restart: asked for %d times, vector %v", asked, r.Vector())
	}
}

// An origin of an earlier run of which something was lost for good does not stay for ever.
func TestDoubtfulOriginsAreForgotten(t *testing.T) {
	second := uint32(1_800_000_000)
	for _, caughtUp := range []bool{false, true} {
		r, err := New(testConfig("a"), newTable(), []Origin{{Index: 1, ID: 101, Node: "a", Sealed: 9, Partial: true}, {Index: 2, ID: 103, Node: "b", Sealed: 9, Partial: true}}, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Seen(1, second)
		r.Seen(2, second)
		r.caughtUp = caughtUp
		now := Now{Mono: time.Second, Guarded: int64(second+dropAfter)*1000 + 999}
		if out := r.Step(now, Tick{}); len(out.Dropped) != 0 {
			t.Errorf("dropped before its time: %v", out.Dropped)
		}
		now.Mono += 2 * originsEvery
		now.Guarded += 1000
		if out := r.Step(now, Tick{}); caughtUp != (len(out.Dropped) == 1 && out.Dropped[0] == 1) {
			t.Errorf("leveled %v: dropped %v", caughtUp, out.Dropped)
		}
	}
}

// A step needs little stack: each of thousands of sessions has a goroutine that makes some.
func TestStack(t *testing.T) {
	const goroutines, limit = 64, 32 << 10
	p := newPair(t, nil)
	used := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.StackInuse
	}
	before := used()
	stepped, over := make(chan struct{}), make(chan struct{})
	var running sync.WaitGroup
	for range goroutines {
		running.Go(func() {
			p.r[0].Step(p.now, Tick{})
			stepped <- struct{}{}
			<-over
		})
		<-stepped // one after another
	}
	if after := used(); after > before+goroutines*limit {
		t.Errorf("%d bytes of stack for a step, limit %d", (after-before)/goroutines, limit)
	}
	close(over)
	running.Wait()
}
