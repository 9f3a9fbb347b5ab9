package tagfilter

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
)

// sliceSource is a Source with fixed listings. It has only the methods that a Builder calls.
type sliceSource struct {
	Source
	listings []Listing
	position uint64
	batch    int // the most listings for one Scan; 0 means the caller's budget
	scans    int // the calls of Scan so far
}

func (s *sliceSource) Begin() uint64 { return s.position }

func (s *sliceSource) Scan(from uint64, budget int, fn func(Listing)) (next uint64, more bool) {
	s.scans++
	end := min(int(from)+cmp.Or(s.batch, budget), len(s.listings))
	for _, l := range s.listings[from:end] {
		fn(l)
	}
	return uint64(end), end < len(s.listings)
}

// build returns the filter of s, and the number of steps that it took.
func build(t *testing.T, s *sliceSource) (f *Filter, steps int) {
	t.Helper()
	const maxSteps = 1000

	b := NewBuilder(s)
	for steps := 1; steps <= maxSteps; steps++ {
		f, err := b.Step(s)
		if err != nil {
			t.Fatalf("Step() = %v, want no error", err)
		}
		if f != nil {
			return f, steps
		}
	}
	t.Fatalf("Step() = nil %d times for %d listings, want a filter", maxSteps, len(s.listings))
	return nil, 0
}

// randomListings returns the given numbers of listings without and with a floor, in random order. The tags of the
// cutoffs come from a pool, so that many occur more than once.
func randomListings(r *rand.Rand, tags, cutoffs int) (list []Listing) {
	pool := []uint32{0, math.MaxUint32}
	for range cutoffs / 2 {
		pool = append(pool, r.Uint32())
	}

	for range tags {
		list = append(list, List(r.Uint32(), NoFloor))
	}
	for range cutoffs {
		list = append(list, List(pool[r.IntN(len(pool))], r.Int64N(NoFloor)))
	}
	r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// bloomBits returns the numbers of the bits of a tag in a Bloom filter of size bytes. It follows
// docs/contributing/sync.md, and shares no constant with the builder.
func bloomBits(tag uint32, size int) (list [8]uint32) {
	step := bits.RotateLeft32(tag*0x9e3779b1, 16) | 1
	for i := range list {
		list[i] = (tag + uint32(i)*step) % uint32(8*size)
	}
	return list
}

// modelData returns the data of the filter that has these listings and a Bloom filter of size bytes.
func modelData(listings []Listing, size int) []byte {
	data := make([]byte, size)
	var tags []uint32
	highestFloor := map[uint32]uint32{}
	for _, l := range listings {
		if l.Floor() == NoFloor {
			for _, n := range bloomBits(l.Tag(), size) {
				data[n/8] |= 1 << (n % 8)
			}
		} else {
			tags = append(tags, l.Tag())
			highestFloor[l.Tag()] = max(highestFloor[l.Tag()], l.Floor())
		}
	}

	slices.Sort(tags)
	for _, tag := range tags {
		data = binary.LittleEndian.AppendUint32(data, tag)
	}
	for _, tag := range tags {
		data = binary.LittleEndian.AppendUint32(data, highestFloor[tag])
	}
	return data
}

// wantModelData fails the test unless f has exactly these listings, in the documented format.
func wantModelData(t *testing.T, f *Filter, listings []Listing) {
	t.Helper()
	want := modelData(listings, f.BloomBytes)
	if len(f.Data) != len(want) {
		t.Fatalf("Step() for %d listings = %d bytes, want %d", len(listings), len(f.Data), len(want))
	}
	for i := range want {
		if f.Data[i] != want[i] {
			t.Fatalf("Step() for %d listings has %#02x in byte %d, want %#02x; the Bloom filter has %d bytes",
				len(listings), f.Data[i], i, want[i], f.BloomBytes)
		}
	}
}

// A filter has every listing of its source in the documented format, in however many batches the source yields them.
func TestFilterHasEveryListing(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 0))
		s := &sliceSource{listings: randomListings(r, r.IntN(300), r.IntN(300)), batch: 1 + r.IntN(600)}
		f, _ := build(t, s)
		wantModelData(t, f, s.listings)
	}
}

