package service

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// maxDiagnosed is the largest number of tokens for [Writer.Diagnose], besides the refresh token.
const maxDiagnosed = 8

// newLogin is the age up to which a token counts as that of a new login.
const newLogin = 2 * time.Minute

// Diagnosis is the result of [Writer.Diagnose]. Its texts count the tokens from 1, and contain no value of a claim.
type Diagnosis struct {
	Tokens   []*DiagnosedToken
	Logouts  []DiagnosedLogout
	Problems []Problem
	Notes    []revocation.Note // advice that need not mean a problem
}

// DiagnosedToken says how the node reads a token.
type DiagnosedToken struct {
	revocation.Identity
	Refresh bool
	Login   int    // counted from 1; 0 for a token that is not active, which the logouts leave out
	Key     string // empty if the token cannot be verified
	End     int64  // see [revocation.Policy.End]

	name, raw string
	claims    *revocation.Claims
}

// Problem is a reason why logout does not work as it should.
type Problem struct{ Kind, Message, Fix string }

// Diagnose is a dry run of each kind of logout. tokens come from logins of one user, of which the first is logged out.
// refresh is the refresh token of that login, or empty. Only the audit log shows the call: the node neither stores a
// revocation nor remembers the tokens.
func (w *Writer) Diagnose(ctx context.Context, by Call, tokens []string, refresh string) (*Diagnosis, error) {
	d, j := new(Diagnosis), &job{by: &by}
	w.run(ctx, j, "rehearsal", func(ctx context.Context, _ *job) (err error) {
		if len(tokens) == 0 || len(tokens) > maxDiagnosed {
			return refusal.Bad("tokens", "out_of_range", "array", "1 to 8 tokens")
		}
		for i, raw := range append(slices.Clip(tokens), refresh) {
			if i < len(tokens) || raw != "" {
				err = cmp.Or(err, w.examine(ctx, d, raw, i == len(tokens)))
			}
		}
		active := slices.DeleteFunc(slices.Clone(d.Tokens), func(t *DiagnosedToken) bool { return t.claims == nil })
		if err != nil || d.Tokens[0].claims == nil {
			return err
		}
		first := groupLogins(active, refresh, max(w.checker.Clocks()))
		d.findRepeats(active)
		for _, kind := range logoutKinds {
			err = cmp.Or(err, w.tryLogout(ctx, by.Caller, d, kind, first, active))
		}
		return err
	})
	return d, j.err
}

// examine adds a token to d, with its claims if it is active. An error means that the node cannot tell at the moment.
func (w *Writer) examine(ctx context.Context, d *Diagnosis, raw string, refresh bool) error {
	t := &DiagnosedToken{name: fmt.Sprint("token ", len(d.Tokens)+1), raw: raw, Refresh: refresh}
	twice := slices.ContainsFunc(d.Tokens, func(o *DiagnosedToken) bool { return o.raw == raw })
	d.Tokens = append(d.Tokens, t)
	verified, err := w.checker.verify(ctx, "token", raw)
	policy, refused := w.node.Policy(), refusal.Of(err)
	fix := strings.Trim(refused.Limit+"; "+fixes[refused.Kind], "; ")
	var v revocation.Verdict
	var hint string
	bare, _ := revocation.Clean("token", raw)
	if verified != nil {
		c := verified.Claims
		t.Identity, t.Key, t.Refresh = policy.Identify(c), w.checker.verifier.KeyName(bare), refresh || c.IsRefresh()
		t.End, hint = policy.End(c)
		v, _ = w.node.Explain(c)
		hint = cmp.Or(policy.Hint(c, v.Cause), hint)
	}
	switch {
	case err != nil && !refused.Final() && !errors.Is(err, token.ErrKeysUnavailable):
		return err
	case twice && refresh: // some applications renew an access token with itself
	case twice:
		d.problem("same_token", t.name+" was given before", "if two logins got it, give each token a random jti")
	case refresh && errors.Is(err, token.ErrMalformed) && !hasJWTHeader(bare):
		d.note(revocation.Note{Kind: "opaque_refresh", Message: t.name + " is no JWT, so its issuer must revoke it"})
	case refresh && verified == nil:
		d.problem("unverified_refresh", t.name+": "+refused.Message, fix)
	case err != nil:
		d.problem(refused.Kind, t.name+": "+refused.Message, fix)
	case v.Status == revocation.Revoked:
		d.problem("revoked", t.name+" is revoked already", "log in again; if it is new, see revokd explain")
	case v.Cause == revocation.CauseNotReady, v.Cause == revocation.CauseStale:
		return refusal.Because(node.ErrNotReady, "its checks answer unknown: "+v.Cause.String())
	case v.Status == revocation.Unknown:
		d.problem(v.Cause.String(), t.name+" is rejected with the verdict unknown", hint)
	default:
		t.claims = verified.Claims
		if hint != "" {
			d.problem("cut_short", t.name+" will be rejected before it expires", hint)
		}
		// The tokens come from new logins, so an older one suggests that the stated lifetime is too long.
		issued, dated := policy.IssuedAt(t.claims)
		age := time.Duration(max(w.checker.Clocks())-issued) * time.Millisecond
		if _, own := t.claims.IssuedAt(); dated && !own && age > newLogin {
			d.problemOnce(revocation.NoteNeedsIAT, fmt.Sprintf("%s has no iat, and counts as %s old. If it is newer, "+
				"a logout everywhere rejects the next login too", t.name, age.Round(time.Second)),
				"add iat, or set --token-lifetime to the exact lifetime; if it is that old, pass a new token")
		}
	}
	return nil
}

