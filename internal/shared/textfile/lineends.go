package textfile

import (
	"bytes"
	"io"

	"golang.org/x/text/transform"
)

// WithLF returns a reader that swaps CR and LF if the first line of r ends with CR alone, as in Excel's "CSV
// (Macintosh)". To accept both anywhere would split a cell that contains the other one. Offsets do not change.
func WithLF(r io.Reader) io.Reader { return transform.NewReader(r, new(lineEnds)) }

// lineEnds is the [transform.Transformer] of [WithLF].
type lineEnds struct {
	transform.NopResetter
	begun, known, swap bool // begun: text has been seen, before which a stray CR says nothing
}

func (e *lineEnds) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	n, _, err := transform.Nop.Transform(dst, src, atEOF)
	text := src[:n]
	if !e.begun {
		text = bytes.TrimLeft(text, "\r")
		e.begun = len(text) > 0
	}
	if at := bytes.IndexAny(text, "\r\n"); !e.known && at >= 0 {
		at += n - len(text)
		rest := bytes.TrimLeft(src[at:], "\r") // Python on Windows may write CR CR LF
		if len(rest) == 0 && !atEOF {
			return at, at, transform.ErrShortSrc
		}
		e.known, e.swap = true, !bytes.HasPrefix(rest, []byte("\n"))
	}

	for i := 0; e.swap && i < n; i++ {
		if dst[i] == '\r' || dst[i] == '\n' {
			dst[i] ^= '\r' ^ '\n'
		}
	}
	return n, n, err
}
