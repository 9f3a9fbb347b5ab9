package revokdgrpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/revokd/revokd/client"
)

// metadataAfter is client.HeaderAfter in lower case, as gRPC metadata keys are.
const metadataAfter = "revokd-after"

// PassOnUnary is a grpc.UnaryClientInterceptor for calls to other services. It copies the consistency tokens in the
// context of a call (see client.WithAfter) to the outgoing metadata, so that the callee does not miss the revocations
// that they name. The server interceptors put the tokens of an incoming call into its context.
func PassOnUnary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker,
	o ...grpc.CallOption,
) error {
	return invoke(withOutgoingAfter(ctx), method, req, reply, cc, o...)
}

// PassOnStream is PassOnUnary for streams: a grpc.StreamClientInterceptor.
func PassOnStream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer,
	o ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return open(withOutgoingAfter(ctx), desc, cc, method, o...)
}

// withOutgoingAfter returns ctx with its consistency tokens added to the outgoing metadata.
func withOutgoingAfter(ctx context.Context) context.Context {
	if after := client.After(ctx); after != "" {
		return metadata.AppendToOutgoingContext(ctx, metadataAfter, after)
	}
	return ctx
}

// withIncomingAfter returns ctx with the consistency tokens from the incoming metadata.
func withIncomingAfter(ctx context.Context) context.Context {
	return client.WithAfter(ctx, metadata.ValueFromIncomingContext(ctx, metadataAfter)...)
}