// hasJWTHeader tells a damaged JWT from an opaque token, which may have two dots as well.
func hasJWTHeader(raw string) bool {
	var header struct{ Alg string }
	b, _ := base64.RawURLEncoding.DecodeString(strings.Split(raw, ".")[0])
	return strings.Count(raw, ".") == 2 && json.Unmarshal(b, &header) == nil && header.Alg != ""
}

// groupLogins sets the Login of each token, and returns the access token of the first login. Each access token stands
// for a login. A refresh token goes by its session, or else by its position. ofFirst is known to be the first login's.
func groupLogins(tokens []*DiagnosedToken, ofFirst string, now int64) *DiagnosedToken {
	lifetime := func(t *DiagnosedToken) int64 {
		if issued, ok := t.claims.IssuedAt(); ok {
			return t.End - issued
		}
		return t.End - now
	}
	var access, refresh []*DiagnosedToken
	for _, t := range tokens {
		// Many refresh tokens do not say what they are. They must not pass for a login that repeats a session id.
		t.Refresh = t.Refresh || slices.ContainsFunc(tokens, func(o *DiagnosedToken) bool {
			return o != t && !o.Refresh && (t.Session.Text == "" || same(t.Session, o.Session)) &&
				lifetime(t)/2 >= lifetime(o)
		})
		if t.Refresh {
			refresh = append(refresh, t)
		} else {
			access = append(access, t)
			t.Login = len(access)
		}
	}
	for i, t := range refresh {
		if t.raw == ofFirst {
			i = 0
		}
		bySession := slices.IndexFunc(access, func(a *DiagnosedToken) bool { return same(t.Session, a.Session) })
		t.Login = cmp.Or(1+bySession, 1+i)
	}
	return append(access, refresh...)[0]
}

func same(a, b revocation.ID) bool { return a.Text != "" && a.Text == b.Text }

// findRepeats reports the ids that the node takes for repeated, and those that two logins share, which it cannot see
// in a single token.
func (d *Diagnosis) findRepeats(tokens []*DiagnosedToken) {
	for _, t := range tokens {
		find := func(kind, fix string, id func(*DiagnosedToken) *revocation.ID) {
			why := "looks like a constant or the user's id"
			for _, o := range tokens {
				if o.Login != t.Login && same(*id(t), *id(o)) {
					id(t).Repeats, why = true, "is also that of "+o.name+", which counts as another login"
				}
			}
			if id(t).Repeats {
				d.problemOnce(kind, "the "+id(t).Claim+" of "+t.name+" "+why, fix)
			}
		}
		find(revocation.NoteRepeatedSession, fixSession, func(t *DiagnosedToken) *revocation.ID { return &t.Session })
		find("repeated_jti", "give each token a random jti", func(t *DiagnosedToken) *revocation.ID { return &t.Token })
	}
}

const (
	fixKey     = "give the node all signing keys: one --jwt-secret-file for each, --jwks-url or --issuers"
	fixSession = "give each login a random sid, or name a claim that has one with --session-claim"
)

// fixes has the remedy for each kind of refusal of a token.
var fixes = map[string]string{
	"signature": fixKey, "unknown_key": fixKey, "unsigned": "sign the tokens",
	"algorithm":        fixKey + "; in an issuers file, see algorithms",
	"unknown_issuer":   "start the node with the token's iss in --issuer, or add it to the file of --issuers",
	"keys_unavailable": "revokd status says why; see --jwks-url or --issuer",
	"audience":         "add the token's aud to audiences in the file of --issuers",
	"type":             "pass an access token, or add its typ to types in the file of --issuers",
	"expired":          "log in again; if the token is new, correct the clocks or its exp",
	"not_yet_valid":    "correct the clocks, or the token's nbf",
	"malformed":        "pass the whole JWT, with its times as numbers of seconds",
	"too_large":        "keep tokens under 64 KiB", "duplicate_claim": "write each claim once",
}

func (d *Diagnosis) problem(kind, message, fix string) {
	d.Problems = append(d.Problems, Problem{kind, message, cmp.Or(fix, "see "+kind+" in docs/api/refusals.md")})
}

// problemOnce adds only the first problem of a kind, because one cause shows in several tokens and logouts.
func (d *Diagnosis) problemOnce(kind, message, fix string) {
	if !slices.ContainsFunc(d.Problems, func(p Problem) bool { return p.Kind == kind }) {
		d.problem(kind, message, fix)
	}
}

func (d *Diagnosis) note(n revocation.Note) {
	if !slices.ContainsFunc(d.Notes, func(o revocation.Note) bool { return o.Kind == n.Kind }) {
		d.Notes = append(d.Notes, n)
	}
}
