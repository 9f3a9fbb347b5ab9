// Package setcookie has the Set-Cookie header with which the gateway and the Go middleware delete a token's cookie.
package setcookie

import "strings"

// Removal returns the Set-Cookie value that deletes a cookie with Path=/ and no Domain. Other cookies cannot be
// deleted, because a request does not reveal their Path and Domain.
func Removal(name string) string {
	text := name + "=; Max-Age=0; Path=/"
	if lower := strings.ToLower(name); strings.HasPrefix(lower, "__host-") || strings.HasPrefix(lower, "__secure-") {
		text += "; Secure" // browsers ignore the header otherwise
	}
	return text
}
