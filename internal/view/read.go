package view

import "github.com/revokd/revokd/revocation"

// AfterRead corrects a verdict that was made, whatever the age of the view, after a fresh read. If the read has failed,
// Active becomes Unknown. Revoked stays, as in any old view.
func AfterRead(v revocation.Verdict, complete bool) revocation.Verdict {
	switch {
	case complete:
		v.Age = 0
	case v.Status == revocation.Active:
		v.Status, v.Cause = revocation.Unknown, revocation.CauseStale
	}
	return v
}
