package admission

import (
	"context"
	"errors"
	"hash/maphash"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrRate means that a writer, or all writers of an issuer together, exceed the number of records per second. The
// [*RateError] says which of the two.
var ErrRate = errors.New("more than may be written in a second")

// RateError says how long to wait before the same call can succeed. It matches [ErrRate].
type RateError struct {
	Wait   time.Duration
	Issuer bool // the rate is that of an issuer, not that of the caller
}

func (e *RateError) Error() string { return ErrRate.Error() }
func (e *RateError) Unwrap() error { return ErrRate }

// Rates are the numbers of records per second that remote callers may write. 0: no limit.
type Rates struct {
	Writer int // for one writer in single calls
	Stream int // for one writer in streams
	Issuer int // for all writers of one issuer together
}

// minBurst is the smallest burst of any rate limit, in records, so that the largest batch of requests can pass.
const minBurst = 1000

// limiters holds the rate limits of remote writers and their token buckets.
type limiters struct {
	rates   atomic.Pointer[Rates]
	writers Buckets[writerKey]
	issuers Buckets[uint64] // by a hash of the issuer, so that no name is stored
	seed    maphash.Seed

	// The buckets for rotations of refresh tokens.
	callerRotations, nodeRotations Buckets[string]
}

type writerKey struct {
	name   string
	stream bool
}

// SetRates changes the rate limits. It does not refill the token buckets, so recent writes count against the new
// limits.
func (g *Gate) SetRates(r Rates) { g.limiters.rates.Store(&r) }

// chargeRates charges the requests of a call to the rates of their writer and their issuers. After an error nothing has
// been charged.
func (g *Gate) chargeRates(
	ctx context.Context, by *Caller, requests []revocation.Request, refused map[int]error,
) error {
	rates := g.limiters.rates.Load()
	own := rates.Writer
	if by.Stream {
		own = rates.Stream
	}
	if by.Rate > 0 {
		own = by.Rate
	}
	writer := writerKey{by.Name, by.Stream}
	all := len(requests) - len(refused)
	if err := takeTokens(ctx, g, by, &g.limiters.writers, writer, own, all); err != nil {
		return err
	}

	issuers := map[uint64]int{}
	for i := range requests {
		iss, ok := requests[i].Match.Get("iss")
		// Policy.Together means that all tokens count as one issuer's, so matches have no iss.
		if (ok || g.cfg.Table.Policy().Together) && refused[i] == nil {
			issuers[maphash.Comparable(g.limiters.seed, iss)]++
		}
	}

	// Charge each issuer. If one is over its limit, refund all that this call has been charged.
	paid := make(map[uint64]int, len(issuers))
	for issuer, n := range issuers {
		if err := takeTokens(ctx, g, by, &g.limiters.issuers, issuer, rates.Issuer, n); err != nil {
			g.limiters.writers.GiveBack(writer, all, g.cfg.Now())
			for issuer, n := range paid {
				g.limiters.issuers.GiveBack(issuer, n, g.cfg.Now())
			}
			if limit, ok := errors.AsType[*RateError](err); ok {
				limit.Issuer = true
			}
			return err
		}
		paid[issuer] = n
	}
	return nil
}

// takeTokens takes n tokens from a token bucket. A stream waits until they are available, which gives its sender
// backpressure. Other callers get a [*RateError].
func takeTokens[K comparable](
	ctx context.Context, g *Gate, by *Caller, from *Buckets[K], key K, perSecond, n int,
) error {
	if perSecond == 0 || n == 0 {
		return nil
	}

	for {
		wait, ok := from.Take(key, rate.Limit(perSecond), max(perSecond, minBurst), n, g.cfg.Now())
		if ok {
			return nil
		}
		if !by.Stream {
			return &RateError{Wait: wait}
		}
		timer := time.NewTimer(max(wait, time.Millisecond))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return ctx.Err()
		}
	}
}
