package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
)

// RepairConfig configures [Repair]. Dir and RecordSize are required.
type RepairConfig struct {
	_ struct{}

	Dir        string
	FS         FS // if nil, the operating system's file system is used
	RecordSize int

	// Keep reports whether to keep a record. get looks up the metadata that has survived the damage. This lets the
	// caller drop records that depend on lost metadata, and would make its next start fail. If Keep is nil, all records
	// are kept.
	Keep func(record []byte, get func(key string) ([]byte, bool)) bool
	// Mark, if not empty, is a metadata key under which Repair stores the directory's new [Incarnation]. Whoever opens
	// the journal next can tell from that key that acknowledged data may be missing.
	Mark string
	// Anyway rewrites the journal even without damage, to drop the records that Keep rejects.
	Anyway bool

	segmentBytes int64 // lets tests write smaller segments; 0 means bulkSegmentBytes
}

// RepairReport is the result of [Repair].
type RepairReport struct {
	Damage      []Damage    // the parts that were lost
	Kept        int64       // number of records that were kept
	Dropped     int64       // records that Keep has rejected
	Incarnation Incarnation // of the repaired directory; new if the journal was rewritten
	Quarantined []string    // new places of the damaged files, relative to the directory
}

// Repair makes a damaged journal readable again. It rewrites everything that can be read, gives the directory a new
// incarnation, and moves the damaged files to quarantine/ for inspection. The unreadable parts are lost, and the report
// lists them. Without damage Repair changes nothing, unless Anyway is set. It needs as much space as the readable
// records. If it fails or is interrupted, the journal is damaged as before.
//
// Errors match [ErrLocked], [ErrNotJournal], [ErrNewerFormat], [ErrRecordSize], [ErrFull] or [ErrDisk].
func Repair(ctx context.Context, cfg RepairConfig) (RepairReport, error) {
	report, err := repair(ctx, cfg)
	if err != nil {
		return report, fmt.Errorf("repair the journal in %s: %w", cfg.Dir, err)
	}
	return report, nil
}

func repair(ctx context.Context, cfg RepairConfig) (RepairReport, error) {
	d := newDirectory(cfg.FS, cfg.Dir)

	// Check that the directory holds a journal before locking it, because locking creates a file.
	l, err := d.list()
	if err != nil {
		return RepairReport{}, err
	}
	if _, err := d.size(formatName); err != nil && len(l.segmentIDs)+len(l.expiryFiles)+len(l.tombstones) == 0 {
		return RepairReport{}, ErrNotJournal
	}
	lock, err := d.fs.Lock(d.path(lockName), true)
	if err != nil {
		if errors.Is(err, ErrLocked) {
			return RepairReport{}, err
		}
		return RepairReport{}, diskError("take the lock", err)
	}
	defer lock.Close()

	// Read everything once, to find all the damage.
	r, err := OpenReading(ReadConfig{Dir: cfg.Dir, FS: cfg.FS, RecordSize: cfg.RecordSize})
	if err != nil {
		return RepairReport{}, err
	}
	defer r.Close()
	stats, err := r.Records(ctx, func([]byte) error { return nil })
	report := RepairReport{Damage: r.Damage(), Kept: stats.Records, Incarnation: r.Incarnation()}
	if err != nil || len(report.Damage) == 0 && !cfg.Anyway {
		return report, err
	}
	if r.format.incarnation == (Incarnation{}) {
		return report, &DamageError{append(report.Damage,
			Damage{File: formatName, Reason: "no readable part says which key the records belong to"})}
	}

	// Copy what is readable into new segments, under temporary names.
	if err := d.createMissingSubdirs(); err != nil {
		return report, err
	}
	report.Kept = 0
	next := r.format
	next.incarnation = newIncarnation()
	if cfg.Mark != "" {
		r.meta.set(Meta{cfg.Mark, next.incarnation[:]})
	}
	w := newBulkWriter(d, next, r.meta, tempSuffix, r.listing.maxID+1, cfg.segmentBytes)
	if err := w.salvage(ctx, r, cfg.Keep, &report); err != nil {
		w.abort()
		return report, err
	}
	r.Close()

	// The new incarnation signals that data may have been lost, so write it to FORMAT before the repaired segments take
	// effect. If the repair stops between the two steps, the journal is still damaged.
	if err := d.writeFormat(next); err != nil {
		w.abort()
		return report, diskError("write "+formatName, err)
	}
	if err := w.renameIntoPlace(); err != nil {
		return report, err
	}
	report.Incarnation = next.incarnation
	report.Kept = w.records

	if err := d.makeDir(d.path(quarantineDir)); err != nil {
		return report, diskError("make "+quarantineDir, err)
	}
	d.quarantine(r.listing, &report)
	return report, nil
}

// salvage writes the readable records of r that keep accepts, and makes them durable.
func (w *bulkWriter) salvage(
	ctx context.Context, r *Reading, keep func([]byte, func(string) ([]byte, bool)) bool, report *RepairReport,
) error {
	for _, name := range r.listing.tempFiles { // leftovers of an interrupted repair
		if err := w.dir.fs.Remove(w.dir.path(name)); err != nil && !notExist(err) {
			return diskError("remove "+name, err)
		}
	}

	size := w.format.recordSize
	_, err := r.Records(ctx, func(records []byte) error {
		for ; len(records) > 0; records = records[size:] {
			if keep != nil && !keep(records[:size], r.Get) {
				report.Dropped++
				continue
			}
			if err := w.add(records[:size]); err != nil {
				return diskError("write a segment", err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.finish()
}

// renameIntoPlace renames the segments into place, newest first. Each links to its predecessor, so until the oldest is
// renamed the journal counts as damaged. An interrupted repair thus never looks like an intact journal with less data.
func (w *bulkWriter) renameIntoPlace() error {
	for _, seq := range slices.Backward(w.segmentIDs) {
		err := w.dir.fs.Rename(w.dir.path(w.name(seq)), w.dir.path(segment{seq: seq}.name()))
		if err == nil {
			err = w.dir.fs.SyncDir(w.dir.path(walDir))
		}
		if err != nil {
			return diskError("name a segment", err)
		}
	}
	return nil
}

// quarantine moves the damaged files to quarantine/ and removes the other old files. Errors are ignored, because the
// next start removes what is left.
func (d directory) quarantine(l listing, report *RepairReport) {
	var old []string
	for _, seq := range l.segmentIDs {
		old = append(old, segment{seq: seq}.name())
	}
	for _, name := range slices.Sorted(maps.Keys(l.expiryFiles)) {
		old = append(old, path.Join(expDir, name))
	}
	for name := range l.tombstones {
		old = append(old, name+tombstoneSuffix)
	}

	for _, name := range old {
		if !slices.ContainsFunc(report.Damage, func(x Damage) bool { return x.File == name }) {
			_ = d.fs.Remove(d.path(name))
			continue
		}
		to := path.Join(quarantineDir, path.Base(name))
		if d.fs.Rename(d.path(name), d.path(to)) == nil {
			report.Quarantined = append(report.Quarantined, to)
		}
	}

	for _, sub := range []string{quarantineDir, walDir, expDir} {
		_ = d.fs.SyncDir(d.path(sub))
	}
}
