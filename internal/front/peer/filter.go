package peer

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"net/http"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/shared/view"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	// maxFilterDownloads is how many callers can receive a filter at the same time. Others retry, or ask another node.
	maxFilterDownloads = 16

	fingerprintSize       = 16  // bytes
	maxLookupFingerprints = 256 // the most fingerprints that one Lookup may ask about
)

// serveFilter serves GET /filter: a Bloom filter of all records, encoded as a [view.Filtered]. The URL parameter
// max_age says how old a cached filter may be. With the parameter brief, a large filter is left out ([view.Brief]), so
// such a request does not count against maxFilterDownloads.
func (f *Front) serveFilter(w http.ResponseWriter, r *http.Request) {
	server.SendFile(w, r, func(out io.Writer) error {
		maxAge, err := time.ParseDuration(cmp.Or(r.URL.Query().Get("max_age"), "0s"))
		if err != nil {
			return refusal.Bad("max_age", "malformed", "duration", "a duration such as 5s")
		}

		switch {
		case r.URL.Query().Has("brief"):
			maxAge = view.Brief
		case !f.Filters.Take():
			return refusal.ErrFilters
		default:
			defer f.Filters.Free()
		}

		filter, err := f.node.Filter(r.Context(), maxAge)
		if err == nil {
			_, err = filter.WriteTo(out)
		}
		return err
	})
}

// lookup returns the records for a list of fingerprints, with which a client confirms a hit in its Bloom filter. The
// client sends only these keyed hashes, never claim values.
func (f *Front) lookup(ctx context.Context, _ *server.Request, req *pb.LookupRequest) (*pb.LookupResponse, error) {
	b := req.GetFingerprints()
	switch {
	case len(b)%fingerprintSize != 0 || len(b) == 0 || len(b) > maxLookupFingerprints*fingerprintSize:
		return nil, refusal.Bad("fingerprints", "out_of_range", "bytes", "16 bytes each, 1 to 256")
	case req.GetKeyId() != uint64(f.node.KeyID()):
		return nil, refusal.ErrOtherKey
	}

	list := make([]revocation.Fingerprint, 0, len(b)/fingerprintSize)
	for ; len(b) > 0; b = b[fingerprintSize:] {
		list = append(list, revocation.Fingerprint{Hi: binary.BigEndian.Uint64(b), Lo: binary.BigEndian.Uint64(b[8:])})
	}

	// Wait for the writes that the request names before the lookup, so that the result includes them.
	noQuorum := req.GetCurrent() && f.node.Standing(ctx, view.MaxReadWait) != view.Current
	holds := f.node.Holds(ctx, req.GetAfter())
	records, quorum, all, err := f.node.Lookup(list)
	if err != nil {
		return nil, err
	}

	m := &pb.LookupResponse{Holds: holds, NoQuorum: noQuorum}
	if req.GetWantsHeader() {
		var header bytes.Buffer
		_, _ = view.FilterHeader(f.node.Table(), req.GetKeyId(), nil, nil, f.node.Now()).WriteTo(&header)
		m.Header = header.Bytes()
	}
	for _, r := range records {
		m.Records, _ = r.AppendBinary(m.Records)
	}
	if quorum != math.MaxInt64 { // math.MaxInt64 means that the node has never been in sync
		m.QuorumAge = durationpb.New(quorum)
	}
	if all != math.MaxInt64 {
		m.AllAge = durationpb.New(all)
	}
	return m, nil
}
