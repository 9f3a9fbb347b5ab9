package revocation

import (
	"cmp"
	"time"
)

// That tokens of some kind are in use only justifies a note, because an issuer also signs guests' carts and mail links,
// and any holder can show a token at a gateway. This file records what else it takes to make a kind a witness.

// sharedTTL is for how many milliseconds a kind counts as shared after a further holder has shown a token of it.
const sharedTTL = int64(24 * time.Hour / time.Millisecond)

// newestStep is by how many milliseconds the newest token of a kind must be newer to be worth a report.
const newestStep = 4000

// kindEvidence is what the tokens of a [tokenKind] have proved. Its exported fields are stored and sent as JSON, and
// are zero if the release did not have them.
type kindEvidence struct {
	// Shared is until when several users are known to have such tokens, in Unix milliseconds.
	Shared int64 `json:",omitempty"`
	// Lead is by how many milliseconds the tokens were dated ahead, at most.
	Lead int64 `json:",omitempty"`
	// Newest is their latest time of issue in Unix milliseconds, if they are dated ahead or name no user.
	Newest  int64     `json:",omitempty"`
	Issuers issuerSet `json:",omitempty"`

	holder uint64 // the hash of the user who showed the latest token; 0 if there was none in this process
	local  bool   // this process has seen all these tokens itself
}

// tooFarAhead reports whether the lead exceeds what a cutoff can make up for.
func (e *kindEvidence) tooFarAhead() bool { return e.Lead > MaxAhead.Milliseconds() }

// addEvidence adds e, which is from one token or from a report, to the evidence of k. The caller holds s.mu.
func (s *TokenStats) addEvidence(k *tokenKind, e kindEvidence, now int64) {
	before, ttl := k.kindEvidence, sharedTTL
	if k.Ahead {
		ttl = fastClockTTL
	}

	// Shared grows in steps, so that s changes less often.
	if e.holder != 0 && k.holder != 0 && e.holder != k.holder && k.Shared < now+ttl-ttl/8 {
		e.Shared = now + ttl
	}
	k.Shared, k.Lead, k.Issuers = max(k.Shared, min(e.Shared, now+ttl)), max(k.Lead, e.Lead), k.Issuers|e.Issuers
	s.changedIf(k.kindEvidence != before)
	if e.Newest/newestStep > k.Newest/newestStep {
		s.version++ // but it is not worth a write to the disk
	}
	hearsay := e.holder == 0 && (e.Newest > k.Newest || k.Shared > before.Shared)
	k.local = (k.local || before == kindEvidence{}) && !hearsay
	k.Newest, k.holder = max(k.Newest, e.Newest), cmp.Or(e.holder, k.holder)
}
