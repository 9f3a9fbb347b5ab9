package gateway

import (
	"errors"
	"strings"

	"github.com/spf13/pflag"
)

// Settings describe the proxy. The zero Settings are the defaults. [Settings.Flags] explains the fields.
type Settings struct {
	Cookie       string
	UserHeader   string
	OtherIssuers bool
	Verified     bool
}

// Flags declares the flags that fill the settings.
func (s *Settings) Flags(f *pflag.FlagSet) {
	f.StringVar(&s.Cookie, "gateway-cookie", "",
		"cookie in which a gateway's requests may have the token, besides the header Authorization")
	f.StringVar(&s.UserHeader, "gateway-user-header", "",
		"response header that tells a gateway the verified user, such as X-User")
	f.BoolVar(&s.OtherIssuers, "gateway-other-issuers", false,
		"accept tokens of issuers that are not configured here; the application has to judge them")
	f.BoolVar(&s.Verified, "gateway-verified", false, "trust the claims of tokens, because the gateway has verified "+
		"them; the gateway must be on this machine or show a certificate")
}

// Validate returns an error that names the flag.
func (s Settings) Validate() error {
	switch {
	case !isName(s.Cookie):
		return errors.New("--gateway-cookie: malformed: the name of a cookie")
	case !isName(s.UserHeader):
		return errors.New("--gateway-user-header: malformed: the name of a header")
	case s.UserHeader != "" && s.Verified:
		return errors.New("--gateway-user-header: conflict: with --gateway-verified the gateway knows the user itself")
	}
	return nil
}

// isName reports whether a text has only characters for the name of a header or a cookie (RFC 9110, section 5.6.2).
func isName(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		return (r > '~' || !inName[r]) && !strings.ContainsRune("!#$%&'*+./^`|~", r)
	})
}
