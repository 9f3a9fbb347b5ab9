package journal_test

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

// formatsFile has the bytes of a release: a backup, and the files of some directories under the names DIRECTORY/PATH.
const formatsFile = "testdata/formats.txt"

const (
	exampleKeyID = 0x1112131415161718
	exampleTime  = 1_800_000_000

	// Deadlines for the three widths of expiry files.
	inAnHour   = exampleTime + 3600
	inAMonth   = exampleTime + 30*86400
	inTenYears = exampleTime + 3650*86400
)

// exampleIncarnation is what a directory gets after fixedbytes.FixRandom(t, 0xa0).
const exampleIncarnation = "a0a1a2a3a4a5a6a7a8a9aaabacadaeaf"

// content is what a journal holds.
type content struct {
	deadlines map[uint64]int64 // by the number of the record
	meta      map[string]string
	tornBytes int64 // what a start discards at the end of the log
}

// directoryExamples are the states in which a journal can leave its directory.
var directoryExamples = map[string]struct {
	write func(t *testing.T) *crashFS
	want  content
}{
	"stopped":   {writeStopped, stoppedContent},
	"killed":    {writeKilled, killedContent},
	"restarted": {writeRestarted, killedContent},
	"full-disk": {writeOnFullDisk, content{tornBytes: 28}},
}

var stoppedContent = content{
	deadlines: map[uint64]int64{1: inAnHour, 2: inAnHour + 1, 3: inAMonth, 4: inTenYears, 5: inAnHour + 2},
	meta:      map[string]string{"kept": "a value", "empty": ""},
}

// writeStopped leaves expiry files of each width, and a segment that was closed by a clean shutdown.
func writeStopped(t *testing.T) *crashFS {
	fs := newCrashFS()
	j, _ := start(t, exampleConfig(fs))

	first := batch(record(1, inAnHour), record(2, inAnHour+1), record(3, inAMonth), record(4, inTenYears))
	first.Put("kept", []byte("a value"))
	first.Put("deleted", []byte("another"))
	j.append(t, first)
	j.squeeze(t, exampleTime)

	second := batch(record(5, inAnHour+2))
	second.Put("empty", []byte{})
	second.Put("deleted", nil)
	j.append(t, second)

	j.shutDown(t)
	return fs
}

var killedContent = content{deadlines: map[uint64]int64{1: inAnHour, 2: inAMonth}}

// writeKilled leaves a segment that ends in its reserve.
func writeKilled(t *testing.T) *crashFS {
	fs := newCrashFS()
	j := startForTest(t, exampleConfig(fs).WithReserve(128))
	j.append(t, batch(record(1, inAnHour)))
	j.append(t, batch(record(2, inAMonth)))
	return fs.afterKill()
}

// writeRestarted leaves a segment whose head repeats the last commit before a kill.
func writeRestarted(t *testing.T) *crashFS {
	fs := writeKilled(t)
	j, _ := start(t, exampleConfig(fs))
	j.shutDown(t)
	return fs
}

// writeOnFullDisk leaves a tombstone in place of an expiry file that the manifest still lists, and half of the commit
// that has failed.
func writeOnFullDisk(t *testing.T) *crashFS {
	fs := newCrashFS()
	j := startForTest(t, exampleConfig(fs))
	j.append(t, batch(record(1, inAnHour)))
	j.squeeze(t, exampleTime)

	fs.setHook(fullDisk)
	if err := j.Expire(t.Context(), inAnHour+3600); !errors.Is(err, journal.ErrFull) {
		t.Fatalf("Expire() = %v, want %v", err, journal.ErrFull)
	}
	return fs.afterKill()
}

// The journal writes exactly the files that other releases expect, under the same names.
func TestDirectoriesAreWrittenAsFixedBytes(t *testing.T) {
	fixedbytes.FixRandom(t, 0xa0)
	file := fixedbytes.Read(t, formatsFile)

	used := []string{"backup"}
	for dir, e := range directoryExamples {
		disk := &fixture{fs: e.write(t)}
		for _, name := range slices.Concat(disk.names("/j"), disk.names("/j/wal"), disk.names("/j/exp")) {
			if name == "/j/wal" || name == "/j/exp" {
				continue
			}
			example := dir + strings.TrimPrefix(name, "/j")
			file.Check(t, example, disk.content(name))
			used = append(used, example)
		}
	}
	file.CheckNames(t, used)
}

