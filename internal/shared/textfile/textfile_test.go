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

// in16 returns a text in UTF-16.
func in16(order binary.AppendByteOrder, text string) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

func TestRead(t *testing.T) {
	const text = "user: 0042\r\nname: Zoë 👩 王\n"
	for name, saved := range map[string]string{
		"UTF-8":                   text,
		"UTF-8 with a mark":       "\xef\xbb\xbf" + text,
		"UTF-16LE with a mark":    in16(binary.LittleEndian, byteOrderMark+text),
		"UTF-16BE with a mark":    in16(binary.BigEndian, byteOrderMark+text),
		"UTF-16LE without a mark": in16(binary.LittleEndian, text),
		"UTF-16BE without a mark": in16(binary.BigEndian, text),
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := Read(path, 100); err != nil || string(got) != text {
				t.Errorf("Read: %q, %v", got, err)
			}
			if got, err := io.ReadAll(NewReader(iotest.OneByteReader(strings.NewReader(saved)))); err != nil || string(got) != text {
				t.Errorf("byte by byte: %q, %v", got, err)
			}
		})
	}
}

func TestLongUTF16(t *testing.T) {
	text := strings.Repeat("a👩", 100_000)
	got, err := io.ReadAll(NewReader(strings.NewReader(in16(binary.BigEndian, text))))
	if err != nil || string(got) != text {
		t.Errorf("%d bytes, %v; want %d", len(got), err, len(text))
	}
}

func TestRefused(t *testing.T) {
	for name, c := range map[string]struct{ saved, says string }{
		"Windows-1252":          {"a\nb\nZo\xeb,1\n", "line 3 seems to be in Windows-1252"},
		"Windows-1251":          {"\xcf\xe5\xf2\xf0", "legacy code page"},
		"zero byte":             {"abc\x00d", "zero byte"},
		"workbook":              {"PK\x03\x04\x14\x00", "Excel workbook"},
		"rich text":             {`{\rtf1\ansi abc}`, "plain text"},
		"gzip":                  {"\x1f\x8b\x08\x00\x00", "gzip"},
		"DER":                   {"\x30\x82\x01\x0a\x02", "PEM"},
		"UTF-32":                {"\xff\xfe\x00\x00a\x00\x00\x00", "UTF-32"},
		"half a pair":           {"\xff\xfea\x00\x3d\xd8", "ends within a character"},
		"half a pair in it":     {"\xff\xfea\x00\x3d\xd8a\x00", "half a character"},
		"UTF-16 of odd length":  {"\xff\xfea\x00b", "ends within a character"},
		"second half of a pair": {"\xff\xfea\x00\x00\xdca\x00", "half a character"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := ReadAll(strings.NewReader(c.saved), 100)
			if !errors.Is(err, ErrNotText) || !strings.Contains(err.Error(), c.says) {
				t.Errorf("%v; want %q", err, c.says)
			}
		})
	}
}

func TestLimit(t *testing.T) {
	if b, err := ReadAll(strings.NewReader("12345"), 5); err != nil || !bytes.Equal(b, []byte("12345")) {
		t.Errorf("%q, %v", b, err)
	}
	if _, err := ReadAll(strings.NewReader("123456"), 5); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), "at most 5 bytes") {
		t.Errorf("%v", err)
	}
	if b, err := ReadAll(strings.NewReader(""), 5); err != nil || len(b) != 0 {
		t.Errorf("empty: %q, %v", b, err)
	}
}

func TestPath(t *testing.T) {
	home, dir := t.TempDir(), t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	if err := os.MkdirAll(filepath.Join(dir, "~", "old"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"a.key":                         filepath.Join(dir, "a.key"),
		filepath.Join(home, "a.key"):    filepath.Join(home, "a.key"),
		"~":                             filepath.Join(dir, "~"), // it is there
		"~/old":                         filepath.Join(dir, "~", "old"),
		"~/keys/a.key":                  filepath.Join(home, "keys", "a.key"),
		filepath.Join("keys", "~", "a"): filepath.Join(dir, "keys", "~", "a"),
	} {
		if got, err := Path(dir, name); err != nil || got != want {
			t.Errorf("%s: %s, %v; want %s", name, got, err, want)
		}
	}
	if got, err := Path(dir, "~nobody-of-that-name/a.key"); err == nil {
		t.Errorf("a home directory of nobody: %s", got)
	}
	if got, err := Path("", "~/a.key"); err != nil || got != filepath.Join(home, "a.key") {
		t.Errorf("%s, %v", got, err)
	}
}
