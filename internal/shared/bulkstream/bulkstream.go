// Package bulkstream sends a chunk of a bulk load to a node, for the Go client and the commands.
//
// A node waits for its peers to confirm the writes only at the end of a stream. So each chunk has its own stream, and a
// caller that fails over to another node must send the whole chunk again.
//
// # Goroutines
//
// [Send] writes the stream in a goroutine, which it waits for.
package bulkstream

import (
	"context"
	"errors"
	"io"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// A stream message is sent once it has reached one of these limits, so its last item may exceed maxMessageBytes.
const (
	maxMessageItems = 1000
	maxMessageBytes = 512 << 10
)

// Chunk is a series of items that are acknowledged together.
type Chunk struct {
	Items   []*revokdv1.RevokeRequest
	Options *revokdv1.WriteOptions
	// Describe converts the node's report of a temporary failure of one item to an error. Send then stops and returns
	// that error, wrapped, so that the caller can retry the whole chunk.
	Describe func(*revokdv1.IndexedError) error
}

type stream = connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]

// Send sends the chunk over one stream, and calls alive for each response. The result has the node's last totals, and
// all items that it has refused permanently. After an error it has the totals so far, and may be nil.
func Send(
	ctx context.Context, service revokdv1connect.RevocationServiceClient, c Chunk, alive func(),
) (*revokdv1.RevokeStreamResponse, error) {
	ctx, cancel := context.WithCancel(ctx)
	s := service.RevokeStream(ctx)
	sent := make(chan error, 1)
	go func() { sent <- c.write(s) }()

	totals, err := c.read(s, alive)
	if err != nil {
		cancel() // stop the sender, which would otherwise go on sending
	}

	writeErr := <-sent
	cancel()
	_ = s.CloseResponse()
	// The reader's error takes precedence, unless the sender has failed to encode an item (CodeInternal).
	if err == nil || connect.CodeOf(writeErr) == connect.CodeInternal {
		err = writeErr
	}
	return totals, err
}

// write sends the items in messages of limited size. Only the first message has the options.
func (c Chunk) write(s *stream) error {
	defer s.CloseRequest() // also after an error, or read would wait for ever

	items := c.Items
	options := c.Options
	for len(items) > 0 {
		n, size := 0, 0
		for n < len(items) && n < maxMessageItems && size < maxMessageBytes {
			size += proto.Size(items[n])
			n++
		}

		err := s.Send(&revokdv1.RevokeStreamRequest{Items: items[:n], Options: options})
		if errors.Is(err, io.EOF) {
			return nil // the node has ended the stream; read finds the reason
		}
		if err != nil {
			return err
		}
		items = items[n:]
		options = nil
	}
	return nil
}

// read reads the node's responses until the stream ends.
func (c Chunk) read(s *stream, alive func()) (totals *revokdv1.RevokeStreamResponse, _ error) {
	for {
		m, err := s.Receive()
		switch {
		case errors.Is(err, io.EOF) && totals.GetAcknowledged() == int64(len(c.Items)):
			return totals, nil
		case errors.Is(err, io.EOF):
			return totals, connect.NewError(connect.CodeUnavailable, errors.New("the node ended the stream early"))
		case err != nil:
			return totals, err
		}
		alive()

		for _, e := range m.GetErrors() {
			if e.GetIndex() < 0 || e.GetIndex() >= int64(len(c.Items)) {
				return totals, errors.New("the node refuses an item that was not sent to it")
			}
			if !wire.Permanent(e.GetError()) {
				return totals, connect.NewError(connect.CodeUnavailable, c.Describe(e))
			}
		}

		// Each response has the counts and notes so far, but only the new errors.
		m.Errors = append(totals.GetErrors(), m.GetErrors()...)
		totals = m
	}
}
