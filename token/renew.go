package token

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"
)

// errTooSoon is for a token whose key may be newer than the set, while the set may not be fetched again yet.
var errTooSoon = fmt.Errorf("%w: the set lacks the key of the token, and is fetched again soon", ErrKeysUnavailable)

// maxSuspects limits the tokens with an unknown key that an issuer remembers.
const maxSuspects = 1024

// suspects tells whether the key set was read after a token with an unknown key first came. Only such a read proves
// that the issuer lacks the key. It remembers tokens and not key ids, because anybody can guess the next id.
type suspects struct {
	mu          sync.Mutex
	begun, good uint64                       // the number of the last read, and of the last one that succeeded
	came        map[[sha256.Size]byte]uint64 // begun, when the token first came
}

func (s *suspects) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.begun++
}

func (s *suspects) succeed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.good = s.begun
}

// add returns the number of the last read that began before the token first came.
func (s *suspects) add(p *parsed) uint64 {
	id := sha256.Sum256([]byte(p.signed))
	s.mu.Lock()
	defer s.mu.Unlock()
	if came, ok := s.came[id]; ok {
		return came
	}
	if s.came == nil || len(s.came) >= maxSuspects {
		s.came = map[[sha256.Size]byte]uint64{}
	}
	s.came[id] = s.begun
	return s.begun
}

func (s *suspects) readAfter(read uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.good > read
}

// findSigner reads the key set again if it has no key for a token. If patient is set, it also waits for its turn.
func (i *issuer) findSigner(ctx context.Context, p *parsed, patient bool) (key, error) {
	keys := i.keys.Load()
	if keys == nil {
		i.want()
		return key{}, ErrKeysUnavailable
	}
	k, err := p.signer(*keys)
	if err == nil || errors.Is(err, errOtherKey) || i.KeysJSON != nil {
		return k, err
	}
	came := i.suspects.add(p)
	open := i.renew(ctx, came)
	for patient && errors.Is(open, errTooSoon) && sleep(ctx, i.untilRenewal(), nil) {
		open = i.renew(ctx, came)
	}
	if now := i.keys.Load(); now != keys {
		k, err = p.signer(*now)
	}
	if err != nil && open != nil {
		return key{}, open
	}
	return k, err
}

// renew reads the key set again if the limit allows it. The error matches [ErrKeysUnavailable] if no fetch after the
// one with the number came has succeeded. It is then unknown whether a key belongs to the issuer.
func (i *issuer) renew(ctx context.Context, came uint64) error {
	fetched := i.url() != ""
	if fetched && i.failing() {
		i.want()
		return ErrKeysUnavailable
	}
	switch {
	case !fetched:
		ctx = context.WithoutCancel(ctx) // a file is read at once
	case ctx.Err() != nil: // the caller cannot wait, and a fetch for it would fail, so the background fetches
		if i.suspects.readAfter(came) {
			return nil
		}
		if i.renewal.Allow() {
			i.want()
		}
		return ErrKeysUnavailable
	}
	select {
	case i.reading <- struct{}{}:
		defer func() { <-i.reading }()
	case <-ctx.Done():
		return ErrKeysUnavailable
	}
	if i.renewal.Allow() && i.read(ctx) != nil && fetched {
		i.want()
		return ErrKeysUnavailable
	}
	if fetched && !i.suspects.readAfter(came) {
		return errTooSoon
	}
	return nil
}

// untilRenewal returns the time after which a token with an unknown key may cause a fetch again.
func (i *issuer) untilRenewal() time.Duration {
	return time.Duration((1-i.renewal.Tokens())*float64(unknownEvery)) + time.Millisecond
}
