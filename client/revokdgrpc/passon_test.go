package revokdgrpc

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/revocation"
)

// The metadata of a call reaches the check and the handler, and the interceptors of a client put it there.
func TestAfterTravels(t *testing.T) {
	text := strings.Repeat("x", 60)
	e := newEnv()
	e.cfg.Allow = nil
	e.cfg.AllowContext = func(ctx context.Context, _ *revocation.Claims) error {
		if client.After(ctx) != text {
			return errors.New("the check does not know of it")
		}
		return nil
	}
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		if client.After(s.Context()) != text {
			return errors.New("the handler does not know of it")
		}
		return s.Send(&grpc_health_v1.HealthCheckResponse{})
	}
	health := e.serve(t, grpc.WithUnaryInterceptor(PassOnUnary), grpc.WithStreamInterceptor(PassOnStream))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer ok")
	for _, tt := range []struct {
		ctx  context.Context
		want codes.Code
	}{{client.WithAfter(ctx, text), codes.OK}, {ctx, codes.Unavailable}} {
		if _, err := health.Check(tt.ctx, &grpc_health_v1.HealthCheckRequest{}); status.Code(err) != tt.want {
			t.Errorf("a call: %v, want %s", err, tt.want)
		}
		s, err := health.Watch(tt.ctx, &grpc_health_v1.HealthCheckRequest{})
		if err != nil {
			t.Fatalf("Watch: %v", err)
		}
		if _, err := s.Recv(); status.Code(err) != tt.want {
			t.Errorf("a stream: %v, want %s", err, tt.want)
		}
	}
}

// The handler of a method that needs no token can pass on what its caller has sent, too.
func TestAfterOfSkippedStream(t *testing.T) {
	text := strings.Repeat("x", 60)
	e := newEnv()
	e.cfg.Skip = func(string) bool { return true }
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		if client.After(s.Context()) != text {
			return errors.New("the handler does not know of it")
		}
		return s.Send(&grpc_health_v1.HealthCheckResponse{})
	}
	s, err := e.serve(t, grpc.WithStreamInterceptor(PassOnStream)).Watch(client.WithAfter(t.Context(), text), &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatalf("Watch: %v", err)
	}
	if _, err := s.Recv(); err != nil {
		t.Errorf("Recv: %v", err)
	}
}
