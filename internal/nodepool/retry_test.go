package nodepool

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/backoff"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const ms, sec = time.Millisecond, time.Second

// reply is how a node treats a call. With ErrSilent it never answers.
type reply struct {
	after time.Duration
	err   error
	alive bool // it reports progress meanwhile
}

var silent = reply{err: ErrSilent}

// scene is a Call in virtual time.
type scene struct {
	addrs    string // separated by spaces
	kind     Retries
	deadline time.Duration // a minute, unless it is set
	balanced bool
	heldAt   string  // the node that says that writes wait for a lease
	replies  []reply // to the calls in turn. The last one is repeated.
}

// play returns the outcome, and the calls as "ADDRESS@TIME", with a "+" for a new connection, and then when it ended.
func (s scene) play(t *testing.T) (o Outcome[int], calls string) {
	synctest.Test(t, func(t *testing.T) {
		p := inOrder(t, strings.Fields(s.addrs)...)
		p.owner.Balanced = func() bool { return s.balanced }
		p.owner.Held = func(addr string) bool { return addr == s.heldAt }
		p.owner.BeforeWrite = func(context.Context, Node) {}
		if s.deadline == 0 {
			s.deadline = time.Minute
		}
		ctx, cancel := context.WithTimeout(t.Context(), s.deadline)
		defer cancel()

		var mu sync.Mutex
		var list []string
		now := func() time.Duration { return p.cfg.Clock.Mono().Round(ms) }
		o = Call(ctx, p, s.kind, func(ctx context.Context, n Node, alive func()) (int, error) {
			mu.Lock()
			r, call := s.replies[min(len(list), len(s.replies)-1)], fmt.Sprint(n.Addr, "@", now())
			if strings.Contains(fmt.Sprint(ctx), "reconnectKey") { // the key of transport.WithReconnect
				call += "+"
			}
			list = append(list, call)
			mu.Unlock()
			return 0, r.give(ctx, alive)
		})
		calls = strings.Join(append(list, now().String()), " ")
	})
	return o, calls
}

