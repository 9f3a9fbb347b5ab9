package revokdgrpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
)

// Check is [Protect] for a service whose own interceptor has verified the token. raw must be exactly the string that
// was verified: see [revokdauth.Check]. Check returns the context for the method, or an error with the status that
// must end the call.
//
// Check looks at the token only once, so it would not end a stream after a logout. For streams, use [CheckStream].
func Check(ctx context.Context, c *client.Client, raw string) (context.Context, error) {
	ctx, err := revokdauth.Check(withIncomingConsistencyTokens(ctx), c, raw)
	return ctx, RefusalOf(err)
}

// CheckStream is [Check] for a stream interceptor, which calls it in place of handler and returns its result. As with
// [Protect], the token is checked again before each message, and a revocation cancels the context of the stream.
func CheckStream(srv any, s grpc.ServerStream, c *client.Client, raw string, handler grpc.StreamHandler) error {
	ctx, err := Check(s.Context(), c, raw)
	if err != nil {
		return err
	}
	i := &Interceptors{cfg: Config{AllowContext: c.AllowContext, OnRevoked: c.OnRevoked, RetryAfter: defaultRetryAfter}}
	return i.serveStream(ctx, srv, s, handler)
}
