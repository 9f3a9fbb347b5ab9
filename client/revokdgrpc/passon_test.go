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
	"github.com/revokd/revokd/internal/revocation"
)

// PassOnUnary and PassOnStream send the consistency token of the caller's context, and it reaches the server's check
// and handler. The check here fails without it, which gives Unavailable.
func TestConsistencyTokenReachesServer(t *testing.T) {
	after := strings.Repeat("x", 60) // stands for a consistency token, which names writes that a check must see
	e := newEnv()
	e.cfg.Allow = nil
	e.cfg.AllowContext = func(ctx context.Context, _ *revocation.Claims) error {
		if client.After(ctx) != after {
			return errors.New("the check lacks the consistency token")
		}
		return nil
	}
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		if client.After(s.Context()) != after {
			return errors.New("the handler lacks the consistency token")
		}
		return s.Send(&grpc_health_v1.HealthCheckResponse{})
	}

	health := e.serve(t, grpc.WithUnaryInterceptor(PassOnUnary), grpc.WithStreamInterceptor(PassOnStream))
	ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer ok")
	for _, tt := range []struct {
		ctx  context.Context
		want codes.Code
	}{{client.WithAfter(ctx, after), codes.OK}, {ctx, codes.Unavailable}} {
		if _, err := health.Check(tt.ctx, &grpc_health_v1.HealthCheckRequest{}); status.Code(err) != tt.want {
			t.Errorf("Check = %v, want %s", err, tt.want)
		}
		s, err := health.Watch(tt.ctx, &grpc_health_v1.HealthCheckRequest{})
		if err != nil {
			t.Fatalf("Watch: %v", err)
		}
		if _, err := s.Recv(); status.Code(err) != tt.want {
			t.Errorf("Recv = %v, want %s", err, tt.want)
		}
	}
}

// The handler of a stream that needs no JWT gets the consistency token too, so that it can pass it on.
func TestSkippedStreamGetsConsistencyToken(t *testing.T) {
	after := strings.Repeat("x", 60) // stands for a consistency token, which names writes that a check must see
	e := newEnv()
	e.cfg.Skip = func(string) bool { return true }
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		if client.After(s.Context()) != after {
			return errors.New("the handler lacks the consistency token")
		}
		return s.Send(&grpc_health_v1.HealthCheckResponse{})
	}

	health := e.serve(t, grpc.WithStreamInterceptor(PassOnStream))
	s, err := health.Watch(client.WithAfter(t.Context(), after), &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatalf("Watch: %v", err)
	}
	if _, err := s.Recv(); err != nil {
		t.Errorf("Recv: %v", err)
	}
}
