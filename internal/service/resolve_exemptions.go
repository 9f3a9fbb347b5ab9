package service

import (
	"context"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/revocation"
)

// keep exempts a token or a session from the request's cutoff. An exemption that matches no valid token is ignored with
// a note, because refusing the logout would leave all other devices logged in.
func (w *Writer) keep(ctx context.Context, k Keep, r *revocation.Request) error {
	switch {
	case k.Kind == 0 || k.Kind > KeepJTI:
		return refusal.Bad("keep", "missing", "", "a token, a session or a jti")
	case r.Below != nil:
		return refusal.Bad("keep", "not_allowed", "", "only with an iat cutoff")
	}
	r.Cutoff = true
	kept, claims, err := w.kept(ctx, k, r.Match)
	why := alreadyRevoked
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		why = refusal.Of(err).Message
	case !w.revoked(k, claims):
		r.Keep = append(r.Keep, kept...)
		return nil
	}
	r.Notes = append(r.Notes, keepIgnored(why))
	return nil
}

// kept returns the matches for the exemption k, and the claims of a token that k exempts, synthetic for an id.
func (w *Writer) kept(
	ctx context.Context, k Keep, cutoff revocation.Match,
) ([]revocation.Match, *revocation.Claims, error) {
	if k.Kind == KeepToken {
		t, err := w.checker.verify(ctx, "keep.token", k.Value)
		if err != nil {
			return nil, nil, err
		}
		kept, err := w.node.Policy().Keep(t.Claims)
		return kept, t.Claims, err
	}
	m, err := w.keptByID(k, cutoff)
	claims := new(revocation.Claims)
	if err == nil {
		err = setClaims(claims, m, w.node.Now(), w.node.Now()) // issued now, so that no cutoff applies
	}
	return []revocation.Match{m}, claims, err
}

// keptByID returns the match for a session or a jti, with the issuer of the cutoff.
func (w *Writer) keptByID(k Keep, cutoff revocation.Match) (revocation.Match, error) {
	policy, values, name := w.node.Policy(), map[string]revocation.Value{}, "jti"
	iss, hasIssuer := cutoff.Get("iss")
	issuer, _ := iss.AsString()
	if hasIssuer {
		if !policy.Together {
			issuer, _ = policy.KnownIssuer(issuer) // the write normalizes the issuer in the same way
		}
		values["iss"] = revocation.String(issuer)
	}
	if k.Kind == KeepSession {
		name = policy.Settings(issuer).SessionClaim
	}
	if k.Value == "" {
		return revocation.Match{}, refusal.InField("keep", refusal.Bad(name, "missing", "", "a value"))
	}
	values[name] = revocation.String(k.Value)
	m, err := revocation.NewMatch(values)
	return m, refusal.InField("keep", err)
}

// revoked reports whether the target of an exemption is revoked already. It avoids Check, which would sample the claims
// as a real token's. For a session or a jti the claims are synthetic, and would fail any threshold rule (such as a
// minimum token version), so only an outright deny counts.
func (w *Writer) revoked(k Keep, claims *revocation.Claims) bool {
	v, _ := w.node.Explain(claims)
	return v.Status == revocation.Revoked && (k.Kind == KeepToken || v.Rule.Class == revocation.ClassDeny)
}

const alreadyRevoked = "what it names is revoked already"

func keepIgnored(why string) revocation.Note {
	return revocation.Note{
		Kind: revocation.NoteKeepIgnored, Message: "the logout was carried out without one of its exemptions: " + why,
	}
}
