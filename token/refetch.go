package token

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/nowait"
)

// errTooSoon is returned if a token's key may be newer than the key set, which has not been fetched again yet.
var errTooSoon = fmt.Errorf("%w: %w", ErrKeysUnavailable, nowait.ErrRefetchPending)

// maxUnknownKeyTokens limits the tokens with an unknown key that an issuer remembers.
const maxUnknownKeyTokens = 1024

// unknownKeyTokens tracks whether the key set was read after a token with an unknown key first arrived. Only such a
// read proves that the issuer lacks the key. It tracks tokens and not key ids, because an attacker could otherwise send
// a future key id early, and get that key's real tokens rejected.
type unknownKeyTokens struct {
	mu          sync.Mutex
	begun, good uint64                       // sequence numbers of the last read, and the last successful one
	came        map[[sha256.Size]byte]uint64 // by token hash: the value of begun at its first arrival
}

func (s *unknownKeyTokens) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun++
}

func (s *unknownKeyTokens) succeed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.good = s.begun
}

// add returns the sequence number of the last read that began before the token first arrived.
func (s *unknownKeyTokens) add(p *parsed) uint64 {
	id := sha256.Sum256(append([]byte(p.signed), p.signature...))
	s.mu.Lock()
	defer s.mu.Unlock()
	if came, ok := s.came[id]; ok {
		return came
	}
	if s.came == nil || len(s.came) >= maxUnknownKeyTokens {
		s.came = map[[sha256.Size]byte]uint64{}
	}
	s.came[id] = s.begun
	return s.begun
}

// readAfter reports whether a read with a higher sequence number than the given one has succeeded.
func (s *unknownKeyTokens) readAfter(read uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.good > read
}

// findSigner returns the key that has signed a token. It tries keys, the current set, and then rereads the set if the
// rate limit allows. If patient is set, it also rereads after a wrong signature under a known key id, and waits for
// the rate limit unless ctx has [nowait.With].
func (i *issuer) findSigner(ctx context.Context, p *parsed, keys *[]key, patient bool) (key, error) {
	if !slices.Contains(i.Algorithms, p.alg) {
		return key{}, ErrAlgorithm
	}
	if keys == nil {
		i.want()
		return key{}, ErrKeysUnavailable
	}

	k, err := p.signer(*keys)
	if err == nil || i.fixed() {
		return k, err
	}

	// If the token names a known key that has not signed it, the issuer may have replaced the key and kept its id. More
	// often the token is forged, so refuse it at once and refetch in the background. Record its arrival first, so that
	// a later call for the same token can rely on that refetch.
	came := i.unknownKeyTokens.add(p)
	if errors.Is(err, errOtherKey) && !patient {
		i.want()
		return k, err
	}

	// Reread the set, and try again if it has changed.
	open := i.renew(ctx, came, patient)
	for patient && !nowait.In(ctx) && errors.Is(open, errTooSoon) && sleep(ctx, i.untilRenewal(), nil) {
		open = i.renew(ctx, came, patient)
	}
	if now := i.keys.Load(); now != keys {
		k, err = p.signer(*now)
	}

	// A rejection is final only if the set is known to be up to date.
	switch {
	case err == nil || open == nil:
		return k, err
	case i.failing():
		return key{}, ErrKeysUnavailable
	}
	return key{}, errTooSoon
}

// renew rereads the key set if the rate limit allows it. For keys from a URL it returns nil only if a fetch with a
// sequence number above came has succeeded, and otherwise an error that matches [ErrKeysUnavailable]. If patient
// is set, files are reread regardless of the rate limit, which costs one stat for each unchanged file.
func (i *issuer) renew(ctx context.Context, came uint64, patient bool) error {
	fetched := i.url() != ""

	// Do not make requests wait for a provider that is down or slow. The background goroutine retries.
	if fetched && (i.failing() || i.abandoned.Load()) {
		i.want()
		return ErrKeysUnavailable
	}

	switch {
	case !fetched:
		ctx = context.WithoutCancel(ctx) // a file is read at once
	case ctx.Err() != nil: // the caller cannot wait, so leave the fetch to the background goroutine
		if i.unknownKeyTokens.readAfter(came) {
			return nil
		}
		i.want()
		return ErrKeysUnavailable
	}

	select {
	case i.reading <- struct{}{}:
		defer func() { <-i.reading }()
	case <-ctx.Done():
		return ErrKeysUnavailable
	}

	if (patient && !fetched || i.renewal.Allow()) && i.read(ctx) != nil && fetched {
		i.want()
		return ErrKeysUnavailable
	}
	if fetched && !i.unknownKeyTokens.readAfter(came) {
		return errTooSoon
	}
	return nil
}

// untilRenewal returns the time after which the rate limit allows a refetch.
func (i *issuer) untilRenewal() time.Duration {
	return time.Duration((1-i.renewal.Tokens())/float64(i.renewal.Limit())*float64(time.Second)) + time.Millisecond
}
