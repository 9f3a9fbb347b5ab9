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

// daysOrWeeks matches the terms of a duration whose units [time.ParseDuration] does not know.
var daysOrWeeks = regexp.MustCompile(`[\d.]+[dw]`)

// Duration parses a duration in Go's syntax, extended by d for days and w for weeks.
func Duration(s string) (time.Duration, error) {
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(normalize(s), inHours))
	if err != nil {
		return 0, errDuration
	}
	return d, nil
}

// inHours converts a match of daysOrWeeks to hours. A malformed number stays as it is.
func inHours(term string) string {
	n, err := strconv.ParseFloat(term[:len(term)-1], 64)
	if err != nil {
		return term
	}
	if strings.HasSuffix(term, "w") {
		n *= 7
	}
	return strconv.FormatFloat(24*n, 'f', -1, 64) + "h"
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
