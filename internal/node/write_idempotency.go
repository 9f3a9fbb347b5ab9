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

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// idempotencyTTL is how long the result of a call with an idempotency key is cached.
const idempotencyTTL = 10 * time.Minute

// maxCachedResults is the capacity of the idempotency cache. When it is full, calls with a key are refused: if a result
// were evicted early, a retry would be written again with a later cutoff.
const maxCachedResults = 1 << 18

// maxIdempotencyKeyLen is the maximum length of an idempotency key in bytes.
const maxIdempotencyKeyLen = 64

// idempotencyCache holds the results of writes by their idempotency keys. It stores only HMACs of keys and requests.
type idempotencyCache struct {
	hmacKey    [32]byte // the key of the HMACs; random
	maxResults int      // the capacity in results

	mu          sync.Mutex // guards the fields below
	byKey       map[[32]byte]*cachedCall
	byExpiry    *list.List // the calls of byKey, in the order of expiry
	resultCount int        // the sum of the calls' sizes; at most limit
}

// cachedCall is a call of [Node.Write] with an idempotency key. Its progress and err are valid once done is closed.
type cachedCall struct {
	keyHash      [32]byte      // the HMAC of the idempotency key
	requestsHash [32]byte      // the HMAC of the requests, to detect a key that is reused for others
	requestCount int           // the number of requests, and so of results
	expires      time.Duration // when the call leaves the cache, on the monotonic clock
	done         chan struct{} // closed when the call has finished
	progress     writeProgress // the results, and the records that a retry must wait for
	err          error         // the error of the call as a whole
	element      *list.Element // in idempotencyCache.order
}

func newIdempotencyCache() *idempotencyCache {
	c := &idempotencyCache{byKey: make(map[[32]byte]*cachedCall), byExpiry: list.New(), maxResults: maxCachedResults}
	rand.Read(c.hmacKey[:])
	return c
}

// hash returns the HMAC of b, so that the cache need not keep keys or claim values.
func (c *idempotencyCache) hash(b []byte) (sum [32]byte) {
	h := hmac.New(sha256.New, c.hmacKey[:])
	h.Write(b)
	h.Sum(sum[:0])
	return sum
}

// do calls fn once per key. Concurrent callers with the same key wait for that result. A call that fails as a whole is
// not cached, so that a retry writes again. now is on the monotonic clock.
func (c *idempotencyCache) do(
	ctx context.Context, now time.Duration, key string, requests []revocation.Request, fn func() (writeProgress, error),
) (writeProgress, error) {
	if len(key) > maxIdempotencyKeyLen {
		return writeProgress{}, &revocation.FieldError{
			Field: "idempotency_key", Kind: "too_large", ValueKind: "string", Limit: "at most 64 bytes",
		}
	}

	encoded, err := json.Marshal(requests)
	if err != nil {
		return writeProgress{}, fmt.Errorf("encode requests: %w", err)
	}
	keyHash, requestsHash := c.hash([]byte(key)), c.hash(encoded)

	for {
		claimed, existing, err := c.claim(keyHash, requestsHash, len(requests), now)
		if err != nil {
			return writeProgress{}, err
		}
		if claimed != nil {
			return c.execute(claimed, fn)
		}

		select {
		case <-existing.done:
		case <-ctx.Done():
			return writeProgress{}, fmt.Errorf("%w: %w", ctx.Err(), admission.ErrPending)
		}
		if existing.err == nil {
			return existing.progress, nil
		}
		// The first call has failed, perhaps because its context was cancelled. This call takes over.
	}
}

// claim returns the existing call with this key. If there is none, it registers a new call and returns it as claimed,
// and the caller must execute it.
func (c *idempotencyCache) claim(
	keyHash, requestsHash [32]byte, size int, now time.Duration,
) (claimed, existing *cachedCall, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)

	existing = c.byKey[keyHash]
	if existing != nil {
		if existing.requestsHash != requestsHash {
			return nil, nil, ErrIdempotencyConflict
		}
		return nil, existing, nil
	}

	if c.resultCount+size > c.maxResults {
		return nil, nil, fmt.Errorf(
			"%w: at most %d answers for idempotency keys are kept, for ten minutes", ErrBusy, c.maxResults)
	}
	claimed = &cachedCall{
		keyHash: keyHash, requestsHash: requestsHash, requestCount: size,
		expires: now + idempotencyTTL, done: make(chan struct{}),
	}
	c.byKey[keyHash] = claimed
	claimed.element = c.byExpiry.PushBack(claimed)
	c.resultCount += size
	return claimed, nil, nil
}

// errInterrupted is the error that waiting callers see if the function of a call has panicked.
var errInterrupted = errors.New("the call was interrupted")

// execute runs fn for a claimed call and publishes the result to the callers that wait for it.
func (c *idempotencyCache) execute(claimed *cachedCall, fn func() (writeProgress, error)) (writeProgress, error) {
	claimed.err = errInterrupted // stays if fn panics
	defer func() {
		// A withdrawal that was refused for lack of a confirmation code is not cached either, because the caller will
		// retry with the code and the same key.
		r := claimed.progress.results
		if claimed.err != nil || len(r) == 1 && errors.Is(r[0].Err, admission.ErrWithdrawal) {
			c.mu.Lock()
			c.forget(claimed)
			c.mu.Unlock()
		}
		close(claimed.done)
	}()
	claimed.progress, claimed.err = fn()
	return claimed.progress, claimed.err
}

// forgetKey removes the cached call with this idempotency key, so that the next call with the key writes again.
func (c *idempotencyCache) forgetKey(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if existing := c.byKey[c.hash([]byte(key))]; key != "" && existing != nil {
		c.forget(existing)
	}
}

// forget removes a call, unless a later one has taken its key. c.mu must be held.
func (c *idempotencyCache) forget(x *cachedCall) {
	if c.byKey[x.keyHash] == x {
		delete(c.byKey, x.keyHash)
		c.byExpiry.Remove(x.element)
		c.resultCount -= x.requestCount
	}
}

// sweep removes the calls that have expired.
func (c *idempotencyCache) sweep(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sweepLocked(now)
}

// sweepLocked removes the calls that have expired. c.mu must be held.
func (c *idempotencyCache) sweepLocked(now time.Duration) {
	for e := c.byExpiry.Front(); e != nil && e.Value.(*cachedCall).expires < now; e = c.byExpiry.Front() {
		c.forget(e.Value.(*cachedCall))
	}
}
