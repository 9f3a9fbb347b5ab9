package tagfilter

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
)

// MaxBytes is the size of the largest filter: about 33 million tokens or sessions, or 4 million users.
const MaxBytes = 64 << 20

// ErrTooLarge reports that a filter would have more than [MaxBytes].
var ErrTooLarge = errors.New("the revocations need a filter of more than 64 MiB")

// With these the Bloom filter errs once in 1 700 lookups. Each error costs a call, which is as much as clearing a
// hundred tokens. So the first roomyTags get a byte more if there is room, and it then errs once in 24 000.
const (
	bloomBytesPerTag = 2
	roomyTags        = 2 << 20
	bloomProbes      = 8
	minBloomBytes    = 1024
)

// cutoffBytes is the size of a tag with its floor.
const cutoffBytes = 8

// recordsPerStep keeps a step of a [Builder] at a few milliseconds.
const recordsPerStep = 1 << 16

// Filter lists all records of a table up to a position.
type Filter struct {
	Position uint64
	// Data has a Bloom filter of the tags without a floor, then the sorted tags of the cutoffs, then their floors.
	// Cutoffs need their times, or one that names only an issuer would send all its tokens to the node.
	Data       []byte
	BloomBytes int
}

// Builder makes a [Filter] in short steps, so that no call waits long for it.
type Builder struct {
	filter  Filter
	cursor  uint64
	scanned bool

	// The listings are split by the top byte of their tags, so that a step can sort a few parts by themselves.
	parts          [256]builderPart
	tags, cutoffs  int // the counts over all parts
	partsDone      int
	cutoffsWritten int
}

type builderPart struct {
	tags    []uint32
	cutoffs []Listing
}

// NewBuilder returns a Builder for the records that s has now.
func NewBuilder(s Source) *Builder { return &Builder{filter: Filter{Position: s.Begin()}} }

// Step does some work on the source that [NewBuilder] got. It returns the filter once that is complete.
func (b *Builder) Step(s Source) (*Filter, error) {
	if !b.scanned {
		next, more := s.Scan(b.cursor, recordsPerStep, b.add)
		b.cursor, b.scanned = next, !more

		bloom := minBloomBytes + bloomBytesPerTag*b.tags
		bloom += min(b.tags, roomyTags, max(MaxBytes-bloom-cutoffBytes*b.cutoffs, 0))
		b.filter.BloomBytes = bloom &^ 3 // libraries read the rest as words
		size := b.filter.BloomBytes + cutoffBytes*b.cutoffs
		if size > MaxBytes {
			return nil, ErrTooLarge
		}
		if more {
			return nil, nil
		}
		b.filter.Data = make([]byte, size)
	}

	for done := 0; b.partsDone < len(b.parts); b.partsDone++ {
		if done >= recordsPerStep {
			return nil, nil
		}
		p := &b.parts[b.partsDone]
		done += len(p.tags) + len(p.cutoffs)
		b.writeBloom(p.tags)
		b.writeCutoffs(p.cutoffs)
		*p = builderPart{}
	}
	return &b.filter, nil
}

func (b *Builder) add(l Listing) {
	p := &b.parts[l.Tag()>>24]
	if l.Floor() == NoFloor {
		p.tags = append(p.tags, l.Tag())
		b.tags++
	} else {
		p.cutoffs = append(p.cutoffs, l)
		b.cutoffs++
	}
}

func (b *Builder) writeBloom(tags []uint32) {
	size := uint32(8 * b.filter.BloomBytes)
	for _, tag := range tags {
		step := bits.RotateLeft32(tag*0x9e3779b1, 16) | 1
		for i := range uint32(bloomProbes) {
			bit := (tag + i*step) % size
			b.filter.Data[bit/8] |= 1 << (bit % 8)
		}
	}
}

// writeCutoffs gives equal tags their highest floor, so that a library's search may find any of them.
func (b *Builder) writeCutoffs(list []Listing) {
	slices.Sort(list)
	for i := len(list) - 1; i > 0; i-- {
		if list[i-1].Tag() == list[i].Tag() {
			list[i-1] = list[i]
		}
	}

	tags := b.filter.Data[b.filter.BloomBytes:]
	floors := tags[4*b.cutoffs:]
	for _, l := range list {
		binary.LittleEndian.PutUint32(tags[4*b.cutoffsWritten:], l.Tag())
		binary.LittleEndian.PutUint32(floors[4*b.cutoffsWritten:], l.Floor())
		b.cutoffsWritten++
	}
}
