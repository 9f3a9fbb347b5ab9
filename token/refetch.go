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

// errTooSoon is returned if a token's key may be newer than the key set, and no refetch has settled that yet.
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

func (s *unknownKeyTokens) readAfter(read uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.good > read
}

// findSigner returns the key that has signed a token, and rereads the key set if keys, the one in use, has none. If
// patient is set, it waits for the refetch, and also for the rate limit on refetches unless ctx has [nowait.With].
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

	// The issuer may have replaced the key and kept its id. More often the token is forged, so it is refused at once.
	// Its arrival is noted first, so that the refetch settles a patient call for the same token.
	came := i.unknownKeyTokens.add(p)
	if errors.Is(err, errOtherKey) && !patient {
		i.want()
		return k, err
	}

	open := i.renew(ctx, came, patient)
	for patient && !nowait.In(ctx) && errors.Is(open, errTooSoon) && sleep(ctx, i.untilRenewal(), nil) {
		open = i.renew(ctx, came, patient)
	}
	if now := i.keys.Load(); now != keys {
		k, err = p.signer(*now)
	}
	switch {
	case err == nil || open == nil:
		return k, err
	case i.failing():
		return key{}, ErrKeysUnavailable
	}
	return key{}, errTooSoon
}

// renew rereads the key set if the rate limit allows it. The error matches [ErrKeysUnavailable] if no fetch with a
// sequence number above came has succeeded. It is then unknown whether a key belongs to the issuer. For a
// patient caller a file is always reread, which is one stat if it has not changed.
func (i *issuer) renew(ctx context.Context, came uint64, patient bool) error {
	fetched := i.url() != ""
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
