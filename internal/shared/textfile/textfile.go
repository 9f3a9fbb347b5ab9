// Package textfile reads text files and settings in the forms in which people write them.
//
// Editors, spreadsheets and shells save text as UTF-8 with or without a byte-order mark, or as UTF-16. All of these are
// decoded to UTF-8. Other formats, such as a legacy code page, an Excel workbook or an archive, are refused with an
// error that names the format and the remedy. No error quotes the content.
//
// Only [Join] keeps state between calls. Every function may be called by any number of goroutines.
package textfile

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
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
	if b, err = toUTF8(b); err != nil {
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
	return toUTF8(b)
}

func readLimited(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%w: at most %d bytes", ErrTooLarge, limit)
	}
	return b, err
}

func toUTF8(b []byte) ([]byte, error) {
	b, err := io.ReadAll(NewReader(bytes.NewReader(b)))
	if err != nil {
		return nil, err
	}
	return b, Check(b)
}

// Check returns an error if b is not valid UTF-8 or contains a zero byte.
func Check(b []byte) error {
	if i := bytes.IndexByte(b, 0); i >= 0 {
		return fmt.Errorf("%w: line %d has a zero byte in it", ErrNotText, lineOf(b, i))
	}
	if utf8.Valid(b) {
		return nil
	}

	// Find the first invalid byte, to report its line.
	i := 0
	for i < len(b) {
		r, size := utf8.DecodeRune(b[i:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		i += size
	}
	return fmt.Errorf("%w: line %d %s", ErrNotText, lineOf(b, i), CodePage)
}

// CodePage is the end of the error message for text that is not valid UTF-8.
const CodePage = "seems to be in Windows-1252 or another legacy code page: save it again with the encoding UTF-8"

func lineOf(b []byte, at int) int { return 1 + bytes.Count(b[:at], []byte("\n")) }

// nonTextSignatures lists the magic bytes of file formats that people mistake for text.
var nonTextSignatures = []struct{ begin, is string }{
	{"PK\x03\x04", "it is an Excel workbook or another ZIP archive: save what is in it as CSV UTF-8 or text"},
	{"\xd0\xcf\x11\xe0", "it is an Excel or Word document: save it as CSV UTF-8 or text"},
	{`{\rtf`, "it is formatted text (RTF): save it as plain text"},
	{"%PDF-", "it is a PDF"},
	{"\x1f\x8b", "it is packed with gzip: unpack it first"},
	{"\x30\x82", "it seems to be a certificate or key in DER: turn it into PEM (openssl x509 -inform der)"},
	{"\xff\xfe\x00\x00", "it is UTF-32: save it again with the encoding UTF-8"},
	{"\x00\x00\xfe\xff", "it is UTF-32: save it again with the encoding UTF-8"},
}

const byteOrderMark = "\uFEFF" // the byte-order mark, in UTF-8 EF BB BF

// NewReader returns a reader that decodes r to UTF-8, without a byte-order mark. Input that starts like UTF-8 is passed
// through without validation: see [Check]. Errors match [ErrNotText] or are those of r.
func NewReader(r io.Reader) io.Reader {
	return &reader{in: bufio.NewReaderSize(r, 64<<10)}
}

type reader struct {
	in       *bufio.Reader
	detected bool
	// utf16Order is the byte order if the input is UTF-16, and nil if it is UTF-8.
	utf16Order    binary.ByteOrder
	highSurrogate rune // a pending high surrogate, or 0
	buf           []byte
	out           []byte // the part of buf that has not been read
}

func (r *reader) Read(p []byte) (int, error) {
	if !r.detected {
		if err := r.detectEncoding(); err != nil {
			return 0, err
		}
		r.detected = true
	}
	if r.utf16Order == nil {
		return r.in.Read(p)
	}

	for len(r.out) == 0 && len(p) > 0 {
		if err := r.decodeUTF16(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.out)
	r.out = r.out[n:]
	return n, nil
}

// detectEncoding detects the encoding from the first bytes, and skips a byte-order mark.
func (r *reader) detectEncoding() error {
	head, err := r.in.Peek(8)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	for _, s := range nonTextSignatures {
		if bytes.HasPrefix(head, []byte(s.begin)) {
			return fmt.Errorf("%w: %s", ErrNotText, s.is)
		}
	}

	skip := 0
	switch {
	case bytes.HasPrefix(head, []byte(byteOrderMark)):
		skip = len(byteOrderMark)
	case bytes.HasPrefix(head, []byte("\xff\xfe")):
		skip, r.utf16Order = 2, binary.LittleEndian
	case bytes.HasPrefix(head, []byte("\xfe\xff")):
		skip, r.utf16Order = 2, binary.BigEndian
	case len(head) < 2: // too short for the cases below, which detect UTF-16 by a zero byte
	case head[0] != 0 && head[1] == 0:
		r.utf16Order = binary.LittleEndian
	case head[0] == 0 && head[1] != 0:
		r.utf16Order = binary.BigEndian
	}
	_, err = r.in.Discard(skip)
	return err
}

// decodeUTF16 converts the buffered UTF-16 input to UTF-8 in r.out.
func (r *reader) decodeUTF16() error {
	if b, err := r.in.Peek(2); err != nil {
		if errors.Is(err, io.EOF) && (len(b) == 1 || r.highSurrogate != 0) {
			err = fmt.Errorf("%w: it is UTF-16 and ends within a character", ErrNotText)
		}
		return err
	}
	b, err := r.in.Peek(r.in.Buffered() &^ 1)
	if err != nil {
		return err
	}

	r.buf = r.buf[:0]
	for i := 0; i < len(b); i += 2 {
		c := rune(r.utf16Order.Uint16(b[i:]))
		switch {
		case r.highSurrogate != 0:
			c = utf16.DecodeRune(r.highSurrogate, c)
			if c == utf8.RuneError {
				return fmt.Errorf("%w: it is UTF-16 with half a character in it", ErrNotText)
			}
			r.highSurrogate = 0
		case utf16.IsSurrogate(c):
			r.highSurrogate = c
			continue
		}
		r.buf = utf8.AppendRune(r.buf, c)
	}

	r.out = r.buf
	_, err = r.in.Discard(len(b))
	return err
}

// TrimMark removes a leading byte-order mark from a line. Concatenating files leaves such marks in the middle.
func TrimMark(line string) string { return strings.TrimPrefix(line, byteOrderMark) }
