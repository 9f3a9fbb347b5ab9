//go:build unix

package harness

import (
	"fmt"
	"testing"

	"connectrpc.com/connect"

	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// FillNode revokes tokens until the node is full.
func FillNode(t *testing.T, api revokdv1connect.RevocationServiceClient) {
	t.Helper()
	for round := 0; ; round++ {
		batch := &pb.RevokeBatchRequest{}
		for i := range 1000 {
			claims := map[string]string{"jti": fmt.Sprint(round, "-", i)}
			batch.Items = append(batch.Items, &pb.RevokeRequest{
				Target: &pb.RevokeRequest_Match{Match: &pb.Match{Claims: claims}}, ExpiresAt: InAnHour(),
			})
		}
		res, err := api.RevokeBatch(t.Context(), connect.NewRequest(batch))
		if err != nil {
			t.Fatal(err)
		}
		if e := res.Msg.GetResults()[999].GetError(); e.GetDetail().GetKind() == "full" {
			return
		} else if e != nil {
			t.Fatal(e)
		}
	}
}
