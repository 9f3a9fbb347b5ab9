package token

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/revokd/revokd/internal/revocation"
)

// The errors of this package. Each is a reason to refuse a token.
var (
	ErrMalformed     = errors.New("not a JWT in compact serialisation")
	ErrTooLarge      = errors.New("token is larger than 64 KiB")
	ErrUnsigned      = errors.New("token is not signed")
	ErrAlgorithm     = errors.New("the issuer does not use this algorithm")
	ErrUnknownIssuer = errors.New("the issuer is not configured")
	// ErrNoIssuer also matches ErrUnknownIssuer.
	ErrNoIssuer        = fmt.Errorf("the token has no iss: %w for such tokens", ErrUnknownIssuer)
	ErrUnknownKey      = errors.New("the issuer has no such key")
	ErrSignature       = errors.New("the signature is wrong")
	ErrNotYetValid     = errors.New("token is not valid yet")
	ErrExpired         = errors.New("token has expired")
	ErrDuplicateClaim  = errors.New("a name occurs twice in the header or the payload")
	ErrType            = errors.New("the issuer's tokens have another type")
	ErrAudience        = errors.New("token is for another audience")
	ErrKind            = errors.New("the token is not an access token: it reports an event, such as a logout, or proves something else")
	ErrKeysUnavailable = errors.New("the keys of the issuer are not available")
)

// MaxSize is the largest size of a token in bytes.
const MaxSize = 64 << 10

// Token is a token whose signature has been verified.
type Token struct {
	Claims  *revocation.Claims // the payload's claims, plus the key id as header.kid and the hash as token.sha256
	Issuer  string
	User    string // the user, from the claim that the issuer's settings name; may be empty
	Payload string // the signed JSON object

	// KeyErr says why no key has verified a token that was accepted for [Options.CallerVerified]. Otherwise it is nil.
	KeyErr error
}

// ParseUnverified reads the claims of a token like Verify, including header.kid and token.sha256, and refuses malformed
// tokens. It does not verify the signature. Use it only if another library has verified the signature of exactly this
// raw token.
func ParseUnverified(raw string) (*revocation.Claims, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	return p.claims, nil
}

// ReadUnverified is [ParseUnverified] for a caller that also needs the payload. It leaves User empty.
func ReadUnverified(raw string) (*Token, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	return p.token(""), nil
}

// Options are the options of [Verifier.Verify].
type Options struct {
	Now int64 // the current time in Unix milliseconds

	// Entry, if not nil, is the lookup of the token that the caller has made with [Verifier.Find], whose time replaces
	// Now. Verify then leaves caching the result to [Entry.Keep].
	Entry *Entry

	// CallerVerified says that the caller has verified the signature. The keys are still tried, but they do not decide:
	// see [Token.KeyErr].
	CallerVerified bool

	// NoFetch leaves the fetch of a key set that may lack the token's key to the background.
	NoFetch bool

	// Recheck is for the second try after [ErrSignature]. The issuer may have replaced a key and kept its id, so the
	// rejection is final only if the key set has been read since the first try. It does not count against the keys.
	Recheck bool

	awaitRateLimit bool // with Recheck: wait until the rate limit allows a fetch
}

