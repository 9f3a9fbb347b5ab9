package faults

import (
	"errors"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// Parse reads one fault from each line and skips empty lines. String writes the faults back.
func TestParseReadsOneFaultPerLine(t *testing.T) {
	s, err := Parse([]byte("\nclock=-1h30m\n\ndisk=ENOSPC"))
	if err != nil {
		t.Fatal(err)
	}
	if s.values["clock"] != "-1h30m" || s.values["disk"] != "ENOSPC" {
		t.Errorf("Parse() = %v, want clock -1h30m and disk ENOSPC", s.values)
	}
	if got, want := s.String(), "clock=-1h30m\ndisk=ENOSPC\n"; got != want {
		t.Errorf("String() = %q, want %q", got, want)
	}
}

// An empty control file is valid, and sets no faults.
func TestParseAcceptsEmptyFile(t *testing.T) {
	s, err := Parse(nil)
	if err != nil || len(s.values) != 0 || s.String() != "" {
		t.Errorf("Parse(nil) = %q, %v; want no faults and no error", s, err)
	}
}

// An invalid control file gives no settings, and an error that says what is wrong.
func TestParseRejectsInvalidFiles(t *testing.T) {
	for file, want := range map[string]string{
		"clock":                            "line 1: not name=value",
		"clock=1h\n=1h":                    `line 2: unknown name ""`,
		"clok=1h":                          `unknown name "clok"`,
		" clock=1h":                        `unknown name " clock"`,
		"clock=1h\r\n":                     "line 1: clock:",
		"clock=1":                          "missing unit",
		"clock=":                           "line 1: clock:",
		"clock=1h\nclock=1h":               "line 2: clock stands twice",
		"disk=":                            `line 1: disk: unknown failure ""`,
		"disk=EIO":                         `line 1: disk: unknown failure "EIO"`,
		strings.Repeat("\n", MaxFile+1):    "longer than 4096 bytes",
		"disk=" + strings.Repeat("x", 5e3): "longer than 4096 bytes",
	} {
		s, err := Parse([]byte(file))
		if !errors.Is(err, ErrSettings) || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%.40q) = %v, want ErrSettings with %q", file, err, want)
		}
		if s.values != nil {
			t.Errorf("Parse(%.40q) = %q, want no settings", file, s)
		}
	}
}

// FuzzParse checks that Parse either fails with ErrSettings, or returns known faults that survive a round trip.
func FuzzParse(f *testing.F) {
	f.Add([]byte(""))
	f.Add([]byte("clock=+30h\ndisk=EIO-fsync\n"))
	f.Add([]byte("clock=1h\nclock=2h"))
	f.Fuzz(func(t *testing.T, b []byte) {
		var s Settings
		var err error
		alloctest.AtMost(t, 80*min(len(b), MaxFile)+64<<10, func() { s, err = Parse(b) })
		if err != nil {
			if !errors.Is(err, ErrSettings) {
				t.Fatalf("Parse() = %v, want ErrSettings", err)
			}
			if s.values != nil {
				t.Fatalf("Parse() = %q with an error, want no settings", s)
			}
			return
		}

		if len(b) > MaxFile {
			t.Fatalf("Parse accepted %d bytes, want at most %d", len(b), MaxFile)
		}
		for name := range s.values {
			if names[name] == nil {
				t.Fatalf("Parse accepted the unknown name %q, want an error", name)
			}
		}
		again, err := Parse([]byte(s.String()))
		if err != nil || again.String() != s.String() {
			t.Fatalf("Parse(%q) = %q, %v; want the same settings", s, again, err)
		}
	})
}
