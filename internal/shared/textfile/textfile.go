// Package textfile reads text files and settings in the forms in which people write them.
//
// Editors, spreadsheets and shells save text as UTF-8 with or without a byte-order mark, or as UTF-16 with one. These
// are decoded to UTF-8. Anything else is refused with an error that names the cause and the remedy. No error quotes the
// content.
//
// Only [Join] keeps state between calls. Every function may be called by any number of goroutines.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// The errors of this package.
var (
	ErrNotText  = errors.New("malformed: not a text file in UTF-8")
	ErrTooLarge = errors.New("too large")
)

// Read returns the content of a file of at most limit bytes as UTF-8. Errors match [ErrNotText] or [ErrTooLarge], or
// come from the file system; all of them name the file.
func Read(path string, limit int64) ([]byte, error) {
	b, err := ReadBytes(path, limit)
	if err != nil {
		return nil, err
	}
	if b, err = Decode(b); err != nil {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return b, err
}

// ReadBytes is like [Read], but for a file that may contain any bytes, such as a key. It does not rely on the size of
// the file, which pipes and devices lack.
func ReadBytes(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := readLimited(f, limit)
	if errors.Is(err, ErrTooLarge) {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return b, err
}

// ReadAll returns the text that r holds, which has at most limit bytes. Errors match [ErrNotText]
// or [ErrTooLarge], or are those of r.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := readLimited(r, limit)
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

func readLimited(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%w: at most %d bytes", ErrTooLarge, limit)
	}
	return b, err
}

// Decode returns b as UTF-8, without a byte-order mark. Errors match [ErrNotText].
func Decode(b []byte) ([]byte, error) {
	b, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return nil, err
	}
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return nil, fmt.Errorf("%w: line %d %s", ErrNotText, LineOf(b, i), ZeroByte)
	}
	if !utf8.Valid(b) {
		return nil, fmt.Errorf("%w: line %d %s", ErrNotText, LineOf(b, bytes.IndexRune(b, utf8.RuneError)), CodePage)
	}
	return b, nil
}

// LineOf returns the number of the line that has the byte at an offset.
func LineOf(b []byte, offset int) int { return 1 + bytes.Count(b[:min(offset, len(b))], []byte("\n")) }

// The ends of the error messages for what is not text in UTF-8.
const (
	CodePage = "seems to be in Windows-1252 or another legacy code page: save it again with the encoding UTF-8"
	ZeroByte = "has a zero byte, as in a workbook, an archive, DER, or UTF-16 without a byte-order mark: " +
		"save the content as CSV, PEM or other plain text, with the encoding UTF-8"
)

// NewReader returns a reader that decodes r to UTF-8, without a byte-order mark. Unlike [Decode], it does not validate
// input that lacks the mark of UTF-16. Errors match [ErrNotText] or are those of r.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, lossless{unicode.BOMOverride(transform.Nop)})
}

// lossless fails where its decoder replaces damaged input with U+FFFD, which would change an id or a key in silence.
type lossless struct{ transform.Transformer }

func (l lossless) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = l.Transformer.Transform(dst, src, atEOF)
	if i := bytes.Index(dst[:nDst], []byte("\uFFFD")); i >= 0 && !bytes.Contains(src, []byte("\uFFFD")) {
		return i, nSrc, fmt.Errorf("%w: it is UTF-16 with a damaged character: save it again as UTF-8", ErrNotText)
	}
	return nDst, nSrc, err
}

// TrimMark removes a leading byte-order mark from a line. Concatenating files leaves such marks in the middle.
func TrimMark(line string) string { return strings.TrimPrefix(line, "\uFEFF") }
