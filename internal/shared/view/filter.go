package view

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/revokd/revokd/bloom"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// ErrFilter means that data is not a valid encoding of a [Filtered].
var ErrFilter = errors.New("no usable filter of records")

// The Bloom filter has 16 bits per record and 11 hash functions, for a false-positive rate of 1 in 2000.
const (
	bitsPerRecord = 16
	filterHashes  = 11
	minFilterBits = 1 << 16 // minimum size in bits

	maxHeaderBytes = 8 << 20 // limit for the JSON header, in bytes
	scanBatch      = 20_000  // how much of the table is scanned between two checks for cancellation

	// smallFilterBytes is the size of the largest filter that a starting client waits for (see Brief). It is quick to
	// build and send, even over a slow link.
	smallFilterBytes = 16 << 10
)

// Brief is a special value for the maximum age in a request for a Bloom filter. It asks the node to leave the filter
// out if it is large, and to send only its header ([FilterHeader]). A starting client uses it to be ready quickly.
const Brief time.Duration = -1

// Filtered is a Bloom filter of all live records of a replica, plus the state that a client needs to resume replication
// from there. Every record up to the sequence numbers in Origins is in Filter or has expired.
type Filtered struct {
	KeyID uint64               // identifies the cluster's set of keys for hashing claims
	Keys  []revocation.RingKey // the keys that the records may have been hashed with
	// Guarded is the time just before the records were read, in Unix milliseconds of the clock by which records expire
	// ([clock.Guard]).
	Guarded int64
	Origins []FilteredOrigin
	Live    []revocation.LiveClass
	Filter  *bloom.Filter // nil in a [FilterHeader]
}

// FilteredOrigin is an origin (one run of a node), with the sequence number up to which the filter has all its records.
type FilteredOrigin struct {
	replication.Origin
	Number uint64
}

// Filter builds a Bloom filter of the live records in table. origins and vector (the version vector) say up to which
// sequence number the table has each writer's records. The caller must read them before the call, or they could cover
// records that the scan has missed. now is the time of the expiry clock ([clock.Guard]) in Unix milliseconds.
func Filter(
	ctx context.Context, table *revocation.Table, keyID uint64, origins []replication.Origin,
	vector []replication.VectorEntry, now int64,
) (*Filtered, error) {
	filter, err := bloom.FromSize(filterBitsFor(table), filterHashes)
	if err != nil {
		return nil, err
	}
	filter.SetLabel(keyID, now)

	var from revocation.Fingerprint
	for more := true; more; {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		from, more = table.Each(from, scanBatch, now, func(r revocation.Record, _ uint64) {
			filter.Add(r.Fingerprint.Hi, r.Fingerprint.Lo)
		})
	}

	// Collect the metadata after the scan, so that it also lists the kinds of records that were added during the scan.
	f := FilterHeader(table, keyID, origins, vector, now)
	f.Filter = filter
	return f, nil
}

// FilterHeader is like [Filter], but returns only the metadata, without scanning the table for a Bloom filter. That
// tells a client which kinds of records exist. To check a token, the client then has to ask a node about each record
// that could apply.
func FilterHeader(
	table *revocation.Table, keyID uint64, origins []replication.Origin, vector []replication.VectorEntry,
	now int64,
) *Filtered {
	f := &Filtered{KeyID: keyID, Guarded: now, Keys: table.Ring().Keys(), Live: table.LiveClasses(now)}
	numbers := make(map[uint32]uint64, len(vector))
	for _, v := range vector {
		numbers[v.Index] = v.Number
	}
	for _, o := range origins {
		f.Origins = append(f.Origins, FilteredOrigin{o, numbers[o.Index]})
	}
	return f
}

// filterBitsFor returns the size of a Bloom filter for the records in table.
func filterBitsFor(table *revocation.Table) uint64 {
	records, _ := table.Size()
	return (max(uint64(records+records/16)*bitsPerRecord, minFilterBits) + 63) &^ 63
}

// HasLargeFilter reports whether the filter of table is too large for a request with [Brief].
func HasLargeFilter(table *revocation.Table) bool { return filterBitsFor(table) > 8*smallFilterBytes }

// jsonHeader is the JSON header that precedes the Bloom filter. Numbers that can exceed 53 bits are strings.
type jsonHeader struct {
	Version int               `json:"version"`
	KeyID   uint64            `json:"key_id,string"`
	Keys    []headerKey       `json:"keys,omitempty"`
	Guarded int64             `json:"guarded_ms"`
	Origins []headerOrigin    `json:"origins"`
	Live    []headerLiveClass `json:"live"`
}

type headerOrigin struct {
	ID      uint64 `json:"id,string"`
	Node    string `json:"node"`
	Sealed  uint64 `json:"sealed,omitempty"`
	Expires uint32 `json:"expires,omitempty"`
	Number  uint64 `json:"number"`
}

type headerKey struct {
	ID     uint64 `json:"id,string"`
	Number uint8  `json:"number"`
}

type headerLiveClass struct {
	Shape      []byte `json:"shape"` // the encoded shape (claim names)
	Class      uint8  `json:"class"`
	Key        uint8  `json:"key,omitempty"` // which of the keys in jsonHeader.Keys the records were hashed with
	Until      uint32 `json:"until"`
	MarkedFrom uint32 `json:"marked_from,omitempty"`
}

