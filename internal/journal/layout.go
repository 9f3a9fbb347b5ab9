package journal

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Names in the directory.
const (
	walDir          = "wal"
	expDir          = "exp"
	quarantineDir   = "quarantine"
	lockName        = "LOCK"
	formatName      = "FORMAT"
	walSuffix       = ".wal"
	expSuffix       = ".seg"
	tombstoneSuffix = ".expired" // marks a tombstone: an obsolete file that was emptied while the disk was full
	tempSuffix      = ".tmp"
)

const formatVersion = 1

// Incarnation is a random id that a directory gets when it is created. Repair and RestoreBackup assign a new one,
// because the directory may then hold less data than was acknowledged.
type Incarnation [16]byte

func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

func newIncarnation() (i Incarnation) {
	rand.Read(i[:])
	return i
}

// format is the content of the FORMAT file, which marks a directory as a journal.
type format struct {
	recordSize  int
	keyID       uint64
	incarnation Incarnation
}

// encode returns the text of the FORMAT file.
func (f format) encode() []byte {
	text := fmt.Sprintf("journal %d\nrecord %d\nkey %016x\nincarnation %s\n", formatVersion, f.recordSize, f.keyID,
		f.incarnation)
	return fmt.Appendf([]byte(text), "crc32c %08x\n", crc32.Checksum([]byte(text), castagnoli))
}

func parseFormat(b []byte) (format, error) {
	var f format
	var version int
	first, _, _ := strings.Cut(string(b), "\n")
	if _, err := fmt.Sscanf(first, "journal %d", &version); err != nil {
		return f, fmt.Errorf("%w: not a FORMAT file", errBadFormatFile)
	}
	if version > formatVersion {
		return f, fmt.Errorf("%w: %d, this version reads up to %d", ErrNewerFormat, version, formatVersion)
	}

	var incarnation string
	if _, err := fmt.Sscanf(string(b), "journal %d\nrecord %d\nkey %x\nincarnation %s\n", &version, &f.recordSize,
		&f.keyID, &incarnation); err != nil {
		return f, fmt.Errorf("%w: not a FORMAT file", errBadFormatFile)
	}

	// Encoding the result again verifies the checksum, and refuses any other spelling of the same values.
	raw, err := hex.DecodeString(incarnation)
	if err != nil || copy(f.incarnation[:], raw) != len(f.incarnation) || string(f.encode()) != string(b) {
		return f, fmt.Errorf("%w: the checksum does not match", errBadFormatFile)
	}
	return f, nil
}

// marshal encodes f for the first frame of a segment or a backup. Repair recovers a lost FORMAT file from that copy.
func (f format) marshal() []byte {
	b := binary.LittleEndian.AppendUint32(nil, uint32(f.recordSize))
	b = binary.LittleEndian.AppendUint64(b, f.keyID)
	return append(b, f.incarnation[:]...)
}

func (f *format) unmarshal(b []byte) bool {
	if len(b) != 12+len(f.incarnation) {
		return false
	}
	f.recordSize = int(binary.LittleEndian.Uint32(b))
	f.keyID = binary.LittleEndian.Uint64(b[4:])
	copy(f.incarnation[:], b[12:])
	return f.recordSize > 0 && f.recordSize <= maxRecordSize
}

func segmentFileName(seq uint64) string { return fmt.Sprintf("%016d%s", seq, walSuffix) }

func parseSegmentFileName(name string) (uint64, bool) {
	seq, err := strconv.ParseUint(strings.TrimSuffix(name, walSuffix), 10, 63)
	return seq, err == nil && seq > 0 && name == segmentFileName(seq)
}

// bucket is an interval of deadlines. Records in the same bucket share files.
type bucket struct {
	unit  byte  // the interval's width: 'h' for an hour, 'd' for a day, 'f' (far) for 512 days
	index int64 // the interval starts at this multiple of its width, in Unix seconds
}

// bucketUnits are the widths of buckets. Near deadlines have buckets of an hour, so that a file is removed soon after
// its records expire. Later ones have buckets of a day or of 512 days, so that there are few files.
var bucketUnits = []struct {
	letter byte
	width  int64 // seconds
	until  int64 // the unit is used for deadlines that are fewer than this many seconds away
}{
	{'h', 3600, 48 * 3600},
	{'d', 86400, 512 * 86400},
	{'f', 512 * 86400, 1<<63 - 1},
}

// maxFarIndex is the highest index of a 512-day bucket. That bucket begins in the 24th century, and also takes all
// later deadlines.
const maxFarIndex = 255

