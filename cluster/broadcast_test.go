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

// n0 broadcasts. n1 gets the message at once, n2 only by relay, and n3 is of a release that takes none.
func TestBroadcast(t *testing.T) {
	inBubble(t, func(t *testing.T, s *sim) {
		var got [3]atomic.Int32
		for i := range 4 {
			n := s.start(fmt.Sprint("n", i), simAddr(i), []string{simAddr(0)}, func(c *Config) {
				c.Label = strings.Repeat("l", memberlist.LabelMaxSize)
				if i < len(got) {
					c.OnMessage = func(b []byte) { got[i].Store(int32(len(b))) }
				}
			})
			n.SetRecipients([]string{"n1", "n2"})
		}
		s.within(30*time.Second, "all members", func() string { return complete(s.nodes) })
		s.net.setCut(func(from, to string) bool { return from == simAddr(0) && to == simAddr(2) })
		message := make([]byte, maxMessageSize)
		synctest.Wait()
		sealed := s.nodes[0].Stats().Sealed
		s.nodes[0].Broadcast(message)
		if s.nodes[0].Stats().Sealed != sealed {
			t.Error("a broadcast counts towards the limit of the key")
		}
		time.Sleep(5 * time.Millisecond) // virtual: less than a gossip round
		if got[1].Load() != maxMessageSize || got[2].Load() != 0 {
			t.Fatalf("n1 has %d bytes, and n2 %d", got[1].Load(), got[2].Load())
		}
		for range 20 { // some of these are piggybacked on probes
			s.nodes[1].Relay("n0", message)
			time.Sleep(250 * time.Millisecond) // virtual
		}
		if got[2].Load() != maxMessageSize {
			t.Error("the message was not relayed")
		}
		if older := s.nodes[3].Stats(); older.RefusedKind+older.RefusedKey != 0 || older.Alive != 4 {
			t.Errorf("the node that takes no messages: %+v", older)
		}
	})
}

func TestQueueRepeatsTheNewestMessageOfEachNode(t *testing.T) {
	var b broadcasts
	b.init(nil)
	sent := map[string]int{}
	packet := func() {
		for _, message := range b.GetBroadcasts(0, 2) { // room for one
			sent[string(message)]++
		}
	}
	b.queue.QueueBroadcast(&broadcast{"a", []byte("a1")})
	packet()
	b.queue.QueueBroadcast(&broadcast{"b", []byte("b1")})
	packet()
	b.queue.QueueBroadcast(&broadcast{"b", []byte("b2")})
	for range 20 {
		packet()
	}
	if got := fmt.Sprint(sent); got != "map[a1:4 b1:1 b2:4]" {
		t.Errorf("sent %s", got)
	}
}

func TestSaltedPackets(t *testing.T) {
	a, b, label := bytes.Repeat([]byte{1}, 16), bytes.Repeat([]byte{2}, 32), []byte("label")
	sender, _ := openKeyring("", [][]byte{a})
	rotating, _ := openKeyring("", [][]byte{b, a})
	rotated, _ := openKeyring("", [][]byte{b})
	sealed := sender.sealSalted([]byte("hello"), label)
	if got := rotating.open(sealed, label); string(got) != "hello" {
		t.Fatalf("opened %q", got)
	}
	if rotated.open(sealed, label) != nil || sender.open(sealed, nil) != nil {
		t.Error("opened with another key or label")
	}
	if bytes.HasPrefix(sender.sealSalted([]byte("hello"), label), sealed[:1+saltSize]) {
		t.Error("the salt repeats")
	}
	for i := range sealed {
		flipped := bytes.Clone(sealed)
		flipped[i] ^= 0x81
		if sender.open(flipped, label) != nil || sender.open(sealed[:i], label) != nil {
			t.Errorf("opened with damage at byte %d", i)
		}
	}
}

func TestBurstIsSentThreeTimes(t *testing.T) {
	inBubble(t, func(t *testing.T, s *sim) {
		var got [3]atomic.Int32
		for i := range 2 {
			s.start(fmt.Sprint("n", i), simAddr(i), []string{simAddr(0)}, func(c *Config) {
				c.OnMessage = func(b []byte) { got[b[0]].Add(1) }
			})
		}
		s.within(30*time.Second, "all members", func() string { return complete(s.nodes) })
		s.nodes[0].SetRecipients([]string{"n1"})
		s.nodes[0].Broadcast([]byte{0}, []byte{1}, []byte{2})
		time.Sleep(5 * time.Millisecond) // virtual
		for i := range got {
			if n := got[i].Load(); n < 3 {
				t.Errorf("message %d has arrived %d times", i, n)
			}
		}
	})
}
