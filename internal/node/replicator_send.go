package node

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// A node sends to each other node from that session's goroutine. Its clients share one goroutine, the fan-out, which
// writes to their sockets in turn without waiting. Waking a goroutine for each would cost more than the write, and the
// goroutines that acknowledge a revocation would queue behind them all. A client whose socket is full, or that has
// much to get, is left to its own goroutine.

const (
	// maxDirectBytes is the size of a message beyond which the fan-out leaves the next one to the client's goroutine.
	maxDirectBytes = 8 << 10
	// yieldEvery is the number of clients after which the fan-out lets other goroutines run.
	yieldEvery = 128

	// The fan-out may work for fanOutBurst at a stretch, and for 1/fanOutShare of the time in the long run. Beyond that
	// it pauses, for at most maxFanOutPause, and each client then gets several records in one write.
	fanOutBurst    = 20 * time.Millisecond
	fanOutShare    = 2
	maxFanOutPause = 100 * time.Millisecond

	// The clients' confirmations cost as much again. If they take longer than promptRound, somebody is short of CPU
	// time, and the fan-out pauses for twice the excess. It waits for them, and then pauses, for at most maxRoundWait.
	promptRound  = 250 * time.Millisecond
	maxRoundWait = 500 * time.Millisecond
)

// messageBuffers is a pool of *[]byte. A buffer for each of thousands of clients would be cold, and mostly unused.
var messageBuffers = sync.Pool{New: func() any { return new([]byte) }}

// directStream is a [Stream] that can send without waiting for the network.
type directStream interface {
	// TrySend takes a message. If done is false, a part of it is unsent until Flush is called.
	TrySend(message []byte) (done bool, err error)
	Flush() error
}

// fanOut is the queue of the clients for which there is something to send. It is guarded by replicator.mu.
type fanOut struct {
	queue []*session
	since time.Duration // when the first of them was queued, on the monotonic clock
	ready chan struct{} // tells fanOutLoop that the queue is not empty
}

// scheduleSend has the next messages of a session sent. r.mu must be held.
func (r *replicator) scheduleSend(s *session) {
	if !s.peer.Client {
		r.wakeSender(s)
		return
	}
	if s.scheduled {
		return
	}

	f := &r.fanOut
	if len(f.queue) == 0 {
		f.since = r.n.cfg.Clock.Mono()
		select {
		case f.ready <- struct{}{}:
		default:
		}
	}
	s.scheduled = true
	f.queue = append(f.queue, s)
}

// fanOutLoop serves the queued clients in rounds, until ctx ends.
func (r *replicator) fanOutLoop(ctx context.Context) error {
	var round []*session
	var paidAt time.Duration // when the work so far will be no more than its share of the time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.fanOut.ready:
		}

		r.mu.Lock()
		round, r.fanOut.queue = r.fanOut.queue, round[:0]
		queuedAt := r.fanOut.since
		r.mu.Unlock()

		began := r.n.cfg.Clock.Mono()
		for i, s := range round {
			if i%yieldEvery == 0 && len(round) >= yieldEvery { // at first too: the nodes and the disk go ahead
				runtime.Gosched()
			}
			r.sendNow(s)
		}
		clear(round)
		if len(round) < yieldEvery { // too cheap to be worth any delay
			continue
		}

		now := r.n.cfg.Clock.Mono()
		r.load.noteDelay(now - queuedAt)
		credit := fanOutShare * fanOutBurst
		paidAt = min(max(paidAt, began)+fanOutShare*(now-began), now+credit+maxFanOutPause)
		time.Sleep(paidAt - now - credit)
		r.awaitConfirmations(len(round), began)
	}
}

// awaitConfirmations keeps the rounds to many clients from piling up. It does not wait for the slowest of them.
func (r *replicator) awaitConfirmations(clients int, began time.Duration) {
	const step = 5 * time.Millisecond
	mostHaveConfirmed := func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.core.Confirming() <= clients/4
	}

	for waited := time.Duration(0); waited < maxRoundWait && !mostHaveConfirmed(); waited += step {
		time.Sleep(step)
	}
	time.Sleep(min(2*(r.n.cfg.Clock.Mono()-began-promptRound), maxRoundWait))
}

// sendNow sends a client its next message, and leaves to sendLoop whatever could take long. It never blocks.
func (r *replicator) sendNow(s *session) {
	stream, direct := s.stream.(directStream)
	direct = direct && s.sending.TryLock()
	if direct {
		defer s.sending.Unlock()
	}

	r.mu.Lock()
	s.scheduled = false
	if !direct || s.unflushed || r.ended {
		r.mu.Unlock()
		r.wakeSender(s)
		return
	}

	// The state machine wakes a session again only after a Fill that has added nothing. The second one usually is that.
	buffer, now := messageBuffers.Get().(*[]byte), r.now()
	defer messageBuffers.Put(buffer)
	b := r.core.Fill(now, s.id, (*buffer)[:0])
	first, large := len(b), len(b) > maxDirectBytes
	if first > 0 && !large {
		b = r.core.Fill(now, s.id, b)
	}
	r.mu.Unlock()

	*buffer = b
	for _, message := range [...][]byte{b[:first], b[first:]} {
		if len(message) == 0 {
			break
		}
		done, err := stream.TrySend(message)
		if err != nil {
			s.fail(err)
			return
		}
		s.unflushed = !done
	}
	if s.unflushed || large || len(b) > first {
		r.wakeSender(s)
	}
}

// wakeSender has the session's sendLoop look for messages, and starts it if need be. It never blocks.
func (r *replicator) wakeSender(s *session) {
	s.sender.mu.Lock()
	defer s.sender.mu.Unlock()
	s.sender.woken = !s.hasEnded()
	if s.sender.woken && !s.sender.running {
		s.sender.running = true
		s.sender.done.Go(func() { r.sendLoop(s) })
	}
}

// sendLoop sends messages for as long as it has been woken. It then ends, so that an idle client needs no stack for it.
func (r *replicator) sendLoop(s *session) {
	for s.sender.goesOn() {
		if err := r.sendAll(s); err != nil {
			s.fail(err)
			return
		}
	}
}

// sender is the state of a session's sendLoop.
type sender struct {
	mu             sync.Mutex
	woken, running bool
	done           sync.WaitGroup
}

func (w *sender) goesOn() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running, w.woken = w.woken, false
	return w.running
}

// stop waits for the sendLoop of a session that has ended, and keeps another from starting.
func (w *sender) stop() {
	w.mu.Lock()
	w.woken = false
	w.mu.Unlock()
	w.done.Wait()
}

// sendAll sends until the state machine has nothing more for the peer.
func (r *replicator) sendAll(s *session) error {
	s.sending.Lock()
	defer s.sending.Unlock()
	if s.unflushed {
		if err := s.stream.(directStream).Flush(); err != nil {
			return err
		}
		s.unflushed = false
	}

	buffer := messageBuffers.Get().(*[]byte)
	defer messageBuffers.Put(buffer)
	for {
		r.mu.Lock()
		*buffer = (*buffer)[:0]
		if !r.ended {
			*buffer = r.core.Fill(r.now(), s.id, *buffer)
		}
		r.mu.Unlock()
		if len(*buffer) == 0 {
			return nil
		}
		if err := s.stream.Send(*buffer); err != nil {
			return err
		}
	}
}
