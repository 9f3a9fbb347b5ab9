package revokdgrpc_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdgrpc"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/revokdtest"
)

// interceptor runs method if the call with the incoming context ctx, whose token is raw, may pass.
type interceptor func(ctx context.Context, raw string, method func(context.Context)) error

// call makes a call with the token raw and the consistency token after, and returns its status code.
func (i interceptor) call(raw, after string, method func(context.Context)) codes.Code {
	md := metadata.Pairs("authorization", "Bearer "+raw, "revokd-after", after)
	return status.Code(i(metadata.NewIncomingContext(context.Background(), md), raw, method))
}

// expect fails unless a call with raw ends with want, and reaches the method exactly if that is OK. It calls three
// times, so that the cache answers too.
func (i interceptor) expect(t *testing.T, what, raw string, want codes.Code) {
	t.Helper()
	for attempt := range 3 {
		ran, wantRan := false, want == codes.OK
		if got := i.call(raw, "", func(context.Context) { ran = true }); got != want || ran != wantRan {
			t.Errorf("%s: call %d ends with %v, want %v; the method ran: %v", what, attempt+1, got, want, ran)
			return
		}
	}
}

// streamHandler returns a handler that runs method with the stream's context.
func streamHandler(method func(context.Context)) grpc.StreamHandler {
	return func(_ any, s grpc.ServerStream) error {
		method(s.Context())
		return nil
	}
}

// protect returns interceptors that accept the tokens of n. The method "/open" needs no token.
func protect(n *revokdtest.Node) *revokdgrpc.Interceptors {
	return must(revokdgrpc.Protect(n.Client, revokdauth.Config{Secret: n.Secret}, "/open"))
}

// protectStream returns the stream interceptor of protect, for calls of the method with this name.
func protectStream(n *revokdtest.Node, name string) interceptor {
	guard, info := protect(n), &grpc.StreamServerInfo{FullMethod: name}
	return func(ctx context.Context, _ string, method func(context.Context)) error {
		return guard.Stream(nil, &serverStream{ctx: ctx}, info, streamHandler(method))
	}
}

// interceptors are the ways to protect a service.
var interceptors = map[string]func(*revokdtest.Node) interceptor{
	"Unary": func(n *revokdtest.Node) interceptor {
		guard := protect(n)
		return func(ctx context.Context, _ string, method func(context.Context)) error {
			_, err := guard.Unary(ctx, nil, &grpc.UnaryServerInfo{}, func(ctx context.Context, _ any) (any, error) {
				method(ctx)
				return nil, nil
			})
			return err
		}
	},
	"Stream": func(n *revokdtest.Node) interceptor { return protectStream(n, "/closed") },
	"Check": func(n *revokdtest.Node) interceptor {
		return func(ctx context.Context, raw string, method func(context.Context)) error {
			ctx, err := revokdgrpc.Check(ctx, n.Client, raw)
			if err == nil {
				method(ctx)
			}
			return err
		}
	},
	"CheckStream": func(n *revokdtest.Node) interceptor {
		return func(ctx context.Context, raw string, method func(context.Context)) error {
			return revokdgrpc.CheckStream(nil, &serverStream{ctx: ctx}, n.Client, raw, streamHandler(method))
		}
	},
}

// eachInterceptor runs test for each of interceptors, with a new node and in virtual time.
func eachInterceptor(t *testing.T, test func(*testing.T, *revokdtest.Node, interceptor), opts ...revokdtest.Option) {
	for name, build := range interceptors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := revokdtest.New(t, opts...)
				test(t, n, build(n))
			})
		})
	}
}

// A good token gets OK, and a missing, malformed or revoked one Unauthenticated. While the client cannot tell whether a
// token is revoked, the code is Unavailable.
func TestCodeFollowsVerdict(t *testing.T) {
	eachInterceptor(t, func(t *testing.T, n *revokdtest.Node, i interceptor) {
		good, revoked := n.Token("alice"), n.Token("bob")
		i.expect(t, "before the logout", revoked, codes.OK)
		// Log out from within a call. That cancels the context of a stream, which must not interrupt the logout.
		i.call(revoked, "", func(ctx context.Context) { must(revokdauth.Logout(context.WithoutCancel(ctx))) })
		for what, raw := range map[string]string{"no token": "", "garbage": "a.b.c", "revoked": revoked} {
			i.expect(t, what, raw, codes.Unauthenticated)
		}
		i.expect(t, "a good token", good, codes.OK)

		// A consistency token names writes that the check must see. If it is unreadable, the verdict is unknown.
		if got := i.call(good, strings.Repeat("x", 4096), func(context.Context) {}); got != codes.Unavailable {
			t.Errorf("with a consistency token that cannot be read: %v, want Unavailable", got)
		}

		// In an outage, the client can be sure only of the revocations that it has already received.
		n.Outage()
		i.expect(t, "a good token in an outage", good, codes.Unavailable)
		i.expect(t, "a revoked token in an outage", revoked, codes.Unauthenticated)
		n.Restore()
		i.expect(t, "a good token after the outage", good, codes.OK)
	})
}

