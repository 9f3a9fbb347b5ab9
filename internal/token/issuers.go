package token

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// issuerSet is the immutable set of issuers of one configuration.
type issuerSet struct {
	list     []*issuer
	byName   map[string]*issuer
	patterns []*issuer // issuers with a * in their names, longest first
	together bool      // all tokens count as coming from one issuer: see Config.Together
	// first is the first configured issuer. If together is set, its revocation settings apply to all tokens.
	first *issuer
	// lacksAudience is true if [Issuer.lacksAudience] is for any issuer.
	lacksAudience bool
}

func newIssuerSet(list []*issuer, together bool) (*issuerSet, error) {
	s := &issuerSet{list: list, byName: make(map[string]*issuer, len(list)), together: together}
	for _, i := range list {
		if i.NoKeys {
			continue
		}
		if s.byName[i.Name] != nil {
			return nil, newFieldError("issuer", "conflict", "each issuer once")
		}
		s.byName[i.Name] = i
		s.lacksAudience = s.lacksAudience || i.lacksAudience()
		if strings.Contains(i.Name, "*") {
			s.patterns = append(s.patterns, i)
		}
	}

	slices.SortFunc(s.patterns, func(a, b *issuer) int {
		// This must be the order in which revocation.Policy tries the patterns.
		return cmp.Or(len(b.Name)-len(a.Name), strings.Compare(a.Name, b.Name))
	})
	if len(list) > 0 {
		s.first = list[0]
	}
	return s, nil
}

// forToken returns the issuer of a token. An exact name wins over patterns, and the longest pattern over others.
func (s *issuerSet) forToken(c *revocation.Claims) (*issuer, error) {
	name := c.Issuer()
	// c.Issuer also returns "" for an iss that is not a string. Such a token must not match the entry for tokens
	// without iss.
	noIss := name == "" &&
		slices.Contains([]revocation.Kind{revocation.KindMissing, revocation.KindString}, c.Lookup("iss").Kind())
	if i := s.byName[name]; i != nil && !i.slashOptional && (name != "" || noIss) {
		return i, nil
	}

	if s.together {
		return s.fallbackIssuer(name, noIss)
	}
	if i := s.lookup(name); i != nil && name != "" {
		return i, nil
	}
	return nil, s.unknownIssuerError(noIss)
}

// LacksAudience reports whether a valid token may have been issued for another application: its keys are those of an
// identity provider, and no audience is configured.
func (v *Verifier) LacksAudience(raw string) bool {
	issuers := v.issuers.Load()
	if !issuers.lacksAudience {
		return false
	}
	p, err := parse(raw)
	if err != nil {
		return true
	}
	i, err := issuers.forToken(p.claims)
	return err != nil || i.lacksAudience()
}

func (i *Issuer) lacksAudience() bool {
	return (i.Discovery || i.JWKSURL != "") && len(i.Audiences) == 0 && !i.AnyAudience
}

// withoutKeys returns the issuer of a token that forToken has refused only for want of keys, or nil. That is the issuer
// with NoKeys, or one whose discovery document has not been read yet.
func (s *issuerSet) withoutKeys(c *revocation.Claims) *issuer {
	if !s.together {
		return nil
	}
	for _, i := range s.list {
		if i.NoKeys || i.mayBeNamed(c.Issuer()) && i.discoveredName.Load() == nil {
			return i
		}
	}
	return nil
}

// mayBeNamed reports whether the discovery document of i decides if name is that of i.
func (i *issuer) mayBeNamed(name string) bool {
	return i.slashOptional && strings.TrimSuffix(i.Name, "/") == strings.TrimSuffix(name, "/")
}

// lookup returns the issuer with this name or else the longest pattern that fits it, or nil.
func (s *issuerSet) lookup(name string) *issuer {
	if i := s.byName[name]; i != nil {
		return i
	}
	for _, i := range s.patterns {
		if revocation.MatchIssuer(i.Name, name) {
			return i
		}
	}
	return nil
}

// fallbackIssuer finds the issuer of a token under Config.Together, after a lookup by configured name has failed. name
// is the token's iss, and noIss says that it has none. The result is the issuer whose discovery document has exactly
// that name, or else the unnamed issuer, which accepts any iss.
func (s *issuerSet) fallbackIssuer(name string, noIss bool) (*issuer, error) {
	for _, i := range s.byName {
		if !i.mayBeNamed(name) {
			continue
		}
		exact := i.discoveredName.Load()
		if exact == nil {
			i.requestRefetch()
			return nil, ErrNoKeysYet
		}
		if *exact == name {
			return i, nil
		}
	}

	if i := s.byName[""]; i != nil {
		return i, nil
	}
	return nil, s.unknownIssuerError(noIss)
}

// ErrKeyless accompanies [ErrUnknownIssuer] under --no-issuer. It says nothing about the token, which may be good or
// revoked. Its text is for callers that cannot mark a token as verified, such as identity providers.
var ErrKeyless = errors.New("revokd has no key to verify the token: replace --no-issuer by " + KeyFlags)

// KeyFlags are the flags that give a node a key.
const KeyFlags = "--jwt-secret-file, --issuer, --jwks-url or --issuers"

// KeylessProofID stands among the ids of the keys that have verified a token, which nodes save and tell each other. It
// says that an application marks the tokens of its logouts as verified.
const KeylessProofID = "no-issuer.verified"

