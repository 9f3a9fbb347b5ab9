package token

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// These errors also match [ErrKeysUnavailable].
var (
	// ErrRefetchPending says that the provider is healthy, and the call has merely not waited for the next fetch.
	// Anybody can cause it by sending a token with a made-up key id.
	ErrRefetchPending = fmt.Errorf("%w: the set lacks the key of the token, and is fetched again soon",
		ErrKeysUnavailable)
	// ErrNoKeysYet says that the issuer has no keys at all, so that none of its tokens can be verified.
	ErrNoKeysYet = fmt.Errorf("%w: none has been fetched yet", ErrKeysUnavailable)
)

// maxUnknownKeyTokens limits the tokens with an unknown key that an issuer remembers.
const maxUnknownKeyTokens = 1024

// unknownKeyTokens remembers when each token that no known key verifies first arrived. The issuer may just have added
// the token's key, so the token counts as invalid only after a later read of the key set. Arrivals are tracked per
// token and not per key id. Otherwise an attacker could send a future key id early, and get the real tokens of that key
// rejected.
type unknownKeyTokens struct {
	mu                     sync.Mutex
	lastRead, lastGoodRead uint64                       // sequence numbers of the last read and last successful read
	arrivals               map[[sha256.Size]byte]uint64 // by token hash: the value of lastRead at its first arrival
}

func (s *unknownKeyTokens) readStarted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRead++
}

func (s *unknownKeyTokens) readSucceeded() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastGoodRead = s.lastRead
}

// add records the arrival of a token, unless it is known already. It returns the sequence number of the last read of
// the key set that began before the token's first arrival.
func (s *unknownKeyTokens) add(p *parsedToken) uint64 {
	id := sha256.Sum256(append([]byte(p.signingInput), p.signature...))
	s.mu.Lock()
	defer s.mu.Unlock()
	if arrival, ok := s.arrivals[id]; ok {
		return arrival
	}
	if s.arrivals == nil || len(s.arrivals) >= maxUnknownKeyTokens {
		s.arrivals = map[[sha256.Size]byte]uint64{}
	}
	s.arrivals[id] = s.lastRead
	return s.lastRead
}

// hasGoodReadAfter reports whether a read with a higher sequence number than the given one has succeeded.
func (s *unknownKeyTokens) hasGoodReadAfter(read uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastGoodRead > read
}

// findSigningKeyWithRefetch returns the key that has signed a token. It first tries keys, the current set. If that
// fails, it rereads the set, rate limit permitting, and tries again. Without o.Recheck, a wrong signature under a known
// key id fails at once.
func (i *issuer) findSigningKeyWithRefetch(ctx context.Context, p *parsedToken, keys *[]key, o Options) (key, error) {
	if !slices.Contains(i.Algorithms, p.alg) {
		return key{}, ErrAlgorithm
	}
	if keys == nil {
		i.requestRefetch()
		return key{}, ErrNoKeysYet
	}

	k, err := p.findSigningKey(*keys)
	if err == nil || i.hasFixedKeys() {
		return k, err
	}

	// If the token names a known key that has not signed it, the issuer may have replaced the key and kept its id. More
	// often the token is forged, so refuse it at once and refetch in the background. Record its arrival first, so that
	// a later call for the same token can rely on that refetch.
	arrival := i.unknownKeyTokens.add(p)
	if errors.Is(err, errNamedKeyMismatch) && !o.Recheck {
		i.requestRefetch()
		return k, err
	}

	// Reread the set, and try again if it has changed.
	refetchErr := i.refetch(ctx, arrival, o)
	for o.awaitRateLimit && errors.Is(refetchErr, ErrRefetchPending) && sleep(ctx, i.refetchDelay(), nil) {
		refetchErr = i.refetch(ctx, arrival, o)
	}
	if current := i.keys.Load(); current != keys {
		k, err = p.findSigningKey(*current)
	}

	// A rejection is final only if the set is known to be up to date.
	switch {
	case err == nil || refetchErr == nil:
		return k, err
	case i.lastReadFailed():
		return key{}, ErrKeysUnavailable
	}
	return key{}, ErrRefetchPending
}

// refetch rereads the key set if the rate limit allows it. arrival is the result of [unknownKeyTokens.add] for the
// token in question. For keys from a URL, refetch returns nil only if a fetch that began after the token's arrival has
// succeeded; its errors match [ErrKeysUnavailable]. With o.Recheck, key files are reread regardless of the rate limit,
// which costs one stat for each unchanged file.
func (i *issuer) refetch(ctx context.Context, arrival uint64, o Options) error {
	fromURL := i.keySourceURL() != ""

	// Do not make requests wait for a provider that is down or slow. The background goroutine retries.
	if fromURL && (i.lastReadFailed() || i.lastReadCanceled.Load()) {
		i.requestRefetch()
		return ErrKeysUnavailable
	}

	switch {
	case !fromURL:
		ctx = context.WithoutCancel(ctx) // reading a file is quick, so do it even if ctx is done
	case o.NoFetch || ctx.Err() != nil: // the caller cannot wait, so leave the fetch to the background goroutine
		if i.unknownKeyTokens.hasGoodReadAfter(arrival) {
			return nil
		}
		i.requestRefetch()
		return ErrKeysUnavailable
	}

	select {
	case i.readSem <- struct{}{}:
		defer func() { <-i.readSem }()
	case <-ctx.Done():
		return ErrKeysUnavailable
	}

	if (o.Recheck && !fromURL || i.refetchLimiter.Allow()) && i.readKeys(ctx) != nil && fromURL {
		i.requestRefetch()
		return ErrKeysUnavailable
	}
	if fromURL && !i.unknownKeyTokens.hasGoodReadAfter(arrival) {
		return ErrRefetchPending
	}
	return nil
}

// refetchDelay returns the time after which the rate limit allows a refetch.
func (i *issuer) refetchDelay() time.Duration {
	return time.Duration((1-i.refetchLimiter.Tokens())/float64(i.refetchLimiter.Limit())*float64(time.Second)) +
		time.Millisecond
}