// Cutoffs that share a tag all get the highest of their floors, because a library's binary search may find any of them.
// A lower floor would clear a token that the later cutoff revokes.
func TestCutoffsWithOneTagGetTheHighestFloor(t *testing.T) {
	for name, c := range map[string]struct {
		listings     []Listing
		tags, floors []uint32
	}{
		"the higher floor comes last": {
			listings: []Listing{List(7, 100), List(7, 200)},
			tags:     []uint32{7, 7},
			floors:   []uint32{200, 200},
		},
		"the higher floor comes first": {
			listings: []Listing{List(7, 200), List(7, 100)},
			tags:     []uint32{7, 7},
			floors:   []uint32{200, 200},
		},
		"three share a tag, and their neighbours keep their own floors": {
			listings: []Listing{List(8, 50), List(7, 100), List(7, 300), List(6, 400), List(7, 200)},
			tags:     []uint32{6, 7, 7, 7, 8},
			floors:   []uint32{400, 300, 300, 300, 50},
		},
	} {
		f, _ := build(t, &sliceSource{listings: c.listings})

		var words []uint32
		for word := range slices.Chunk(f.Data[f.BloomBytes:], 4) {
			words = append(words, binary.LittleEndian.Uint32(word))
		}
		if want := slices.Concat(c.tags, c.floors); !slices.Equal(words, want) {
			t.Errorf("%s: Step() has the tags and floors %v, want %v", name, words, want)
		}
	}
}

// A large filter is both scanned and written in several steps, and loses nothing between them.
func TestLargeFilterIsBuiltInSteps(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	s := &sliceSource{listings: randomListings(r, 5*recordsPerStep/4, 5*recordsPerStep/4)}
	f, steps := build(t, s)

	// Scanning and writing take three steps each, and the last scan shares its step with the first write.
	if s.scans != 3 || steps != 5 {
		t.Errorf("2.5 times recordsPerStep took %d calls of Step and %d of Scan, want 5 and 3", steps, s.scans)
	}
	wantModelData(t, f, s.listings)
}

// A filter has the position from before its scan, because the scan may miss a record that is written meanwhile.
func TestFilterHasThePositionFromBeforeTheScan(t *testing.T) {
	s := &sliceSource{position: 7}
	b := NewBuilder(s)
	s.position = 8

	f, err := b.Step(s)
	if f == nil || err != nil {
		t.Fatalf("Step() of an empty source = %v, %v; want a filter", f, err)
	}
	if f.Position != 7 {
		t.Errorf("Step() has the position %d, want 7", f.Position)
	}
}

// The Bloom filter has 1 KiB and three bytes for each of few tags without a floor. Its size is a multiple of four,
// because libraries read what follows as words.
func TestBloomFilterGrowsInWholeWords(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for tags, want := range map[int]int{0: 1024, 1: 1024, 2: 1028, 3: 1032, 1000: 4024} {
		if f, _ := build(t, &sliceSource{listings: randomListings(r, tags, 10)}); f.BloomBytes != want {
			t.Errorf("Step() for %d tags has BloomBytes %d, want %d", tags, f.BloomBytes, want)
		}
	}
}

// A source without records gives an empty Bloom filter, which clears every tag, and no cutoffs.
func TestEmptySourceGivesEmptyFilter(t *testing.T) {
	f, _ := build(t, &sliceSource{})
	if want := make([]byte, 1024); !bytes.Equal(f.Data, want) {
		t.Errorf("Step() = %x, want %d zero bytes", f.Data, len(want))
	}
}

// A filter may have 64 MiB, and no more. The builder gives up as soon as it knows, without scanning the rest.
func TestBuilderEnforcesMaxBytes(t *testing.T) {
	const room = 64<<20 - minBloomBytes
	const maxTags, maxCutoffs = room / bloomBytesPerTag, room / cutoffBytes

	for name, c := range map[string]struct {
		tags, cutoffs int
		want          error
	}{
		"the most tags":             {maxTags, 0, nil},
		"a word of tags more":       {maxTags + 2, 0, ErrTooLarge},
		"the most cutoffs":          {1, maxCutoffs, nil}, // the first tag takes no room
		"a cutoff more":             {1, maxCutoffs + 1, ErrTooLarge},
		"half of each":              {maxTags / 2, maxCutoffs / 2, nil},
		"half of each and one more": {maxTags / 2, maxCutoffs/2 + 1, ErrTooLarge},
	} {
		// Millions of listings would take seconds. So set the counts, but for one tag. The step scans that one, from a
		// source that has more.
		s := &sliceSource{listings: []Listing{List(1, NoFloor), List(2, NoFloor)}, batch: 1}
		b := NewBuilder(s)
		b.tags, b.cutoffs = c.tags-1, c.cutoffs

		if f, err := b.Step(s); f != nil || !errors.Is(err, c.want) {
			t.Errorf("%s: Step() = filter: %t, %v; want no filter yet, %v", name, f != nil, err, c.want)
		}
	}
}
