package revokdgrpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/leaktest"
)

// TestMain runs the tests, and fails if they leak goroutines.
func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// errBad is an error that matches no sentinel. Its text must not appear in a response.
var errBad = errors.New("secret detail")

// healthServer is the service behind the interceptors. It borrows grpc-go's health API, in which Check and List are
// unary and Watch is a stream.
type healthServer struct {
	grpc_health_v1.UnimplementedHealthServer
	stream func(grpc_health_v1.Health_WatchServer) error
}

func (healthServer) Check(
	ctx context.Context, _ *grpc_health_v1.HealthCheckRequest,
) (*grpc_health_v1.HealthCheckResponse, error) {
	if c := FromContext(ctx); c != nil && c.Lookup("jti").Kind() == revocation.KindMissing {
		return nil, errors.New("other claims")
	}
	return &grpc_health_v1.HealthCheckResponse{Status: grpc_health_v1.HealthCheckResponse_SERVING}, nil
}

func (s healthServer) Watch(_ *grpc_health_v1.HealthCheckRequest, stream grpc_health_v1.Health_WatchServer) error {
	return s.stream(stream)
}

func (healthServer) List(
	context.Context, *grpc_health_v1.HealthListRequest,
) (*grpc_health_v1.HealthListResponse, error) {
	return &grpc_health_v1.HealthListResponse{}, nil
}

// env describes a test server. A test may change cfg and stream before it calls serve. An interceptor outside of ours
// records its errors in lastErr.
type env struct {
	cfg     Config
	revoked atomic.Bool                                   // makes Allow report every token as revoked
	lastErr atomic.Value                                  // a struct{ error } from the last unary call
	stream  func(grpc_health_v1.Health_WatchServer) error // handles Watch
}

// newEnv returns an env whose tokens are plain words that choose the outcome. "bad", "nokeys" and "none" yield no
// claims. "revoked", "expired", "unknown" and "odd" fail the check. Any other word passes. List needs no token.
func newEnv() *env {
	e := &env{}
	e.cfg = Config{
		RetryAfter: 3 * time.Second,
		Skip:       func(method string) bool { return strings.HasSuffix(method, "/List") },
		Claims: func(ctx context.Context) (*revocation.Claims, error) {
			token, err := bearerToken(ctx)
			if err != nil {
				return nil, err
			}
			switch token {
			case "bad":
				return nil, errBad
			case "nokeys":
				return nil, fmt.Errorf("%w: no keys", client.ErrUnknown)
			case "none":
				return nil, nil
			}
			c := new(revocation.Claims)
			return c, c.Set("jti", revocation.String(token))
		},

		Allow: func(c *revocation.Claims) error {
			jti, _ := c.Lookup("jti").AsString()
			switch {
			case e.revoked.Load(), jti == "revoked":
				return fmt.Errorf("%w: rule deny", client.ErrRevoked)
			case jti == "expired":
				return client.ErrExpired
			case jti == "unknown":
				return client.ErrUnknown
			case jti == "odd":
				return errBad
			}
			return nil
		},
	}
	return e
}

// serve starts the server on an in-memory connection, and returns its client. Both stop when the test ends.
func (e *env) serve(t *testing.T, o ...grpc.DialOption) grpc_health_v1.HealthClient {
	t.Helper()
	i, err := New(e.cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}

	outer := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		res, err := handler(ctx, req)
		e.lastErr.Store(struct{ error }{err})
		return res, err
	}
	s := grpc.NewServer(grpc.ChainUnaryInterceptor(outer, i.Unary), grpc.ChainStreamInterceptor(i.Stream))
	grpc_health_v1.RegisterHealthServer(s, healthServer{stream: e.stream})
	ln := bufconn.Listen(1 << 16)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }()

	o = append(o, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return ln.DialContext(ctx) }))
	conn, err := grpc.NewClient("passthrough:pipe", o...)
	if err != nil {
		t.Fatalf("grpc.NewClient: %v", err)
	}

	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Errorf("Close: %v", err)
		}
		s.Stop()
		if err := <-ended; err != nil {
			t.Errorf("Serve = %v, want nil after Stop", err)
		}
	})
	return grpc_health_v1.NewHealthClient(conn)
}

// withAuthorization adds each value to the outgoing metadata as an authorization header.
func withAuthorization(ctx context.Context, authorization ...string) context.Context {
	for _, a := range authorization {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", a)
	}
	return ctx
}

