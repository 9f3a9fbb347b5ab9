package journal

import (
	"errors"
	"maps"
	"path"
	"slices"
)

// diskState is the state of a directory as inspect has found it: the valid files with their lengths, and the metadata.
// Building it reads the last segment and the heads of the others, and changes nothing.
type diskState struct {
	format      format
	listing     listing
	segments    []segment // the segments of the log, oldest first; the log ends in the last one
	expiryFiles []manifestEntry
	meta        metadata

	durableEnd      segmentLink // how far the log is known to be durable; the next segment's head frame links here
	unsyncedRecords []byte      // records of the last frame, which may never have been fsynced
	tornTail        gap         // what an interrupted write has left after the last valid frame
	headOnly        bool        // the last segment has only a head frame, so the next segment replaces it
}

// segment is one file of the write-ahead log, in the directory wal/.
type segment struct {
	seq       uint64
	end       int64 // length of the valid part
	firstSeen int64 // the Unix second at which Expire first found the segment, or 0; its age counts from then
}

func (s segment) name() string { return path.Join(walDir, segmentFileName(s.seq)) }

// inspect finds the valid files and the metadata of a directory whose FORMAT file holds f. The error is a *DamageError
// if data is missing or unreadable.
func (d directory) inspect(f format) (*diskState, error) {
	l, err := d.list()
	if err != nil {
		return nil, err
	}

	m := &diskState{format: f, listing: l}
	if err := m.readLastSegment(d); err != nil {
		return nil, err
	}
	files, ok := parseManifest(m.meta.entries[keyManifest])
	if !ok {
		return nil, &DamageError{[]Damage{{File: walDir, Reason: "the list of expiry files cannot be read"}}}
	}

	var damage []Damage
	damage = append(damage, m.addOlderSegments(d, files.firstSegment)...)
	damage = append(damage, m.addExpiryFiles(files.files)...)
	if len(damage) > 0 {
		return nil, &DamageError{damage}
	}
	return m, nil
}

// readLastSegment reads the segment with the highest number, in which the log ends. It sets the metadata, and finds the
// torn tail: the bytes that an interrupted write has left after the last valid frame.
func (m *diskState) readLastSegment(d directory) error {
	if len(m.listing.segmentIDs) == 0 {
		return &DamageError{[]Damage{{File: walDir, Reason: "there are no segments"}}}
	}
	s := segment{seq: m.listing.segmentIDs[len(m.listing.segmentIDs)-1]}
	file, err := d.fs.Open(d.path(s.name()), false)
	if err != nil {
		return err
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return err
	}

	// Replay the metadata and remember the last frame. The frames must be one head, then any data frames, then at most
	// one end frame.
	var (
		meta       metadata
		link       segmentLink
		consistent = true
		last       struct {
			offset  int64
			typ     frameType
			records []byte
		}
	)
	sc := &scanner{file: file, limit: size, segment: s.seq, recordSize: m.format.recordSize}
	gaps, _ := sc.scan(func(off int64, f frame) error {
		if (f.typ == frameHead) != (off == 0) || f.typ != frameHead && f.typ != frameData && f.typ != frameEnd ||
			last.typ == frameEnd {
			consistent = false
		}
		for _, e := range f.meta() {
			switch e.Key {
			case keyPrevSegment:
				var ok bool
				link, ok = parseSegmentLink(e.Value)
				consistent = consistent && ok
			case keyFormat:
				var v format
				consistent = consistent && v.unmarshal(e.Value) && v.recordSize == m.format.recordSize &&
					v.keyID == m.format.keyID
			default:
				meta.set(e)
			}
		}
		last.offset = off
		last.typ = f.typ
		last.records = append(last.records[:0], f.records...)
		s.end = off + int64(f.size)
		return nil
	})

	// A crash can leave invalid bytes only at the very end of the segment. Anything else is damage: a read error, a gap
	// between frames, a missing head frame, or bytes after the end frame.
	var tail gap
	for _, g := range gaps {
		if g.err != nil || !g.atEnd {
			return &DamageError{[]Damage{*damageOf(s.name(), g, m.format.recordSize)}}
		}
		tail = g
	}
	switch {
	case s.end == 0:
		return &DamageError{[]Damage{*damageOf(s.name(), gap{bytes: size}, m.format.recordSize)}}
	case !consistent:
		return &DamageError{[]Damage{{File: s.name(), Bytes: size, Reason: "its frames do not belong together"}}}
	case last.typ == frameEnd && tail.bytes > 0:
		return &DamageError{[]Damage{*damageOf(s.name(), tail, m.format.recordSize)}}
	}

	// Decide where the next segment continues the log.
	m.meta = meta
	m.tornTail = sc.trimFiller(tail)
	switch last.typ {
	case frameHead: // the segment has no commit, so the next segment replaces it and takes over its link
		m.durableEnd = link
		m.unsyncedRecords = last.records
		m.headOnly = true
	case frameEnd: // a clean shutdown: everything before the end frame was fsynced
		m.durableEnd = segmentLink{s.seq, last.offset}
	default: // a crash: the last commit may not have been fsynced, so the next head repeats it
		m.durableEnd = segmentLink{s.seq, last.offset}
		m.unsyncedRecords = last.records
	}
	m.segments = []segment{s}
	return nil
}