// Verify verifies a token. If the error is [ErrExpired], Verify also returns the token, because its signature is valid.
// ctx limits the wait for a key set, which is read again if the token has an unknown key id.
func (v *Verifier) Verify(ctx context.Context, raw string, o Options) (*Token, error) {
	e := o.Entry
	if e == nil {
		e = new(Entry)
		v.Find(raw, o.Now, e)
	} else if e.raw != raw { // a hit for another token must not pass for this one's signature
		return nil, errors.New("the entry is that of another token")
	}

	headerSlot := v.headers.slot(raw)
	e.storage = storagePool.Get().(*tokenStorage)
	p := &parsedToken{header: headerSlot.Load(), storage: e.storage}
	if err := p.read(raw); err != nil {
		return nil, err
	}
	issuers := v.issuers.Load()
	iss, err := issuers.forToken(p.claims)
	if err != nil {
		iss = issuers.withoutKeys(p.claims)
		if iss == nil || !o.CallerVerified {
			return nil, err
		}
		return iss.acceptWithoutKey(e, p, err)
	}

	// Verify the signature, unless the cache says that this was done before.
	signerKID := e.signerKID()
	if !e.cacheHit {
		k, err := v.verifySignature(ctx, iss, p, o)
		if err != nil && o.CallerVerified {
			return iss.acceptWithoutKey(e, p, err)
		}
		if err != nil {
			return nil, err
		}

		// A token without a kid gets the id of the key that verified it, even if that id is empty. If header.kid were
		// missing, the token could belong to any revoked key, and its check might answer Unknown.
		if p.kid == "" && !iss.UnknownKeyID {
			signerKID = new(k.kid)
		}
		iss.warnSeveralHosts(p.claims.Issuer())

		// Cache the header only now, so that forged tokens cannot evict the headers of real ones.
		if headerSlot.Load() != p.header {
			headerSlot.Store(p.header)
		}
	}
	if signerKID != nil {
		p.claims.SetHeaderKID(*signerKID)
	}

	t := p.token(UserOf(p.claims, iss.userClaim))
	if e.cacheHit {
		return t, nil
	}
	switch err := iss.checkClaims(p, e.now); {
	case err == nil:
		v.proofs.add(iss.claimsProofID)
		e.prepareRecord(p, iss, signerKID)
		if o.Entry == nil {
			e.Keep(t)
		}
		return t, nil
	case errors.Is(err, ErrExpired):
		return t, err
	default:
		return nil, err
	}
}

// acceptWithoutKey ends the verification of a token that only the caller has verified.
func (i *issuer) acceptWithoutKey(e *Entry, p *parsedToken, keyErr error) (*Token, error) {
	e.cache = nil // the caller's statement is for one call

	err := i.checkClaims(p, e.now)
	if err != nil && !errors.Is(err, ErrExpired) {
		return nil, err
	}
	t := p.token(UserOf(p.claims, i.userClaim))
	t.KeyErr = keyErr
	return t, err
}

// UserOf returns the user's id from the named claim, or "" if there is none. An empty name selects sub or a usual
// equivalent, as in [revocation.UserID].
func UserOf(c *revocation.Claims, claim string) string {
	id, _ := revocation.UserID(c, claim)
	return id
}

// parsedToken is a decoded token that is not verified.
type parsedToken struct {
	*header
	signingInput string // the text that the signature covers: the token up to its second dot
	signature    []byte
	payload      []byte // read-only, because the claims share its memory
	claims       *revocation.Claims
	nbf          float64           // the claim nbf in Unix seconds, or 0 without one; set by checkClaims
	wantObjects  bool              // also decode header and payload into revocation.Objects
	members      revocation.Object // the decoded payload; set only if wantObjects is true
	storage      *tokenStorage     // storage for the claims, payload and signature; nil if wantObjects is set
}

// tokenStorage is the storage of a parsed token. It is pooled to save allocations: see [Entry.Recycle].
type tokenStorage struct {
	token  Token
	claims revocation.Claims
	bytes  []byte // payload and signature
}

var storagePool = sync.Pool{New: func() any { return new(tokenStorage) }}

// header is a decoded header. Several tokens may share it.
type header struct {
	encoded       string
	alg, kid, typ string // alg and typ are normalized by canonicalAlgorithm and canonicalType
	hasKID        bool
	members       revocation.Object
}

// headerCache is a direct-mapped cache of decoded headers. All tokens that one key signs usually have the same header.
type headerCache struct {
	seed  maphash.Seed
	slots [64]atomic.Pointer[header]
}

// slot returns the cache slot for the header of a token. It may hold another header with the same hash.
func (h *headerCache) slot(raw string) *atomic.Pointer[header] {
	encoded, _, _ := strings.Cut(raw, ".")
	return &h.slots[maphash.String(h.seed, encoded)%uint64(len(h.slots))]
}

func (p *parsedToken) token(user string) *Token {
	p.storage.token = Token{Claims: p.claims, Issuer: p.claims.Issuer(), User: user, Payload: unsafeString(p.payload)}
	return &p.storage.token
}

