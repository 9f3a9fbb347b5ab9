// Package faults lets a test make a real process misbehave: step its wall clock or fail its disk.
//
// Without the build tag faults, [Value] returns a constant, so a release binary contains neither the faults nor a way
// to enable them. With the tag, Value reads the control file that the environment variable REVOKD_FAULTS names. Without
// the variable there are no faults. The file has one name=value on each line:
//
//	clock=-1h30m
//	disk=ENOSPC
//
// Value reads the file again at most every 10 ms, so a test can change the faults of a running process. Replace the
// file by a rename, or the process may read it half-written.
//
// A test proves nothing if its fault is silently ignored. So with the tag, the package panics if the file cannot be
// read, if it has an unknown name or an invalid value, or if Value is called with an unknown name.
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

// MaxFile is the maximum size of a control file in bytes.
const MaxFile = 4096

// names maps the name of each fault to the function that validates its value.
var names = map[string]func(string) error{
	"clock": validateClockShift,  // how far the wall clock is shifted, a duration: +30h, -1h30m
	"disk":  validateDiskFailure, // how the journal's files fail, such as ENOSPC
	// the lifetime of the certificates that a node issues itself, a duration; it is read at the start
	"certificate": func(text string) error { _, err := time.ParseDuration(text); return err },
}

// diskFailures are the ways in which a disk can fail.
var diskFailures = map[string]string{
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

// Parse parses a control file. Empty lines are allowed, and each name may occur only once.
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

// String returns the settings in the format of a control file.
func (s Settings) String() string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(s.values)) {
		fmt.Fprintf(&b, "%s=%s\n", name, s.values[name])
	}
	return b.String()
}

func validateClockShift(value string) error {
	_, err := time.ParseDuration(value)
	return err
}

func validateDiskFailure(value string) error {
	if _, known := diskFailures[value]; !known {
		return fmt.Errorf("unknown failure %q", value)
	}
	return nil
}
