package main

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const pollsName = revokdName + ", long polls of the libraries"

// polls are the followers of libraries in a process of a crowd. See docs/contributing/sync.md.
type polls struct {
	credential atomic.Pointer[credential] // of any of them; nil if there are none
	bySlot     sync.Map                   // by the address of a node: an *expectedSlots
}

// expectedSlots says which ids a change of a slot announces.
type expectedSlots struct {
	arrivals *arrivals
	ids      map[int][]string
}

type syncRequest struct {
	Run      string      `json:"run,omitempty"`
	Position uint64      `json:"position,omitempty"`
	Wait     int         `json:"wait_ms,omitempty"`
	Tokens   []syncToken `json:"tokens,omitempty"`
}

type syncToken struct {
	Payload string `json:"payload"`
}

type syncAnswer struct {
	Run      string
	Position uint64
	Changed  []int
	Pause    int `json:"pause_ms"`
	Answers  []struct{ Slots []int }
}

// open starts the i-th follower, on a connection of its own. The followers are spread evenly over the nodes.
func (p *polls) open(url string, i int, failure *firstError) error {
	c, err := newCredential(url)
	if err != nil {
		return err
	}
	p.credential.Store(&c)

	addr := c.addrs[i%len(c.addrs)]
	var first syncAnswer
	if err := c.post(addr, "/v1/sync", syncRequest{}, &first); err != nil {
		return err
	}
	go func() { failure.set(p.follow(c, addr, first)) }()
	return nil
}

func (p *polls) follow(c credential, addr string, last syncAnswer) error {
	c.lease = fmt.Sprintf("%016x", rand.Uint64())
	seen := map[string]bool{} // two ids can share a slot
	for {
		request := syncRequest{Run: last.Run, Position: last.Position, Wait: 1000}
		last = syncAnswer{}
		if err := c.post(addr, "/v1/sync", request, &last); err != nil {
			return err
		}

		if value, ok := p.bySlot.Load(addr); ok {
			expected := value.(*expectedSlots)
			for _, slot := range last.Changed {
				for _, id := range expected.ids[slot] {
					if !seen[id] {
						seen[id] = true
						expected.arrivals.saw(id)
					}
				}
			}
		}
		time.Sleep(time.Duration(last.Pause) * time.Millisecond) // the node asks for it
	}
}

// expect asks each node for the slots of the ids' tokens, as a library does when it first checks them.
func (p *polls) expect(a *arrivals) error {
	known := p.credential.Load()
	if known == nil {
		return nil
	}
	c, err := newCredential(known.url) // so that no follower loses its connection to this call
	if err != nil {
		return err
	}
	defer c.http.CloseIdleConnections()

	var request syncRequest
	for _, id := range a.ids {
		request.Tokens = append(request.Tokens, syncToken{string(login{id, id, id}.payload())})
	}
	for _, addr := range c.addrs {
		var answer syncAnswer
		if err := c.post(addr, "/v1/sync", request, &answer); err != nil {
			return err
		}
		if len(answer.Answers) != len(a.ids) {
			return fmt.Errorf("a node has answered for %d tokens of %d", len(answer.Answers), len(a.ids))
		}

		ids := map[int][]string{0: a.ids} // slot 0 means everything
		for i, token := range answer.Answers {
			for _, slot := range token.Slots {
				ids[slot] = append(ids[slot], a.ids[i])
			}
		}
		p.bySlot.Store(addr, &expectedSlots{a, ids})
	}
	return nil
}
