package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

// encodeUTF16 returns a text in UTF-16.
func encodeUTF16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// Read and NewReader return the same UTF-8 for every supported encoding.
func TestReadDecodesUTF8AndUTF16(t *testing.T) {
	const text = "user: 0042\r\nname: Zoë 👩 王\n"
	for name, saved := range map[string]string{
		"UTF-8":               text,
		"UTF-8 with a BOM":    "\xef\xbb\xbf" + text,
		"UTF-16LE with a BOM": encodeUTF16(binary.LittleEndian, "\uFEFF"+text),
		"UTF-16BE with a BOM": encodeUTF16(binary.BigEndian, "\uFEFF"+text),
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := Read(path, 100); err != nil || string(got) != text {
				t.Errorf("Read() = %q, %v; want %q", got, err, text)
			}
			if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(saved)))); err != nil ||
				string(got) != text {
				t.Errorf("NewReader, read byte by byte = %q, %v; want %q", got, err, text)
			}
		})
	}
}

// In UTF-8, U+FFFD is a character like any other, and no sign of damage.
func TestDecodeKeepsReplacementCharacter(t *testing.T) {
	const text = "# Zo\uFFFD\n"
	if got, err := Decode([]byte("\uFEFF" + text)); err != nil || string(got) != text {
		t.Errorf("Decode() = %q, %v; want %q", got, err, text)
	}
}

// Other encodings and binary formats give ErrNotText, with a message that says what the file may be.
func TestReadAllNamesUnsupportedFormats(t *testing.T) {
	for name, c := range map[string]struct{ saved, wantErr string }{
		"Windows-1252":             {"a\nb\nZo\xeb,1\n", "line 3 seems to be in Windows-1252"},
		"Windows-1251":             {"\xcf\xe5\xf2\xf0", "legacy code page"},
		"zero byte":                {"abc\x00d", "zero byte"},
		"workbook":                 {"PK\x03\x04\x14\x00", "workbook"},
		"gzip":                     {"\x1f\x8b\x08\x00\x00", "archive"},
		"DER":                      {"\x30\x82\x01\x0a\x02\x82\x01\x01\x00", "PEM"},
		"UTF-32":                   {"\xff\xfe\x00\x00a\x00\x00\x00", "with the encoding UTF-8"},
		"UTF-16LE without a BOM":   {"a\x00b\x00", "without a byte-order mark"},
		"UTF-16BE without a BOM":   {"\x00a\x00b", "without a byte-order mark"},
		"Windows-1252 after a BOM": {"\uFEFFZo\xeb", "Windows-1252"},
		"lone surrogate at end":    {"\xff\xfea\x00\x3d\xd8", "damaged"},
		"lone high surrogate":      {"\xff\xfea\x00\x3d\xd8a\x00", "damaged"},
		"UTF-16 of odd length":     {"\xff\xfea\x00b", "damaged"},
		"lone low surrogate":       {"\xff\xfea\x00\x00\xdca\x00", "damaged"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadAll(strings.NewReader(c.saved), 100)
			if !errors.Is(err, ErrNotText) || !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("ReadAll(%q) = %v, want ErrNotText with %q", c.saved, err, c.wantErr)
			}
		})
	}
}

// ReadAll accepts from 0 to limit bytes, and refuses one more.
func TestReadAllEnforcesLimit(t *testing.T) {
	if b, err := ReadAll(strings.NewReader("12345"), 5); err != nil || !bytes.Equal(b, []byte("12345")) {
		t.Errorf("ReadAll(5 bytes, limit 5) = %q, %v; want 12345", b, err)
	}
	if _, err := ReadAll(strings.NewReader("123456"), 5); !errors.Is(err, ErrTooLarge) ||
		!strings.Contains(err.Error(), "at most 5 bytes") {
		t.Errorf("ReadAll(6 bytes, limit 5) = %v, want ErrTooLarge with the limit", err)
	}
	if b, err := ReadAll(strings.NewReader(""), 5); err != nil || len(b) != 0 {
		t.Errorf("ReadAll(empty input) = %q, %v; want nothing", b, err)
	}
}

// Path resolves a name against a directory. It expands a leading ~, unless a file has that literal name.
func TestPathResolvesRelativeNamesAndTilde(t *testing.T) {
	home, dir := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	if err := os.MkdirAll(filepath.Join(dir, "~", "old"), 0o700); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{
		"a.key":                         filepath.Join(dir, "a.key"),
		filepath.Join(home, "a.key"):    filepath.Join(home, "a.key"),
		"~":                             filepath.Join(dir, "~"), // exists under its literal name
		"~/old":                         filepath.Join(dir, "~", "old"),
		"~/keys/a.key":                  filepath.Join(home, "keys", "a.key"),
		filepath.Join("keys", "~", "a"): filepath.Join(dir, "keys", "~", "a"),
	} {
		if got, err := Path(dir, name); err != nil || got != want {
			t.Errorf("Path(dir, %q) = %q, %v; want %q", name, got, err, want)
		}
	}

	// The home of an unknown user is an error, and ~ is expanded even without a directory.
	if got, err := Path(dir, "~nobody-of-that-name/a.key"); err == nil {
		t.Errorf("Path(home of an unknown user) = %q, want an error", got)
	}
	if got, err := Path("", "~/a.key"); err != nil || got != filepath.Join(home, "a.key") {
		t.Errorf("Path(\"\", ~/a.key) = %q, %v; want a.key in %s", got, err, home)
	}
}