// bucketWidth returns the seconds that a bucket of this unit covers, or 0 for an unknown unit.
func bucketWidth(unit byte) int64 {
	for _, u := range bucketUnits {
		if u.letter == unit {
			return u.width
		}
	}
	return 0
}

// bucketOf returns the bucket of a deadline in the future.
func bucketOf(deadline, now int64) bucket {
	for _, u := range bucketUnits {
		if deadline < now+u.until || u.letter == 'f' {
			index := max(deadline, 0) / u.width
			if u.letter == 'f' {
				index = min(index, maxFarIndex)
			}
			return bucket{u.letter, index}
		}
	}
	panic("unreachable: the last unit accepts every deadline")
}

func (b bucket) start() int64 { return b.index * bucketWidth(b.unit) }

// end returns the first second at which all deadlines of the bucket have passed.
func (b bucket) end() int64 {
	if b.unit == 'f' && b.index == maxFarIndex {
		return 1<<63 - 1
	}
	return (b.index + 1) * bucketWidth(b.unit)
}

func compareBuckets(a, b bucket) int {
	return cmp.Or(cmp.Compare(a.unit, b.unit), cmp.Compare(a.index, b.index))
}

// manifestEntry is the manifest's entry for a file of exp/.
type manifestEntry struct {
	bucket
	id      uint64 // unique; appears in the file's name and in its frames
	length  int64  // length of the valid part; anything after it comes from an interrupted write
	records int64
}

func (f manifestEntry) name() string {
	return fmt.Sprintf("%c-%d-%d%s", f.unit, f.index, f.id, expSuffix)
}

func parseExpiryFileName(name string) (manifestEntry, bool) {
	parts := strings.SplitN(strings.TrimSuffix(name, expSuffix), "-", 4)
	if len(parts) != 3 || len(parts[0]) != 1 {
		return manifestEntry{}, false
	}
	index, err1 := strconv.ParseUint(parts[1], 10, 40)
	id, err2 := strconv.ParseUint(parts[2], 10, 63)
	f := manifestEntry{bucket: bucket{parts[0][0], int64(index)}, id: id}
	return f, err1 == nil && err2 == nil && bucketWidth(f.unit) > 0 && name == f.name()
}

// manifest lists the valid files. It is a metadata entry, so one commit changes it as a whole.
type manifest struct {
	firstSegment uint64 // segments with smaller numbers are not needed
	files        []manifestEntry
}

// manifestEntrySize is the size in bytes of one file in an encoded manifest: unit, index, id, length and records.
const manifestEntrySize = 1 + 8 + 8 + 8 + 8

func (m manifest) marshal() []byte {
	b := binary.LittleEndian.AppendUint64(make([]byte, 0, 8+len(m.files)*manifestEntrySize), m.firstSegment)
	for _, f := range m.files {
		b = append(b, f.unit)
		for _, v := range []uint64{uint64(f.index), f.id, uint64(f.length), uint64(f.records)} {
			b = binary.LittleEndian.AppendUint64(b, v)
		}
	}
	return b
}

func parseManifest(b []byte) (m manifest, ok bool) {
	if b == nil {
		return m, true
	}
	if len(b) < 8 || (len(b)-8)%manifestEntrySize != 0 {
		return m, false
	}

	m.firstSegment = binary.LittleEndian.Uint64(b)
	for b = b[8:]; len(b) > 0; b = b[manifestEntrySize:] {
		n := func(i int) uint64 { return binary.LittleEndian.Uint64(b[1+8*i:]) }
		f := manifestEntry{bucket: bucket{b[0], int64(n(0))}, id: n(1), length: int64(n(2)), records: int64(n(3))}
		if bucketWidth(f.unit) == 0 || f.index < 0 || f.length < 0 || f.records < 0 {
			return m, false
		}
		m.files = append(m.files, f)
	}
	return m, true
}

// segmentLink is a head frame's link to the previous segment: its number (0 if there is none) and its valid length.
type segmentLink struct {
	segment uint64
	length  int64
}

func (p segmentLink) marshal() []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.segment), uint64(p.length))
}

func parseSegmentLink(b []byte) (segmentLink, bool) {
	if len(b) != 16 {
		return segmentLink{}, false
	}
	p := segmentLink{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))}
	return p, p.length >= 0
}

// directory is the directory of a journal in a file system.
type directory struct {
	fs   FS
	root string
}

func newDirectory(fsys FS, root string) directory {
	if fsys == nil {
		fsys = osFS{}
	}
	return directory{fsys, root}
}

