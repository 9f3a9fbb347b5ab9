package library_test

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/tagfilter"
)

var update = flag.Bool("update", false, "write the vectors for the filters of the libraries anew")

const filterVectors = "../../../libraries/conformance/filter.json"

// Each library has its own port of the filter, and a slip in one accepts revoked tokens in silence. So their unit tests
// read what the node's code makes of fixed inputs. libraries/conformance/README.md describes the file.
func TestFilterVectors(t *testing.T) {
	t.Parallel()
	pages, floors := floorVectors(t)
	filter, stencils := stencilVectors(t)
	got := "{\n" + strings.Join([]string{
		section(t, "probes", probeVectors(t)),
		section(t, "pages", pages),
		section(t, "floors", floors),
		section(t, "filter", filter),
		section(t, "stencils", stencils),
	}, ",\n") + "\n}\n"

	if *update {
		if err := os.WriteFile(filterVectors, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(filterVectors); err != nil || got != string(want) {
		t.Errorf("%s differs from what the node sends (%v), want them equal. "+
			"Run this test with -update only if the released libraries read the new answers right", filterVectors, err)
	}
}

// section returns a member of the file. Each item has a line, and so has each token, to keep diffs readable.
func section[T any](t *testing.T, name string, items []T) string {
	var lines []string
	for _, item := range items {
		line, err := json.Marshal(item)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, string(bytes.ReplaceAll(line, []byte(`{"token":`), []byte("\n    "+`{"token":`))))
	}
	return fmt.Sprintf("%q:[\n  %s\n]", name, strings.Join(lines, ",\n  "))
}

// listings is a table whose records have any tags that a test likes.
type listings struct {
	tagfilter.Source
	list []tagfilter.Listing
}

func (listings) Begin() uint64 { return 0 }

func (s listings) Scan(_ uint64, _ int, fn func(tagfilter.Listing)) (uint64, bool) {
	for _, l := range s.list {
		fn(l)
	}
	return 0, false
}

func buildFilter(t *testing.T, list []tagfilter.Listing) *tagfilter.Filter {
	source := listings{list: list}
	for b := tagfilter.NewBuilder(source); ; {
		filter, err := b.Step(source)
		if err != nil {
			t.Fatal(err)
		}
		if filter != nil {
			return filter
		}
	}
}

// edgeTags are those at which signed and unsigned arithmetic differ, or a sum overflows.
var edgeTags = []uint32{0, 1, math.MaxInt32, math.MaxInt32 + 1, math.MaxUint32 - 1, math.MaxUint32}

type probeVector struct {
	Tag   uint32 `json:"tag"`
	Bloom int    `json:"bloom"`
	Bits  []int  `json:"bits"`
}

// probeVectors returns the bits that single tags set in Bloom filters of several sizes.
func probeVectors(t *testing.T) (all []probeVector) {
	random := rand.New(rand.NewPCG(1, 1))
	// Copies of a tag enlarge the filter, and set no more bits. Only a size that is no power of two shows an overflow.
	for _, copies := range []int{1, 2, 40_000} {
		for _, tag := range append(slices.Clone(edgeTags), random.Uint32(), random.Uint32(), random.Uint32()) {
			filter := buildFilter(t, slices.Repeat([]tagfilter.Listing{tagfilter.List(tag, tagfilter.NoFloor)}, copies))
			v := probeVector{Tag: tag, Bloom: filter.BloomBytes}
			for bit := range 8 * filter.BloomBytes {
				if filter.Data[bit/8]>>(bit%8)&1 == 1 {
					v.Bits = append(v.Bits, bit)
				}
			}
			all = append(all, v)
		}
	}
	return all
}

type floorVector struct {
	Tag   uint32 `json:"tag"`
	Floor uint32 `json:"floor"`
}

// floorVectors returns the pages of a filter, and the floors that it gives listed and other tags.
func floorVectors(t *testing.T) (pages []filterPage, floors []floorVector) {
	var list []tagfilter.Listing
	want := map[uint32]uint32{}
	add := func(tag, floor uint32) {
		list = append(list, tagfilter.List(tag, int64(floor)))
		want[tag] = max(want[tag], floor)
	}

	random := rand.New(rand.NewPCG(2, 2))
	for i, floor := range []uint32{tagfilter.NoFloor - 1, math.MaxInt32 + 1, math.MaxInt32, 1, 2, 3} {
		add(edgeTags[i], floor)
	}
	for i := range uint32(30) {
		tag := random.Uint32()
		for range 1 + i%3 { // several cutoffs may share a tag
			add(tag, 1_800_000_000+random.Uint32N(1000))
		}
		if i%10 == 0 { // and so may a record that is no cutoff
			add(tag, tagfilter.NoFloor)
		}
		add(1<<30+2*i, 1_700_000_000+i) // a crowd defeats a search that interpolates
		add(random.Uint32(), tagfilter.NoFloor)
	}
	for _, l := range list {
		if _, ok := want[l.Tag()+1]; !ok {
			want[l.Tag()+1] = 0 // a search must not settle for a neighbor
		}
	}
	for _, tag := range slices.Sorted(maps.Keys(want)) {
		floors = append(floors, floorVector{tag, want[tag]})
	}

	// A node's pages are larger. These also end in the middle of a word.
	filter, offset := buildFilter(t, list), 0
	for data := range slices.Chunk(filter.Data, 301) {
		pages = append(pages, filterPage{
			ID: 1, Size: len(filter.Data), Bloom: filter.BloomBytes, ReloadMS: 300_000, Offset: offset, Data: data,
		})
		offset += len(data)
	}
	return pages, floors
}
