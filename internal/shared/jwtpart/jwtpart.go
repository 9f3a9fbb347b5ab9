// Package jwtpart decodes the parts of a JWT in compact form. It validates nothing and accepts padding, so it is for
// tokens that have been verified or are only described. Package token has the strict parser.
package jwtpart

import (
	"encoding/base64"
	"strings"
)

// Header returns the decoded first part of a token. It is empty if that part is not base64url.
func Header(token string) []byte {
	part, _, _ := strings.Cut(token, ".")
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(part, "="))
	if err != nil {
		return nil
	}
	return b
}

// Payload returns the decoded second part of a token. It is empty if that part is missing or not base64url.
func Payload(token string) []byte {
	_, rest, _ := strings.Cut(token, ".")
	return Header(rest)
}
