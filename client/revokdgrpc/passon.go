package revokdgrpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/revokd/revokd/client"
)

// consistencyTokenKey is client.HeaderAfter in lower case, as gRPC metadata keys are.
const consistencyTokenKey = "revokd-after"

// PassOnUnary is a grpc.UnaryClientInterceptor for calls to other services. It copies the consistency tokens in the
// context of a call (see client.WithAfter) to the outgoing metadata, so that the callee does not miss the revocations
// that they name. The server interceptors put the tokens of an incoming call into its context.
func PassOnUnary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	o ...grpc.CallOption,
) error {
	return invoke(withOutgoingConsistencyTokens(ctx), method, req, reply, cc, o...)
}

// PassOnStream is PassOnUnary for streams: a grpc.StreamClientInterceptor.
func PassOnStream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
	o ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(withOutgoingConsistencyTokens(ctx), desc, cc, method, o...)
}

// withOutgoingConsistencyTokens returns ctx with its consistency tokens added to the outgoing metadata.
func withOutgoingConsistencyTokens(ctx context.Context) context.Context {
	if after := client.After(ctx); after != "" {
		return metadata.AppendToOutgoingContext(ctx, consistencyTokenKey, after)
	}
	return ctx
}

// withIncomingConsistencyTokens returns ctx with the consistency tokens from the incoming metadata.
func withIncomingConsistencyTokens(ctx context.Context) context.Context {
	return client.WithAfter(ctx, metadata.ValueFromIncomingContext(ctx, consistencyTokenKey)...)
}
