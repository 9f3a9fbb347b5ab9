package token

import (
	"encoding/base64"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
)

var (
	// encodedRun matches base64url that is long enough for a header or a payload.
	encodedRun = regexp.MustCompile(`[\w-]{16,}`)
	// registeredName matches a name in the JSON of a header or a payload.
	registeredName = regexp.MustCompile(`"(?:alg|typ|kid|iss|sub|aud|exp|nbf|iat|jti|sid)" ?:`)
)

// Resembles reports whether text has a JWT or what is left of one, such as a token without its beginning or its end.
// Such text must not be shown or logged, because the missing characters may be easy to guess.
func Resembles(text string) bool {
	if !strings.Contains(text, ".") { // some ids are JSON in base64 too
		return false
	}
	return slices.ContainsFunc(encodedRun.FindAllString(text, -1), func(run string) bool {
		for start := range 4 { // base64 comes in groups of four, and the run may begin within one
			decoded, _ := base64.RawURLEncoding.DecodeString(run[start:]) // a damaged end leaves what precedes it
			if registeredName.Match(decoded) {
				return true
			}
		}
		return false
	})
}

// CleanID is [revocation.Clean] for an id that a person has pasted. It also refuses a damaged token, whose revocation
// as an id would succeed and have no effect. The error does not contain text.
func CleanID(name, text string) (string, error) {
	id, err := revocation.Clean(name, text)
	if err == nil && name != "token" && Resembles(id) {
		return "", &revocation.FieldError{
			Field: name, Kind: "malformed", ValueKind: "token",
			Limit: "must be an id, but this looks like a damaged token: copy all of it, and pass it as the token",
		}
	}
	return id, err
}
