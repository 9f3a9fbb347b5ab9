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

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// maxDiagnosedTokens is the largest number of tokens for [Writer.Diagnose], besides the refresh token.
const maxDiagnosedTokens = 8

// maxNewLoginAge is how old a token that is passed to [Writer.Diagnose] may seem. Such tokens come from new logins, so
// a greater age suggests a wrong setting.
const maxNewLoginAge = 2 * time.Minute

// Diagnosis is the result of [Writer.Diagnose]. Its messages number the tokens from 1, and contain no claim values.
type Diagnosis struct {
	Tokens   []*DiagnosedToken
	Logouts  []DiagnosedLogout
	Problems []Problem
	Notes    []revocation.Note // advice that need not mean a problem
}

// DiagnosedToken is what [Writer.Diagnose] has found out about one token, such as the claims that hold its ids.
type DiagnosedToken struct {
	revocation.Identity
	Refresh       bool   // it is a refresh token, or looks like one
	LoginNumber   int    // which login it belongs to, from 1; 0 if it is not active, and so left out of the logouts
	KeyName       string // the name of its signing key; empty if the token cannot be verified
	AcceptedUntil int64  // the end of its life in Unix milliseconds; see [revocation.Policy.End]

	name, raw string             // name is how messages refer to the token, such as "token 2"
	claims    *revocation.Claims // nil unless the token is active
}

// Problem is a reason why logout does not work as it should.
type Problem struct{ Kind, Message, Fix string }

// Diagnose is a dry run of each kind of logout. tokens come from logins of one user, of which the first is logged out.
// refresh is the refresh token of that login, or empty. The call leaves no trace but a line in the audit log: the node
// neither stores a revocation nor remembers the tokens.
func (w *Writer) Diagnose(ctx context.Context, by Call, tokens []string, refresh string) (*Diagnosis, error) {
	d := new(Diagnosis)
	j := &job{by: &by}
	w.runAudited(ctx, j, "rehearsal", func(ctx context.Context, _ *job) (err error) {
		if len(tokens) == 0 || len(tokens) > maxDiagnosedTokens {
			return refusal.Bad("tokens", "out_of_range", "array", "1 to 8 tokens")
		}

		if w.checker.Keyless() {
			d.addNoteOnce(revocation.Note{
				Kind: "no_key",
				Message: "the node has no key, so no signature was checked. The logouts work as shown only if your " +
					"application marks the token as verified",
			})
		}

		// Examine each token on its own. Without an active first token there is nothing to log out.
		for i, raw := range append(slices.Clip(tokens), refresh) {
			if i < len(tokens) || raw != "" {
				err = cmp.Or(err, w.examineToken(ctx, d, raw, i == len(tokens)))
			}
		}
		active := slices.DeleteFunc(slices.Clone(d.Tokens), func(t *DiagnosedToken) bool { return t.claims == nil })
		if err != nil || d.Tokens[0].claims == nil {
			return err
		}

		first := groupLogins(active, refresh, max(w.checker.Clocks()))
		d.reportRepeatedIDs(active)
		d.reportSharedUserID(w.node.Policy(), active)
		for _, kind := range logoutKinds {
			err = cmp.Or(err, w.tryLogout(ctx, by.Caller, d, kind, first, active))
		}
		return err
	})
	return d, j.err
}

