//go:build goexperiment.jsonv2

package library

import (
	"encoding/json/v2"
	"strings"
	"testing"
)

// BenchmarkJSON decodes a sync with one token of 460 bytes.
func BenchmarkJSON(b *testing.B) {
	text := []byte(`{"run":"0123456789abcdef","position":4171,"wait_ms":0,"tokens":[{"signed":"` +
		strings.Repeat("eyJhbGciOi", 46) + `"}]}`)
	for name, read := range map[string]func([]byte) (requestBody, bool){
		"quickjson": decodeQuickly,
		"json":      decode,
		"jsontext": func(text []byte) (m requestBody, ok bool) {
			ok = json.Unmarshal(text, &m, json.RejectUnknownMembers(true)) == nil
			return m, ok
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if _, ok := read(text); !ok {
					b.Fatal("the request is refused")
				}
			}
		})
	}
}
