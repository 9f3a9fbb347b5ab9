package rpc_test

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// gRPC reflection lists the services, and describes their messages.
func TestReflectionListsServices(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	s := grpcreflect.NewClient(f.H2C(), f.URL, connect.WithGRPC()).NewStream(t.Context())
	defer s.Close()
	names, err := s.ListServices()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{revokdv1connect.RevocationServiceName, revokdv1connect.DevServiceName, "grpc.health.v1.Health"} {
		if !slices.Contains(names, protoreflect.FullName(want)) {
			t.Errorf("ListServices = %v, want %s among them", names, want)
		}
	}
	if _, err := s.FileContainingSymbol("revokd.v1.CheckRequest"); err != nil {
		t.Errorf("FileContainingSymbol(CheckRequest) = %v, want nil", err)
	}
}

// MintToken returns an active token with the requested claims, in which integers stay integers. It refuses invalid
// parameters.
func TestMintTokenSignsRequestedClaims(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := revokdv1connect.NewDevServiceClient(f.HTTP, f.URL)
	claims, err := structpb.NewStruct(map[string]any{"ver": 7, "roles": []any{"a", 1}, "ext": map[string]any{"n": 3}})
	if err != nil {
		t.Fatal(err)
	}
	res, err := c.MintToken(t.Context(), connect.NewRequest(&revokdv1.MintTokenRequest{Sub: "canary-alice", Sid: "canary-s1", Claims: claims}))
	if err != nil {
		t.Fatal(err)
	}

	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(res.Msg.GetToken(), ".")[1])
	if err != nil {
		t.Fatal(err)
	}
	// iat is the fixture's time, apitest.Noon, and exp is an hour later.
	for _, want := range []string{`"ver":7`, `"roles":["a",1]`, `"n":3`, `"sub":"canary-alice"`, `"sid":"canary-s1"`, `"exp":1793624400`, `"iat":1793620800`} {
		if !bytes.Contains(payload, []byte(want)) {
			t.Errorf("payload of MintToken = %s, want %s in it", payload, want)
		}
	}
	if r := f.Post("Check", `{"token":"`+res.Msg.GetToken()+`"}`); r.Field("verdict") != "VERDICT_ACTIVE" {
		t.Errorf("Check of the minted token = %+v, want VERDICT_ACTIVE", r)
	}

	// Overlong ids and unknown algorithms are refused.
	for name, m := range map[string]*revokdv1.MintTokenRequest{
		"sub": {Sub: strings.Repeat("canary", 100)}, "sid": {Sid: strings.Repeat("canary", 100)}, "alg": {Alg: "canary"},
	} {
		_, err := c.MintToken(t.Context(), connect.NewRequest(m))
		if r := f.ConnectError(err); r.Code != "invalid_argument" || r.Detail.GetField() != name {
			t.Errorf("MintToken(invalid %s) = %+v, want invalid_argument for that field", name, r)
		}
	}
}

// A batch may have node.MaxBatch items, and no more.
func TestBatchLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := f.Client()
	for n, want := range map[int]string{node.MaxBatch: "ok", node.MaxBatch + 1: "invalid_argument"} {
		_, err := c.RevokeBatch(t.Context(), connect.NewRequest(&revokdv1.RevokeBatchRequest{
			Items: jtiRevocations(0, n),
		}))
		if got := codeOf(err); got != want {
			t.Errorf("RevokeBatch of %d items = %s, want %s", n, got, want)
		}

		checks := make([]*revokdv1.CheckRequest, n)
		for i := range checks {
			checks[i] = &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: []byte("{}")}}
		}
		_, err = c.CheckBatch(t.Context(), connect.NewRequest(&revokdv1.CheckBatchRequest{Items: checks}))
		if got := codeOf(err); got != want {
			t.Errorf("CheckBatch of %d items = %s, want %s", n, got, want)
		}
	}
}

func codeOf(err error) string {
	if err == nil {
		return "ok"
	}
	return connect.CodeOf(err).String()
}

// The Protobuf enum Reason and revocation.Reason use the same numbers, so that one can be cast to the other.
func TestReasonsAreTheSame(t *testing.T) {
	t.Parallel()
	for number, name := range revokdv1.Reason_name {
		r := revocation.Reason(number)
		want := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "REASON_"), "_", "-"))
		if number == 0 {
			continue
		}
		if r.String() != want {
			t.Errorf("revocation.Reason(%d) = %s, want %s as in the schema", number, r, want)
		}
	}
	if n := len(revocation.Reasons()); n != len(revokdv1.Reason_name) && n != len(revokdv1.Reason_name)-1 {
		t.Errorf("len(Reasons()) = %d, want the schema's %d, with or without the zero value",
			n, len(revokdv1.Reason_name))
	}
}
