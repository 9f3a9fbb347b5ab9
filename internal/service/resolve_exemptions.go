package service

import (
	"context"
	"slices"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// addExemption exempts a token or a session from the request's cutoff. An exemption that matches no valid token is
// ignored with a note, because refusing the logout would leave all other devices logged in.
func (w *Writer) addExemption(ctx context.Context, exemption Exemption, r *revocation.Request) error {
	switch {
	case exemption.Kind == 0 || exemption.Kind > ExemptJTI:
		return refusal.Bad("keep", "missing", "", "a token, a session or a jti")
	case r.Below != nil:
		return refusal.Bad("keep", "not_allowed", "", "only with an iat cutoff")
	}

	r.Cutoff = true
	matches, claims, err := w.exemptionMatches(ctx, exemption, r.Match)
	why := alreadyRevokedReason
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		why = refusal.Of(err).Message
	case !w.isRevoked(exemption, claims):
		r.Keep = append(r.Keep, matches...)
		return nil
	}
	r.Notes = append(r.Notes, exemptionIgnoredNote(why))
	return nil
}

// exemptionMatches returns the matches for an exemption from the cutoff with the given match. It also returns the
// claims of an exempted token, which are synthetic if the exemption is an id.
func (w *Writer) exemptionMatches(
	ctx context.Context, exemption Exemption, cutoff revocation.Match,
) ([]revocation.Match, *revocation.Claims, error) {
	if exemption.Kind == ExemptToken {
		// No grant limits this statement, because the caller could as well name the session or the jti.
		in := writeToken{"keep.token", exemption.Value, exemption.Verified}
		t, err := w.checker.verifyFor(ctx, nil, in, ignoreRefetch)
		if err != nil {
			return nil, nil, err
		}
		matches, err := w.node.Policy().Keep(t.Claims)
		kept := &requestToken{t.Claims, exemption.Value, revocation.IsRefresh(t.Claims)}
		return append(matches, w.successorsOf(kept)...), t.Claims, err
	}

	m, err := w.exemptionByID(exemption, cutoff)
	claims := new(revocation.Claims)
	if err == nil {
		err = fillSyntheticToken(claims, m, w.node.Now(), w.node.Now()) // issued now, so that no cutoff applies
	}
	return []revocation.Match{m}, claims, err
}

// logoutKeep returns the matches that exempt the device with the token t from the logout of the other devices.
func (w *Writer) logoutKeep(t *requestToken) ([]revocation.Match, error) {
	matches, err := w.node.Policy().LogoutKeep(t.Claims)
	renewed := w.node.Table().KeepRenewal(t.Claims, overlapWindow, maxSigningDelay, w.node.Now())
	return slices.Concat(matches, renewed, w.successorsOf(t)), err
}

// successorsOf returns the match for the session that the rotation of t starts, if t is a refresh token without one.
// The device may hold the tokens of that session already. A rotation may still be on its way to this node, so any other
// rotation is reason enough.
func (w *Writer) successorsOf(t *requestToken) []revocation.Match {
	table, now := w.node.Table(), w.node.Now()
	payload := func() []byte { return payloadOf(t.raw) }
	end, ok := table.EndSuccessors(t.Claims, payload, t.refresh && table.HasMarks(now), now)
	// With Cutoff, other logins have the same jti, and so the same session. A thief may have spent the token.
	if !ok || end.Cutoff || table.Spent(t.Claims, payload(), now) {
		return nil
	}
	return []revocation.Match{end.Match}
}

// exemptionByID returns the match for a session or a jti, with the issuer of the cutoff.
func (w *Writer) exemptionByID(exemption Exemption, cutoff revocation.Match) (revocation.Match, error) {
	policy := w.node.Policy()
	values := map[string]revocation.Value{}
	iss, hasIssuer := cutoff.Get("iss")
	issuer, _ := iss.AsString()
	if hasIssuer {
		if !policy.Together {
			issuer, _ = policy.KnownIssuer(issuer) // the write normalizes the issuer in the same way
		}
		values["iss"] = revocation.String(issuer)
	}

	name := "jti"
	if exemption.Kind == ExemptSession {
		name = policy.Settings(issuer).SessionClaim
	}
	if exemption.Value == "" {
		return revocation.Match{}, refusal.InField("keep", refusal.Bad(name, "missing", "", "a value"))
	}

	values[name] = revocation.String(exemption.Value)
	m, err := revocation.NewMatch(values)
	return m, refusal.InField("keep", err)
}

// isRevoked reports whether the token or session that an exemption names is revoked already. It uses Explain, because
// Check would add the claims to the statistics of real tokens. For a session or a jti the claims are synthetic, and
// would fail any threshold rule (such as a minimum token version), so only an outright deny counts.
func (w *Writer) isRevoked(exemption Exemption, claims *revocation.Claims) bool {
	v, _ := w.node.Explain(claims)
	return v.Status == revocation.Revoked && (exemption.Kind == ExemptToken || v.Rule.Class == revocation.ClassDeny)
}

// alreadyRevokedReason is the reason for ignoring the exemption of a token or session that is revoked.
const alreadyRevokedReason = "what it names is revoked already"

// exemptionIgnoredNote returns the note that a logout was carried out without one of its exemptions.
func exemptionIgnoredNote(why string) revocation.Note {
	return revocation.Note{
		Kind:    revocation.NoteKeepIgnored,
		Message: "the logout was carried out without one of its exemptions: " + why,
	}
}
