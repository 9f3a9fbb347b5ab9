package node

import (
	"container/list"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// idempotencyTTL is how long the result of a call with an idempotency key is cached.
const idempotencyTTL = 10 * time.Minute

// maxCalls is the capacity of the idempotency cache, in results. When it is full, calls with a key are refused: if a
// result were evicted early, a retry would be written again with a later cutoff.
const maxCalls = 1 << 18

// maxKey is the maximum length of an idempotency key in bytes.
const maxKey = 64

// idempotencyCache holds the results of writes by their idempotency keys. It stores only HMACs of keys and requests.
type idempotencyCache struct {
	secret [32]byte
	limit  int

	mu    sync.Mutex
	byKey map[[32]byte]*call
	order *list.List // elements are *call, in the order of expiry
	held  int        // number of results
}

// call is a call with an idempotency key. Its results are valid once done is closed.
type call struct {
	key      [32]byte
	requests [32]byte
	size     int
	expires  time.Duration // on the monotonic clock
	done     chan struct{}
	results  writeProgress
	err      error
	place    *list.Element // in idempotencyCache.order
}

func newIdempotencyCache() *idempotencyCache {
	c := &idempotencyCache{byKey: make(map[[32]byte]*call), order: list.New(), limit: maxCalls}
	rand.Read(c.secret[:])
	return c
}

func (c *idempotencyCache) hash(b []byte) (sum [32]byte) {
	h := hmac.New(sha256.New, c.secret[:])
	h.Write(b)
	h.Sum(sum[:0])
	return sum
}

// do calls fn once per key. Concurrent callers with the same key wait for that result. A call that fails as a whole is
// not cached, so that a retry writes again. now is on the monotonic clock.
func (c *idempotencyCache) do(
	ctx context.Context, now time.Duration, key string, requests []revocation.Request, fn func() (writeProgress, error),
) (writeProgress, error) {
	if len(key) > maxKey {
		return writeProgress{}, &revocation.FieldError{
			Field: "idempotency_key", Kind: "too_large", ValueKind: "string", Limit: "at most 64 bytes",
		}
	}
	b, err := json.Marshal(requests)
	if err != nil {
		return writeProgress{}, fmt.Errorf("encode requests: %w", err)
	}
	id, sum := c.hash([]byte(key)), c.hash(b)
	for {
		mine, held, err := c.claim(id, sum, len(requests), now)
		if err != nil {
			return writeProgress{}, err
		}
		if mine != nil {
			return c.execute(mine, fn)
		}
		select {
		case <-held.done:
		case <-ctx.Done():
			return writeProgress{}, fmt.Errorf("%w: %w", ctx.Err(), admission.ErrPending)
		}
		if held.err == nil {
			return held.results, nil
		}
		// The first call has failed, perhaps because its context was cancelled. This call takes over.
	}
}

// claim registers a call that the caller must execute (mine), or returns the existing call with this key (held).
func (c *idempotencyCache) claim(id, sum [32]byte, size int, now time.Duration) (mine, held *call, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire(now)
	held = c.byKey[id]
	if held != nil {
		if held.requests != sum {
			return nil, nil, ErrIdempotencyConflict
		}
		return nil, held, nil
	}
	if c.held+size > c.limit {
		return nil, nil, fmt.Errorf("%w: at most %d answers for idempotency keys are kept, for ten minutes", ErrBusy, c.limit)
	}
	mine = &call{key: id, requests: sum, size: size, expires: now + idempotencyTTL, done: make(chan struct{})}
	c.byKey[id] = mine
	mine.place = c.order.PushBack(mine)
	c.held += size
	return mine, nil, nil
}

// errInterrupted is the error that waiting callers see if the function of a call has panicked.
var errInterrupted = errors.New("the call was interrupted")

// execute runs fn for a claimed call and publishes the result to the callers that wait for it.
func (c *idempotencyCache) execute(mine *call, fn func() (writeProgress, error)) (writeProgress, error) {
	mine.err = errInterrupted
	defer func() {
		// A request for a confirmation code is not cached: the caller will retry with the code and the same key.
		r := mine.results.results
		if mine.err != nil || len(r) == 1 && errors.Is(r[0].Err, admission.ErrWithdrawal) {
			c.mu.Lock()
			c.forget(mine)
			c.mu.Unlock()
		}
		close(mine.done)
	}()
	mine.results, mine.err = fn()
	return mine.results, mine.err
}

// forgetKey removes the call with a key, so that it can be repeated.
func (c *idempotencyCache) forgetKey(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if held := c.byKey[c.hash([]byte(key))]; key != "" && held != nil {
		c.forget(held)
	}
}

// forget removes a call. mu must be held.
func (c *idempotencyCache) forget(x *call) {
	if c.byKey[x.key] == x {
		delete(c.byKey, x.key)
		c.order.Remove(x.place)
		c.held -= x.size
	}
}

func (c *idempotencyCache) sweep(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.expire(now)
}

func (c *idempotencyCache) expire(now time.Duration) {
	for e := c.order.Front(); e != nil && e.Value.(*call).expires < now; e = c.order.Front() {
		c.forget(e.Value.(*call))
	}
}