// The interceptors of Protect verify the token themselves, and refuse forged, expired and refresh tokens. A method that
// is listed as open needs none.
func TestProtectRefusesInvalidTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, other := revokdtest.New(t), revokdtest.New(t)
		for _, name := range []string{"Unary", "Stream"} {
			for what, raw := range map[string]string{
				"another key":     other.Token("alice"),
				"expired":         n.Token("alice", revokdtest.Claims{"exp": time.Now().Unix()}),
				"a refresh token": n.Token("alice", revokdtest.Claims{"typ": "refresh"}),
			} {
				interceptors[name](n).expect(t, name+", "+what, raw, codes.Unauthenticated)
			}
		}
		protectStream(n, "/open").expect(t, "an open method", "", codes.OK)
	})
}

// With OnUnknown set to Allow, a good token still passes in an outage.
func TestFailOpenAcceptsTokensInOutage(t *testing.T) {
	eachInterceptor(t, func(t *testing.T, n *revokdtest.Node, i interceptor) {
		raw := n.Token("alice")
		i.expect(t, "a good token", raw, codes.OK)
		n.Outage()
		i.expect(t, "a good token in an outage", raw, codes.OK)
	}, revokdtest.WithClient(client.Config{OnUnknown: client.Allow()}))
}

// A method gets the user, the claims and the consistency tokens, also behind an interceptor for another credential.
func TestMethodGetsUserAndClaims(t *testing.T) {
	eachInterceptor(t, func(t *testing.T, n *revokdtest.Node, i interceptor) {
		// key stands for the claims of an API key, which an outer interceptor has accepted. The logout of bob only
		// supplies a real consistency token.
		key, after := new(revocation.Claims), must(n.Logout(t.Context(), n.Token("bob"))).After
		behind := interceptor(func(ctx context.Context, raw string, method func(context.Context)) error {
			return i(revokdgrpc.NewContext(revokdhttp.NewContext(ctx, key), key), raw, method)
		})
		got := behind.call(n.Token("alice"), after, func(ctx context.Context) {
			if user, passed := revokdauth.User(ctx), client.After(ctx); user != "alice" || passed != after {
				t.Errorf("User = %q, After = %q, want alice and %q", user, passed, after)
			}
			c := revokdauth.Claims(ctx)
			if c == nil || revokdhttp.FromContext(ctx) != c || revokdgrpc.FromContext(ctx) != c {
				t.Errorf("FromContext = %p for HTTP and %p for gRPC, want the non-nil claims of the JWT, %p",
					revokdhttp.FromContext(ctx), revokdgrpc.FromContext(ctx), c)
			}
		})
		if got != codes.OK {
			t.Errorf("the call ends with %v, want OK", got)
		}
	})
}

// Revoking the token of an open stream cancels the stream's context, and the stream ends with Unauthenticated.
func TestRevocationEndsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		for _, name := range []string{"Stream", "CheckStream"} {
			raw := n.Token("alice")
			got := interceptors[name](n).call(raw, "", func(ctx context.Context) {
				must(n.Logout(t.Context(), raw))
				<-ctx.Done()
			})
			if got != codes.Unauthenticated {
				t.Errorf("%s: a stream whose token was revoked ends with %v, want Unauthenticated", name, got)
			}
		}
	})
}

// CheckStream checks the token again before each message. An outage does not cancel the stream as a revocation would,
// so only that check can make SendMsg fail here.
func TestCheckStreamRechecksBeforeEachMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := revokdtest.New(t)
		err := revokdgrpc.CheckStream(nil, &serverStream{ctx: t.Context()}, n.Client, n.Token("alice"),
			func(_ any, s grpc.ServerStream) error {
				n.Outage()
				return s.SendMsg(nil)
			})
		if status.Code(err) != codes.Unavailable {
			t.Errorf("SendMsg in an outage = %v, want Unavailable", err)
		}
	})
}
