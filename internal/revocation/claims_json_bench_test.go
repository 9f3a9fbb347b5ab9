//go:build goexperiment.jsonv2

package revocation

import (
	"bytes"
	"encoding/json/jsontext"
	"io"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/structpb"
)

// BenchmarkJSON parses a payload like Keycloak's. jsontext only reads its strings, and builds no claims.
func BenchmarkJSON(b *testing.B) {
	const payload = `{"exp":1798300300,"iat":1798300000,"jti":"e13a3839-5cdd-1de1-29cf-f29bf6ba80cf",` +
		`"iss":"https://id.example/realms/shop","aud":["shop","account"],"typ":"Bearer",` +
		`"sub":"63a1a0f1-7b62-4ff0-b2ea-ef1ae3cb6e1d",` +
		`"azp":"web","sid":"SjEiYO-rhKO6ePT7Tte-ZTpW","realm_access":{"roles":["user","buyer"]},` +
		`"scope":"openid profile email","email_verified":true,"preferred_username":"bob","email":"bob@example.com"}`
	text := []byte(payload)
	var claims Claims
	var texts []string
	d := new(jsontext.Decoder)
	for name, parse := range map[string]func() bool{
		"claims":    func() bool { return ParseInto(&claims, payload) == nil },
		"protojson": func() bool { return protojson.Unmarshal(text, new(structpb.Struct)) == nil },
		"jsontext": func() bool {
			d.Reset(bytes.NewBuffer(text))
			for {
				token, err := d.ReadToken()
				if err != nil {
					return err == io.EOF
				}
				if token.Kind() == '"' {
					texts = append(texts[:0], token.String())
				}
			}
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if !parse() {
					b.Fatal("the payload is refused")
				}
			}
		})
	}
}
