package edgetest_test

import (
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/revokd/revokd/internal/testkit/apitest"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// protocol carries out a call. The methods are those of RevocationService but for the stream.
type protocol struct {
	name string
	call func(method, body string) apitest.Reply
}

// protocolsOf returns every way to call the API.
func protocolsOf(f *apitest.Fixture) []protocol {
	f.Helper()
	conn, err := grpc.NewClient(strings.TrimPrefix(f.URL, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { conn.Close() })
	return []protocol{
		{"json", f.Post},
		{"connect", f.ViaConnect(f.Client())},
		{"grpc", viaGRPC(f, conn)},
		{"grpc-web", f.ViaConnect(f.Client(connect.WithGRPCWeb()))},
	}
}

func viaGRPC(f *apitest.Fixture, conn *grpc.ClientConn) func(method, body string) apitest.Reply {
	return func(method, body string) apitest.Reply {
		f.Helper()
		_, res := apitest.MessagesOf(f, method)
		err := conn.Invoke(f.Context(), "/"+revokdv1connect.RevocationServiceName+"/"+method, apitest.Request(f, method, body), res)
		if err == nil {
			return apitest.Reply{Message: res, Code: "ok"}
		}
		st := grpcstatus.Convert(err)
		return grpcError(f, st.Proto())
	}
}

func grpcError(f *apitest.Fixture, st *status.Status) apitest.Reply {
	f.Helper()
	f.NoSecrets("an error", st.String())
	r := apitest.Reply{Code: connect.Code(st.GetCode()).String(), Text: st.GetMessage(), Detail: new(revokdv1.ErrorDetail)}
	for _, d := range st.GetDetails() {
		v, err := d.UnmarshalNew()
		if err != nil {
			f.Fatal(err)
		}
		r.With(v)
	}
	return r
}
