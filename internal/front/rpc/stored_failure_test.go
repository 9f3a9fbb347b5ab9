package rpc_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// startWithToken starts a node that has checked a token of the user 7 with these further claims.
func startWithToken(t *testing.T, claims string) *apitest.Fixture {
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	verdictOf(t, f, claims)
	return f
}

// datedAhead is an iat that no cutoff covers.
var datedAhead = fmt.Sprintf(`,"iat":%d`, apitest.Noon.Add(time.Minute).Unix())

// A write that is stored and fails still gives its caller the consistency token.
func TestErrorOfStoredWriteHasConsistencyToken(t *testing.T) {
	t.Parallel()
	who := &pb.Who{User: "7"}
	_, block := startWithToken(t, `,"sub":"a@b.example"`).Client().Block(t.Context(),
		connect.NewRequest(&pb.BlockRequest{Who: who}))
	_, revoke := startWithToken(t, datedAhead).Client().Revoke(t.Context(),
		connect.NewRequest(&pb.RevokeRequest{Target: &pb.RevokeRequest_Who{Who: who}}))
	for method, err := range map[string]error{"Block": block, "Revoke": revoke} {
		if refused, ok := errors.AsType[*connect.Error](err); !ok || refused.Meta().Get(server.HeaderAfter) == "" {
			t.Errorf("%s = %v, want an error with the header %s", method, err, server.HeaderAfter)
		}
	}
}

// An item of a batch fails where it would fail alone.
func TestBatchItemFailsWithAWitness(t *testing.T) {
	t.Parallel()
	res, err := startWithToken(t, datedAhead).Client().RevokeBatch(t.Context(), connect.NewRequest(
		&pb.RevokeBatchRequest{Items: []*pb.RevokeRequest{
			{Target: &pb.RevokeRequest_Who{Who: &pb.Who{User: "7"}}},
			{Target: &pb.RevokeRequest_Who{Who: &pb.Who{User: "8"}}},
		}}))
	if err != nil {
		t.Fatal(err)
	}
	if r := res.Msg.GetResults(); r[0].GetError().GetDetail().GetKind() != "incomplete" || r[1].GetError() != nil {
		t.Errorf("RevokeBatch = %v, want only the first item to be incomplete", r)
	}
}

// A dry run says that a write would fail exactly if it then does.
func TestDryRunPredictsFailureOfStoredWrite(t *testing.T) {
	t.Parallel()
	for claims, failing := range map[string][]string{
		"": nil, `,"sub":"a@b.example"`: {"Unblock", "Block"}, datedAhead: {"Revoke"},
	} {
		f := startWithToken(t, claims)
		for _, method := range []string{"Unblock", "Revoke", "Block"} {
			const body = `{"who":{"user":"7"}}`
			predicted := f.Post("Rehearse", `{"`+strings.ToLower(method)+`":`+body+`}`)
			got := f.Post(method, body)
			want := slices.Contains(failing, method)
			if strings.Contains(fmt.Sprint(predicted.Message), "then fail") != want || (got.Detail != nil) != want {
				t.Errorf("%s%s: the dry run = %+v and the call = %+v, want both to fail: %t",
					method, claims, predicted, got, want)
			}
		}
	}
}

// The Python library reads the note several_claims as a sign that a block has missed the claim that it names.
func TestBlockHasNoNoteOnClaimThatItReaches(t *testing.T) {
	t.Parallel()
	f := startWithToken(t, `,"sub":null,"userID":7,"email":"a@b.example"`)
	r := f.Post("Block", `{"who":{"user":"7"}}`)
	if r.Detail != nil || strings.Contains(fmt.Sprint(r.Message), "not by userID") {
		t.Errorf("Block = %+v, want no error, and no note that it has passed over userID", r)
	}
}
