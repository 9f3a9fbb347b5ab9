package edge

import (
	"context"
	"fmt"
	"net/http"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// BenchmarkItems: what one message of a stream, a thousand revocations by claims, takes on the node
// that receives it, without network and disk.
func BenchmarkItems(b *testing.B) {
	f := start(b, func(s *setup) { s.node.Store.MaxItems = 100_000_000; s.node.Store.MaxBytes = 4 << 30 })
	const items = 1000
	var messages [][]byte
	for m := range 200 {
		req := &revokdv1.RevokeStreamRequest{}
		for i := range items {
			req.Items = append(req.Items, plainItem(m*items+i))
		}
		raw, err := proto.Marshal(req)
		if err != nil {
			b.Fatal(err)
		}
		messages = append(messages, raw)
	}
	c := &call{}
	ctx := context.WithValue(b.Context(), callKey{}, c)
	b.ReportAllocs()
	n := 0
	for b.Loop() {
		msg := new(revokdv1.RevokeStreamRequest)
		if err := (protoCodec{}).Unmarshal(messages[n%len(messages)], msg); err != nil {
			b.Fatal(err)
		}
		n++
		_, _, err := f.server.writeItems(ctx, msg.GetItems(), node.WriteOptions{Ack: node.AckLocal, Bulk: true})
		if err != nil {
			b.Fatal(err)
		}
		if err := f.server.trail(ctx, revokdv1connect.RevocationServiceRevokeStreamProcedure, "id", "from").items(ctx, msg.GetItems(), 0, c.wrote, nil); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(n*items), "ns/item")
}

// BenchmarkCheckToken: a check over HTTP, without the network, of a usual token and of one that is
// as long as tokens may be, because its user has many roles.
func BenchmarkCheckToken(b *testing.B) {
	f := start(b)
	for _, roles := range []int{5, 2700} {
		claims := map[string]any{"client_id": "web", "scope": "openid profile"}
		var list []string
		for i := range roles {
			list = append(list, fmt.Sprintf("department-%04d", i))
		}
		claims["roles"] = list
		raw := f.mint(devissuer.Params{Sub: "ann", Sid: "s1", Claims: claims})
		b.Run(fmt.Sprintf("%dbytes", len(raw)), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if w := f.ask(http.MethodPost, "127.0.0.1:1", "localhost", check, `{"token":"`+raw+`"}`); w.Code != http.StatusOK {
					b.Fatal(w.Body)
				}
			}
		})
	}
}
