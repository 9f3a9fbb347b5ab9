package gateway

import (
	"slices"
	"strings"
	"unicode"
)

// defaultTokenParameters are the URL parameters from which gateways and frameworks take a token, normalized by
// [appendNormalizedName]. Other parameters are ignored: id_token_hint, for example, holds an expired token by design.
var defaultTokenParameters = []string{
	"accesstoken", "apitoken", "auth", "authorization", "authtoken", "bearer", "bearertoken", "idtoken", "jwt",
	"jwttoken", "token",
}

// appendNormalizedName normalizes a parameter name: it appends only the letters, in lower case. Applications ignore
// case, and read access_token[] or access.token as access_token.
func appendNormalizedName(to []byte, name string) []byte {
	for _, r := range unescape(name) {
		r = unicode.ToLower(unicode.ToUpper(r))
		if 'a' <= r && r <= 'z' {
			to = append(to, byte(r))
		}
	}
	return to
}

// parameterValue returns the value of a token parameter in pair, one ampersand-separated part of a URL, or "". Some
// applications start a new parameter at a semicolon and others do not, so the value runs to the end of pair.
func (g *Gateway) parameterValue(pair string) string {
	var buf [32]byte
	for {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return ""
		}

		have := appendNormalizedName(buf[:0], name[strings.LastIndexAny(name, "?;")+1:])
		if slices.ContainsFunc(g.tokenParameters, func(want string) bool { return string(have) == want }) {
			return value
		}

		next := strings.IndexAny(value, "?;")
		if next < 0 {
			return ""
		}
		pair = value[next:]
	}
}
