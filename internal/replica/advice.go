package replica

import (
	"slices"
	"sync"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// advisor has the state of the warnings about rejected tokens.
type advisor struct {
	late      view.LateTokens
	providers sync.Map  // the issuers, or patterns, that are identity providers
	permanent sync.Once // for the first token that is Unknown for a permanent cause
}

// AddProvider records that an issuer, which may be a pattern, is an identity provider. That changes only the advice in
// messages, and never a verdict.
func (r *Replica) AddProvider(issuer string) { r.advisor.providers.Store(issuer, true) }

func (a *advisor) isProvider(issuer string) bool {
	for pattern := range a.providers.Range {
		if revocation.MatchIssuer(pattern.(string), issuer) {
			return true
		}
	}
	return false
}

// Advise logs what a node would log about a token that is not Active, because no node may ever see it.
func (r *Replica) Advise(claims *revocation.Claims, v revocation.Verdict) {
	switch {
	case v.Status == revocation.Revoked && claims != nil:
		r.advisor.late.Note(r.cfg.Advice, r.Policy(), claims, v.Rule, r.now.Load())
	case IsPermanentCause(v.Cause.String()):
		r.advisor.permanent.Do(func() {
			hint := r.Policy().Hint(claims, v.Cause)
			r.cfg.Advice.Warn("tokens cannot be checked", "cause", v.Cause.String(), "hint", hint)
		})
	}
}

// IsPermanentCause reports whether the named cause of an Unknown verdict lies in the token or a setting, so that no
// retry helps.
func IsPermanentCause(cause string) bool {
	return slices.ContainsFunc([]revocation.Cause{
		revocation.CauseLifetime, revocation.CauseClaim, revocation.CauseText, revocation.CauseClass,
		revocation.CauseProbes,
	}, func(c revocation.Cause) bool { return c.String() == cause })
}
