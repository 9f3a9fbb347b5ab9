package service

import (
	"encoding/base64"
	"strings"
	"testing"
)

// FuzzFind: whatever stands around a token, it is found, and no text takes long.
func FuzzFind(f *testing.F) {
	e := func(s string) string { return base64.RawURLEncoding.EncodeToString([]byte(s)) }
	raw := e(`{"alg":"ES256","kid":"k"}`) + "." + e(`{"sub":"ann"}`) + "." + e(string(make([]byte, 64)))
	for _, s := range []string{"Bearer ", "AAAAAAA", "eyJ", `token="`, "eyJhbGciOiJF", "ew0"} {
		f.Add(s, "")
		f.Add(s, " x")
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		if got, _, found := find(before + raw + after); !found {
			t.Errorf("%q hides a token", before)
		} else if !strings.Contains(got+after, ".") {
			t.Errorf("%q", got)
		}
	})
}
