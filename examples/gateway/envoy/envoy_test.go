// Package envoy shows Envoy's configuration. Its test asks as Envoy does, with Envoy's own messages.
package envoy

import (
	"context"
	"net/http"
	"testing"
	"time"

	"connectrpc.com/connect"
	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	typev3 "github.com/envoyproxy/go-control-plane/envoy/type/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/revokd/revokd/examples/internal/devnode"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// The node's ext_authz service allows an active token and passes on its user, removes the user header from a request
// without a token, and denies a revoked token.
func TestEnvoy(t *testing.T) {
	addr := devnode.Start(t, "--gateway-user-header", "x-user")
	// Envoy states the name of its cluster as the authority.
	conn, err := grpc.NewClient(addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithAuthority("ext_authz"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	envoy := authv3.NewAuthorizationClient(conn)
	ask := func(sent *authv3.AttributeContext_HttpRequest) *authv3.CheckResponse {
		t.Helper()
		sent.Method, sent.Path, sent.Host = "GET", "/orders", "shop.example"
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		attributes := &authv3.AttributeContext{Request: &authv3.AttributeContext_Request{Http: sent}}
		res, err := envoy.Check(ctx, &authv3.CheckRequest{Attributes: attributes})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}

	revoker := devnode.Open(t, addr)
	dev := revokdv1connect.NewDevServiceClient(http.DefaultClient, "http://"+addr)
	minted, err := dev.MintToken(t.Context(), connect.NewRequest(&revokdv1.MintTokenRequest{Sub: "ann"}))
	if err != nil {
		t.Fatal(err)
	}
	raw := minted.Msg.GetToken()

	// Envoy sends the headers in one of two fields, depending on its configuration.
	headers := &authv3.AttributeContext_HttpRequest{
		Headers: map[string]string{"authorization": "Bearer " + raw, ":path": "/orders"},
	}
	encoded := &authv3.AttributeContext_HttpRequest{HeaderMap: &corev3.HeaderMap{
		Headers: []*corev3.HeaderValue{{Key: "authorization", RawValue: []byte("Bearer " + raw)}},
	}}

	for name, sent := range map[string]*authv3.AttributeContext_HttpRequest{"headers": headers, "header_map": encoded} {
		res := ask(sent)
		user := res.GetOkResponse().GetHeaders()
		if res.GetStatus().GetCode() != int32(codes.OK) || len(user) != 1 ||
			user[0].GetHeader().GetKey() != "X-User" || user[0].GetHeader().GetValue() != "ann" ||
			user[0].GetAppendAction() != corev3.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD {
			t.Errorf("Check(active token in %s) = %v, want OK that overwrites X-User with ann", name, res)
		}
	}

	anonymous := ask(&authv3.AttributeContext_HttpRequest{})
	if anonymous.GetStatus().GetCode() != int32(codes.OK) || len(anonymous.GetOkResponse().GetHeadersToRemove()) != 1 {
		t.Errorf("Check(no token) = %v, want OK that removes one header", anonymous)
	}

	if _, err := revoker.RevokeToken(t.Context(), raw); err != nil {
		t.Fatal(err)
	}
	for name, sent := range map[string]*authv3.AttributeContext_HttpRequest{"headers": headers, "header_map": encoded} {
		res := ask(sent)
		denied := res.GetDeniedResponse()
		if res.GetStatus().GetCode() != int32(codes.Unauthenticated) ||
			denied.GetStatus().GetCode() != typev3.StatusCode_Unauthorized ||
			denied.GetHeaders()[0].GetHeader().GetKey() != "www-authenticate" {
			t.Errorf("Check(revoked token in %s) = %v, want Unauthenticated with 401 and www-authenticate", name, res)
		}
	}
}
