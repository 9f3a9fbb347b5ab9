package cmdutil

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// A time flag accepts dates with a zone, Unix milliseconds and relative times, and explains what is wrong with others.
func TestTimeFlagAcceptsOnlyUnambiguousTimes(t *testing.T) {
	const allowSeconds = false
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for s, want := range map[string]string{
		"2026-01-31T12:00:00Z":          "2026-01-31T12:00:00Z",
		"2026-01-31T12:00:00.250+01:00": "2026-01-31T11:00:00.25Z",
		"1767225600000":                 "2026-01-01T00:00:00Z",
		"+1h":                           "2026-01-01T13:00:00Z",
		"-30m":                          "2026-01-01T11:30:00Z",
		"+30d":                          "2026-01-31T12:00:00Z",
		"-2h":                           "2026-01-01T10:00:00Z",
		"1h ago":                        "2026-01-01T11:00:00Z",
		"2026-01-31 12:00 UTC":          "2026-01-31T12:00:00Z",
	} {
		got, err := parseInstant(s, now, allowSeconds)
		if err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("parseInstant(%q) = %v, %v; want %s", s, got, err, want)
		}
	}

	// These values are rejected. Each maps to a part of its error.
	for s, want := range map[string]string{
		"":                 "want RFC 3339",
		"1767225600":       "looks like seconds",
		"1767225600000000": "beyond the year 5138",
		"1h":               "want RFC 3339",
		"+":                "want a duration",
		"-5":               "want a duration",
		"2026-01-31":       "want RFC 3339",
		"2026-01-31T12:00": "time zone",
	} {
		if _, err := parseInstant(s, now, allowSeconds); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseInstant(%q) = %v, want an error with %q", s, err, want)
		}
	}
}

// A size is a positive number of bytes, with an optional binary unit.
func TestSizeFlagAcceptsBinaryUnits(t *testing.T) {
	for s, want := range map[string]int64{
		"1": 1, "512MiB": 512 << 20, "4GiB": 4 << 30, "1TiB": 1 << 40,
		"": 0, "0": 0, "-1": 0, "4GB": 0, "9999999999TiB": 0, // 0 stands for an error
	} {
		var f SizeFlag
		wantErr := want == 0
		if err := f.Set(s); (err != nil) != wantErr || int64(f) != want {
			t.Errorf("Set(%q) = %v with the value %d; want %d, and an error: %t", s, err, f, want, wantErr)
		}
	}
}

// A quoted list of addresses may be appended to another, as the chart does with REVOKD_TLS_HOST.
func TestListFlagAcceptsAppendedQuotedList(t *testing.T) {
	for _, s := range []string{`a,"b,c"`, `a,'b c'`, `a,"b","c"`, `a," b, c "`, `a,b,c,""`} {
		var got []string
		if err := (&ListFlag{To: &got}).Set(s); err != nil || !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("Set(%s) = %v and gives %q, want a, b and c", s, err, got)
		}
	}
}

// A template with unset variables must not pass for no list at all, with which a node would start alone.
func TestListFlagKeepsListOfQuotedEmptyValues(t *testing.T) {
	for _, s := range []string{`"",""`, `'' ''`, `"", "", ""`} {
		var got []string
		if err := (&ListFlag{To: &got}).Set(s); err != nil || len(got) == 0 {
			t.Errorf("Set(%s) = %v and gives %q, want a list that is not empty", s, err, got)
		}
	}
}
