package audit

import (
	"testing"
	"time"
)

// The shortcut in appendTime gives the same text as package time.
func TestAppendTimeMatchesTimeFormat(t *testing.T) {
	for _, ns := range []int{0, 999, 1000, 120_000_000, 999_999_999} {
		at := time.Date(2026, 1, 1, 0, 30, 5, ns, time.FixedZone("", 3600))
		if got, want := string(appendTime([]byte("at "), at)), "at "+at.UTC().Format(timeFormat); got != want {
			t.Errorf("appendTime(%v) = %q, want %q", at, got, want)
		}
	}
}
