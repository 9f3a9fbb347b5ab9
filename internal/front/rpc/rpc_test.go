package rpc

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/clock"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// The handler of Check, without HTTP, stays within its budget of allocations.
func TestCheckStaysWithinAllocationBudget(t *testing.T) {
	n, err := node.New(node.Config{Name: "n1", Durability: node.DurabilityMemory, Key: revocation.Key{1}})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	f := &Front{checker: service.NewChecker(service.NewNodeReplica(n, clock.System()), nil, hclog.NewNullLogger())}
	now := time.Now().Unix()
	text := fmt.Appendf(nil, `{"iss":"i","sub":"alice","jti":"j1","sid":"s1","iat":%d,"exp":%d}`, now, now+3600)
	claims := new(structpb.Struct)
	if err := claims.UnmarshalJSON(text); err != nil {
		t.Fatal(err)
	}

	// Each key is the number of allocations that its request may make.
	for maxAllocs, m := range map[float64]*pb.CheckRequest{
		16: {Subject: &pb.CheckRequest_Payload{Payload: text}},
		48: {Subject: &pb.CheckRequest_Claims{Claims: claims}},
	} {
		r := new(server.Request)
		if got := testing.AllocsPerRun(200, func() {
			if _, err := f.check(t.Context(), r, m); err != nil {
				t.Fatal(err)
			}
		}); got > maxAllocs {
			t.Errorf("check(%T) makes %.0f allocations, want at most %.0f", m.GetSubject(), got, maxAllocs)
		}
	}
}
