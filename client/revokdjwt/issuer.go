package revokdjwt

import "github.com/revokd/revokd/internal/revocation"

// acceptsIssuer reports whether the issuer of a token is acceptable.
func (v *Verifier) acceptsIssuer(c *revocation.Claims) bool {
	iss := c.Issuer()
	switch {
	case v.cfg.AnyIssuer:
		return true
	case v.cfg.NoIssuer:
		kind := c.Lookup("iss").Kind()
		return kind == revocation.KindMissing || kind == revocation.KindString && iss == ""
	}
	return iss != "" && revocation.MatchIssuer(v.cfg.Issuer, iss)
}
