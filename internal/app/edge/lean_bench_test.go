package edge

import (
	"bytes"
	"encoding/base64"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/library"
)

// BenchmarkLean has a caller that costs next to nothing, so that a profile shows the node.
func BenchmarkLean(b *testing.B) {
	f := start(b, func(c *setup) { c.api.Logger, c.tokens.Remember = hclog.NewNullLogger(), 1<<20 })
	token := f.mint(devissuer.Params{Sub: "ann"})
	payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])
	for name, request := range map[string]string{
		"token":   posted(revocationPath+"Check", "", `{"token":"`+token+`"}`),
		"payload": posted(revocationPath+"Check", "", `{"payload":"`+base64.StdEncoding.EncodeToString(payload)+`"}`),
		"sync":    posted(library.Path, "", `{"run":"a","position":0`+vouch(token)+`}`),
		"gateway": "GET " + gateway.CheckPath + " HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + token + "\r\n\r\n",
	} {
		b.Run(name, func(b *testing.B) {
			c, err := net.Dial("tcp", strings.TrimPrefix(f.url, "http://"))
			if err != nil {
				b.Fatal(err)
			}
			defer c.Close()
			out, in := []byte(request), make([]byte, 4096)
			b.ReportAllocs()
			for b.Loop() {
				_, _ = c.Write(out) // the read fails too
				if n, err := c.Read(in); err != nil || !bytes.HasPrefix(in, []byte("HTTP/1.1 200")) {
					b.Fatalf("%s: %v", in[:n], err)
				}
			}
		})
	}
}
