package revokdgrpc_test

import (
	"context"
	"fmt"
	"log"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdgrpc"
	"github.com/revokd/revokd/revocation"
)

func ExampleProtect() {
	revoked, err := client.Open(context.Background(), client.Config{}) // connects to REVOKD_URL
	if err != nil {
		log.Fatalf("client.Open: %v", err)
	}
	defer revoked.Close()
	guard, err := revokdgrpc.Protect(revoked, revokdauth.Config{
		JWKSURL: "https://login.example/keys", Issuer: "https://login.example", Audience: []string{"shop"},
	}, "/grpc.health.v1.Health/Check")
	if err != nil {
		log.Fatalf("revokdgrpc.Protect: %v", err)
	}
	server := grpc.NewServer(grpc.ChainUnaryInterceptor(guard.Unary), grpc.ChainStreamInterceptor(guard.Stream))
	defer server.Stop()
	// The server's methods call revokdauth.User(ctx) and revokdauth.Logout(ctx).
}

// In a service, Allow is a method of a client.Client, and Claims looks the call's credential up.
func ExampleNew() {
	i, err := revokdgrpc.New(revokdgrpc.Config{
		Claims: func(context.Context) (*revocation.Claims, error) { return new(revocation.Claims), nil },
		Allow:  func(*revocation.Claims) error { return client.ErrRevoked },
	})
	if err != nil {
		panic(err)
	}
	grpc.NewServer(grpc.ChainUnaryInterceptor(i.Unary), grpc.ChainStreamInterceptor(i.Stream)).Stop()

	ctx := metadata.NewIncomingContext(context.Background(), metadata.Pairs("authorization", "Bearer t"))
	_, err = i.Unary(ctx, nil, &grpc.UnaryServerInfo{FullMethod: "/shop.Orders/List"}, nil)
	fmt.Println(status.Code(err))
	// Output: Unauthenticated
}
