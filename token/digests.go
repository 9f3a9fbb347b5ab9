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

// Digests returns HMACs of the settings that [Verifier.Policy] lacks, so that nodes can compare them without sending a
// secret. They are named "issuers", "keys", and after the fields of the issuers file. The order of issuers, keys and
// list elements does not matter. Keys from a URL count by that URL, because each node fetches them at its own time. For
// revokd's own packages only.
//
// Nodes store the digests and compare them with those of other releases: a changed encoding needs a new name.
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
	if i.url() != "" {
		return []string{i.JWKSURL} // empty with discovery, where the URL is the issuer's name, which Digests hashes too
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
		material, _ = x509.MarshalPKIXPublicKey(k.key) // cannot fail for the types in a key
	}
	return fmt.Sprintf("%x:%x:%x", k.kid, k.alg, material)
}
