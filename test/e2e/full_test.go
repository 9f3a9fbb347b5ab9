//go:build unix

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// An admin's block on a full node reaches the other full nodes and a replica, and survives a restart.
func TestBlockInFullCluster(t *testing.T) {
	for _, limit := range []string{"--max-memory=16MiB", "--max-records=500"} {
		t.Run(limit, func(t *testing.T) {
			t.Parallel()
			f := harness.NewFleet(t, 3, limit)
			replica := harness.OpenReplica(t, client.Config{Addrs: harness.Addrs(f.Nodes[2])})
			harness.FillNode(t, f.Nodes[0].API)

			block := func(m *harness.Member, user string) {
				t.Helper()
				onAll := &pb.WriteOptions{Ack: pb.AckLevel_ACK_LEVEL_ALL}
				request := &pb.BlockRequest{Who: &pb.Who{User: user}, Options: onAll}
				if _, err := m.API.Block(t.Context(), connect.NewRequest(request)); err != nil {
					t.Fatal(err)
				}
			}
			block(f.Nodes[0], "ann")
			for _, m := range f.Nodes {
				f.Kill(m)
				f.Start(m)
			}
			block(f.Nodes[1], "bob")

			for _, user := range []string{"ann", "bob"} {
				check := &pb.CheckRequest{Subject: &pb.CheckRequest_Payload{
					Payload: fmt.Appendf(nil, `{"iss":%q,"sub":%q,"iat":%d}`, harness.Issuer, user, time.Now().Unix()),
				}}
				for _, m := range f.Nodes {
					res, err := m.API.Check(t.Context(), connect.NewRequest(check))
					if err != nil || res.Msg.GetVerdict() != pb.Verdict_VERDICT_REVOKED {
						t.Errorf("Check(%s) at %s = %v, %v; want Revoked", user, m.Name, res, err)
					}
					if err := harness.Revoke(t.Context(), m.API, "more", nil); harness.ErrorKind(err) != "full" {
						t.Errorf("Revoke at %s = %v, want the kind full", m.Name, err)
					}
				}
				f.Until("the replica has the block", func() error {
					if v := replica.Check(harness.ClaimsOfUser(user, time.Now())); v.Status != revocation.Revoked {
						return fmt.Errorf("%s: %v", user, v)
					}
					return nil
				})
			}
		})
	}
}
