// Package faults lets a test make a real process misbehave: step its wall clock or fail its disk.
//
// Without the build tag faults, [Value] is a constant that the compiler folds away: a
// release binary holds neither the faults nor a way to ask for them. With the tag it follows the control
// file named by the environment variable REVOKD_FAULTS; without the variable nothing is faulty. The file
// has one name=value on each line:
//
//	clock=-1h30m
//	disk=ENOSPC
//
// It is looked at again when Value is called, at most every 10 ms, so a running process
// follows it. Replace it by renaming another file over it: a file read while it is being written may be
// half of itself.
//
// A test whose fault is silently not there proves nothing. So everything unexpected is a panic under the
// tag, at the start or when it is first seen: a file that cannot be read, a name that is not in the list
// below, a value that does not parse, and a call that asks for a name not in the list.
//
// Value may be called concurrently.
package faults

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Env is the environment variable with the path of the control file.
const Env = "REVOKD_FAULTS"

// MaxFile is the size of a control file in bytes.
const MaxFile = 4096

// names are the values that can be set, each with its test.
var names = map[string]func(string) error{
	"clock": validClock, // how far the wall clock is shifted, a duration: +30h, -1h30m
	"disk":  validDisk,  // what the journal's files fail with, one of disks
	// the lifetime of the certificates that a node issues itself, a duration; it is read at the start
	"certificate": func(text string) error { _, err := time.ParseDuration(text); return err },
}

// disks are the ways in which a disk can fail.
var disks = map[string]string{
	"ENOSPC":     "writes fail: no space",
	"EIO-write":  "writes fail: input/output error",
	"EIO-fsync":  "fsync fails",
	"hang-write": "writes to segments hang before the page cache, so a kill loses them as a power cut would",
	"hang-fsync": "fsync of segments hangs",
}

// Settings is the content of a control file. The zero Settings asks for no fault.
type Settings struct {
	values map[string]string
}

// ErrSettings is what every error of [Parse] matches.
var ErrSettings = errors.New("invalid fault settings")

// Parse reads a control file. Empty lines are allowed; a name may stand only once.
func Parse(b []byte) (Settings, error) {
	if len(b) > MaxFile {
		return Settings{}, fmt.Errorf("%w: longer than %d bytes", ErrSettings, MaxFile)
	}
	s := Settings{values: map[string]string{}}
	number := 0
	for line := range strings.SplitSeq(string(b), "\n") {
		number++
		if line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		if !ok {
			return Settings{}, fmt.Errorf("%w: line %d: not name=value", ErrSettings, number)
		}
		valid, known := names[name]
		if !known {
			return Settings{}, fmt.Errorf("%w: line %d: unknown name %q", ErrSettings, number, name)
		}
		if _, twice := s.values[name]; twice {
			return Settings{}, fmt.Errorf("%w: line %d: %s stands twice", ErrSettings, number, name)
		}
		if err := valid(value); err != nil {
			return Settings{}, fmt.Errorf("%w: line %d: %s: %w", ErrSettings, number, name, err)
		}
		s.values[name] = value
	}
	return s, nil
}

// String is the control file with these settings.
func (s Settings) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		fmt.Fprintf(&b, "%s=%s\n", name, s.values[name])
	}
	return b.String()
}

func validClock(value string) error {
	_, err := time.ParseDuration(value)
	return err
}

func validDisk(value string) error {
	if _, known := disks[value]; !known {
		return fmt.Errorf("unknown failure %q", value)
	}
	return nil
}
