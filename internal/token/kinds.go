package token

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// KeyKinds describes the keys in use for an operator, in one line for each issuer, such as
// "https://id.example: 2 RSA-2048 public keys". The wording may change.
func (v *Verifier) KeyKinds() []string {
	if v.issuers.Load().keyless() {
		return []string{"none: applications verify their tokens"}
	}

	var lines []string
	for name, i := range v.issuers.Load().byName {
		if name != "" {
			name += ": "
		}
		lines = append(lines, name+i.describeKeys())
	}
	slices.Sort(lines)
	return lines
}

func (i *issuer) describeKeys() string {
	keys := i.keys.Load()
	if keys == nil {
		return "not fetched yet"
	}

	counts := map[string]int{}
	for _, k := range *keys {
		if !k.isSecretVariant {
			counts[k.kind()]++
		}
	}

	kinds := slices.Sorted(maps.Keys(counts))
	for n, kind := range kinds {
		kinds[n] = fmt.Sprintf("%d %s", counts[kind], kind)
		if counts[kind] > 1 {
			kinds[n] += "s"
		}
	}
	return strings.Join(kinds, ", ")
}

func (k key) kind() string {
	switch public := k.key.(type) {
	case *rsa.PublicKey:
		return fmt.Sprintf("RSA-%d public key", public.N.BitLen())
	case *ecdsa.PublicKey:
		return "ECDSA " + public.Params().Name + " public key"
	case ed25519.PublicKey:
		return "Ed25519 public key"
	}
	return "HMAC secret"
}