// unsafeString returns a string that shares the memory of b, which must not change while the string is in use.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// strictBase64 is base64url (RFC 7515, section 2) that accepts only the canonical encoding of each value.
var strictBase64 = base64.RawURLEncoding.Strict()

// unverifiedHeaders caches the headers for parse. It is separate from the verifiers' caches, so that forged tokens
// cannot evict anything from those.
var unverifiedHeaders = headerCache{seed: maphash.MakeSeed()}

// parse decodes a token without verifying it.
func parse(raw string) (*parsedToken, error) {
	headerSlot := unverifiedHeaders.slot(raw)
	p := &parsedToken{header: headerSlot.Load(), storage: new(tokenStorage)}
	if err := p.read(raw); err != nil {
		return nil, err
	}
	if headerSlot.Load() != p.header {
		headerSlot.Store(p.header)
	}
	return p, nil
}

// read decodes raw into p. If p.header is already the token's header, it is not decoded again.
func (p *parsedToken) read(raw string) error {
	if len(raw) > MaxSize {
		return ErrTooLarge
	}
	head, rest, ok := strings.Cut(raw, ".")
	body, sig, ok2 := strings.Cut(rest, ".")
	if !ok || !ok2 || head == "" || body == "" || strings.Contains(sig, ".") {
		return ErrMalformed
	}

	var err error
	if p.header == nil || p.header.encoded != head {
		if err = p.readHeader(head); err != nil {
			return err
		}
	}
	p.signingInput = raw[:len(head)+1+len(body)]

	// If p has storage, decode the payload and then the signature into its buffer, to avoid allocations.
	var buf []byte
	var claims *revocation.Claims
	if m := p.storage; m != nil {
		m.bytes = slices.Grow(m.bytes[:0], strictBase64.DecodedLen(len(rest)))
		buf = m.bytes
		claims = &m.claims
	}
	if p.payload, err = decodeSegment(buf, body); err != nil {
		return fmt.Errorf("%w: payload", err)
	}
	if buf != nil {
		buf = p.payload[len(p.payload):]
	}
	if p.claims, p.members, err = p.parseJSON(p.payload, claims, "payload"); err != nil {
		return err
	}

	if sig == "" {
		return ErrUnsigned
	}
	if p.signature, err = decodeSegment(buf, sig); err != nil {
		return fmt.Errorf("%w: signature", err)
	}

	if p.hasKID {
		p.claims.SetHeaderKID(p.kid)
	}
	p.claims.SetSigningInput(sha256.Sum256(unsafeBytes(p.signingInput)))
	return nil
}

// decodeSegment decodes one base64url part of a token and appends it to buf. It refuses line breaks, which the decoder
// of the standard library would ignore.
func decodeSegment(buf []byte, s string) ([]byte, error) {
	if strings.Contains(s, "\r") || strings.Contains(s, "\n") {
		return nil, ErrMalformed
	}
	b, err := strictBase64.AppendDecode(buf, unsafeBytes(s))
	if err != nil {
		return nil, ErrMalformed
	}
	return b, nil
}

// parseJSON parses b, the JSON of the header or the payload; part names which one in errors. If p.wantObjects is set,
// it returns newly allocated claims and an Object. Otherwise it stores the claims in *into and returns that pointer.
func (p *parsedToken) parseJSON(
	b []byte, into *revocation.Claims, part string,
) (c *revocation.Claims, o revocation.Object, err error) {
	if p.wantObjects {
		c, o, err = revocation.ParseObject(b)
	} else {
		c = into
		err = revocation.ParseInto(into, unsafeString(b))
	}
	switch {
	case errors.Is(err, revocation.ErrDuplicateClaim):
		return nil, nil, fmt.Errorf("%w: %s", ErrDuplicateClaim, part)
	case err != nil:
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrMalformed, part, err)
	}
	return c, o, nil
}

