package main

import (
	"math/rand/v2"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// probe is a verified token, in the form that each store takes.
type probe struct {
	ids    login
	iat    uint32
	claims *revocation.Claims
}

func newProbe(l login, issued time.Time) (probe, error) {
	claims, err := revocation.ParseClaims(l.payloadAt(issued))
	return probe{l, uint32(issued.Unix()), claims}, err
}

const (
	// probeCount is so large that the CPU cache cannot hold the parts of a large store that the probes hit.
	probeCount = 1 << 17
	// activeCount is the number of tokens in use, where they repeat.
	activeCount = 10_000
	// cutoffPercent of the probes are of users who have logged out everywhere, and then logged in again.
	cutoffPercent = 30
)

// newProbes returns tokens that a store with count revocations does not revoke, as nearly all that a service sees.
func newProbes(count int) (probes []probe, err error) {
	random := rand.New(rand.NewPCG(1, 1)) // the branch predictor would learn a regular pattern
	probes = make([]probe, probeCount)
	for i := 0; i < len(probes) && err == nil; i++ {
		l := newLogin()
		if random.IntN(100) < cutoffPercent {
			l[userShape] = id(random.IntN(count/len(shapes))*len(shapes) + userShape)
		}
		probes[i], err = newProbe(l, started)
	}
	return probes, err
}

// touch reads the token into the CPU cache, where it is when a service has just parsed it.
func (p *probe) touch() {
	iat, _ := p.claims.IssuedAt()
	iss := p.claims.Issuer()
	sum := byte(iat) + byte(p.iat) + iss[0] + iss[len(iss)-1]
	for i, claim := range shapes {
		value, _ := p.claims.Lookup(claim).AsString()
		sum += value[0] + value[len(value)-1] + p.ids[i][0] + p.ids[i][len(value)-1]
	}
	runtime.KeepAlive(sum) // or the compiler may drop the reads
}
