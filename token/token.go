package token

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/revocation"
)

// The errors of this package. Each is a reason to refuse a token.
var (
	ErrMalformed       = errors.New("not a JWT in compact serialisation")
	ErrTooLarge        = errors.New("token is larger than 64 KiB")
	ErrUnsigned        = errors.New("token is not signed")
	ErrAlgorithm       = errors.New("the issuer does not use this algorithm")
	ErrUnknownIssuer   = errors.New("the issuer is not configured")
	ErrNoIssuer        = fmt.Errorf("the token has no iss: %w for such tokens", ErrUnknownIssuer) // also matches ErrUnknownIssuer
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

// Token is a token whose signature has been verified. Callers must not change it, because several may share it.
type Token struct {
	Claims  *revocation.Claims // including header.kid and token.sha256
	Issuer  string
	User    string // the user, from the claim that the issuer's settings name; may be empty
	Payload string // the signed JSON object
}

// Verify verifies a token. now is the current time in Unix milliseconds. If the error is [ErrExpired], Verify also returns the token, because its signature is
// genuine. ctx limits the wait for a key set, which is read again if the token has an unknown key id.
func (v *Verifier) Verify(ctx context.Context, raw string, now int64) (*Token, error) {
	return v.VerifyWith(ctx, raw, now, nil)
}

// ParseUnverified reads the claims of a token like Verify, including header.kid and token.sha256, and refuses malformed tokens. It does not verify the
// signature. Use it only if another library has verified the signature of exactly this text.
func ParseUnverified(raw string) (*revocation.Claims, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	return p.claims, nil
}

// VerifyWith is Verify with a callback. If begin is not nil, it gets the claims before the signature is verified, so that a check can request memory meanwhile
// (revocation.Table.Begin). Discard its results if VerifyWith returns an error.
func (v *Verifier) VerifyWith(ctx context.Context, raw string, now int64, begin func(*revocation.Claims)) (*Token, error) {
	all := v.issuers.Load()
	var d digest
	if v.memory != nil && len(raw) <= MaxSize {
		d = v.memory.digest(raw)
		if t := v.memory.find(d, all, now); t != nil {
			if begin != nil {
				begin(t.Claims)
			}
			return t, nil
		}
	}
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}
	iss, err := all.of(p.claims)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(iss.Algorithms, p.alg) {
		return nil, ErrAlgorithm
	}
	// A token without a key id gets the id of the key that has signed it. A revocation may name that key, so begin must wait.
	if begin != nil && p.kid != "" {
		begin(p.claims)
	}
	keys := iss.keys.Load() // the verification may use newer keys; the token is then not remembered
	k, err := iss.signer(ctx, p, false)
	if err != nil {
		return nil, err
	}
	if p.kid == "" {
		p.claims.SetHeaderKID(k.kid) // sets an empty id too, so that no revocation of a key applies to this token
		if begin != nil {
			begin(p.claims)
		}
	}
	iss.seeHost(p.claims.Issuer())
	t := &Token{Claims: p.claims, Issuer: p.claims.Issuer(), User: iss.user(p.claims), Payload: string(p.payload)}
	switch err := iss.judge(p, now); {
	case err == nil:
		if v.memory != nil {
			v.memory.add(d, p.verified(t, all, iss, keys, now))
		}
		return t, nil
	case errors.Is(err, ErrExpired):
		return t, err
	default:
		return nil, err
	}
}

// user returns the user of a token as text.
func (i *issuer) user(c *revocation.Claims) string {
	for _, name := range []string{i.userClaim, "sub"} {
		if name == "" {
			continue
		}
		v := c.Find(name)
		if text, ok := v.AsString(); ok && text != "" {
			return text
		}
		if n, ok := v.AsInt(); ok {
			return strconv.FormatInt(n, 10)
		}
	}
	return ""
}

// parsed is a decoded token that is not verified.
type parsed struct {
	*header
	signed    string // header.payload
	signature []byte
	payload   []byte
	claims    *revocation.Claims
	objects   bool // the members of header and payload are wanted
	members   revocation.Object
}

// header is a decoded header. Several tokens may share it.
type header struct {
	encoded       string
	alg, kid, typ string
	hasKID        bool
	members       revocation.Object
}

// strict is base64url (RFC 7515, section 2) that accepts one spelling for each value.
var strict = base64.RawURLEncoding.Strict()

func parse(raw string) (*parsed, error) {
	p := new(parsed)
	if err := p.read(raw); err != nil {
		return nil, err
	}
	return p, nil
}

