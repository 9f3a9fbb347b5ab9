package doctorcmd

import (
	"context"
	"fmt"
	"strings"
)

// A spelling is another encoding of the same token. If the application's verifier accepts a spelling that its
// revocation check does not recognise, a revoked token works again.
type spelling struct{ name, scheme, token string }

// spellings returns variants of the JWT raw that lenient verifiers treat as the same token. The trailing comments name
// JWT libraries that accept each variant.
func spellings(raw string) []spelling {
	cut := strings.LastIndexByte(raw, '.') + 1
	last := len(raw) - 1
	signed, signature := raw[:cut], raw[cut:]
	return []spelling{
		{"a space after the first dot", bearer, strings.Replace(raw, ".", ". ", 1)},      // jjwt 0.11
		{"a space after the second dot", bearer, signed + " " + signature},               // jose, Nimbus, ruby-jwt
		{"base64 padding", bearer, raw + "===="[len(signature)%4:]},                      // PyJWT, jose, jjwt
		{"the other base64 alphabet", bearer, signed + toStdAlphabet.Replace(signature)}, // PyJWT, Nimbus, ruby-jwt
		{"an unused bit of the signature set", bearer, raw[:last] + string(raw[last]+1)}, // golang-jwt, and most
		{"a dot at the end", bearer, raw + "."},                                          // ruby-jwt
		{"a character outside base64 at the end", bearer, raw + "!"},                     // jjwt, Nimbus, ruby-jwt

		// These depend on how the application takes the token out of the header.
		{"the scheme inside the token", bearer, raw[:1] + bearer + raw[1:]}, // replace("Bearer ", "")
		{"the scheme in lower case", strings.ToLower(bearer), raw},
		{"two spaces after the scheme", bearer + " ", raw},
		{"no scheme", "", raw},
	}
}

var toStdAlphabet = strings.NewReplacer("-", "+", "_", "/")

// trySpellings sends each spelling of the revoked token to u, which has refused the original. It returns their names,
// grouped by result: accepted, refused or unclear.
func (a *appTest) trySpellings(ctx context.Context, u *route) map[string][]string {
	names := map[string][]string{}
	forged := spellings(corruptSignature(a.currentTokens.access))
	for i, s := range spellings(a.currentTokens.access) {
		got := a.call(ctx, u, sessionTokens{access: s.token, scheme: &s.scheme})
		if got.result == accepted {
			// The route may just be serving an unparsable token as an anonymous visitor. If it accepts a forged token
			// in the same spelling, the result proves nothing.
			control := a.call(ctx, u, sessionTokens{access: forged[i].token, scheme: &s.scheme})
			got.result = ifElse(control.result == accepted || control.rateLimited(), unclear, accepted)
		} else if got.result == unclear && got.status != 0 {
			// Many routes answer a malformed header with 400. Count that as a refusal if the original token is still
			// refused as usual, which rules out an outage or a rate limit.
			control := a.call(ctx, u, a.currentTokens)
			got.result = ifElse(control.result == refused, refused, unclear)
		}
		names[got.result] = append(names[got.result], fmt.Sprintf("%s (%v)", s.name, got))
	}
	return names
}

// reportSpellings adds the result of [appTest.trySpellings] to the report.
func (a *appTest) reportSpellings(u *route, names map[string][]string) {
	result := refused
	if names[unclear] != nil {
		result = unclear
		a.report.NotShown = append(a.report.NotShown, problem{
			"spellings", "that " + u.name + " refuses the revoked token with " + strings.Join(names[unclear], ", "),
			"answer an unreadable token with 401; after an outage or a rate limit, test a new login",
		})
	}
	if names[accepted] != nil {
		result = accepted
		a.report.addProblem("spelling_accepted",
			u.name+" accepts the revoked token with "+strings.Join(names[accepted], ", "),
			"check the very token or claims that the verifier has accepted, and refuse if the check fails")
	}
	a.addStep(u, "other spellings", response{result: result}, 0)
}
