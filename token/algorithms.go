package token

// otherNames has other names of the algorithms of RFC 7518. The signatures are the same.
var otherNames = map[string]string{
	"Ed25519": "EdDSA", // RFC 9864; both mean the same for the keys of this package

	// Microsoft.IdentityModel also takes the names of XML signatures (RFC 6931), and .NET writes them into alg.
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

// canonicalAlgorithm returns the name of an algorithm in RFC 7518. Tokens, keys and settings all get that name first,
// so another name allows nothing that the usual one does not.
func canonicalAlgorithm(alg string) string {
	if usual, ok := otherNames[alg]; ok {
		return usual
	}
	return alg
}
