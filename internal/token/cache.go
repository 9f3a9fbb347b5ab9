package token

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/revokd/revokd/internal/revocation"
)

// cache holds verified tokens, so that a token that comes with every request is verified once. It stores neither tokens
// nor claims, only a [cacheRecord] under a keyed hash of the raw token. A cache belongs to one set of issuers and keys:
// when they change, the verifier starts an empty one.
type cache struct {
	gmac      cipher.AEAD
	tagCipher cipher.Block // encrypts the output of gmac, to make a token's digest
	records   *recordTable

	mu         sync.Mutex               // serialises additions to signerKIDs
	signerKIDs atomic.Pointer[[]string] // the ids of the keys that have signed tokens without a kid; append-only
}

// newCache returns a cache of the given size. It returns nil, which disables caching, if bytes is 0 or in FIPS mode,
// which forbids this use of GCM.
func newCache(bytes int64) *cache {
	if bytes <= 0 {
		return nil
	}
	gmac, err := cipher.NewGCM(randomCipher())
	if err != nil {
		return nil
	}
	m := &cache{gmac: gmac, tagCipher: randomCipher(), records: newRecordTable(bytes)}
	m.signerKIDs.Store(new([]string))
	return m
}

func randomCipher() cipher.Block {
	var key [16]byte
	_, _ = rand.Read(key[:])          // never fails
	block, _ := aes.NewCipher(key[:]) // fails only for other key sizes
	return block
}

// resetCache replaces the cache by an empty one. Call it after the issuers or their keys have changed. A verification
// that is still using the old keys stores its result in the old cache, where it does no harm.
func (v *Verifier) resetCache() { v.cache.Store(newCache(v.cacheBytes)) }

// digest returns the keyed hash under which a token is cached. It uses GMAC (the AES-GCM tag, with the token as
// additional data), which is several times as fast as SHA-256. GMAC with a fixed nonce is linear, so leaked bits would
// help to construct collisions. Encrypting the tag makes it pseudorandom, and so safe to truncate and to use as a table
// index.
func (m *cache) digest(raw string) digest {
	b := digestBuffers.Get().(*digestBuffer)
	m.tagCipher.Encrypt(b.sum[:], m.gmac.Seal(b.sum[:0], b.nonce[:], nil, unsafeBytes(raw)))
	d := digest{binary.LittleEndian.Uint64(b.sum[:]), binary.LittleEndian.Uint32(b.sum[8:])}
	digestBuffers.Put(b)
	return d
}

// digestBuffer holds the arguments of the ciphers, which would otherwise be allocated for each call.
type digestBuffer struct {
	sum   [16]byte
	nonce [12]byte
}

var digestBuffers = sync.Pool{New: func() any { return new(digestBuffer) }}