func (p *parsedToken) readHeader(encoded string) error {
	b, err := decodeSegment(nil, encoded)
	if err != nil {
		return fmt.Errorf("%w: header", err)
	}
	h, members, err := p.parseJSON(b, new(revocation.Claims), "header")
	if err != nil {
		return err
	}

	p.header = &header{encoded: strings.Clone(encoded), members: members}
	if h.Lookup("crit").Kind() != revocation.KindMissing {
		return fmt.Errorf("%w: crit names unsupported extensions", ErrMalformed)
	}

	if p.alg, err = stringMember(h, "alg"); err != nil {
		return err
	}
	p.alg = canonicalAlgorithm(p.alg)
	if p.kid, err = stringMember(h, "kid"); err != nil {
		return err
	}
	p.hasKID = h.Lookup("kid").Kind() != revocation.KindMissing
	if p.typ, err = stringMember(h, "typ"); err != nil {
		return err
	}
	p.typ = canonicalType(p.typ)

	if strings.EqualFold(p.alg, "none") {
		return ErrUnsigned
	}
	return nil
}

// stringMember returns a string member, or "" if it is missing.
func stringMember(h *revocation.Claims, name string) (string, error) {
	v := h.Lookup(name)
	s, ok := v.AsString()
	if !ok && v.Kind() != revocation.KindMissing {
		return "", fmt.Errorf("%w: %s is not a string of at most 512 bytes", ErrMalformed, name)
	}
	return s, nil
}

// checkClaims validates the type, the times and the audience of a token whose signature is valid.
func (i *issuer) checkClaims(p *parsedToken, now int64) error {
	if i.isNonAccessToken(p) {
		return ErrKind
	}
	if len(i.Types) > 0 && !slices.Contains(i.Types, p.typ) {
		return ErrType
	}

	// HasAudience is the fast path. If it fails, decode aud from the JSON, to tell a malformed aud from a wrong one and
	// to find values that Claims cannot represent.
	if len(i.Audiences) > 0 && !revocation.HasAudience(p.claims, i.Audiences) {
		aud, err := parseAudiences(p.payload)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(aud, func(a string) bool { return slices.Contains(i.Audiences, a) }) {
			return ErrAudience
		}
	}

	leeway := i.Leeway.Milliseconds()
	if err := p.claims.CheckExpiresAt(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	switch nbf, present, err := parseNotBefore(p); {
	case err != nil:
		return err
	case present && nbf > float64(now+max(leeway, MaxEarly.Milliseconds()))/1000:
		return ErrNotYetValid
	default:
		p.nbf = nbf
	}
	if exp, ok := p.claims.ExpiresAt(); ok && exp+leeway <= now {
		return ErrExpired
	}
	return nil
}

// parseNotBefore returns nbf in seconds, possibly with a fraction (RFC 7519, section 2).
func parseNotBefore(p *parsedToken) (seconds float64, present bool, err error) {
	nbf := p.claims.Lookup("nbf")
	if n, ok := nbf.AsInt(); ok || nbf.Kind() == revocation.KindMissing {
		return float64(n), ok, nil
	}

	// Claims cannot represent a fraction, so decode the JSON again.
	var members map[string]json.RawMessage
	if nbf.Kind() != revocation.KindUnusable || json.Unmarshal(p.payload, &members) != nil ||
		json.Unmarshal(members["nbf"], &seconds) != nil {
		return 0, false, fmt.Errorf("%w: nbf is not a number of seconds", ErrMalformed)
	}
	return seconds, true, nil
}

// canonicalType returns a type in lower case and without "application/", which is optional (RFC 7515, section 4.1.9).
func canonicalType(typ string) string {
	typ = strings.ToLower(typ)
	return strings.TrimPrefix(typ, "application/")
}

// parseAudiences reads aud: a string or an array of them (RFC 7519, section 4.1.3).
func parseAudiences(payload []byte) ([]string, error) {
	var members map[string]json.RawMessage // a struct would accept "AUD" for aud
	if err := json.Unmarshal(payload, &members); err != nil {
		return nil, ErrMalformed
	}

	var one string
	var many []string
	switch aud := members["aud"]; {
	case aud == nil:
	case json.Unmarshal(aud, &one) == nil:
		many = []string{one}
	case json.Unmarshal(aud, &many) != nil:
		return nil, fmt.Errorf("%w: aud is not a string or an array of strings", ErrMalformed)
	}
	return many, nil
}
