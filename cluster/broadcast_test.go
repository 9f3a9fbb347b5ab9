package cluster

import (
	"bytes"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// A broadcast of the largest size reaches the recipients, directly or by relay, and no other member.
func TestBroadcastReachesOnlyRecipients(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		// n1 and n2 are recipients. n3 has no OnMessage.
		var got [3]atomic.Int32 // size of the last message that each node has received
		for i := range 4 {
			n := s.start(fmt.Sprint("n", i), simAddr(i), []string{simAddr(0)}, func(c *Config) {
				c.Label = strings.Repeat("l", memberlist.LabelMaxSize) // leaves the least room in a packet
				if i < len(got) {
					c.OnMessage = func(b []byte) { got[i].Store(int32(len(b))) }
				}
			})
			n.SetRecipients([]string{"n1", "n2"})
		}
		s.waitAllAlive(30*time.Second, s.nodes)

		// n0 broadcasts while it cannot reach n2. Only n1 gets the message. Broadcasts are encrypted with one-time
		// keys, so Stats.Sealed, which counts the uses of the gossip key, must not change.
		s.net.dropTrafficIf(func(from, to string) bool { return from == simAddr(0) && to == simAddr(2) })
		message := make([]byte, maxMessageSize)
		synctest.Wait()
		sealed := s.nodes[0].Stats().Sealed
		s.nodes[0].Broadcast(message)
		if after := s.nodes[0].Stats().Sealed; after != sealed {
			t.Errorf("Stats().Sealed = %d after Broadcast, want %d as before", after, sealed)
		}
		time.Sleep(5 * time.Millisecond) // less than a gossip round
		if got[1].Load() != maxMessageSize || got[2].Load() != 0 {
			t.Fatalf("Broadcast delivered %d bytes to n1 and %d to n2, want %d and 0",
				got[1].Load(), got[2].Load(), maxMessageSize)
		}

		// n1 relays the message to n2.
		for range 20 { // some of these are piggybacked on probes
			s.nodes[1].Relay("n0", message)
			time.Sleep(250 * time.Millisecond) // for a gossip round
		}
		if got[2].Load() != maxMessageSize {
			t.Errorf("Relay delivered %d bytes to n2, want %d", got[2].Load(), maxMessageSize)
		}

		// n3 would have counted a message as refused, so it was sent none.
		if older := s.nodes[3].Stats(); older.RefusedKind+older.RefusedKey != 0 || older.Alive != 4 {
			t.Errorf("n3: Stats() = %+v, want no refusals and 4 alive", older)
		}
	})
}

// The queue gossips a message four times, unless a newer message of the same node replaces it first.
func TestQueueRepeatsTheNewestMessageOfEachNode(t *testing.T) {
	var b broadcasts
	b.init(nil)
	sent := map[string]int{}
	packet := func() {
		for _, message := range b.GetBroadcasts(0, 2) { // no overhead, and room for one message of 2 bytes
			sent[string(message)]++
		}
	}

	// b1 is sent only once before b2 replaces it. a1 and b2 are never replaced.
	b.queue.QueueBroadcast(&broadcast{"a", []byte("a1")})
	packet()
	b.queue.QueueBroadcast(&broadcast{"b", []byte("b1")})
	packet()
	b.queue.QueueBroadcast(&broadcast{"b", []byte("b2")})
	for range 20 {
		packet()
	}

	if got, want := fmt.Sprint(sent), "map[a1:4 b1:1 b2:4]"; got != want {
		t.Errorf("times that GetBroadcasts returned each message = %s, want %s", got, want)
	}
}

// A packet from sealSalted, which encrypts broadcasts, can be decrypted only with the sender's key and cluster label.
func TestSaltedPacketNeedsTheKeyAndLabel(t *testing.T) {
	label := []byte("label")
	sender := newKeyring(t, key16)
	sealed := sender.sealSalted([]byte("hello"), label)

	if got := newKeyring(t, key32, key16).open(sealed, label); string(got) != "hello" {
		t.Errorf("open with the sender's key as the second key = %q, want hello", got)
	}
	if got := newKeyring(t, key32).open(sealed, label); got != nil {
		t.Errorf("open without the sender's key = %q, want nil", got)
	}
	if got := sender.open(sealed, nil); got != nil {
		t.Errorf("open without the label = %q, want nil", got)
	}
}

// sealSalted encrypts each packet with a key derived from a random salt, which follows the packet's version byte. Two
// packets with the same content get different salts.
func TestEachPacketGetsANewSalt(t *testing.T) {
	r := newKeyring(t, key16)
	first := r.sealSalted([]byte("hello"), []byte("label"))
	second := r.sealSalted([]byte("hello"), []byte("label"))
	if bytes.HasPrefix(second, first[:1+saltSize]) {
		t.Errorf("sealSalted used the salt %x twice, want a new one", first[1:1+saltSize])
	}
}

// A salted packet does not decrypt if any byte is changed, or if it is truncated.
func TestDamagedSaltedPacketIsRefused(t *testing.T) {
	r := newKeyring(t, key16)
	label := []byte("label")
	sealed := r.sealSalted([]byte("hello"), label)

	for i := range sealed {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 0x81 // turns saltedVersion into sealedVersion in the first byte
		if got := r.open(flipped, label); got != nil {
			t.Errorf("open with byte %d changed = %q, want nil", i, got)
		}
		if got := r.open(sealed[:i], label); got != nil {
			t.Errorf("open of the first %d bytes = %q, want nil", i, got)
		}
	}
}

// If Broadcast is given several messages, it sends each three times, because gossip repeats only the last.
func TestBurstIsSentThreeTimes(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var got [3]atomic.Int32 // how often each message has arrived; a message's only byte is its index
		for i := range 2 {
			s.start(fmt.Sprint("n", i), simAddr(i), []string{simAddr(0)}, func(c *Config) {
				c.OnMessage = func(b []byte) { got[b[0]].Add(1) }
			})
		}
		s.waitAllAlive(30*time.Second, s.nodes)

		s.nodes[0].SetRecipients([]string{"n1"})
		s.nodes[0].Broadcast([]byte{0}, []byte{1}, []byte{2})
		time.Sleep(5 * time.Millisecond) // for the packets to arrive; less than a gossip round
		for i := range got {
			if n := got[i].Load(); n < 3 {
				t.Errorf("Broadcast delivered message %d %d times, want at least 3", i, n)
			}
		}
	})
}