// The unary interceptor gives each kind of failure its status code, and asks for a retry only with Unavailable. An
// outer interceptor gets the cause, but the caller does not. The token's word chooses the failure, as newEnv lists.
func TestUnaryMapsFailuresToCodes(t *testing.T) {
	e := newEnv()
	api := e.serve(t)

	for _, c := range []struct {
		name          string
		authorization []string
		code          codes.Code
		cause         error // what the error of the outer interceptor must match
	}{
		{name: "good", authorization: []string{"Bearer ok"}, code: codes.OK},
		{name: "no token", code: codes.Unauthenticated, cause: ErrNoToken},
		{
			name: "two tokens", authorization: []string{"Bearer ok", "Bearer revoked"},
			code: codes.Unauthenticated, cause: ErrNoToken,
		},
		{name: "another scheme", authorization: []string{"Basic YTpi"}, code: codes.Unauthenticated, cause: ErrNoToken},
		{name: "empty", authorization: []string{"Bearer "}, code: codes.Unauthenticated, cause: ErrNoToken},
		{
			name: "nil claims and no error", authorization: []string{"Bearer none"}, code: codes.Unauthenticated,
			cause: ErrNoToken,
		},
		{name: "not valid", authorization: []string{"Bearer bad"}, code: codes.Unauthenticated, cause: ErrInvalidToken},
		{
			name: "revoked", authorization: []string{"bearer revoked"}, code: codes.Unauthenticated,
			cause: client.ErrRevoked,
		},
		{
			name: "too old", authorization: []string{"bearer expired"}, code: codes.Unauthenticated,
			cause: client.ErrExpired,
		},
		{name: "unknown", authorization: []string{"Bearer unknown"}, code: codes.Unavailable, cause: client.ErrUnknown},
		{name: "no keys", authorization: []string{"Bearer nokeys"}, code: codes.Unavailable, cause: client.ErrUnknown},
		{
			name: "unexpected error of Allow", authorization: []string{"Bearer odd"}, code: codes.Unavailable,
			cause: ErrNotDecided,
		},
	} {
		_, err := api.Check(withAuthorization(t.Context(), c.authorization...), &grpc_health_v1.HealthCheckRequest{})
		s := status.Convert(err)
		if s.Code() != c.code || strings.Contains(s.Message(), "secret") {
			t.Errorf("%s: Check = %v, want %v without the text of the cause", c.name, err, c.code)
		}
		outerErr := e.lastErr.Load().(struct{ error }).error
		if !errors.Is(outerErr, c.cause) {
			t.Errorf("%s: an outer interceptor is told %v, want %v", c.name, outerErr, c.cause)
		}

		var retry *errdetails.RetryInfo
		for _, d := range s.Details() {
			retry, _ = d.(*errdetails.RetryInfo)
		}
		hasRetry, wantRetry := retry != nil, c.code == codes.Unavailable
		wrongDelay := hasRetry && retry.GetRetryDelay().AsDuration() != 3*time.Second // newEnv's RetryAfter
		if hasRetry != wantRetry || wrongDelay {
			t.Errorf("%s: RetryInfo = %v, want 3 s with Unavailable, and none otherwise", c.name, retry)
		}
	}

	// newEnv exempts List through Config.Skip, so it passes without a token.
	if _, err := api.List(t.Context(), &grpc_health_v1.HealthListRequest{}); err != nil {
		t.Errorf("List, which needs no token = %v, want nil", err)
	}
}

// Once the token of a stream is revoked, its next message is not sent, and the stream ends with Unauthenticated.
func TestRevokedStreamSendsNoMore(t *testing.T) {
	e := newEnv()
	// The handler sends until that fails. The token is revoked after the first message.
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		for {
			if err := s.Send(&grpc_health_v1.HealthCheckResponse{}); err != nil {
				return err
			}
			e.revoked.Store(true)
		}
	}
	s, err := e.serve(t).Watch(withAuthorization(t.Context(), "Bearer ok"), &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatalf("Watch: %v", err)
	}
	if _, err := s.Recv(); err != nil {
		t.Fatalf("Recv: %v", err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("Recv after the revocation = %v, want Unauthenticated", err)
	}
}

// A stream whose token fails the check never reaches its handler. The verdict here is unknown, so it ends with
// Unavailable.
func TestRefusedStreamSkipsHandler(t *testing.T) {
	e := newEnv()
	e.stream = func(grpc_health_v1.Health_WatchServer) error { return errors.New("reached") }
	s, err := e.serve(t).Watch(withAuthorization(t.Context(), "Bearer unknown"), &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatalf("Watch: %v", err)
	}
	if _, err := s.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("Recv = %v, want Unavailable", err)
	}
}

// The callback of Config.OnRevoked ends a stream that sends nothing. The registration is then stopped, exactly once.
func TestOnRevokedEndsIdleStream(t *testing.T) {
	e := newEnv()
	var stopped atomic.Int32
	fire := make(chan func(), 1)
	e.cfg.OnRevoked = func(_ *revocation.Claims, fn func(revocation.Verdict)) func() {
		fire <- func() { fn(revocation.Verdict{Status: revocation.Revoked}) }
		return func() { stopped.Add(1) }
	}
	e.stream = func(s grpc_health_v1.Health_WatchServer) error {
		<-s.Context().Done()
		return nil
	}
	s, err := e.serve(t).Watch(withAuthorization(t.Context(), "Bearer ok"), &grpc_health_v1.HealthCheckRequest{})
	if err != nil {
		t.Fatalf("Watch: %v", err)
	}

	// Report the revocation, as a client would.
	(<-fire)()
	if _, err := s.Recv(); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("Recv after the callback = %v, want Unauthenticated", err)
	}
	if stopped.Load() != 1 {
		t.Fatalf("stop was called %d times, want once", stopped.Load())
	}
}

// New returns ErrConfig if a required function is missing or RetryAfter is negative.
func TestNewRefusesBadConfig(t *testing.T) {
	for name, change := range map[string]func(*Config){
		"no Allow":      func(c *Config) { c.Allow = nil },
		"no Claims":     func(c *Config) { c.Claims = nil },
		"negative wait": func(c *Config) { c.RetryAfter = -1 },
	} {
		e := newEnv()
		change(&e.cfg)
		if _, err := New(e.cfg); !errors.Is(err, ErrConfig) {
			t.Errorf("New with %s = %v, want ErrConfig", name, err)
		}
	}
}

// The methods Allow and OnRevoked of a client can be used in a Config without an adapter.
func TestConfigTakesClientMethods(t *testing.T) {
	var c *client.Client
	if _, err := New(Config{Allow: c.Allow, OnRevoked: c.OnRevoked, Claims: newEnv().cfg.Claims}); err != nil {
		t.Errorf("New: %v", err)
	}
}
