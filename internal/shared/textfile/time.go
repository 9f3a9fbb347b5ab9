package textfile

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var (
	errDuration = errors.New("want a duration such as 90s, 15m, 12h or 30d")
	errTime     = errors.New("want a time such as 2026-01-31T12:00:00Z")
	// ErrZone means that a time lacks its time zone.
	ErrZone = errors.New("want RFC 3339 with the time zone: 2026-01-31T12:00:00Z for UTC, or +01:00 in the place of the Z")
)

const maxDuration = 10_000 * 24 * time.Hour

var durationUnits = map[string]time.Duration{
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hrs": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": 24 * time.Hour, "day": 24 * time.Hour, "days": 24 * time.Hour,
	"w": 7 * 24 * time.Hour, "week": 7 * 24 * time.Hour, "weeks": 7 * 24 * time.Hour,
}

var (
	durationTerm = regexp.MustCompile(`^(\d{1,9}(?:\.\d{1,9})?)\s*([A-Za-z]+)\s*`)
	// isoDuration matches ISO 8601 durations without months and years, whose lengths vary.
	isoDuration = regexp.MustCompile(`^P((?:\d+W)?(?:\d+D)?)(?:T((?:\d+H)?(?:\d+M)?(?:\d+(?:\.\d+)?S)?))?$`)
)

// Duration parses a duration in Go's syntax extended by days and weeks, or in forms such as 7 days, 1h 30min and P7D.
func Duration(s string) (time.Duration, error) {
	s = normalize(s)
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}

	rest, negative := strings.CutPrefix(s, "-")
	rest = strings.TrimSpace(strings.TrimPrefix(rest, "+"))
	if m := isoDuration.FindStringSubmatch(rest); m != nil {
		rest = strings.ToLower(m[1] + m[2])
	}

	// Add up the terms, each a number with a unit.
	var sum time.Duration
	if rest == "" {
		return 0, errDuration
	}
	for rest != "" {
		m := durationTerm.FindStringSubmatch(rest)
		if m == nil || m[2] == "M" { // "M" is ambiguous: minutes or months
			return 0, errDuration
		}
		n, err := strconv.ParseFloat(m[1], 64)
		unit := durationUnits[strings.ToLower(m[2])]
		if err != nil || unit == 0 || n*float64(unit) >= float64(maxDuration-sum) {
			return 0, errDuration
		}
		sum += time.Duration(n * float64(unit))
		rest = rest[len(m[0]):]
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

// Time parses a time in RFC 3339, or as programs and databases write it: with a space in place of the T, without
// seconds, or as in an HTTP header. A time without a time zone is refused as ambiguous.
func Time(s string) (time.Time, error) {
	s = normalize(s)
	if t, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return t, nil
	}
	for _, layout := range []string{time.RFC1123, time.RFC1123Z, time.UnixDate} {
		t, err := time.Parse(layout, s)
		// time.Parse silently gives an unknown zone name the offset 0, so accept only UTC, GMT and numeric offsets.
		if name, _ := t.Zone(); err == nil && (layout == time.RFC1123Z || name == "UTC" || name == "GMT") {
			return t, nil
		}
	}

	// Normalize the separator and the zone, and try the variants of RFC 3339.
	day, clock := s, ""
	if n := len(time.DateOnly); len(s) > n && strings.ContainsRune("Tt ", rune(s[n])) {
		day, clock = s[:n], strings.ToUpper(s[n+1:])
	}
	for _, utc := range []string{" UTC", " GMT", " Z"} {
		if at, ok := strings.CutSuffix(clock, utc); ok {
			clock = at + "Z"
		}
	}
	clock = strings.ReplaceAll(clock, " ", "")
	for _, layout := range []string{"15:04:05Z07:00", "15:04:05Z0700", "15:04:05Z07", "15:04Z07:00", "15:04Z0700"} {
		if t, err := time.Parse(time.DateOnly+" "+layout, day+" "+clock); err == nil {
			return t, nil
		}
	}

	// Give a more helpful error if the zone is what is missing.
	for _, layout := range []string{"15:04:05", "15:04", ""} {
		if _, err := time.Parse(time.DateOnly+" "+layout, day+" "+clock); err == nil {
			return time.Time{}, ErrZone
		}
	}
	return time.Time{}, errTime
}

// normalize trims white space and quotes, and replaces a leading Unicode minus or en dash with "-".
func normalize(s string) string {
	s = Value(s)
	for _, dash := range []string{"\u2212", "\u2013"} {
		if rest, ok := strings.CutPrefix(s, dash); ok {
			s = "-" + rest
		}
	}
	return s
}
