package gateway

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// Settings configure a [Gateway]. The zero value holds the defaults. Each field is set by a --gateway-* flag, whose
// help text in [Settings.Flags] describes it.
type Settings struct {
	Cookie       string // Cookie, Query and Origins are comma-separated lists
	Query        string
	Origins      string
	UserHeader   string
	OtherIssuers bool
	Verified     bool
}

// Flags declares the flags that fill the settings.
func (s *Settings) Flags(f *pflag.FlagSet) {
	f.StringVar(&s.Cookie, "gateway-cookie", "",
		"cookie whose token authenticates a gateway's requests; for several, use commas. Revoked tokens are "+
			"rejected in any cookie")
	f.StringVar(&s.Query, "gateway-query", "",
		"parameter of URLs that may have the token, besides usual ones such as access_token; for several, use commas. "+
			"A token in any other parameter is not checked")
	f.StringVar(&s.Origins, "gateway-origins", "",
		"CORS origin whose pages may read a gateway's refusal of a request with cookies, such as https://app.example; "+
			"for several, use commas. Those pages can learn that a visitor was logged out")
	f.StringVar(&s.UserHeader, "gateway-user-header", "",
		"response header that tells a gateway the verified user, such as X-User. The gateway must strip it from "+
			"requests")
	f.BoolVar(&s.OtherIssuers, "gateway-other-issuers", false,
		"accept tokens of issuers that are not configured here, also in the Authorization header; the application has "+
			"to validate them")
	f.BoolVar(&s.Verified, "gateway-verified", false,
		"trust the claims of tokens without verifying signatures. If the gateway does not verify them, forged tokens "+
			"are accepted. The gateway must be on this machine or show a certificate, and any such caller can then "+
			"ask about any user")
}

// Validate checks the settings. The error names the offending flag.
func (s Settings) Validate() error {
	switch {
	case !allValid(s.Cookie, isHeaderOrCookieName):
		return errors.New("--gateway-cookie: malformed: the name of a cookie")
	case !allValid(s.Query, func(name string) bool {
		return isHeaderOrCookieName(name) && appendNormalizedName(nil, name) != nil
	}):
		return errors.New("--gateway-query: malformed: the name of a parameter, with a letter in it")
	case !allValid(s.Origins, isOrigin):
		return errors.New("--gateway-origins: malformed: an origin as browsers send it, such as https://app.example: " +
			"in lower case, and without a path, a wildcard or the default port")
	case !isHeaderOrCookieName(s.UserHeader):
		return errors.New("--gateway-user-header: malformed: the name of a header")
	case s.UserHeader != "" && s.Verified:
		return errors.New("--gateway-user-header: conflict: with --gateway-verified the gateway knows the user itself")
	}
	return nil
}

// splitList returns the non-empty members of a comma-separated list.
func splitList(list string) (members []string) {
	for member := range strings.SplitSeq(list, ",") {
		member = strings.TrimSpace(member)
		if member != "" {
			members = append(members, member)
		}
	}
	return members
}

// allValid reports whether all members of a comma-separated list are valid.
func allValid(list string, valid func(string) bool) bool {
	return !slices.ContainsFunc(splitList(list), func(member string) bool { return !valid(member) })
}

// isOrigin reports whether text is an origin in exactly the form in which browsers send it.
func isOrigin(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && text == strings.ToLower(u.Scheme+"://"+u.Host) &&
		!strings.ContainsFunc(text, func(r rune) bool { return r == '*' || r > '~' }) &&
		!(u.Scheme == "https" && u.Port() == "443" || u.Scheme == "http" && u.Port() == "80")
}

// isHeaderOrCookieName reports whether text has only characters that may occur in a header or cookie name (RFC 9110,
// section 5.6.2).
func isHeaderOrCookieName(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		return (r > '~' || !isBase64URLChar(r)) && !strings.ContainsRune("!#$%&'*+./^`|~", r)
	})
}
