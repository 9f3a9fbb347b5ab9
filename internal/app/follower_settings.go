package app

import (
	"cmp"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/settings"
)

// Policy returns the issuer settings received from the nodes, because revocations must be checked with the settings
// that they were written with. Until a node has been reached, it returns the follower's own settings.
func (f *follower) Policy() *revocation.Policy {
	if r := f.replica.Load(); r != nil {
		return r.Policy()
	}
	return f.localPolicy.Load()
}

// userClaim returns the name of the claim whose value a gateway passes to the proxy as the user's id. The follower's
// own setting takes precedence over that of the nodes. known is false if the follower has no setting and has not
// reached a node yet.
func (f *follower) userClaim(issuer string) (claim string, known bool) {
	own := f.localPolicy.Load().Settings(issuer).UserClaim
	connected := f.replica.Load() != nil
	return cmp.Or(own, f.Policy().Settings(issuer).UserClaim), connected || own != ""
}

// ignoredSettings returns the follower's claim names and lifetimes that differ from those of the nodes. Logouts and
// verdicts use the nodes' settings, so the operator is warned that these are ignored.
func (f *follower) ignoredSettings() []settings.Difference {
	own := f.cfg.Domain.policy(f.verifier)
	theirs := *f.Policy()
	if list := f.verifier.Issuers(); own.Together && len(list) == 1 {
		// The follower has a single issuer, so compare only with the nodes' settings for that issuer.
		if name, known := theirs.KnownIssuer(list[0].Name); known {
			theirs = revocation.Policy{Together: true, Default: theirs.Settings(name)}
		}
	}
	list := settings.Compare(settings.Set{Policy: own}, settings.Set{Policy: theirs})
	return slices.DeleteFunc(list, func(d settings.Difference) bool { return d.Unset || d.Ours == "" })
}

func (f *follower) settingsConditions(l *health.List) {
	list := f.ignoredSettings()
	ignored := health.SettingsIgnored.New(settings.Names(list))
	for _, d := range list {
		l.Add(ignored.Detailed(d.Text("on the nodes")))
	}
}
