package token

import (
	"encoding/base64"
	"encoding/json"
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
	// beforeSignature matches text that ends with a whole signature. Its group is the part before that.
	beforeSignature = regexp.MustCompile(`^([\w-]+)\.[\w-]{43,}$`)
	// payloadEnd matches the last characters of a JSON object. Random bytes hardly ever match.
	payloadEnd = regexp.MustCompile(`^[^\x00-\x1f\x{fffd}]{2,}[\d"\]}el]}$`)
	// addressList matches several e-mail addresses, but not a distinguished name, which has = before each.
	addressList = regexp.MustCompile(`^[^=]+@[^=]+[,; ][^=]+@[^=]+$`)
)

// Resembles reports whether text has a JWT or what is left of one, such as a token without its beginning or its end.
// Such text must not be shown or logged, because the missing characters may be easy to guess.
func Resembles(text string) bool {
	first, _, dotted := strings.Cut(text, ".")
	if !dotted || isEncodedID(first) {
		return false
	}
	if m := beforeSignature.FindStringSubmatch(text); m != nil && decodesTo(m[1], payloadEnd) {
		return true
	}
	return slices.ContainsFunc(encodedRun.FindAllString(text, -1), func(run string) bool {
		return decodesTo(run, registeredName)
	})
}

// isEncodedID reports whether part is whole JSON in base64, as in an id that itsdangerous has signed. A header would
// have alg, and a payload several registered names.
func isEncodedID(part string) bool {
	decoded, _ := base64.RawURLEncoding.DecodeString(strings.TrimRight(part, "="))
	names := registeredName.FindAllString(string(decoded), 2)
	return json.Valid(decoded) && decoded[0] == '{' &&
		(names == nil || len(names) == 1 && !strings.HasPrefix(names[0], `"alg"`))
}

// decodesTo reports whether pattern matches what a piece of base64url encodes.
func decodesTo(run string, pattern *regexp.Regexp) bool {
	for start := range min(4, len(run)) { // base64 comes in groups of four, and the run may begin within one
		decoded, _ := base64.RawURLEncoding.DecodeString(run[start:]) // a damaged end leaves what precedes it
		if pattern.Match(decoded) {
			return true
		}
	}
	return false
}

// CleanID is [revocation.Clean] for an id that a person has given to a command. It also refuses text that is probably
// no id, whose revocation would succeed and have no effect. The API cannot do so, because a program has no other way to
// name a real id of that form. The error does not contain text.
func CleanID(name, text string) (string, error) {
	id, err := revocation.Clean(name, text)
	refuse := func(valueKind, why string) (string, error) {
		return "", &revocation.FieldError{Field: name, Kind: "malformed", ValueKind: valueKind, Limit: why +
			". If it is an id, use revoke --match with its claim, as in sid=ID, or for a list --as and --whole-ids"}
	}
	switch {
	case strings.HasSuffix(id, "...") || strings.HasSuffix(id, "…"): // as by PowerShell's Format-Table
		return refuse("string", "must be whole, but this looks shortened: print its table as CSV")
	case name == "token":
	case Resembles(id):
		return refuse("token",
			"must be an id, but this looks like a damaged token: copy all of it, and pass it as the token")
	case strings.Count(id, "@") > 1 && addressList.MatchString(id):
		return refuse("string", "must be one id, but this looks like several e-mail addresses")
	}
	return id, err
}
