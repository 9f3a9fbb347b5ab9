package edge_test

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// chunked returns a request that the fast path leaves to net/http.
func chunked(path, body string) string {
	return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
		"Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n", path, len(body), body)
}

// BenchmarkFastPath measures checks on the fast path. Its client writes raw bytes, so that a profile shows mostly the
// node.
func BenchmarkFastPath(b *testing.B) {
	f := apitest.Start(b, func(c *apitest.Setup) { c.API.Logger, c.Tokens.Remember = hclog.NewNullLogger(), 1<<20 })
	token := f.Mint(devissuer.Params{Sub: "ann"})
	payload, _ := base64.RawURLEncoding.DecodeString(strings.Split(token, ".")[1])

	for name, request := range map[string]string{
		"token": rawPost(apitest.RevocationPath+"Check", "", `{"token":"`+token+`"}`),
		"payload": rawPost(apitest.RevocationPath+"Check", "",
			`{"payload":"`+base64.StdEncoding.EncodeToString(payload)+`"}`),
		"sync":    rawPost(library.Path, "", `{"run":"a","position":0`+apitest.SyncTokens(token)+`}`),
		"gateway": "GET " + gateway.CheckPath + " HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + token + "\r\n\r\n",

		"token without the fast path": chunked(apitest.RevocationPath+"Check", `{"token":"`+token+`"}`),
	} {
		b.Run(name, func(b *testing.B) {
			c, err := net.Dial("tcp", strings.TrimPrefix(f.URL, "http://"))
			if err != nil {
				b.Fatal(err)
			}
			defer c.Close()

			out, in := []byte(request), make([]byte, 4096)
			b.ReportAllocs()
			for b.Loop() {
				_, _ = c.Write(out) // the read fails too
				if n, err := c.Read(in); err != nil || !bytes.HasPrefix(in, []byte("HTTP/1.1 200")) {
					b.Fatalf("Read() = %s, %v, want status 200", in[:n], err)
				}
			}
		})
	}
}