// examineToken verifies and checks a token, and adds it to d with the problems that it has. refresh says that it was
// passed as the refresh token. An error means that the node cannot check it at the moment.
func (w *Writer) examineToken(ctx context.Context, d *Diagnosis, raw string, refresh bool) error {
	t := &DiagnosedToken{name: fmt.Sprint("token ", len(d.Tokens)+1), raw: raw, Refresh: refresh}
	duplicate := slices.ContainsFunc(d.Tokens, func(other *DiagnosedToken) bool { return other.raw == raw })
	d.Tokens = append(d.Tokens, t)

	// Verify and check the token. Without a key, take it as an application would state it.
	verified, err := w.checker.verify(ctx, "token", raw, token.Options{}, nil)
	if w.checker.Keyless() {
		verified, err = w.checker.verify(ctx, "token", raw, statedOptions, nil)
	}
	policy := w.node.Policy()
	refused := refusal.Of(err)
	fix := strings.Trim(refused.Limit+"; "+tokenRefusalFixes[refused.Kind], "; ")
	var verdict revocation.Verdict
	var hint string
	bare, _ := revocation.Clean("token", raw)
	if verified != nil {
		c := verified.Claims
		t.Identity = policy.Identify(c)
		t.KeyName = w.checker.verifier.KeyName(bare)
		t.Refresh = refresh || revocation.IsRefresh(c)
		t.AcceptedUntil, hint = policy.End(c)
		verdict, _ = w.node.Explain(c)
		hint = cmp.Or(policy.Hint(c, verdict.Cause), hint)
	}

	// Report why the token is not active, if it is not.
	switch {
	case err != nil && !refused.Final() && !errors.Is(err, token.ErrKeysUnavailable):
		return err
	case duplicate && refresh: // no problem: some applications use the access token as the refresh token
	case duplicate:
		d.addProblem("same_token", t.name+" was given before", "if two logins got it, give each token a random jti")
	case refresh && errors.Is(err, token.ErrMalformed) && !hasJWTHeader(bare):
		d.addNoteOnce(revocation.Note{
			Kind: "opaque_refresh", Message: t.name + " is no JWT, so its issuer must revoke it",
		})
	case refresh && verified == nil:
		d.addProblem("unverified_refresh", t.name+": "+refused.Message, fix)
	case err != nil:
		d.addProblem(refused.Kind, t.name+": "+refused.Message, fix)
	case verdict.Status == revocation.Revoked:
		d.addProblem("revoked", t.name+" is revoked already", "log in again; if it is new, see revokd explain")
	case verdict.Cause == revocation.CauseNotReady, verdict.Cause == revocation.CauseStale:
		return refusal.Because(node.ErrNotReady, "its checks answer unknown: "+verdict.Cause.String())
	case verdict.Status == revocation.Unknown:
		d.addProblem(verdict.Cause.String(), t.name+" is rejected with the verdict unknown", hint)
	default:
		t.claims = verified.Claims
		if hint != "" {
			d.addProblem("cut_short", t.name+" will be rejected before it expires", hint)
		}

		// A token without iat is dated by its exp and the configured lifetime. The tokens come from new logins, so if
		// one looks older, that lifetime is probably too long.
		issued, dated := policy.IssuedAt(t.claims)
		age := time.Duration(max(w.checker.Clocks())-issued) * time.Millisecond
		if _, hasIAT := t.claims.IssuedAt(); dated && !hasIAT && age > maxNewLoginAge {
			d.addProblemOnce(revocation.NoteNeedsIAT,
				fmt.Sprintf("%s has no iat, and counts as %s old. If it is newer, "+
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

// groupLogins sets the LoginNumber of each token, and returns the access token of the first login. Each access token
// stands for one login. A refresh token belongs to the login with the same session id, or else the n-th refresh token
// belongs to the n-th login. firstRefresh is the raw refresh token that the caller gave for the first login.
func groupLogins(tokens []*DiagnosedToken, firstRefresh string, now int64) *DiagnosedToken {
	lifetime := func(t *DiagnosedToken) int64 {
		if issued, ok := t.claims.IssuedAt(); ok {
			return t.AcceptedUntil - issued
		}
		return t.AcceptedUntil - now
	}

	var access, refresh []*DiagnosedToken
	for _, t := range tokens {
		// Many refresh tokens do not say what they are, and would be mistaken for a second login with the same session
		// id. So a token counts as one if it lives at least twice as long as an access token, and has the same session
		// id or none.
		t.Refresh = t.Refresh || slices.ContainsFunc(tokens, func(other *DiagnosedToken) bool {
			return other != t && !other.Refresh && (t.Session.Text == "" || sameID(t.Session, other.Session)) &&
				lifetime(t)/2 >= lifetime(other)
		})
		if t.Refresh {
			refresh = append(refresh, t)
		} else {
			access = append(access, t)
			t.LoginNumber = len(access)
		}
	}

	for i, t := range refresh {
		if t.raw == firstRefresh {
			i = 0
		}
		// Logins count from 1, so 1+bySession is 0 if no access token has this session id.
		bySession := slices.IndexFunc(access, func(a *DiagnosedToken) bool { return sameID(t.Session, a.Session) })
		t.LoginNumber = cmp.Or(1+bySession, 1+i)
	}
	return append(access, refresh...)[0]
}

// sameID reports whether two ids are present and equal.
func sameID(a, b revocation.ID) bool { return a.Text != "" && a.Text == b.Text }

// reportRepeatedIDs adds a problem for a session id or jti that is not unique: one that looks like a constant or the
// user's id, or one that two logins share. The node cannot detect the second kind from a single token.
func (d *Diagnosis) reportRepeatedIDs(tokens []*DiagnosedToken) {
	for _, t := range tokens {
		find := func(kind, fix string, id func(*DiagnosedToken) *revocation.ID) {
			why := "looks like a constant or the user's id"
			for _, other := range tokens {
				if other.LoginNumber != t.LoginNumber && sameID(*id(t), *id(other)) {
					id(t).Repeats = true
					why = "is also that of " + other.name + ", which counts as another login"
				}
			}
			if id(t).Repeats {
				d.addProblemOnce(kind, "the "+id(t).Claim+" of "+t.name+" "+why, fix)
			}
		}

		find(revocation.NoteRepeatedSession, sessionIDFix, func(t *DiagnosedToken) *revocation.ID { return &t.Session })
		find("repeated_jti", "give each token a random jti", func(t *DiagnosedToken) *revocation.ID { return &t.Token })
	}
}

// reportSharedUserID adds a problem if the tokens have a constant in place of the user's id.
func (d *Diagnosis) reportSharedUserID(policy *revocation.Policy, tokens []*DiagnosedToken) {
	for i, t := range tokens {
		for _, other := range tokens[i:] {
			if claim := policy.BetterUserClaim(t.claims, other.claims); claim != "" {
				d.addProblemOnce(revocation.NoteSeveralClaims, "the "+t.User.Claim+" of "+t.name+" seems to be the "+
					"same for all users, whom only "+claim+" tells apart, so a logout everywhere would hit them all",
					"start the nodes with --user-claim "+claim+" (user_claim in an issuers file)")
			}
		}
	}
}

const (
	// Advice for [Problem.Fix] that several problems share.
	signingKeyFix = "give the node all signing keys: one --jwt-secret-file for each, --jwks-url or --issuers"
	sessionIDFix  = "give each login a random sid, or name a claim that has one with --session-claim"
)

// tokenRefusalFixes maps each reason why the verifier refuses a token (the kind of the refusal) to a [Problem.Fix].
var tokenRefusalFixes = map[string]string{
	"signature": signingKeyFix, "unknown_key": signingKeyFix, "unsigned": "sign the tokens",
	"algorithm":        signingKeyFix + "; in an issuers file, see algorithms",
	"unknown_issuer":   "start the node with the token's iss in --issuer, or add it to the file of --issuers",
	"keys_unavailable": "revokd status says why; see --jwks-url or --issuer",
	"audience":         "add the token's aud to audiences in the file of --issuers",
	"type":             "pass an access token, or add its typ to types in the file of --issuers",
	"expired":          "log in again; if the token is new, correct the clocks or its exp",
	"not_yet_valid":    "correct the clocks, or the token's nbf",
	"malformed":        "pass the whole JWT, with its times as numbers of seconds",
	"too_large":        "keep tokens under 64 KiB", "duplicate_claim": "write each claim once",
}

// addProblem adds a problem. Without a fix, it points to the documentation of the kind.
func (d *Diagnosis) addProblem(kind, message, fix string) {
	d.Problems = append(d.Problems, Problem{kind, message, cmp.Or(fix, "see "+kind+" in docs/api/refusals.md")})
}

// addProblemOnce adds only the first problem of a kind, because one cause shows in several tokens and logouts.
func (d *Diagnosis) addProblemOnce(kind, message, fix string) {
	if !slices.ContainsFunc(d.Problems, func(p Problem) bool { return p.Kind == kind }) {
		d.addProblem(kind, message, fix)
	}
}

// addNoteOnce adds a note, unless there is one of the same kind.
func (d *Diagnosis) addNoteOnce(n revocation.Note) {
	if !slices.ContainsFunc(d.Notes, func(other revocation.Note) bool { return other.Kind == n.Kind }) {
		d.Notes = append(d.Notes, n)
	}
}