// path joins elem to the root, with slashes as [FS] needs. It uses filepath, which understands Windows drive names.
func (d directory) path(elem ...string) string {
	return filepath.ToSlash(filepath.Join(append([]string{d.root}, elem...)...))
}

// errBadFormatFile means that the file FORMAT is unreadable or malformed.
var errBadFormatFile = errors.New("damaged")

// readFormat reads FORMAT. The error matches fs.ErrNotExist if there is none, and errBadFormatFile if it is damaged.
func (d directory) readFormat() (format, error) {
	f, err := d.fs.Open(d.path(formatName), false)
	if err != nil {
		return format{}, err
	}
	defer f.Close()

	b := make([]byte, 1024)
	n, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return format{}, fmt.Errorf("%w: %w", errBadFormatFile, err)
	}
	return parseFormat(b[:n])
}

// writeFormat replaces FORMAT atomically and durably.
func (d directory) writeFormat(v format) error {
	temp := d.path(formatName + tempSuffix)
	if err := d.fs.Remove(temp); err != nil && !notExist(err) {
		return err
	}

	f, err := d.fs.Create(temp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(v.encode(), 0)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}

	if err := d.fs.Rename(temp, d.path(formatName)); err != nil {
		return err
	}
	return d.fs.SyncDir(d.root)
}

// create creates the directory and its subdirectories durably. An earlier attempt may have created them and died before
// the fsync, so every directory on the path is fsynced, as far as permissions allow.
func (d directory) create() error {
	for _, sub := range []string{walDir, expDir} {
		if err := d.makeDir(d.path(sub)); err != nil {
			return err
		}
	}
	return nil
}

// createMissingSubdirs creates wal/ and exp/ if they are missing, because many copy tools skip empty directories. This
// cannot hide lost files: inspect checks that every file that the log refers to exists.
func (d directory) createMissingSubdirs() error {
	for _, sub := range []string{walDir, expDir} {
		if _, err := d.fs.ReadDir(d.path(sub)); !notExist(err) {
			continue
		}
		if err := d.makeDir(d.path(sub)); err != nil {
			return diskError("make "+sub, err)
		}
	}
	return nil
}

// makeDir creates a directory and its missing parents, and fsyncs the parent of each.
func (d directory) makeDir(name string) error {
	parent := filepath.ToSlash(filepath.Dir(name))
	if parent != name {
		if err := d.makeDir(parent); err != nil {
			return err
		}
	}

	_, err := d.fs.ReadDir(name)
	exists := err == nil || !notExist(err)
	if !exists {
		if err := d.fs.Mkdir(name); err != nil {
			return err
		}
	}
	if err := d.fs.SyncDir(parent); err != nil && !(exists && errors.Is(err, fs.ErrPermission)) {
		return err
	}
	return nil
}

// listing is the parsed list of file names in wal/ and exp/.
type listing struct {
	segmentIDs  []uint64                 // numbers of the segments in wal/, ascending
	expiryFiles map[string]manifestEntry // the files in exp/, by name; length and records are not filled in
	tombstones  map[string]bool          // original paths of the files that were emptied on a full disk
	tempFiles   []string                 // paths of temporary files that an interrupted step has left
	maxID       uint64                   // the highest number in the name of a segment or an expiry file
}

func (d directory) list() (listing, error) {
	l := listing{expiryFiles: map[string]manifestEntry{}, tombstones: map[string]bool{}}
	for _, sub := range []string{walDir, expDir} {
		names, err := d.fs.ReadDir(d.path(sub))
		if err != nil && !notExist(err) {
			return l, err
		}

		for _, name := range names {
			base := strings.TrimSuffix(name, tombstoneSuffix)
			seq, isWal := parseSegmentFileName(base)
			f, isExp := parseExpiryFileName(base)
			switch {
			case sub == walDir && isWal:
				l.maxID = max(l.maxID, seq)
				if base == name {
					l.segmentIDs = append(l.segmentIDs, seq)
				}
			case sub == expDir && isExp:
				l.maxID = max(l.maxID, f.id)
				if base == name {
					l.expiryFiles[name] = f
				}
			case strings.HasSuffix(name, tempSuffix):
				l.tempFiles = append(l.tempFiles, path.Join(sub, name))
				if seq, ok := parseSegmentFileName(strings.TrimSuffix(name, tempSuffix)); ok {
					l.maxID = max(l.maxID, seq)
				}
				continue
			default:
				continue // not a file of the journal
			}

			if base != name {
				l.tombstones[path.Join(sub, base)] = true
			}
		}
	}

	slices.Sort(l.segmentIDs)
	return l, nil
}
