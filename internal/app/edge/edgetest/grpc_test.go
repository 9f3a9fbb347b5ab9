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

// protocol is one way to call the unary methods of RevocationService. call takes the request as JSON.
type protocol struct {
	name string
	call func(method, body string) apitest.Reply
}

// dialGRPC returns a grpc-go connection to the fixture, without TLS. It is closed when the test ends.
func dialGRPC(f *apitest.Fixture) *grpc.ClientConn {
	f.Helper()
	plaintext := grpc.WithTransportCredentials(insecure.NewCredentials())
	conn, err := grpc.NewClient(strings.TrimPrefix(f.URL, "http://"), plaintext)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() { conn.Close() })
	return conn
}

// protocolsOf returns every way to call the API. Calls with gRPC use conn.
func protocolsOf(f *apitest.Fixture, conn *grpc.ClientConn) []protocol {
	return []protocol{
		{"json", f.Post},
		{"connect", f.ViaConnect(f.Client())},
		{"grpc", viaGRPC(f, conn)},
		{"grpc-web", f.ViaConnect(f.Client(connect.WithGRPCWeb()))},
	}
}

// viaGRPC returns the call function of a protocol that uses grpc-go.
func viaGRPC(f *apitest.Fixture, conn *grpc.ClientConn) func(method, body string) apitest.Reply {
	return func(method, body string) apitest.Reply {
		f.Helper()
		_, res := apitest.MessagesOf(f, method)
		path := "/" + revokdv1connect.RevocationServiceName + "/" + method
		err := conn.Invoke(f.Context(), path, apitest.Request(f, method, body), res)
		if err == nil {
			return apitest.Reply{Message: res, Code: "ok"}
		}
		st := grpcstatus.Convert(err)
		return grpcError(f, st.Proto())
	}
}

// grpcError converts the status of a failed call to a Reply, and fails the test if the status reveals a secret.
func grpcError(f *apitest.Fixture, st *status.Status) apitest.Reply {
	f.Helper()
	f.NoSecrets("an error", st.String())
	code := connect.Code(st.GetCode()).String()
	r := apitest.Reply{Code: code, Text: st.GetMessage(), Detail: new(revokdv1.ErrorDetail)}
	for _, d := range st.GetDetails() {
		v, err := d.UnmarshalNew()
		if err != nil {
			f.Fatal(err)
		}
		r.With(v)
	}
	return r
}
