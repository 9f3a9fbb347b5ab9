package token

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/health"
)

// This file detects misconfigured keys. One valid signature proves that a key is the right one. A wrong signature
// proves nothing, because anybody can send one, so rejections count only against keys that have never verified a token.

// rejectionThreshold is the number of rejected tokens at which a key set that has never verified one is reported. It
// allows for a few stale or forged tokens before the first good one.
const rejectionThreshold = 20

// rejectionCounts counts the tokens that a set of keys has rejected. All keys of a set share it.
type rejectionCounts struct {
	total           atomic.Int64 // all rejected tokens
	withMatchingKey atomic.Int64 // the rejected tokens whose algorithm and key id matched a key of the set
	logged          atomic.Bool  // the set has been logged as probably wrong
}

// proofSet records which parts of the configuration have proved to be right: a key by verifying a token, and an
// issuer's audiences and types by accepting one. Each part is identified by its [proofID]. To survive a restart, each
// id is also saved as the name of an empty file in [Config.KeyDir].
type proofSet struct {
	dir        string
	ids        sync.Map
	unsavedIDs chan string // ids for [Verifier.Run] to save, because a check must not wait for the disk
}

const proofFileSuffix = ".verified"

// proofID returns the id in a [proofSet] of the key or settings that the values describe. The id is their hash, cut to
// 6 bytes because the values may include a secret.
func proofID(values ...any) string {
	return fmt.Sprintf("%.6x%s", sha256.Sum256(fmt.Appendf(nil, "%q", values)), proofFileSuffix)
}

func (p *proofSet) load() {
	files, _ := os.ReadDir(p.dir) // on an error the set starts empty, and valid tokens fill it again
	for _, f := range files {
		p.ids.Store(f.Name(), nil)
	}
}

func (p *proofSet) has(id string) bool {
	_, ok := p.ids.Load(id)
	return ok
}

func (p *proofSet) add(id string) {
	if p.has(id) {
		return
	}
	p.ids.Store(id, nil)
	select {
	case p.unsavedIDs <- id:
	default:
	}
}

func (p *proofSet) save(id string) {
	if p.dir != "" && atomicfile.MkdirAll(p.dir) == nil {
		_ = os.WriteFile(filepath.Join(p.dir, id), nil, 0o600) // on an error, the id is forgotten at a restart
	}
}

// LearnVerified takes over [KeyState.Verified] and [KeyState.Accepted] from another instance with the same
// configuration. It calls ask with the ids of the keys and settings that have not yet accepted a token here. ask must
// return the result of [Verifier.WhichVerified] in the other instance. Keep the ids confidential: an id may be the hash
// of a secret, against which guesses can be tested.
func (v *Verifier) LearnVerified(ask func(ids []string) []string) {
	var ids []string
	issuers := v.issuers.Load()
	if issuers.keyless() {
		ids = append(ids, KeylessProofID)
	}
	for _, i := range issuers.list {
		if keys := i.keys.Load(); keys != nil {
			ids = append(ids, i.claimsProofID)
			for _, k := range *keys {
				ids = append(ids, k.proofID)
			}
		}
	}
	ids = slices.DeleteFunc(slices.Compact(ids), v.proofs.has)

	for asked := range slices.Chunk(ids, maxIDsPerRequest) {
		for _, id := range ask(asked) {
			if slices.Contains(asked, id) { // ignore ids that were not asked for, because an id becomes a file name
				v.proofs.add(id)
			}
		}
	}
}

// maxIDsPerRequest limits the ids in one request to another instance.
const maxIDsPerRequest = 4000

// WhichVerified returns the ids whose keys or settings have accepted a token here. It looks only at the first 4000 ids.
// See [Verifier.LearnVerified].
func (v *Verifier) WhichVerified(ids []string) []string {
	ids = slices.Clone(ids[:min(len(ids), maxIDsPerRequest)])
	return slices.DeleteFunc(ids, func(id string) bool { return !v.proofs.has(id) })
}

// setKeys makes keys the issuer's current set, and empties the token cache. The proof id of a fetched key depends only
// on the issuer and its URL, so the issuer still counts as verified after the provider has rotated its keys.
func (i *issuer) setKeys(keys []key) {
	counts := new(rejectionCounts)
	for n := range keys {
		k := &keys[n]
		k.hmacStates = new(hmacPools)
		k.rejections = counts
		k.proofID = proofID(i.Name, cmp.Or(i.keySourceURL(), k.encode()))
	}
	i.keys.Store(&keys)
	i.resetCache()
}

// hasVerifiedToken reports whether any of the issuer's keys has verified a token. One is enough, because a set often
// has unused keys for a rotation.
func (v *Verifier) hasVerifiedToken(i *issuer) bool {
	keys := i.keys.Load()
	return keys != nil && slices.ContainsFunc(*keys, func(k key) bool { return v.proofs.has(k.proofID) })
}

// keysLookWrong reports whether the keys of an issuer have rejected many tokens and verified none. Normally only tokens
// whose key id and algorithm match a key are counted. But if no issuer has verified any token, all rejected tokens
// count, because a wrong key set URL yields keys with other ids.
func (v *Verifier) keysLookWrong(i *issuer, u *rejectionCounts) bool {
	return u.total.Load() >= rejectionThreshold && !v.hasVerifiedToken(i) &&
		(u.withMatchingKey.Load() >= rejectionThreshold ||
			!slices.ContainsFunc(v.issuers.Load().list, v.hasVerifiedToken))
}

// countRejection counts a token that the keys of i have rejected. It logs once if the keys are probably wrong.
func (v *Verifier) countRejection(i *issuer, keys []key, p *parsedToken, err error) {
	u := keys[0].rejections
	u.total.Add(1)
	if !errors.Is(err, ErrAlgorithm) && slices.ContainsFunc(keys, p.matchesKey) {
		u.withMatchingKey.Add(1)
	}
	if !u.logged.Load() && v.keysLookWrong(i, u) && !u.logged.Swap(true) {
		v.log.Error("the signing keys have rejected many tokens and verified none: "+health.WrongKeys.Remedy,
			"issuer", i.Name, "keys", i.describeKeys(), "error", err, "condition", health.WrongKeys.Name)
	}
}
