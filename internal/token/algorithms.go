package token

// algorithmAliases maps alternative names of signature algorithms to those of RFC 7518.
var algorithmAliases = map[string]string{
	"Ed25519": "EdDSA", // RFC 9864; Ed25519 is the only EdDSA curve that this package supports

	// .NET (Microsoft.IdentityModel) can write these XML signature URIs (RFC 6931) into a token's alg.
	"http://www.w3.org/2001/04/xmldsig-more#hmac-sha256":     "HS256",
	"http://www.w3.org/2001/04/xmldsig-more#hmac-sha384":     "HS384",
	"http://www.w3.org/2001/04/xmldsig-more#hmac-sha512":     "HS512",
	"http://www.w3.org/2001/04/xmldsig-more#rsa-sha256":      "RS256",
	"http://www.w3.org/2001/04/xmldsig-more#rsa-sha384":      "RS384",
	"http://www.w3.org/2001/04/xmldsig-more#rsa-sha512":      "RS512",
	"http://www.w3.org/2007/05/xmldsig-more#sha256-rsa-MGF1": "PS256",
	"http://www.w3.org/2007/05/xmldsig-more#sha384-rsa-MGF1": "PS384",
	"http://www.w3.org/2007/05/xmldsig-more#sha512-rsa-MGF1": "PS512",
	"http://www.w3.org/2001/04/xmldsig-more#ecdsa-sha256":    "ES256",
	"http://www.w3.org/2001/04/xmldsig-more#ecdsa-sha384":    "ES384",
	"http://www.w3.org/2001/04/xmldsig-more#ecdsa-sha512":    "ES512",
}

// canonicalAlgorithm returns the RFC 7518 name of an algorithm. Tokens, keys and settings are all normalised with it,
// so an alias allows nothing that the standard name does not.
func canonicalAlgorithm(alg string) string {
	if usual, ok := algorithmAliases[alg]; ok {
		return usual
	}
	return alg
}
