// Package revokdgrpc provides gRPC server interceptors that refuse revoked tokens.
//
//	guard, err := revokdgrpc.Protect(revoked, revokdauth.Config{Secret: secret})
//	...
//	server := grpc.NewServer(grpc.ChainUnaryInterceptor(guard.Unary), grpc.ChainStreamInterceptor(guard.Stream))
//
// [Protect] verifies JWTs and checks them. Methods get the user, the claims and the logouts from package revokdauth.
// A method returns the error of a logout through [RefusalOf].
//
// A service that keeps its own JWT interceptors calls [Check] and [CheckStream] in them. [New] is for credentials that
// are not JWTs, such as API keys.
//
// # What it promises
//
//   - A call ends with Unauthenticated if it has no valid token, or a revoked one. If nobody can tell whether the token
//     is revoked, the call ends with Unavailable and a RetryInfo, because the token may be good.
//   - An unknown error refuses the call. The caller does not see its text, but an outer interceptor finds the cause
//     with errors.Is.
//   - The metadata revokd-after names revocations that the check must not miss. With [New] that needs
//     Config.AllowContext. [PassOnUnary] and [PassOnStream] pass it on to other services.
//   - A stream is checked when it begins and before each message in either direction, so no message passes after a
//     revocation. A stream that waits between messages ends too: the context of its handler is canceled. With [New]
//     that needs Config.OnRevoked. A handler that waits in Recv learns of it with the next message, which it does not
//     get.
//
// # Concurrency
//
// [Interceptors] may be used concurrently if the functions of their Config may. The zero Interceptors is not usable.
//
// # Dependencies
//
// If "go mod tidy" reports an ambiguous import of genproto for this package, another dependency needs an old version of
// it: run go get google.golang.org/genproto@latest.
package revokdgrpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/revocation"
)

// The errors of this package. Errors may also match those of package client.
var (
	// ErrConfig: the configuration cannot be used.
	ErrConfig = newSentinel("revokdgrpc: invalid configuration", client.ErrConfig)
	// ErrNoToken: the call has no token, or more than one: answer Unauthenticated.
	ErrNoToken = newSentinel("revokdgrpc: the call does not have one bearer token", revokdhttp.ErrNoToken)
	// ErrInvalidToken: Claims refused the token: answer Unauthenticated.
	ErrInvalidToken = newSentinel("revokdgrpc: the token is not valid", revokdhttp.ErrInvalidToken)
	// ErrNotDecided: Allow returned an error other than client.ErrRevoked and client.ErrUnknown: answer Unavailable.
	ErrNotDecided = newSentinel("revokdgrpc: whether the token is revoked could not be decided",
		revokdhttp.ErrNotDecided)
)

// newSentinel returns an error with the given text that matches the parameter like in errors.Is. [RefusalOf] therefore
// maps both errors to the same status.
func newSentinel(text string, like error) error { return clientapi.Mark(errors.New(text), like) }

// Config configures [New]. Zero fields mean the defaults.
type Config struct {
	// Allow returns nil if the token is accepted, or an error that matches client.ErrRevoked or client.ErrUnknown.
	// Usually Client.Allow. Required, unless AllowContext is set.
	Allow func(*revocation.Claims) error
	// AllowContext is used instead of Allow if set. Usually Client.AllowContext, whose check is sure to see the
	// revocations that the call's revokd-after metadata refers to.
	AllowContext func(context.Context, *revocation.Claims) error
	// Claims returns the verified claims of a call. It returns [ErrNoToken] for a call without a token,
	// and client.ErrUnknown if verification failed through no fault of the token, as when keys are unavailable. Any
	// other error means that the token is not valid. Required.
	Claims func(context.Context) (*revocation.Claims, error)
	// Skip reports whether a method needs no token, such as /grpc.health.v1.Health/Check. Nil: every method needs one.
	Skip func(fullMethod string) bool
	// RetryAfter is the delay before a retry that an Unavailable status suggests in its RetryInfo. Default 1 s.
	RetryAfter time.Duration
	// OnRevoked is called when a stream opens. It must call fn, at most once, if a revocation of the claims arrives
	// before stop is called. Usually Client.OnRevoked. Nil: an open stream is checked only when a message passes.
	OnRevoked func(claims *revocation.Claims, fn func(revocation.Verdict)) (stop func())
}

// Interceptors provides a unary and a stream server interceptor that refuse calls with invalid or revoked tokens.
type Interceptors struct {
	cfg      Config
	verifier *revokdauth.Verifier // set only by Protect; used instead of cfg.Claims
}

// Protect returns interceptors that let a call pass only if the token in its metadata "authorization: Bearer ..." is
// valid by cfg and not revoked. open lists the methods that need no token, such as /grpc.health.v1.Health/Check.
// Errors are those of [revokdauth.New].
func Protect(c *client.Client, cfg revokdauth.Config, open ...string) (*Interceptors, error) {
	v, err := revokdauth.New(c, cfg)
	if err != nil {
		return nil, err
	}

	open = slices.Clone(open)
	return &Interceptors{verifier: v, cfg: Config{
		AllowContext: c.AllowContext, OnRevoked: c.OnRevoked, RetryAfter: defaultRetryAfter,
		Skip: func(method string) bool { return slices.Contains(open, method) },
	}}, nil
}

