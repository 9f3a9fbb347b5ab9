package keyformat

import (
	"bytes"
	"encoding/base32"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
)

// Classify takes neither odd nor random secrets for keys, which would keep a node from starting. Package token tests
// that it recognizes public keys.
func TestSecretsAreNotMistakenForKeys(t *testing.T) {
	secrets := []string{
		"", " ", `"`, "null", "12345678", "{super-secret}", `["a"]`, `"quoted"`, "data:", "100%", "public key",
		"django-insecure-=k$ty(%41)!", `{"secret":"0123456789abcdef0123456789abcdef"}`,
		"whsec_MfKQ9r8GKYqrTwjUPD8ILPZI",
	}

	// Add random secrets of 8 to 137 bytes, raw and in the usual encodings. The seed is fixed.
	random := rand.NewChaCha8([32]byte{})
	for n := range 2000 {
		b := make([]byte, 8+n%130)
		random.Read(b)
		secrets = append(secrets, string(b), hex.EncodeToString(b), base32.StdEncoding.EncodeToString(b),
			base64.StdEncoding.EncodeToString(b), "base64:"+base64.RawURLEncoding.EncodeToString(b))
	}

	for _, secret := range secrets {
		if v := Classify([]byte(secret)); v.Format != None || v.Public != "" {
			t.Errorf("Classify(%q) has Format %d and Public %q, want neither", secret, v.Format, v.Public)
		}
	}
}

// FuzzClassify checks that no text around an encoded public key hides it, and that the input stays unchanged.
func FuzzClassify(f *testing.F) {
	const ed25519 = "MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE="
	f.Add("", "")
	f.Add("key: ", "\n")
	f.Add(`{"public_key":"x","a":"`, `"}`)
	f.Add("data:", ",-----BEGIN%20")
	f.Fuzz(func(t *testing.T, before, after string) {
		b := []byte(before + ed25519 + after)
		if CheckSecret(b) == nil && !bytes.Contains(Classify(b).Content, []byte("PRIVATE KEY")) {
			t.Errorf("CheckSecret(%q) = nil, want an error", b)
		}
		if string(b) != before+ed25519+after {
			t.Errorf("CheckSecret changed its input to %q, want it unchanged", b)
		}
	})
}

func BenchmarkClassify(b *testing.B) {
	for _, size := range []int{44, 1 << 20} {
		secret := bytes.Repeat([]byte("V"), size) // decodes to base64 again, at each alignment
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			for b.Loop() {
				Classify(secret)
			}
		})
	}
}
