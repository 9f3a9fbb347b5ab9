package node

import (
	"context"
	"fmt"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// Damage is a part of a journal that cannot be read.
type Damage = journal.Damage

// JournalReport describes the journal in a directory. It counts the records in the files, so a revocation that was
// repeated, or a block, unblock or withdrawal, counts twice until the older record is removed.
type JournalReport struct {
	Dir         string           // the directory that was read
	KeyID       revocation.KeyID // the id of the cluster's first fingerprint key
	Incarnation string           // the id of the data directory, which a repair or a restore changes
	Files       int              // the number of files that were read
	Bytes       int64            // their total size
	Torn        int64            // bytes of a torn, unacknowledged last write, which the next start removes
	Records     int64            // all records in the files
	Live        int64            // records whose deadline, including the slack, has not passed
	Expired     int64            // records whose deadline has passed
	Unusable    int64            // records that cannot be parsed, or live ones whose list of claim names is lost
	Shapes      int              // readable definitions of a [revocation.Shape]

	Oldest, Newest   time.Time // the earliest and latest time when live records were made; zero if unknown
	Earliest, Latest time.Time // the earliest and latest ExpiresAt of live records; zero if there are none

	Damage []Damage // the parts that cannot be read
}

// Whole reports whether the journal has neither damage nor unusable records, so that a node can start with it.
func (r *JournalReport) Whole() bool { return len(r.Damage) == 0 && r.Unusable == 0 }

// JournalRecord has the fields of a record that can be read without the fingerprint key.
type JournalRecord struct {
	Fingerprint string    // hex
	Rule        string    // the name of its [revocation.Class], or "part": see [revocation.Record.IsPart]
	Since       time.Time // the time of a cutoff, or else of the write; zero if the record stores no time
	ExpiresAt   time.Time // when the record expires, not counting the slack
}

// DescribeJournal reads the journal in a directory without changing it. A node may be using it. now is the time of the
// wall clock. The callback each, if not nil, gets every readable record, in any order and sometimes twice; an error
// from it ends the scan. Damage is listed in the report and is not an error.
func DescribeJournal(
	ctx context.Context, dir string, now time.Time, each func(JournalRecord) error,
) (JournalReport, error) {
	r, err := journal.OpenReading(journal.ReadConfig{Dir: dir, RecordSize: entrySize})
	if err != nil {
		return JournalReport{}, err
	}
	defer r.Close()

	report := JournalReport{Dir: dir, KeyID: revocation.KeyID(r.KeyID()), Incarnation: r.Incarnation().String()}
	shapes := definedShapes(r)
	slack, _ := storedSlack(r.Get)
	report.Shapes = len(shapes)

	stats, err := r.Records(ctx, func(records []byte) error {
		for ; len(records) > 0; records = records[entrySize:] {
			rec, _, err := parseEntry(records[:entrySize])
			if err != nil {
				report.Unusable++
				continue
			}
			report.addRecord(rec, slack, now, shapes)
			if each == nil {
				continue
			}
			if err := each(describeRecord(rec)); err != nil {
				return err
			}
		}
		return nil
	})

	report.Files = stats.Files
	report.Bytes = stats.Bytes
	report.Torn = stats.Cut
	report.Records = stats.Records
	report.Damage = r.Damage()
	return report, err
}

// definedShapes returns the ids of the shapes that have a readable definition in the journal.
func definedShapes(r *journal.Reading) map[revocation.ShapeID]bool {
	shapes := make(map[revocation.ShapeID]bool)
	for _, key := range r.Keys(metaShapePrefix) {
		def, _ := r.Get(key)
		if s, err := revocation.ParseShape(def); err == nil {
			shapes[s.ID()] = true
		}
	}
	return shapes
}

func describeRecord(r revocation.Record) JournalRecord {
	d := JournalRecord{
		Fingerprint: fmt.Sprintf("%016x%016x", r.Fingerprint.Hi, r.Fingerprint.Lo),
		Rule:        r.Class.String(),
		ExpiresAt:   time.Unix(int64(r.ExpiresAt), 0).UTC(),
	}
	d.Since, _ = recordTime(r)
	if r.IsPart() {
		d.Rule = "part"
	}
	return d
}

// recordTime returns the timestamp in a record. It reports false if the record's rule has no timestamp, or is unknown
// to this release.
func recordTime(r revocation.Record) (time.Time, bool) {
	switch r.Class {
	case revocation.ClassDeny, revocation.ClassIssuedBefore, revocation.ClassBlock, revocation.ClassUnblock,
		revocation.ClassKeep:
		if !r.IsPart() {
			return time.UnixMilli(r.Value).UTC(), true
		}
	}
	return time.Time{}, false
}

// pastRetention reports whether the retention time of r, including the slack, has passed.
func pastRetention(r revocation.Record, slack time.Duration, now time.Time) bool {
	return time.Unix(int64(r.RetainUntil()), 0).Add(slack).Before(now)
}

// addRecord adds one record to the report. shapes has the shapes that the journal defines.
func (j *JournalReport) addRecord(
	r revocation.Record, slack time.Duration, now time.Time, shapes map[revocation.ShapeID]bool,
) {
	if pastRetention(r, slack, now) {
		j.Expired++
		return
	}

	j.Live++
	if !shapes[r.Shape] {
		j.Unusable++
	}
	if made, ok := recordTime(r); ok {
		widenRange(&j.Oldest, &j.Newest, made)
	}
	widenRange(&j.Earliest, &j.Latest, time.Unix(int64(r.ExpiresAt), 0).UTC())
}

// widenRange extends the range from *from to *to so that it includes t. Zero times stand for an empty range.
func widenRange(from, to *time.Time, t time.Time) {
	if from.IsZero() || t.Before(*from) {
		*from = t
	}
	if to.IsZero() || t.After(*to) {
		*to = t
	}
}

// RepairReport is the result of [RepairJournal].
type RepairReport struct {
	Dir         string   // the directory of the journal
	Repaired    bool     // false: there was nothing to repair, and nothing changed
	Damage      []Damage // the parts that were lost
	Kept        int64    // the number of records that the repaired journal has
	Unusable    int64    // readable records that were dropped, because their list of claim names was lost
	Incarnation string   // the id of the data directory; a repair gives it a new one
	Quarantined []string // new places of damaged files, relative to Dir
}

// RepairJournal repairs a damaged journal, so that a node can start with it: see [journal.Repair]. now is the time of
// the wall clock.
func RepairJournal(ctx context.Context, dir string, now time.Time) (RepairReport, error) {
	report := RepairReport{Dir: dir}
	before, err := DescribeJournal(ctx, dir, now, nil)
	if err != nil {
		return report, err
	}

	// Keep only the records that can be parsed and whose shape is still defined, because nobody could look up the
	// others. shapes caches whether a shape is defined.
	shapes := make(map[revocation.ShapeID]bool)
	done, err := journal.Repair(ctx, journal.RepairConfig{
		Dir: dir, RecordSize: entrySize, Anyway: before.Unusable > 0, Mark: metaRepaired,
		Keep: func(b []byte, get func(string) ([]byte, bool)) bool {
			r, _, err := parseEntry(b)
			if err != nil {
				report.Unusable++
				return false
			}

			defined, cached := shapes[r.Shape]
			if !cached {
				def, _ := get(shapeKey(r.Shape))
				shape, err := revocation.ParseShape(def)
				defined = err == nil && shape.ID() == r.Shape
				shapes[r.Shape] = defined
			}
			if slack, _ := storedSlack(get); !defined && !pastRetention(r, slack, now) {
				report.Unusable++
			}
			return defined
		},
	})

	report.Damage = done.Damage
	report.Kept = done.Kept
	report.Quarantined = done.Quarantined
	report.Incarnation = done.Incarnation.String()
	report.Repaired = err == nil && report.Incarnation != before.Incarnation
	return report, err
}