func (p *parsed) read(raw string) error {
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
	p.signed = raw[:len(head)+1+len(body)]
	if p.payload, err = segment(body); err != nil {
		return fmt.Errorf("%w: payload", err)
	}
	if p.claims, p.members, err = p.object(p.payload, "payload"); err != nil {
		return err
	}
	if sig == "" {
		return ErrUnsigned
	}
	if p.signature, err = segment(sig); err != nil {
		return fmt.Errorf("%w: signature", err)
	}
	if p.hasKID {
		p.claims.SetHeaderKID(p.kid)
	}
	p.claims.SetSigningInput(sha256.Sum256([]byte(p.signed)))
	return nil
}

// segment decodes base64url. The decoder of the standard library would ignore line breaks.
func segment(s string) ([]byte, error) {
	if strings.Contains(s, "\r") || strings.Contains(s, "\n") {
		return nil, ErrMalformed
	}
	b, err := strict.DecodeString(s)
	if err != nil {
		return nil, ErrMalformed
	}
	return b, nil
}

// object reads the header or the payload.
func (p *parsed) object(b []byte, part string) (c *revocation.Claims, o revocation.Object, err error) {
	if p.objects {
		c, o, err = revocation.ParseObject(b)
	} else {
		c, err = revocation.ParseClaims(b)
	}
	switch {
	case errors.Is(err, revocation.ErrDuplicateClaim):
		return nil, nil, fmt.Errorf("%w: %s", ErrDuplicateClaim, part)
	case err != nil:
		return nil, nil, fmt.Errorf("%w: %s: %w", ErrMalformed, part, err)
	}
	return c, o, nil
}

func (p *parsed) readHeader(encoded string) error {
	b, err := segment(encoded)
	if err != nil {
		return fmt.Errorf("%w: header", err)
	}
	h, members, err := p.object(b, "header")
	if err != nil {
		return err
	}
	p.header = &header{encoded: strings.Clone(encoded), members: members}
	if h.Lookup("crit").Kind() != revocation.KindMissing {
		return fmt.Errorf("%w: crit names unsupported extensions", ErrMalformed)
	}
	if p.alg, err = text(h, "alg"); err != nil {
		return err
	}
	p.alg = canonicalAlgorithm(p.alg)
	if p.kid, err = text(h, "kid"); err != nil {
		return err
	}
	p.hasKID = h.Lookup("kid").Kind() != revocation.KindMissing
	if p.typ, err = text(h, "typ"); err != nil {
		return err
	}
	if strings.EqualFold(p.alg, "none") {
		return ErrUnsigned
	}
	return nil
}

// text returns a string member, or "" if it is missing.
func text(h *revocation.Claims, name string) (string, error) {
	v := h.Lookup(name)
	s, ok := v.AsString()
	if !ok && v.Kind() != revocation.KindMissing {
		return "", fmt.Errorf("%w: %s is not a string of at most 512 bytes", ErrMalformed, name)
	}
	return s, nil
}

// judge checks the type, the times and the audience of a genuine token.
func (i *issuer) judge(p *parsed, now int64) error {
	if i.isOther(p) {
		return ErrKind
	}
	if len(i.Types) > 0 && !slices.Contains(i.Types, canonicalType(p.typ)) {
		return ErrType
	}
	if len(i.Audiences) > 0 {
		aud, err := audiences(p.payload)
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
	switch nbf, there, err := notBefore(p); {
	case err != nil:
		return err
	case there && nbf > float64(now+max(leeway, MaxEarly.Milliseconds()))/1000:
		return ErrNotYetValid
	}
	if exp, ok := p.claims.ExpiresAt(); ok && exp+leeway <= now {
		return ErrExpired
	}
	return nil
}

// notBefore returns nbf in seconds, possibly with a fraction (RFC 7519, section 2).
func notBefore(p *parsed) (seconds float64, there bool, err error) {
	nbf := p.claims.Lookup("nbf")
	if n, ok := nbf.AsInt(); ok || nbf.Kind() == revocation.KindMissing {
		return float64(n), ok, nil
	}
	var members map[string]json.RawMessage
	if nbf.Kind() != revocation.KindUnusable || json.Unmarshal(p.payload, &members) != nil || json.Unmarshal(members["nbf"], &seconds) != nil {
		return 0, false, fmt.Errorf("%w: nbf is not a number of seconds", ErrMalformed)
	}
	return seconds, true, nil
}

// canonicalType returns a type in lower case and without "application/", which is optional (RFC 7515, section 4.1.9).
func canonicalType(typ string) string {
	typ = strings.ToLower(typ)
	return strings.TrimPrefix(typ, "application/")
}

// audiences reads aud: a string or an array of them (RFC 7519, section 4.1.3).
func audiences(payload []byte) ([]string, error) {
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
