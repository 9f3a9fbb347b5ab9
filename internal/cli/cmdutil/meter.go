package cmdutil

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
)

// Meter shows the progress of a bulk revocation: as a bar on a terminal, and otherwise as one line for every 10%.
type Meter struct {
	TerminalOnly bool // print nothing unless the output is a terminal

	w           io.Writer
	isTerminal  bool
	Unit        string // noun for the counted items, in the singular
	size        int64  // offset at which the input ends; 0 if unknown
	startTime   time.Time
	startOffset int64     // offset at which this run began
	lastDrawn   time.Time // when the bar was last drawn
	lastDecile  int64     // the last step of 10% that was printed, without a terminal
	onScreen    bool      // the bar is visible, so Clear must erase it
}

const (
	redrawInterval = 100 * time.Millisecond // redraw interval on a terminal
	quietPeriod    = time.Second            // without a terminal, nothing is printed until this much time has passed
)

// NewMeter returns a Meter for an input of the given size. start is the offset that an earlier run has reached.
func NewMeter(w io.Writer, size, start int64, now time.Time) *Meter {
	f, ok := w.(*os.File)
	m := &Meter{
		w: w, isTerminal: ok && isatty.IsTerminal(f.Fd()), Unit: "line", size: size, startTime: now,
		startOffset: start,
	}
	if size > 0 {
		m.lastDecile = start * 10 / size
	}
	return m
}

// Update reports that count items, up to offset, are done. It redraws only as often as necessary.
func (m *Meter) Update(offset, count int64, now time.Time) {
	// Offsets count the input's bytes after conversion to UTF-8, so they can exceed the size of a UTF-16 file.
	if m.size > 0 {
		offset = min(offset, m.size)
	}
	switch {
	case m.isTerminal && now.Sub(m.lastDrawn) >= redrawInterval:
		m.Show(m.progressText(offset, count, now), now)
	case !m.isTerminal && !m.TerminalOnly && m.size > 0 && now.Sub(m.startTime) > quietPeriod &&
		offset*10/m.size > m.lastDecile:
		m.lastDecile = offset * 10 / m.size
		fmt.Fprintln(m.w, m.progressText(offset, count, now))
	}
}

// Show replaces the bar by a line of text. Without a terminal it does nothing.
func (m *Meter) Show(line string, now time.Time) {
	if m.isTerminal {
		m.lastDrawn = now
		m.onScreen = true
		fmt.Fprintf(m.w, "\r%s\x1b[K", line)
	}
}

// progressText returns the current text of the meter.
func (m *Meter) progressText(offset, count int64, now time.Time) string {
	elapsed := now.Sub(m.startTime).Seconds()
	moved := offset - m.startOffset
	if m.size == 0 || moved <= 0 || elapsed <= 0 {
		return Count(count, m.Unit)
	}

	percent := offset * 100 / m.size
	rate := float64(moved) / elapsed // offset units per second
	eta := time.Duration(float64(m.size-offset) / rate * float64(time.Second))
	linesPerByte := float64(count) / float64(offset)
	s := fmt.Sprintf("%3d%%  %s  %.0f/s  %s left", percent, Count(count, m.Unit), rate*linesPerByte, AgeText(eta))
	if !m.isTerminal {
		return s
	}

	const width = 30
	done := int(percent * width / 100)
	return "[" + strings.Repeat("=", done) + strings.Repeat(" ", width-done) + "] " + s
}

// Clear removes the bar from the screen, so that a line can be written.
func (m *Meter) Clear() {
	if m.onScreen {
		fmt.Fprint(m.w, "\r\x1b[K")
		m.onScreen = false
	}
}
