package token

import (
	"fmt"
	"slices"
)

// KeyName describes the key that verifies a token: by its id, or else by its position among the keys of the issuer. It
// is empty if there is none.
func (v *Verifier) KeyName(raw string) string {
	p, err := parse(raw)
	if err != nil {
		return ""
	}
	iss, err := v.issuers.Load().forToken(p.claims)
	if err != nil || iss.keys.Load() == nil {
		return ""
	}

	keys := *iss.keys.Load()
	k, err := p.findSigningKey(keys)
	switch {
	case err != nil:
		return ""
	case k.kid != "":
		return fmt.Sprintf("%s kid %s", p.alg, k.kid)
	}

	// Number the key by its position in the list. One configured secret yields several consecutive keys, one for each
	// way to decode it, and these count as one.
	keys = slices.Clone(keys[:slices.IndexFunc(keys, k.equal)+1])
	keys = slices.DeleteFunc(keys, func(k key) bool { return k.isSecretVariant })
	return fmt.Sprintf("%s key %d", p.alg, len(keys))
}
