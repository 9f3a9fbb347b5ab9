package journal_test

import (
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/journal"
)

// openHookFS calls before whenever a file is about to be opened.
type openHookFS struct {
	journal.FS
	before func()
}

func (f openHookFS) Open(name string, write bool) (journal.File, error) {
	f.before()
	return f.FS.Open(name, write)
}

// A running journal may replace files just before a reader opens any of them. The reader still finds all records.
func TestReadingSurvivesReplacedFiles(t *testing.T) {
	for at, opens := 1, 1; at <= opens; at++ {
		fs := newCrashFS()
		cfg := eagerConfig(fs)
		j := startForTest(t, cfg)
		want := recordRange(1, 3, startTime+hour)
		j.appendSegment(t, want)

		opens = 0
		replacing := openHookFS{fs, func() {
			opens++
			if opens == at {
				j.moveToExpiryFiles(t)
			}
		}}
		r, err := journal.OpenReading(journal.ReadConfig{Dir: cfg.Dir, FS: replacing, RecordSize: cfg.RecordSize})
		if err != nil {
			t.Fatalf("replaced before open %d: OpenReading() = %v, want nil", at, err)
		}

		var got []byte
		_, err = r.Records(t.Context(), func(records []byte) error { got = append(got, records...); return nil })
		if err != nil || !slices.Equal(got, want) || len(r.Damage()) > 0 {
			t.Errorf("replaced before open %d: Records() = %x, %v, with the damage %v; want %x and no damage",
				at, got, err, r.Damage(), want)
		}
		r.Close()
	}
}
