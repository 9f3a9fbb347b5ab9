package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/ttlstore"
)

// BenchmarkCheck measures checks of tokens that are not revoked, with 100 000 live revocations.
func BenchmarkCheck(b *testing.B) {
	n, stop := runBenchNode(b, Config{
		Name: "n1", Key: testKey, Durability: DurabilityMemory, Clock: clocktest.New(start),
		Store: ttlstore.Config{MaxItems: 1 << 20},
	})
	defer stop()

	for i := range 100 {
		requests := make([]revocation.Request, MaxBatch)
		for j := range requests {
			requests[j] = deny(b, fmt.Sprint(i, ".", j))
		}
		if _, _, err := n.Write(b.Context(), requests, WriteOptions{}); err != nil {
			b.Fatalf("Write: %v", err)
		}
	}
	claims := make([]*revocation.Claims, 1024)
	for i := range claims {
		claims[i] = claimsAt(b, start, fmt.Sprint("other", i))
	}

	b.ReportAllocs()
	i := 0
	for b.Loop() {
		if v := n.Check(claims[i%len(claims)]); v.Status == revocation.Revoked {
			b.Fatalf("Check = %+v, want not revoked", v)
		}
		i++
	}
}

// BenchmarkCheckAfter measures a check without a consistency token, with one for a write that the node has, and with an
// invalid one.
func BenchmarkCheckAfter(b *testing.B) {
	n, stop := runBenchNode(b, Config{
		Name: "n1", Key: testKey, Durability: DurabilityMemory, Clock: clocktest.New(start),
		Store: ttlstore.Config{MaxItems: 1 << 20},
	})
	defer stop()
	r := revocation.Request{Match: match(b, "iss=i,jti=j"), ExpiresAt: start.Add(time.Hour).UnixMilli()}
	_, receipt, err := n.Write(b.Context(), []revocation.Request{r}, WriteOptions{})
	if err != nil {
		b.Fatalf("Write: %v", err)
	}
	c := claimsAt(b, start, "other")

	for _, tt := range []struct {
		name  string
		after []string
	}{{"none", nil}, {"held", []string{receipt.After}}, {"wrong", []string{strings.Repeat("1", len(receipt.After))}}} {
		b.Run(tt.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if v := n.CheckAfter(b.Context(), c, view.CheckOptions{}, tt.after); v.Status != revocation.Active {
					b.Fatalf("CheckAfter = %+v, want Active", v)
				}
			}
		})
	}
}