const filteredVersion = 1

// WriteTo writes the length of the JSON header (four bytes, big-endian), the header, and then the Bloom filter, if f
// has one, in the format of [bloom.Filter.WriteTo].
func (f *Filtered) WriteTo(w io.Writer) (int64, error) {
	d := jsonHeader{Version: filteredVersion, KeyID: f.KeyID, Guarded: f.Guarded}
	for _, k := range f.Keys {
		d.Keys = append(d.Keys, headerKey{uint64(k.ID), k.Number})
	}
	for _, o := range f.Origins {
		d.Origins = append(d.Origins, headerOrigin{uint64(o.ID), o.Node, o.Sealed, o.Expires, o.Number})
	}
	for _, l := range f.Live {
		b, _ := l.Shape.AppendBinary(nil)
		d.Live = append(d.Live, headerLiveClass{b, uint8(l.Class), l.Key, l.Until, l.MarkedFrom})
	}

	text, err := json.Marshal(d)
	if err != nil {
		return 0, err
	}
	if len(text) > maxHeaderBytes {
		return 0, fmt.Errorf("%w: the description has %d bytes, limit %d", ErrFilter, len(text), maxHeaderBytes)
	}

	n, err := w.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...))
	if err != nil || f.Filter == nil {
		return int64(n), err
	}
	m, err := f.Filter.WriteTo(w)
	return int64(n) + m, err
}

// ReadFiltered reads the output of WriteTo. The filter may have at most limit bytes. Errors match [ErrFilter], or are
// those of [bloom.ReadFrom] and of r.
func ReadFiltered(r io.Reader, limit int64) (*Filtered, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	f, err := readFilterHeader(in)
	if err != nil {
		return nil, err
	}
	return f.readFilter(in, limit)
}

// ReadBrief reads the answer to a request with [Brief]: the metadata, and the Bloom filter if the node has sent one.
// That can exceed smallFilterBytes, because the node may reuse a filter from before an eviction.
func ReadBrief(r io.Reader, limit int64) (*Filtered, error) {
	in := bufio.NewReader(r)
	f, err := readFilterHeader(in)
	if err != nil {
		return nil, err
	}
	if _, err := in.Peek(1); err == io.EOF {
		return f, nil
	}
	return f.readFilter(in, limit)
}

// readFilterHeader reads and validates the JSON header, and returns it as a Filtered without a Bloom filter.
func readFilterHeader(in io.Reader) (*Filtered, error) {
	var size [4]byte
	if _, err := io.ReadFull(in, size[:]); err != nil {
		return nil, fmt.Errorf("read filter: %w", err)
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > maxHeaderBytes {
		return nil, fmt.Errorf("%w: the description has %d bytes, limit %d", ErrFilter, n, maxHeaderBytes)
	}
	text, err := io.ReadAll(io.LimitReader(in, int64(n)))
	if err != nil {
		return nil, fmt.Errorf("read filter: %w", err)
	}

	var d jsonHeader
	if err := json.Unmarshal(text, &d); err != nil || len(text) != int(n) {
		return nil, fmt.Errorf("%w: malformed description", ErrFilter)
	}
	if d.Version != filteredVersion || len(d.Origins) > replication.MaxOrigins {
		return nil, fmt.Errorf("%w: version %d with %d origins, limit %d",
			ErrFilter, d.Version, len(d.Origins), replication.MaxOrigins)
	}

	f := &Filtered{KeyID: d.KeyID, Guarded: d.Guarded}
	if len(d.Keys) > 2 {
		return nil, fmt.Errorf("%w: %d keys", ErrFilter, len(d.Keys))
	}
	for _, k := range d.Keys {
		f.Keys = append(f.Keys, revocation.RingKey{ID: revocation.KeyID(k.ID), Number: k.Number})
	}
	for i, o := range d.Origins {
		if o.Number > replication.MaxNumber || o.Sealed > replication.MaxNumber {
			return nil, fmt.Errorf("%w: an origin's number is out of range", ErrFilter)
		}
		f.Origins = append(f.Origins, FilteredOrigin{replication.Origin{
			Index: uint32(i + 1), ID: replication.OriginID(o.ID), Node: o.Node, Sealed: o.Sealed, Expires: o.Expires,
		}, o.Number})
	}
	for _, l := range d.Live {
		shape, err := revocation.ParseShape(l.Shape)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrFilter, err)
		}
		f.Live = append(f.Live, revocation.LiveClass{
			Shape: shape, Class: revocation.Class(l.Class), Key: l.Key, Until: l.Until, MarkedFrom: l.MarkedFrom,
		})
	}
	return f, nil
}

// readFilter completes the header f with the Bloom filter that follows it, and returns f.
func (f *Filtered) readFilter(in io.Reader, limit int64) (_ *Filtered, err error) {
	if f.Filter, err = bloom.ReadFrom(in, limit); err != nil {
		return nil, err
	}
	if f.Filter.Meta().KeyID != f.KeyID {
		return nil, fmt.Errorf("%w: filter and description have different keys", ErrFilter)
	}
	return f, nil
}
