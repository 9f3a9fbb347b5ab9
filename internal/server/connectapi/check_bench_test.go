//go:build goexperiment.jsonv2

package connectapi

import (
	"bytes"
	"encoding/json/jsontext"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// BenchmarkJSON decodes a check of a token of 800 bytes. Before protojson, a node must count the values.
func BenchmarkJSON(b *testing.B) {
	text := []byte(`{"token":"` + strings.Repeat("eyJhbGci", 100) + `"}`)
	var m pb.CheckRequest
	d := new(jsontext.Decoder)
	for name, decode := range map[string]func() bool{
		"quickjson": func() bool { return fastDecodeCheck(text, &m) },
		"protojson": func() bool { return server.CountJSON(text) > 0 && protojson.Unmarshal(text, &m) == nil },
		"jsontext": func() bool {
			d.Reset(bytes.NewBuffer(text))
			_, _ = d.ReadToken() // the brace; an error would be repeated below
			_, _ = d.ReadToken() // the name
			token, err := d.ReadToken()
			m.Subject = &pb.CheckRequest_Token{Token: token.String()}
			return err == nil
		},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if !decode() {
					b.Fatal("the request is refused")
				}
			}
		})
	}
}