func (r reply) give(ctx context.Context, alive func()) error {
	var answer, progress <-chan time.Time
	if !errors.Is(r.err, ErrSilent) {
		answer = time.After(r.after)
	}
	if r.alive {
		progress = time.Tick(300 * ms)
	}
	for {
		select {
		case <-answer:
			return r.err
		case <-progress:
			alive()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s scene) wantCalls(t *testing.T, name, want string) {
	t.Helper()
	if _, got := s.play(t); got != want {
		t.Errorf("%s: Call makes the calls %q, want %q", name, got, want)
	}
}

// A write that waits for a lease is not hedged, because another node would choose a later cutoff. But a node that says
// so for longer than a lease lasts may be stuck, and must not keep the logout from the others.
func TestHeldWriteIsHedgedLate(t *testing.T) {
	replies := []reply{silent, {}}
	for name, tt := range map[string]struct {
		scene
		want string
	}{
		"a write that stays held": {scene{addrs: "a b", kind: Write, heldAt: "a", replies: replies}, "a@0s b@3s 3s"},
		"a write that returns": {
			scene{addrs: "a b", kind: Write, heldAt: "a", replies: []reply{{after: 2600 * ms}}}, "a@0s 2.6s",
		},
		"another node holds writes": {scene{addrs: "a b", kind: Write, heldAt: "b", replies: replies}, "a@0s b@1s 1s"},
		"a read":                    {scene{addrs: "a b", kind: Read, heldAt: "a", replies: replies}, "a@0s b@1s 1s"},
	} {
		tt.wantCalls(t, name, tt.want)
	}
}

// A silent call is hedged often enough to reach a working node in time, and no more often.
func TestHedgeSchedule(t *testing.T) {
	all := []reply{silent}
	within := Retries{HedgeDelay: sec, HedgeWithin: 2 * sec}
	for name, tt := range map[string]struct {
		scene
		want string
	}{
		"three nodes":      {scene{addrs: "a b c", kind: Write, replies: all}, "a@0s b@1s c@2s 1m0s"},
		"a short deadline": {scene{addrs: "a b c", kind: Read, deadline: sec, replies: all}, "a@0s b@250ms c@500ms 1s"},
		"HedgeWithin":      {scene{addrs: "a b c", kind: within, replies: all}, "a@0s b@500ms c@1s 1m0s"},

		"one address": {scene{addrs: "a", kind: Read, replies: all}, "a@0s a@1s+ a@2s+ 1m0s"},
		"one address and a deadline": {
			scene{addrs: "a", kind: Read, deadline: 2 * sec, replies: all}, "a@0s a@500ms+ a@1s+ 2s",
		},
		"one address and a short deadline": {
			scene{addrs: "a", kind: Read, deadline: 400 * ms, replies: all}, "a@0s a@250ms+ 400ms",
		},
		"a balancer": {
			scene{addrs: "a", kind: Read, balanced: true, replies: all},
			"a@0s a@1s+ a@2s+ a@3s+ a@4s+ a@5s+ a@6s+ a@7s+ a@8s+ 1m0s",
		},
		"a stream at one address": {scene{addrs: "a", kind: Stream, replies: all}, "a@0s 1m0s"},
		"a stream that makes progress": {
			scene{addrs: "a b", kind: Stream, replies: []reply{{after: 10 * sec, alive: true}}}, "a@0s 10s",
		},
	} {
		tt.wantCalls(t, name, tt.want)
	}
}

// receipt returns the error of a write that has these numbers of confirmations and of missing ones.
func receipt(t *testing.T, confirmed, unconfirmed int) error {
	detail, err := connect.NewErrorDetail(&revokdv1.Receipt{
		Confirmed: make([]string, confirmed), Unconfirmed: make([]string, unconfirmed),
	})
	if err != nil {
		t.Fatalf("connect.NewErrorDetail: %v", err)
	}
	refusal := connect.NewError(connect.CodeDeadlineExceeded, errors.New("too few"))
	refusal.AddDetail(detail)
	return refusal
}

// The kind of a failure decides how many attempts follow it. A node gets no call while its last one is running.
func TestAttemptsAfterFailure(t *testing.T) {
	disk, down := reply{err: unavailableError("disk")}, reply{err: unavailableError("")}
	denied := reply{err: connect.NewError(connect.CodePermissionDenied, errors.New("refused"))}
	few := reply{after: 400 * ms, err: receipt(t, 1, 2)}
	for name, tt := range map[string]struct {
		scene
		want string
	}{
		"a read":          {scene{addrs: "a b", kind: Read, replies: []reply{down}}, "a@0s b@0s 0s"},
		"a refused read":  {scene{addrs: "a b", kind: Read, replies: []reply{denied}}, "a@0s b@0s 0s"},
		"a refused write": {scene{addrs: "a b", kind: Write, replies: []reply{denied}}, "a@0s 0s"},
		"a failed disk":   {scene{addrs: "a", kind: Write, replies: []reply{disk}}, strings.Repeat("a@0s ", 5) + "0s"},
		"one node is gone": {
			scene{addrs: "a b", kind: Write, replies: []reply{silent, down}}, "a@0s b@1s b@1s b@1s b@1s 1m0s",
		},
		"a balancer and a failed disk": {
			scene{addrs: "a", kind: Write, balanced: true, replies: []reply{disk}}, strings.Repeat("a@0s ", 20) + "0s",
		},
		"a balancer and another failure": {
			scene{addrs: "a", kind: Write, balanced: true, replies: []reply{down}}, strings.Repeat("a@0s ", 5) + "0s",
		},
		"hedges use up no attempts": {
			scene{addrs: "a", kind: Write, replies: []reply{{after: 1500 * ms, err: down.err}, down}},
			"a@0s a@1s+ a@1s+ a@1.5s a@1.5s a@1.5s 1.5s",
		},

		"half have confirmed": {
			scene{addrs: "a b", kind: Write, replies: []reply{{err: receipt(t, 1, 1)}, {}}}, "a@0s b@0s 0s",
		},
		"few have, and the next node is silent": {
			scene{addrs: "a b", kind: Write, replies: []reply{few, silent}}, "a@0s b@400ms 1.8s",
		},
		"few have, and the first node is silent": {
			scene{addrs: "a b", kind: Write, replies: []reply{silent, few}}, "a@0s b@1s 2.8s",
		},
	} {
		tt.wantCalls(t, name, tt.want)
	}
}

// Each node gets its first attempt at once. The pauses between later ones double, up to a limit.
func TestPausesGrow(t *testing.T) {
	p := inOrder(t, "a", "b")
	p.cfg.Backoff = backoff.Exponential{Min: 100 * ms, Max: time.Hour}
	state := p.newRetryState(t.Context(), Write)
	for attempts, most := range []time.Duration{0, 0, 100 * ms, 200 * ms, 400 * ms, 800 * ms, 800 * ms} {
		state.attempts = attempts
		if got := state.pause(); got < most/2 || got > most {
			t.Errorf("after %d attempts: pause() = %s, want %s to %s", attempts, got, most/2, most)
		}
	}
}

// Later covers the time in which a node that was called later may have carried out the write too.
func TestLaterCoversTheOtherCutoff(t *testing.T) {
	down := reply{after: 700 * ms, err: unavailableError("")}
	for name, tt := range map[string]struct {
		replies []reply
		want    time.Duration
	}{
		"the only call wins":        {[]reply{{after: 900 * ms}}, 0},
		"the last call wins":        {[]reply{silent, {}}, 0},
		"the first call wins":       {[]reply{{after: 2500 * ms}, silent}, 4 * sec},
		"a call in the middle wins": {[]reply{down, {after: 1500 * ms}, silent}, 3 * sec},
	} {
		o, _ := scene{addrs: "a b c", kind: Write, replies: tt.replies}.play(t)
		if o.Err != nil || o.Later != tt.want {
			t.Errorf("%s: Call = %v with Later %s, want success with %s", name, o.Err, o.Later, tt.want)
		}
	}
}

// A caller must be able to tell a refusal, which no retry ends, from an outage and from nodes that may only be busy.
func TestErrorTellsRefusalFromOutage(t *testing.T) {
	type class struct{ unavailable, refused, timeout bool }
	down := reply{err: unavailableError("")}
	denied := reply{err: connect.NewError(connect.CodePermissionDenied, errors.New("refused"))}
	internal := reply{err: connect.NewError(connect.CodeInternal, errors.New("stream error"))}
	invalid := reply{err: connect.NewError(connect.CodeInternal, invalidUTF8{})}
	for name, tt := range map[string]struct {
		kind    Retries
		replies []reply
		want    class
		text    string
	}{
		"all are down":               {Read, []reply{down}, class{unavailable: true}, "b: unavailable"},
		"all refuse":                 {Read, []reply{denied}, class{unavailable: true, refused: true}, "b: permission"},
		"one refuses, one is down":   {Read, []reply{denied, down}, class{unavailable: true}, "a: permission"},
		"a write is refused":         {Write, []reply{denied}, class{refused: true}, "a: permission"},
		"a node dies during a write": {Write, []reply{internal}, class{unavailable: true}, "a: internal"},
		"a write is not UTF-8":       {Write, []reply{invalid}, class{refused: true}, "a: invalid_argument"},
		"one refuses, one is silent": {
			Read, []reply{denied, silent}, class{unavailable: true, timeout: true}, "b: no answer",
		},
	} {
		o, _ := scene{addrs: "a b", kind: tt.kind, replies: tt.replies}.play(t)
		got := class{errors.Is(o.Err, ErrUnavailable), errors.Is(o.Err, ErrRefused), IsTimeout(o.Err)}
		if got != tt.want || !strings.Contains(fmt.Sprint(o.Err), tt.text) {
			t.Errorf("%s: Call = %q, which is %+v, want %+v with %q", name, o.Err, got, tt.want, tt.text)
		}
	}
}

type invalidUTF8 struct{}

func (invalidUTF8) Error() string     { return "invalid UTF-8" }
func (invalidUTF8) InvalidUTF8() bool { return true }

// named returns a pool with one name, whose addresses are those in *ips, and counts the lookups.
func named(t *testing.T, ips *[]string) (_ *Pool, lookups *int) {
	p, lookups := newPool(t), new(int)
	p.cfg.Addrs, p.owner.Sorted = []string{"dns+nodes:1"}, slices.Clone
	p.cfg.LookupHost = func(context.Context, string) ([]string, error) {
		*lookups++
		if *ips == nil {
			return nil, &net.DNSError{Err: "no such host"}
		}
		return *ips, nil
	}
	return p, lookups
}

// A failure of DNS does not take the nodes away, and a call does not wait for DNS while an address is known.
func TestNameKeepsItsLastAddresses(t *testing.T) {
	ips := []string{"b", "a", "b"}
	p, lookups := named(t, &ips)
	want := func(call string, got []string, addrs string, n int) {
		t.Helper()
		if strings.Join(got, " ") != addrs || *lookups != n {
			t.Errorf("%s = %q after %d lookups, want %q after %d", call, got, *lookups, addrs, n)
		}
	}
	want("the first Addrs", p.Addrs(t.Context()), "a:1 b:1", 1)
	want("the second", p.Addrs(t.Context()), "a:1 b:1", 1)
	ips = nil
	want("Resolve with an error", p.Resolve(t.Context()), "a:1 b:1", 2)
	ips = []string{}
	want("Resolve with an empty answer", p.Resolve(t.Context()), "a:1 b:1", 3)
	ips = []string{"c"}
	want("Resolve with a new answer", p.Resolve(t.Context()), "c:1", 4)
}

// A write follows nodes that have moved. A name that never resolves is an outage, not a refusal.
func TestWriteResolvesBetweenRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ips := []string{"old"}
		call := func(_ context.Context, n Node, _ func()) (int, error) {
			if n.Addr == "new:1" {
				return 0, nil
			}
			ips = []string{"new"}
			return 0, unavailableError("")
		}
		p, _ := named(t, &ips)
		if o := Call(t.Context(), p, Retries{HedgeDelay: sec}, call); o.Err != nil {
			t.Errorf("after the node has moved: Call = %v, want success", o.Err)
		}

		ips = nil
		p, lookups := named(t, &ips)
		err := Call(t.Context(), p, Retries{HedgeDelay: sec}, call).Err
		if !errors.Is(err, errNoAddress) || errors.Is(err, ErrRefused) || *lookups != 1+maxAttempts {
			t.Errorf("without an address: Call = %v after %d lookups, want errNoAddress, and no refusal, after %d",
				err, *lookups, 1+maxAttempts)
		}
	})
}