// The journal finds in the files of other releases what they have stored.
func TestDirectoriesAreReadFromFixedBytes(t *testing.T) {
	for dir, e := range directoryExamples {
		t.Run(dir, func(t *testing.T) {
			j := openAndCheck(t, exampleDirectory(t, dir), e.want)
			if got := j.Incarnation().String(); got != exampleIncarnation {
				t.Errorf("Incarnation() = %s, want %s", got, exampleIncarnation)
			}
		})
	}
}

// A backup is written exactly as other releases expect it.
func TestBackupIsWrittenAsFixedBytes(t *testing.T) {
	fixedbytes.FixRandom(t, 0xb0) // the id of the backup
	j := startForTest(t, exampleConfig(writeStopped(t)))
	fixedbytes.Read(t, formatsFile).Check(t, "backup", backup(t, j.Journal))
}

// The backup of another release restores all its records and metadata.
func TestBackupIsReadFromFixedBytes(t *testing.T) {
	b := fixedbytes.Read(t, formatsFile).Bytes(t, "backup")
	fs := newCrashFS()
	cfg := journal.RestoreConfig{Dir: "/j", FS: fs, RecordSize: recordSize, KeyID: exampleKeyID}
	if _, err := journal.RestoreBackup(t.Context(), cfg, bytes.NewReader(b)); err != nil {
		t.Fatalf("RestoreBackup() = %v, want nil", err)
	}

	openAndCheck(t, fs, stoppedContent)
}

// Each type of frame occurs in an example.
func TestEveryFrameHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	var found []int
	for _, name := range file.Names() {
		found = append(found, journal.FrameTypes(file.Bytes(t, name), recordSize)...)
	}

	for name, kind := range fixedbytes.Kinds(t, "frameType") {
		if !slices.Contains(found, kind) {
			t.Errorf("%s has no example with a %s, want one", formatsFile, name)
		}
	}
}

func exampleConfig(fs journal.FS) journal.Config {
	cfg := config("/j", fs)
	cfg.KeyID = exampleKeyID
	return cfg
}

// exampleDirectory returns a file system that has the files of an example in /j.
func exampleDirectory(t *testing.T, dir string) *crashFS {
	t.Helper()
	fs := newCrashFS()
	if err := errors.Join(fs.Mkdir("/j"), fs.Mkdir("/j/wal"), fs.Mkdir("/j/exp")); err != nil {
		t.Fatal(err)
	}

	file := fixedbytes.Read(t, formatsFile)
	for _, example := range file.Names() {
		name, ok := strings.CutPrefix(example, dir+"/")
		if !ok {
			continue
		}
		f, err := fs.Create("/j/" + name)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt(file.Bytes(t, example), 0)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
	}
	return fs
}

// openAndCheck opens and replays the journal in /j, and checks that it has exactly this content.
func openAndCheck(t *testing.T, fs *crashFS, want content) *journal.Journal {
	t.Helper()
	j, err := journal.Open(exampleConfig(fs))
	if err != nil {
		t.Fatalf("Open() = %v, want nil", err)
	}
	t.Cleanup(func() { j.Close() })

	deadlines, stats, err := replayAll(j)
	if err != nil || !maps.Equal(deadlines, want.deadlines) {
		t.Errorf("Replay() = %v, %v; want %v", deadlines, err, want.deadlines)
	}
	if stats.Cut != want.tornBytes {
		t.Errorf("Replay() cut %d bytes, want %d", stats.Cut, want.tornBytes)
	}

	meta := map[string]string{}
	for _, key := range j.Keys("") {
		value, _ := j.Get(key)
		meta[key] = string(value)
	}
	if !maps.Equal(meta, want.meta) {
		t.Errorf("Keys() and Get() give %q, want %q", meta, want.meta)
	}
	return j
}