// New returns interceptors for credentials that the caller verifies. For JWTs, use [Protect]. Errors match [ErrConfig].
func New(cfg Config) (*Interceptors, error) {
	if cfg.Allow == nil && cfg.AllowContext == nil || cfg.Claims == nil {
		return nil, fmt.Errorf("%w: Claims, and AllowContext or Allow: required", ErrConfig)
	}
	if cfg.RetryAfter < 0 {
		return nil, fmt.Errorf("%w: RetryAfter: not negative", ErrConfig)
	}

	if cfg.RetryAfter == 0 {
		cfg.RetryAfter = defaultRetryAfter
	}
	if cfg.AllowContext == nil {
		allow := cfg.Allow
		cfg.AllowContext = func(_ context.Context, claims *revocation.Claims) error { return allow(claims) }
	}
	return &Interceptors{cfg: cfg}, nil
}

// Unary is a grpc.UnaryServerInterceptor.
func (i *Interceptors) Unary(
	ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	ctx = withIncomingConsistencyTokens(ctx)
	if i.needsNoToken(info.FullMethod) {
		return handler(ctx, req)
	}

	ctx, err := i.authenticate(ctx)
	if err != nil {
		return nil, i.toStatusError(err)
	}
	return handler(ctx, req)
}

// Stream is a grpc.StreamServerInterceptor.
func (i *Interceptors) Stream(
	srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler,
) error {
	ctx := withIncomingConsistencyTokens(s.Context())
	if i.needsNoToken(info.FullMethod) {
		return handler(srv, uncheckedStream{s, ctx})
	}

	ctx, err := i.authenticate(ctx)
	if err != nil {
		return i.toStatusError(err)
	}
	return i.serveStream(ctx, srv, s, handler)
}

// serveStream runs the handler of a stream, and cancels its context if the token is revoked. ctx must carry the
// accepted claims.
func (i *Interceptors) serveStream(
	ctx context.Context, srv any, s grpc.ServerStream, handler grpc.StreamHandler,
) error {
	claims := FromContext(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if i.cfg.OnRevoked != nil {
		defer i.cfg.OnRevoked(claims, func(revocation.Verdict) { cancel(client.ErrRevoked) })()
	}

	err := handler(srv, &checkedStream{ServerStream: s, ctx: ctx, interceptors: i, claims: claims})
	if errors.Is(context.Cause(ctx), client.ErrRevoked) {
		return i.toStatusError(client.ErrRevoked) // overrides the error that the handler returned on cancellation
	}
	return err
}

// uncheckedStream is the stream of a method that needs no token.
type uncheckedStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s uncheckedStream) Context() context.Context { return s.ctx }

// checkedStream checks the token again before each message.
type checkedStream struct {
	grpc.ServerStream
	ctx          context.Context
	interceptors *Interceptors
	claims       *revocation.Claims
}

func (s *checkedStream) Context() context.Context { return s.ctx }

func (s *checkedStream) SendMsg(m any) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.ServerStream.SendMsg(m)
}

func (s *checkedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return s.check() // check after receiving: the token may have been revoked during the wait
}

func (s *checkedStream) check() error {
	if err := s.interceptors.checkRevocation(s.ctx, s.claims); err != nil {
		return s.interceptors.toStatusError(err)
	}
	return nil
}

func (i *Interceptors) needsNoToken(method string) bool {
	return i.cfg.Skip != nil && i.cfg.Skip(method)
}

// authenticate checks the token of a call, and returns the context for its method.
func (i *Interceptors) authenticate(ctx context.Context) (context.Context, error) {
	if i.verifier == nil {
		claims, err := i.checkClaims(ctx)
		return NewContext(ctx, claims), err
	}

	raw, err := bearerToken(ctx)
	if err != nil {
		return ctx, err
	}
	return i.verifier.Verify(ctx, raw)
}

// checkClaims gets the claims of a call from Config.Claims, and checks that they are not revoked.
func (i *Interceptors) checkClaims(ctx context.Context) (*revocation.Claims, error) {
	claims, err := i.cfg.Claims(ctx)
	switch {
	case err == nil && claims == nil:
		return nil, ErrNoToken
	case err == nil:
		return claims, i.checkRevocation(ctx, claims)
	case errors.Is(err, ErrNoToken), errors.Is(err, client.ErrUnknown), errors.Is(err, client.ErrRevoked):
		return nil, err
	}
	return nil, fmt.Errorf("%w: %w", ErrInvalidToken, err)
}

// checkRevocation calls Config.AllowContext, and wraps an unexpected error in [ErrNotDecided].
func (i *Interceptors) checkRevocation(ctx context.Context, claims *revocation.Claims) error {
	err := i.cfg.AllowContext(ctx, claims)
	if err == nil || errors.Is(err, client.ErrRevoked) || errors.Is(err, client.ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNotDecided, err)
}

func (i *Interceptors) toStatusError(err error) error { return toStatusError(err, i.cfg.RetryAfter) }

// bearerToken returns the bearer token in the incoming metadata, or [ErrNoToken] unless there is exactly one.
func bearerToken(ctx context.Context) (string, error) {
	values := metadata.ValueFromIncomingContext(ctx, "authorization")
	if len(values) != 1 {
		return "", ErrNoToken
	}

	scheme, raw, _ := strings.Cut(values[0], " ")
	if !strings.EqualFold(scheme, "Bearer") || raw == "" {
		return "", ErrNoToken
	}
	return raw, nil
}

type contextKey struct{}

// RevokdClaimsKey is a marker method by which package revokdauth recognizes this key. Once that package has accepted a
// JWT, it hides the claims that outer interceptors have stored under the key.
func (contextKey) RevokdClaimsKey() {}

// NewContext returns a copy of ctx that carries the claims c, for [FromContext] to return.
func NewContext(ctx context.Context, c *revocation.Claims) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// FromContext returns the claims that the interceptors have accepted for this call, or nil. They must not be changed.
func FromContext(ctx context.Context) *revocation.Claims {
	if c, ok := ctx.Value(contextKey{}).(*revocation.Claims); ok {
		return c
	}
	return revokdauth.Claims(ctx)
}
