package app

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/settings"
	"github.com/revokd/revokd/revocation"
)

// Policy returns the issuer settings of the nodes, because the records were written under those. Until a node has been
// reached, it returns the follower's own.
func (f *follower) Policy() *revocation.Policy {
	if replica := f.replica.Load(); replica != nil {
		return client.Inside(replica).Policy()
	}
	return f.own.Load()
}

// userClaim returns the claim that the user header of a gateway is filled from: the follower's own, or else the nodes'.
func (f *follower) userClaim(issuer string) (claim string, known bool) {
	own, connected := f.own.Load().Settings(issuer).UserClaim, f.replica.Load() != nil
	return cmp.Or(own, f.Policy().Settings(issuer).UserClaim), connected || own != ""
}

// differences returns the claim names and lifetimes that the follower was given and the nodes do not have. Logouts and
// verdicts follow the nodes, so the operator must learn of them.
func (f *follower) differences() []settings.Difference {
	own, theirs := f.cfg.Domain.policy(f.verifier), *f.Policy()
	if list := f.verifier.Issuers(); own.Together && len(list) == 1 {
		if name, known := theirs.KnownIssuer(list[0].Name); known { // the nodes' other issuers do not matter here
			theirs = revocation.Policy{Together: true, Default: theirs.Settings(name)}
		}
	}
	list := settings.Compare(settings.Set{Policy: own}, settings.Set{Policy: theirs})
	return slices.DeleteFunc(list, func(d settings.Difference) bool { return d.Unset || d.Ours == "" })
}

func (f *follower) warnings() []string {
	warnings := append(f.files.warnings(), edge.KeyWarnings(f.verifier)...)
	if list := f.differences(); len(list) > 0 {
		return append(warnings, "settings differ from those of the nodes, which decide: "+settings.Names(list))
	}
	return warnings
}

// logDifferences logs each difference from the nodes when it arises, until ctx ends.
func (f *follower) logDifferences(ctx context.Context) {
	var compared [2]*revocation.Policy
	for sleep(ctx, time.Second) {
		if now := [2]*revocation.Policy{f.own.Load(), f.Policy()}; now != compared {
			compared = now
			for _, d := range f.differences() {
				f.cfg.Logger.Warn("a setting differs from that of the nodes, which decides logouts and verdicts",
					"difference", d.Text("on the nodes"))
			}
		}
	}
}
