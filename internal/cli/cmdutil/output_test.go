package cmdutil

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

// Without a terminal, the meter prints one line for every 10%.
func TestMeterPrintsLinesWithoutTerminal(t *testing.T) {
	begun := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var out bytes.Buffer
	// The input has 100 lines of 10 bytes, and each line takes 100 ms.
	m := NewMeter(&out, 1000, 0, begun)
	for i := int64(1); i <= 100; i++ {
		m.Update(10*i, i, begun.Add(time.Duration(i)*100*time.Millisecond))
	}

	// The line for the first 10% comes at 11%, because nothing is printed in the first second.
	if got := strings.Count(out.String(), "\n"); got != 10 {
		t.Errorf("the meter printed %d lines, want 10:\n%s", got, out.String())
	}
	if !strings.HasPrefix(out.String(), " 11%  11 lines  10/s  9s left\n 20%") || !strings.HasSuffix(out.String(), "100%  100 lines  10/s  0s left\n") {
		t.Errorf("the meter printed:\n%swant lines from 11%% to 100%%, at 10/s", out.String())
	}
}

// On a terminal the meter draws a bar, does not redraw it a millisecond later, and erases it on Clear. After a resume,
// the rate counts only this run's progress.
func TestMeterDrawsBarOnTerminal(t *testing.T) {
	begun := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var out bytes.Buffer
	m := NewMeter(&out, 1000, 500, begun) // resumed halfway
	m.isTerminal = true

	// 250 of the 1000 bytes, or 25 lines, are done in this run's first second. \x1b[K erases the rest of the line.
	m.Update(750, 75, begun.Add(time.Second))
	m.Update(751, 75, begun.Add(time.Second+time.Millisecond))
	m.Clear()
	if want := "\r[======================        ]  75%  75 lines  25/s  1s left\x1b[K\r\x1b[K"; out.String() != want {
		t.Errorf("the meter printed %q, want %q", out.String(), want)
	}
}

// Without a terminal, the meter prints nothing for an input of unknown size, such as stdin.
func TestMeterIsSilentWithoutSize(t *testing.T) {
	begun := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	var out bytes.Buffer
	const unknownSize = 0
	m := NewMeter(&out, unknownSize, 0, begun)
	m.Update(10, 1, begun.Add(time.Second))
	if out.Len() != 0 {
		t.Errorf("the meter printed %q, want nothing", out.String())
	}
}

// Whole and truncated JWTs are redacted, and words that only resemble one are kept.
func TestWithoutTokensRedactsJWTs(t *testing.T) {
	for text, want := range map[string]string{
		`unknown flag: --eyJhbGciOiJIUzI1NiJ9.eyJzdWIi.c2ln`: "unknown flag: --(a token)",
		`open "eyJhbGciOiJIUzI1NiJ9.e": no such file`:        `open "(a token)": no such file`,
		"eyes.only.txt: no such file":                        "eyes.only.txt: no such file",
		"keyJacket0000":                                      "keyJacket0000",
	} {
		if got := WithoutTokens(text); got != want {
			t.Errorf("WithoutTokens(%q) = %q, want %q", text, got, want)
		}
	}
}
