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

// Only tokens show whether a key is the right one. A valid signature proves it. A wrong one proves nothing, because any
// visitor can send one, so rejections count only against keys that have never verified a token.

// manyRejected is how many tokens such a set of keys may reject until it is reported. A few stale or forged tokens may
// come before the first good one.
const manyRejected = 20

// usage counts the tokens that a set of keys has rejected. All keys of a set share it.
type usage struct {
	rejected atomic.Int64
	tried    atomic.Int64 // those that were meant for one of its keys
	logged   atomic.Bool
}

// proofs holds the ids of the keys and settings that have passed a token. Each is also the name of an empty file in
// [Config.KeyDir], so that it outlives a restart.
type proofs struct {
	dir     string
	ids     sync.Map
	unsaved chan string // for [Verifier.Run], because a check must not wait for the disk
}

const proofSuffix = ".verified"

// proofID returns an id for the values. It is short, so that it tells less about a secret than any token does.
func proofID(values ...any) string {
	return fmt.Sprintf("%.6x%s", sha256.Sum256(fmt.Appendf(nil, "%q", values)), proofSuffix)
}

func (p *proofs) load() {
	files, _ := os.ReadDir(p.dir) // without them, the next good token proves the keys again
	for _, f := range files {
		p.ids.Store(f.Name(), nil)
	}
}

func (p *proofs) has(id string) bool {
	_, ok := p.ids.Load(id)
	return ok
}

func (p *proofs) add(id string) {
	if p.has(id) {
		return
	}
	p.ids.Store(id, nil)
	select {
	case p.unsaved <- id:
	default:
	}
}

func (p *proofs) save(id string) {
	if p.dir != "" && atomicfile.MkdirAll(p.dir) == nil {
		_ = os.WriteFile(filepath.Join(p.dir, id), nil, 0o600) // see load
	}
}

// LearnVerified lets instances with the same configuration share [KeyState.Verified] and [KeyState.Accepted]. It calls
// ask with the ids of the keys and settings that have passed no token here, if there are any. ask returns what
// [Verifier.WhichVerified] says in another instance. Like a token, an id lets its holder test guesses of a secret.
func (v *Verifier) LearnVerified(ask func(ids []string) []string) {
	var ids []string
	for _, i := range v.issuers.Load().list {
		if keys := i.keys.Load(); keys != nil {
			ids = append(ids, i.claimsProof)
			for _, k := range *keys {
				ids = append(ids, k.proof)
			}
		}
	}
	ids = slices.DeleteFunc(slices.Compact(ids), v.proofs.has)

	for asked := range slices.Chunk(ids, maxAsked) {
		for _, id := range ask(asked) {
			if slices.Contains(asked, id) { // it becomes the name of a file
				v.proofs.add(id)
			}
		}
	}
}

const maxAsked = 4000

// WhichVerified returns those of the first 4000 ids that have passed a token; see [Verifier.LearnVerified].
func (v *Verifier) WhichVerified(ids []string) []string {
	ids = slices.Clone(ids[:min(len(ids), maxAsked)])
	return slices.DeleteFunc(ids, func(id string) bool { return !v.proofs.has(id) })
}

// use puts a set of keys in force. Fetched keys are proved by their URL, which stays right when the provider rotates
// them.
func (i *issuer) use(keys []key) {
	used := new(usage)
	for n := range keys {
		k := &keys[n]
		k.macs, k.usage, k.proof = new(macs), used, proofID(i.Name, cmp.Or(i.url(), k.text()))
	}
	i.keys.Store(&keys)
	i.forget()
}

// verified reports whether one of the issuer's keys has verified a token. The others may be kept for a rotation.
func (v *Verifier) verified(i *issuer) bool {
	keys := i.keys.Load()
	return keys != nil && slices.ContainsFunc(*keys, func(k key) bool { return v.proofs.has(k.proof) })
}

// noneVerified reports whether the keys of an issuer are probably wrong. A token with another key id or algorithm says
// nothing about them, unless no issuer's keys have ever verified anything: that is what a wrong URL looks like.
func (v *Verifier) noneVerified(i *issuer, u *usage) bool {
	return u.rejected.Load() >= manyRejected && !v.verified(i) && (u.tried.Load() >= manyRejected ||
		!slices.ContainsFunc(v.issuers.Load().list, v.verified))
}

// reject counts a token that keys, a set of i, has rejected. It logs once if they are probably wrong.
func (v *Verifier) reject(i *issuer, keys []key, p *parsed, err error) {
	u := keys[0].usage
	u.rejected.Add(1)
	if !errors.Is(err, ErrAlgorithm) && slices.ContainsFunc(keys, p.meantFor) {
		u.tried.Add(1)
	}
	if !u.logged.Load() && v.noneVerified(i, u) && !u.logged.Swap(true) {
		v.log.Error("the signing keys have rejected many tokens and verified none: "+health.WrongKeys.Remedy,
			"issuer", i.Name, "keys", i.keyKinds(), "error", err, "condition", health.WrongKeys.Name)
	}
}
