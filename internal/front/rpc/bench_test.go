package rpc_test

import (
	"fmt"
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// BenchmarkItems measures a RevokeBatch of 1000 revocations by claims, without network and disk.
func BenchmarkItems(b *testing.B) {
	f := apitest.Start(b, func(s *apitest.Setup) { s.Node.Store.MaxItems = 100_000_000; s.Node.Store.MaxBytes = 4 << 30 })
	const each = 1000
	var messages [][]byte
	for m := range 200 {
		req := &revokdv1.RevokeBatchRequest{Items: jtiRevocations(m*each, each)}
		raw, err := proto.Marshal(req)
		if err != nil {
			b.Fatal(err)
		}
		messages = append(messages, raw)
	}

	b.ReportAllocs()
	n := 0
	for b.Loop() {
		const path, kind = revokdv1connect.RevocationServiceRevokeBatchProcedure, "application/proto"
		w := f.ServeFrom(http.MethodPost, apitest.LocalAddr, "localhost", path, string(messages[n%len(messages)]), "Content-Type", kind)
		n++
		if w.Code != http.StatusOK {
			b.Fatalf("RevokeBatch = %d %s, want 200", w.Code, w.Body)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n*each), "ns/item")
}

// BenchmarkCheckToken measures a check over HTTP without the network, for an ordinary token and for one near the size
// limit.
func BenchmarkCheckToken(b *testing.B) {
	f := apitest.Start(b)
	for _, roles := range []int{5, 2700} {
		claims := map[string]any{"client_id": "web", "scope": "openid profile"}
		var list []string
		for i := range roles {
			list = append(list, fmt.Sprintf("department-%04d", i))
		}
		claims["roles"] = list
		raw := f.Mint(devissuer.Params{Sub: "ann", Sid: "s1", Claims: claims})
		b.Run(fmt.Sprintf("%dbytes", len(raw)), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if w := f.ServeFrom(http.MethodPost, "127.0.0.1:1", "localhost", apitest.CheckPath, `{"token":"`+raw+`"}`); w.Code != http.StatusOK {
					b.Fatalf("Check = %d %s, want 200", w.Code, w.Body)
				}
			}
		})
	}
}