// unsafeBytes returns the bytes of s without copying them.
func unsafeBytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// kidNumber returns 1 + the index of kid in m.signerKIDs, and adds kid if it is new. It returns 0 if the list is full.
func (m *cache) kidNumber(kid string) uint8 {
	if n := slices.Index(*m.signerKIDs.Load(), kid); n >= 0 {
		return uint8(n + 1)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	kids := *m.signerKIDs.Load()
	if len(kids) == math.MaxUint8 {
		return 0
	}
	m.signerKIDs.Store(new(append(slices.Clip(kids), kid)))
	return uint8(len(kids) + 1)
}

// Entry is the result of looking up a token in the cache, for use by one request. Its [revocation.Summary] holds hashes
// of the token's claims, with which the caller can often rule out a revocation without parsing the token:
//
//	var e token.Entry
//	if v.Find(raw, now, &e) && table.Clears(&e.Summary, ...) {
//		return // active
//	}
//	t, err := v.Verify(ctx, raw, token.Options{Entry: &e})
//	table.Summarize(t.Claims, ..., &e.Summary)
//	e.Keep(t)
//	// check t.Claims
type Entry struct {
	Summary revocation.Summary

	raw      string
	now      int64  // the time passed to Find, in Unix milliseconds
	cache    *cache // where Keep stores the token; nil if it must not be cached
	record   cacheRecord
	cacheHit bool          // Find has found the token in the cache, and within its validity period
	storage  *tokenStorage // storage of the token that Verify has returned
}

// Find looks up raw in the cache, and stores the result in *e. It reports whether the token has been verified with the
// current keys and is still valid at now, in Unix milliseconds.
func (v *Verifier) Find(raw string, now int64, e *Entry) bool {
	v.Locate(raw, e)
	return e.Find(now)
}

// Locate is the first half of [Verifier.Find]: it hashes the token and prefetches its place in the cache. Do other work
// before calling [Entry.Find], to hide the CPU's cache miss.
func (v *Verifier) Locate(raw string, e *Entry) {
	// Load the cache before verification loads the keys. A token that was verified with outdated keys then goes into
	// the outdated cache, never into the new one.
	e.locate(v.cache.Load(), raw)
}

func (e *Entry) locate(in *cache, raw string) {
	*e = Entry{raw: raw, cache: in}
	if e.cache == nil || len(raw) > MaxSize {
		e.cache = nil
		return
	}
	e.record.digest = e.cache.digest(raw)
	e.cache.records.prefetch(e.record.digest)
}

// Find completes the lookup that [Verifier.Locate] has begun. It reports whether the token is cached and valid at now,
// in Unix milliseconds.
func (e *Entry) Find(now int64) bool {
	e.now = now
	if e.cache == nil {
		return false
	}

	d := e.record.digest
	if !e.cache.records.get(d, &e.record) || now < int64(e.record.validFrom)*1000 ||
		now >= int64(e.record.validUntil)*1000 {
		e.record = cacheRecord{digest: d}
		return false
	}
	e.Summary = e.record.summary
	e.cacheHit = true
	return true
}

// prepareRecord prepares the cache record of a token that has just been verified, by setting its validity period and
// key id. signer is the id of the signing key for a token without a kid in its header, and otherwise nil.
func (e *Entry) prepareRecord(p *parsedToken, i *issuer, signer *string) {
	if e.cache == nil {
		return
	}

	// The record stores whole seconds, so round the start of the period up and its end down. During the fractions of a
	// second that this cuts off, the token is simply verified in full.
	r := &e.record
	r.validUntil = cacheExpiry(p.claims, i.Leeway)
	r.validFrom = clampSeconds(math.Floor(p.nbf-max(i.Leeway, MaxEarly).Seconds()) + 1)

	if signer != nil {
		r.kidNumber = e.cache.kidNumber(*signer)
		if r.kidNumber == 0 {
			e.cache = nil
		}
	}
}

// cacheExpiry returns the Unix second at which a token's cache record expires: exp plus leeway, rounded down.
func cacheExpiry(c *revocation.Claims, leeway time.Duration) uint32 {
	if exp, ok := c.ExpiresAt(); ok {
		return clampSeconds(float64((exp + leeway.Milliseconds()) / 1000))
	}
	return math.MaxUint32
}

func clampSeconds(s float64) uint32 { return uint32(min(max(s, 0), math.MaxUint32)) }

// Keep stores the entry in the cache, with e.Summary and t.User. t is the token that [Verifier.Verify] has
// returned for e without an error.
func (e *Entry) Keep(t *Token) {
	if e.cache == nil {
		// The token is not cached, so [Entry.Cached] would lack its user and key id. Callers use Cached only with a
		// valid summary, so clear the summary to make them use t.
		e.Summary = revocation.Summary{}
		return
	}

	was := e.record
	r := &e.record

	// The record has no room for the user's id, so store where its text occurs in the payload. That fails if the id is
	// too long or written with JSON escapes. In that case drop the summary, so that each request parses the token.
	if at := strings.Index(t.Payload, t.User); at >= 0 && len(t.User) <= math.MaxUint8 {
		r.userOffset = uint16(at)
		r.userLen = uint8(len(t.User))
	} else {
		e.Summary = revocation.Summary{}
	}

	r.summary = e.Summary
	if !e.cacheHit || *r != was {
		e.cache.records.put(r, e.now)
	}
}

// Recycle lets a later verification reuse the memory of the token that [Verifier.Verify] has returned. Nothing may
// refer to that token, its claims or their strings any more.
func (e *Entry) Recycle() {
	storagePool.Put(e.storage)
	e.storage = nil
}

// Cached returns the entry's token in a form that is parsed only on demand. Call it only if e.Summary is valid, after a
// successful [Verifier.Find] or after [Entry.Keep].
func (e *Entry) Cached() Cached {
	return Cached{Raw: e.raw, kid: e.signerKID(), userOffset: e.record.userOffset, userLen: e.record.userLen}
}

// signerKID returns the id of the key that has signed a token without a kid in its header. It is nil if none is
// recorded.
func (e *Entry) signerKID() *string {
	if e.record.kidNumber == 0 {
		return nil
	}
	return &(*e.cache.signerKIDs.Load())[e.record.kidNumber-1]
}

// Cached is a verified token that has not been parsed for this request.
type Cached struct {
	Raw string

	kid        *string // the id of the signing key if the header has no kid; may be nil
	userOffset uint16  // where the user's id begins in the decoded payload
	userLen    uint8
}

// User returns the id of the token's user, as in [Token.User]. It decodes only the part of the payload with that id.
func (c *Cached) User() string {
	var buf [2 + math.MaxUint8]byte
	group, skip := int(c.userOffset/3), int(c.userOffset%3) // base64 encodes groups of three bytes
	encoded := c.Raw[strings.IndexByte(c.Raw, '.')+1+4*group:]
	n := skip + int(c.userLen)

	// Decoding cannot fail, because the token has been parsed before.
	_, _ = base64.RawURLEncoding.Decode(buf[:], unsafeBytes(encoded[:base64.RawURLEncoding.EncodedLen(n)]))
	return string(buf[skip:n])
}

// Payload returns a copy of [Token.Payload]. It fails only if the memory of c.Raw has been overwritten.
func (c *Cached) Payload() ([]byte, error) {
	_, rest, _ := strings.Cut(c.Raw, ".")
	body, _, _ := strings.Cut(rest, ".")
	return decodeSegment(nil, body)
}

// Parse returns the token as [Verifier.Verify] does. It fails only if the memory of c.Raw has been overwritten.
func (c *Cached) Parse() (*Token, error) {
	t, err := ReadUnverified(c.Raw)
	if err != nil {
		return nil, err
	}
	if c.kid != nil {
		t.Claims.SetHeaderKID(*c.kid)
	}
	t.User = c.User()
	return t, nil
}