// keyless reports whether the only issuer has NoKeys.
func (s *issuerSet) keyless() bool { return s.first != nil && s.first.NoKeys }

func (s *issuerSet) unknownIssuerError(noIss bool) error {
	err := ErrUnknownIssuer
	if noIss {
		err = ErrNoIssuer
	}
	if s.keyless() {
		return fmt.Errorf("%w: %w", err, ErrKeyless)
	}
	return err
}

// Replace makes v use the issuers of next, which must not be used afterwards. The switch is atomic. If an issuer's key
// source is unchanged, the old keys stay in use until Run has read them again, which it does at once.
func (v *Verifier) Replace(next *Verifier) {
	// Ready remembers a true result. Call it now, so that v stays ready while the new issuers have no keys yet.
	v.Ready()

	oldSet, newSet := v.issuers.Load(), next.issuers.Load()
	for name, i := range newSet.byName {
		i.resetCache = v.resetCache
		old := oldSet.byName[name]
		if old == nil || old.JWKSURL != i.JWKSURL || old.Discovery != i.Discovery || old.KeysFile != i.KeysFile ||
			!slices.Equal(old.SecretFiles, i.SecretFiles) || !bytes.Equal(old.KeysJSON, i.KeysJSON) {
			continue
		}
		if i.keys.Load() == nil { // do not overwrite keys that next has just read from a file
			i.keys.Store(old.keys.Load())
			i.discoveredName.Store(old.discoveredName.Load())
		}
	}

	v.issuers.Store(newSet)
	v.resetCache()
	select {
	case v.issuersReplaced <- struct{}{}:
	default:
	}
}

// Policy returns the issuers' revocation settings, such as token lifetimes and claim names, in the form that a node
// needs.
func (v *Verifier) Policy() revocation.Policy {
	s := v.issuers.Load()
	if s.together {
		all := s.first.revocationSettings()
		all.AgesOut = true
		return revocation.Policy{Together: true, Default: all}
	}

	p := revocation.Policy{Issuers: make(map[string]revocation.Settings, len(s.byName))}
	for name, i := range s.byName {
		p.Issuers[name] = i.revocationSettings()
		// A revocation is kept as long as tokens of its issuer can live. For issuers that are not configured, assume
		// the longest lifetime of all. If such an issuer is added later, its revocations have been kept long enough, so
		// checks of its older tokens need not answer Unknown.
		p.Default.MaxTokenLifetime = max(p.Default.MaxTokenLifetime, revocation.DefaultMaxTokenLifetime,
			p.Issuers[name].MaxTokenLifetime)
	}
	return p
}

// entraHosts lists the hosts of Microsoft Entra in issuer names and URLs of key sets.
var entraHosts = []string{"login.microsoftonline.com", "sts.windows.net"}

const (
	entraUserClaim     = "oid"           // names the user, because sub differs between applications
	entraIATBackdating = 5 * time.Minute // how far Entra sets iat before the real time of issue
)

func (i *Issuer) revocationSettings() revocation.Settings {
	s := revocation.Settings{
		MaxTokenLifetime: i.MaxTokenLifetime, MaxSessionLifetime: i.MaxSessionLifetime, Skew: i.Skew,
		SessionClaim: i.SessionClaim, UserClaim: i.UserClaim, ClientClaim: i.ClientClaim, TenantClaim: i.TenantClaim,
		ActorClaim: i.ActorClaim, LifetimeWithoutIAT: i.LifetimeWithoutIAT, OneDate: true, UserPool: i.UserPool,
	}
	if s.MaxTokenLifetime == 0 {
		s.MaxTokenLifetime = max(revocation.DefaultMaxTokenLifetime, s.LifetimeWithoutIAT)
	}

	for _, raw := range []string{i.Name, i.JWKSURL} {
		if u, err := url.Parse(raw); err == nil && slices.Contains(entraHosts, strings.ToLower(u.Hostname())) {
			s.UserClaim = cmp.Or(s.UserClaim, entraUserClaim)
			s.Backdated = entraIATBackdating
		}
	}
	return s
}

// KeyState is the state of an issuer's key set.
type KeyState struct {
	Issuer string
	Keys   int    // usable keys; with 0 the issuer's tokens cannot be verified
	Err    string // why the last read of the set failed, or empty; contains no key material

	NoneVerified bool // the keys have rejected many tokens and verified none, so they are probably wrong
	ShortSecret  bool // a secret is shorter than 32 bytes, so anybody who has a token can try to guess it
	SeveralHosts bool // the issuer accepts any iss, and verified tokens had iss URLs with different hosts
	WithoutTLS   bool // the keys cross a private network without TLS

	// Verified and Accepted are remembered across restarts if [Config.KeyDir] is set.
	Verified    bool // one of the keys, or an earlier one from the same URL, has verified a signature
	Accepted    bool // a token has had the right audience and type
	NoneMatched bool // no token was verified, and many were rejected for an unknown key id or algorithm
}

// Keys returns the state of all key sets, sorted by issuer.
func (v *Verifier) Keys() []KeyState {
	var states []KeyState
	issuers := v.issuers.Load().byName
	for _, name := range slices.Sorted(maps.Keys(issuers)) {
		states = append(states, v.keyState(issuers[name]))
	}
	return states
}