// addOlderSegments adds the older segments to m.segments, by following each head frame's link to the previous segment.
// Segments numbered below from are obsolete and end the walk.
func (m *diskState) addOlderSegments(d directory, from uint64) []Damage {
	for {
		first := m.segments[0]
		link, err := m.readLink(d, first)
		if err != nil {
			return []Damage{{File: first.name(), Reason: err.Error()}}
		}
		if link.segment < max(from, 1) || m.listing.tombstones[path.Join(walDir, segmentFileName(link.segment))] {
			return nil
		}

		s := segment{seq: link.segment, end: link.length}
		if link.segment >= first.seq {
			return []Damage{{File: first.name(), Reason: "the head names a later segment as the previous one"}}
		}
		if !slices.Contains(m.listing.segmentIDs, s.seq) {
			return []Damage{{
				File: s.name(), Bytes: s.end, Records: s.end / int64(m.format.recordSize),
				Reason: "the file is missing",
			}}
		}
		m.segments = append([]segment{s}, m.segments...)
	}
}

// readLink reads the head frame of s and returns its link to the previous segment.
func (m *diskState) readLink(d directory, s segment) (segmentLink, error) {
	file, err := d.fs.Open(d.path(s.name()), false)
	if err != nil {
		return segmentLink{}, err
	}
	defer file.Close()
	size, err := file.Size()
	if err != nil {
		return segmentLink{}, err
	}

	sc := &scanner{file: file, limit: min(s.end, size), segment: s.seq, recordSize: m.format.recordSize}
	f, ok := sc.firstFrame()
	if !ok || f.typ != frameHead {
		return segmentLink{}, errors.Join(errors.New("the head cannot be read"), sc.readErr)
	}
	p, ok := parseSegmentLink(f.metaValue(keyPrevSegment))
	if !ok {
		return segmentLink{}, errors.New("the head cannot be read")
	}
	return p, nil
}

// addExpiryFiles adds the manifest's expiry files to m.expiryFiles, and reports missing ones as damage.
func (m *diskState) addExpiryFiles(files []manifestEntry) (damage []Damage) {
	for _, f := range files {
		name := path.Join(expDir, f.name())
		if m.listing.tombstones[name] {
			continue
		}
		if _, ok := m.listing.expiryFiles[f.name()]; !ok {
			damage = append(damage,
				Damage{File: name, Bytes: f.length, Records: f.records, Reason: "the file is missing"})
			continue
		}
		m.expiryFiles = append(m.expiryFiles, f)
	}
	return damage
}

// obsoleteFiles returns the paths of the files that the log no longer refers to, which can be removed.
func (m *diskState) obsoleteFiles() []string {
	used := map[string]bool{}
	for _, s := range m.segments {
		used[s.name()] = true
	}
	for _, f := range m.expiryFiles {
		used[path.Join(expDir, f.name())] = true
	}

	list := slices.Clone(m.listing.tempFiles)
	for _, seq := range m.listing.segmentIDs {
		if name := (segment{seq: seq}).name(); !used[name] {
			list = append(list, name)
		}
	}
	for _, f := range m.listing.expiryFiles {
		if name := path.Join(expDir, f.name()); !used[name] {
			list = append(list, name)
		}
	}
	for name := range maps.Keys(m.listing.tombstones) {
		list = append(list, name+tombstoneSuffix)
	}
	slices.Sort(list)
	return list
}

func damageOf(file string, g gap, recordSize int) *Damage {
	reason := "no valid frame"
	if g.err != nil {
		reason = "read: " + g.err.Error()
	}
	return &Damage{File: file, Offset: g.offset, Bytes: g.bytes, Records: g.bytes / int64(recordSize), Reason: reason}
}

// metadata is a set of keyed entries, with their encoded size in bytes. The zero value is empty.
type metadata struct {
	entries map[string][]byte
	size    int
}

// set applies an entry. It copies the value.
func (m *metadata) set(e Meta) {
	if m.entries == nil {
		m.entries = make(map[string][]byte)
	}
	if old, ok := m.entries[e.Key]; ok {
		m.size -= entryHeaderSize + len(e.Key) + len(old)
	}
	if e.Value == nil {
		delete(m.entries, e.Key)
		return
	}
	m.entries[e.Key] = append([]byte{}, e.Value...)
	m.size += entryHeaderSize + len(e.Key) + len(e.Value)
}

// keys returns the sorted keys, including those of the journal itself.
func (m *metadata) keys() []string { return slices.Sorted(maps.Keys(m.entries)) }
