package textfile

import (
	"strings"
	"testing"
	"time"
)

// Duration accepts Go's syntax with days and weeks. It refuses anything else with an example.
func TestDurationAcceptsCommonUnambiguousForms(t *testing.T) {
	const day = 24 * time.Hour
	for s, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"0": 0, "10us": 10 * time.Microsecond,
		"7d": 7 * day, "-7d": -7 * day, "+7d": 7 * day, "1d12h": 36 * time.Hour, "2w": 14 * day, "1.5d": 36 * time.Hour,
		"1w1d0.5s": 8*day + 500*time.Millisecond, "0.1d": 144 * time.Minute,
		` "7d" `: 7 * day, "'1h'\r": time.Hour, "\u22121h": -time.Hour, "\u20131h": -time.Hour,
	} {
		if got, err := Duration(s); err != nil || got != want {
			t.Errorf("Duration(%q) = %s, %v; want %s", s, got, err, want)
		}
	}

	for _, s := range []string{
		"", "90", "7", "1M", "P1M", "P1Y", "1mo", "1y", "1,5h", "01:30:00", "P", "PT", "d", "7dd", "1.2.3d",
		"999999999w", "1h -30m", "tomorrow", "7 days", "P7D", "12H",
	} {
		if got, err := Duration(s); err == nil || !strings.Contains(err.Error(), "such as 90s") {
			t.Errorf("Duration(%q) = %s, %v; want an error with an example", s, got, err)
		}
	}
}

// Time accepts the usual spellings of a time with a zone. Its error says whether only the zone is missing.
func TestTimeAcceptsCommonFormsWithAZone(t *testing.T) {
	const want = "2026-12-22T21:30:00Z"
	for _, s := range []string{
		want, "2026-12-22T22:30:00+01:00", "2026-12-22t21:30:00z", "2026-12-22 21:30:00Z",
		"2026-12-22 21:30:00.000 UTC", "2026-12-22 22:30:00 +0100", "2026-12-22 22:30:00+01",
		"2026-12-22T21:30Z", "2026-12-22T22:30:00+0100", "Tue, 22 Dec 2026 21:30:00 GMT",
		"Tue, 22 Dec 2026 22:30:00 +0100", "Tue Dec 22 21:30:00 UTC 2026", ` "` + want + "\" \r",
	} {
		if got, err := Time(s); err != nil || got.UTC().Format(time.RFC3339Nano) != want {
			t.Errorf("Time(%q) = %s, %v; want %s", s, got, err, want)
		}
	}

	for s, says := range map[string]string{
		"2026-12-22T21:30:00":          "zone",
		"2026-12-22 21:30":             "zone",
		"2026-12-22":                   "zone",
		"2026-12-22 21:30:00.123456":   "zone",
		"22.12.2026":                   "such as",
		"12/22/2026":                   "such as",
		"Tue Dec 22 21:30:00 CET 2026": "such as",
		"":                             "such as",
		"now":                          "such as",
		"2026-13-01T00:00:00Z":         "such as",
	} {
		if got, err := Time(s); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("Time(%q) = %s, %v; want an error with %q", s, got, err, says)
		}
	}
}
