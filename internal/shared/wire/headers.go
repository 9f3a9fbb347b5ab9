package wire

// HeaderVerifiedIfKeyless lists the tokens of a request that an adapter has verified, with commas between them:
// "token", "refreshToken", "keeps.0" and so on. Only a node without a key relies on it, because such a token may be a
// gateway's or a partner's.
const HeaderVerifiedIfKeyless = "Revokd-Verified-If-Keyless"

// HeaderCommand is in the requests of revokd's commands. Their tokens, and that they mark them as verified, show
// nothing about the applications.
const HeaderCommand = "Revokd-Command"

// HeaderPasted is in the console's requests. Without a key it marks tokens as verified that a person has merely pasted.
const HeaderPasted = "Revokd-Pasted"
