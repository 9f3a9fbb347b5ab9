package token

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Digests returns an HMAC, keyed with secret, of each verification setting that is not part of [Verifier.Policy]. Nodes
// compare the digests to detect different configurations without revealing keys. The map's keys are "issuers", "keys",
// and field names of the issuers file. The order of issuers, keys and list elements does not matter. For fetched keys
// only the URL is hashed, because nodes fetch at different times.
//
// Nodes store the digests and compare them with those of other releases. So if the encoding of a setting changes, its
// digest needs a new map key.
func (v *Verifier) Digests(secret []byte) map[string]string {
	all := v.issuers.Load().byName
	digests := map[string]string{}
	for setting, values := range map[string]func(*issuer) []string{
		"issuers":    func(*issuer) []string { return nil },
		"keys":       (*issuer).encodedKeys,
		"algorithms": func(i *issuer) []string { return i.Algorithms },
		"types":      func(i *issuer) []string { return i.Types },
		"audiences":  func(i *issuer) []string { return i.Audiences },
		"leeway":     func(i *issuer) []string { return []string{strconv.FormatInt(int64(i.Leeway), 10)} },
		"logout":     func(i *issuer) []string { return []string{strconv.FormatBool(i.LogoutUser)} },
	} {
		mac := hmac.New(sha256.New, secret)
		fmt.Fprintf(mac, "%s\n", setting)
		for _, name := range slices.Sorted(maps.Keys(all)) {
			i := all[name]
			if i.slashOptional {
				name = strings.TrimSuffix(name, "/")
			}
			fmt.Fprintf(mac, "%x:%x\n", name, slices.Compact(slices.Sorted(slices.Values(values(i)))))
		}
		digests[setting] = hex.EncodeToString(mac.Sum(nil)[:16])
	}
	return digests
}

// encodedKeys returns an encoding of each key in use, or the URL that the keys come from.
func (i *issuer) encodedKeys() (texts []string) {
	if i.keySourceURL() != "" {
		// With discovery, JWKSURL is empty. The keys then depend only on the issuer's name, which Digests hashes
		// anyway.
		return []string{i.JWKSURL}
	}
	keys := i.keys.Load()
	if keys == nil {
		return nil
	}
	for _, k := range *keys {
		texts = append(texts, k.encode())
	}
	return texts
}

// encode returns an encoding of the key for hashing. It reveals a secret key, so it must never be logged.
func (k key) encode() string {
	material, isSecret := k.key.([]byte)
	if isSecret {
		material = bytes.TrimSpace(material) // copies of a secret file often differ in their last newline
	} else {
		material, _ = x509.MarshalPKIXPublicKey(k.key) // cannot fail for RSA, ECDSA and Ed25519 keys
	}
	return fmt.Sprintf("%x:%x:%x", k.kid, k.alg, material)
}
