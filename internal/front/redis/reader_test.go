package redis

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
)

// readAll parses commands until an error occurs, and returns both. At the end of valid input, the error is io.EOF.
func readAll(r *reader, from io.Reader) (commands [][]string, err error) {
	for {
		args, err := r.nextCommand()
		if err != nil {
			return commands, err
		}
		if args == nil {
			if err := r.fill(from); err != nil {
				return commands, err
			}
			continue
		}
		var command []string
		for _, a := range args {
			command = append(command, string(a))
		}
		commands = append(commands, command)
	}
}

// The reader parses RESP and inline commands and refuses invalid ones, whether they arrive at once or byte by byte.
func TestReaderParsesCommands(t *testing.T) {
	long := strings.Repeat("x", maxArgBytes)
	for _, test := range []struct{ sent, want string }{
		{"*1\r\n$4\r\nPING\r\n", `[["PING"]]`},
		{"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$4\r\nPING\r\n", `[["GET" ""] ["PING"]]`},
		{"*0\r\n*-1\r\n\r\n\nPING\r\n", `[["PING"]]`},
		{"SET  a\tb\nGET a\r\n", `[["SET" "a" "b"] ["GET" "a"]]`},
		{`SET "a b" 'c\'d' "\x41\n\q" ''` + "\n", `[["SET" "a b" "c'd" "A\nq" ""]]`},
		{"*1\r\n$72\r\n" + long[:72] + "\r\n", `[["` + long[:72] + `"]]`},
		{"PING", `[]`},
		{"*1\r\n$4\r\nPI", `[]`},

		// For invalid input, want is a part of the protocol error.
		{"*x\r\n", "invalid multibulk length"},
		{"*\r\n", "invalid multibulk length"},
		{"*1\n", "invalid multibulk length"},
		{"*1\rx", "invalid multibulk length"},
		{"*10001\r\n", "invalid multibulk length: at most 10000"},
		{"*9999999999\r\n", "invalid multibulk length"},
		{"*1\r\nGET\r\n", "expected '$', got 'G'"},
		{"*1\r\n\x00", "expected '$', got '?'"},
		{"*1\r\n$-1\r\n", "invalid bulk length"},
		{fmt.Sprintf("*1\r\n$%d\r\n", maxArgBytes+1), "invalid bulk length: at most 73728 bytes"},
		{"*20\r\n" + strings.Repeat(fmt.Sprintf("$%d\r\n%s\r\n", len(long), long), 20), "invalid bulk length: at most"},
		{strings.Repeat("x", maxInlineBytes+1), "too big inline request"},
		{`GET "a` + "\n", "unbalanced quotes"},
		{`GET "a"b` + "\n", "unbalanced quotes"},
	} {
		for name, from := range map[string]io.Reader{
			"at once": strings.NewReader(test.sent), "in bytes": iotest.OneByteReader(strings.NewReader(test.sent)),
		} {
			got, err := readAll(&reader{authenticated: true}, from)
			valid := strings.HasPrefix(test.want, "[") // want is a list of commands, not an error
			if valid && (!errors.Is(err, io.EOF) || fmt.Sprintf("%q", got) != test.want) {
				t.Errorf("readAll(%.40q) %s = %q, %v, want %s and EOF", test.sent, name, got, err, test.want)
			}
			_, isProtocolError := errors.AsType[protocolError](err)
			if !valid && (!isProtocolError || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("readAll(%.40q) %s = %v, want a protocol error with %q", test.sent, name, err, test.want)
			}
		}
	}
}

// A client that has not logged in may send only few and short arguments.
func TestReaderLimitsBeforeLogin(t *testing.T) {
	// The first header announces 11 arguments, one over maxArgsBeforeLogin. The second announces an overlong argument.
	for _, sent := range []string{"*11\r\n", fmt.Sprintf("*1\r\n$%d\r\n", maxArgBytesBeforeLogin+1)} {
		if _, err := readAll(new(reader), strings.NewReader(sent)); err == nil ||
			!strings.Contains(err.Error(), "unauthenticated") {
			t.Errorf("readAll(%q) = %v, want an error with \"unauthenticated\"", sent, err)
		}
	}
}

// A read buffer grows only for bytes that have arrived, and shrinks afterwards. All buffers together stay within one
// limit.
func TestReadBuffersShareOneLimit(t *testing.T) {
	var shared atomic.Int64 // the bytes by which all buffers exceed their initial size, smallBuffer

	// A header that only announces many long arguments does not grow the buffer.
	r := reader{authenticated: true, totalExtraBytes: &shared}
	if _, err := readAll(&r, strings.NewReader("*10000\r\n$70000\r\n")); !errors.Is(err, io.EOF) ||
		len(r.buf) != smallBuffer || shared.Load() != 0 {
		t.Fatalf("readAll = %v with a buffer of %d bytes and %d extra, want EOF, %d and 0",
			err, len(r.buf), shared.Load(), smallBuffer)
	}

	// The buffer shrinks after a long command.
	r = reader{authenticated: true, totalExtraBytes: &shared}
	argument := fmt.Sprintf("$%d\r\n%s\r\n", maxArgBytes, strings.Repeat("x", maxArgBytes))
	long := "*10\r\n" + strings.Repeat(argument, 10)
	if got, err := readAll(&r, strings.NewReader(long+"PING\r\n")); len(got) != 2 || !errors.Is(err, io.EOF) {
		t.Fatalf("readAll = %d commands, %v, want 2 and EOF", len(got), err)
	}
	if len(r.buf) != smallBuffer || shared.Load() != 0 {
		t.Errorf("the idle buffer has %d bytes and %d extra, want %d and 0", len(r.buf), shared.Load(), smallBuffer)
	}

	// Once half of the limit is in use, it also shrinks after a pipeline of short commands.
	pipeline := strings.Repeat("PING\r\n", 5000)
	shared.Store(maxTotalBufferBytes/2 + 1)
	r = reader{authenticated: true, totalExtraBytes: &shared}
	if got, _ := readAll(&r, strings.NewReader(pipeline)); len(got) != 5000 ||
		shared.Load() != maxTotalBufferBytes/2+1 {
		t.Errorf("readAll of a pipeline = %d commands with a total of %d extra bytes, want 5000 and %d",
			len(got), shared.Load(), maxTotalBufferBytes/2+1)
	}

	// At the limit a long command fails, and short ones still work.
	shared.Store(maxTotalBufferBytes)
	r = reader{authenticated: true, totalExtraBytes: &shared}
	if _, err := readAll(&r, strings.NewReader(long)); !errors.Is(err, errBuffersFull) {
		t.Errorf("readAll of a long command at the limit = %v, want errBuffersFull", err)
	}
	r = reader{authenticated: true, totalExtraBytes: &shared}
	if got, err := readAll(&r, strings.NewReader(pipeline)); len(got) != 5000 {
		t.Errorf("readAll of short commands at the limit = %d commands, %v, want 5000", len(got), err)
	}
	if shared.Load() != maxTotalBufferBytes {
		t.Errorf("the total is %d, want it unchanged at %d", shared.Load(), maxTotalBufferBytes)
	}

	// Releasing a reader subtracts its buffer from the total.
	r = reader{totalExtraBytes: &shared, buf: make([]byte, largeBuffer)}
	r.release()
	if want := int64(maxTotalBufferBytes - largeBuffer + smallBuffer); shared.Load() != want {
		t.Errorf("the total after release is %d, want %d", shared.Load(), want)
	}
}

// FuzzRESP checks that input parses the same however it is split into reads, and that parsed commands survive encoding
// and parsing them again.
func FuzzRESP(f *testing.F) {
	for _, s := range []string{
		"*1\r\n$4\r\nPING\r\n", "*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "PING\r\n", "*0\r\n*-1\r\n\r\n", "SET \"a\\x41\" 'b'\n", "*1\r\n$-1\r\n", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n\r\n\r\n", "*1\r\n$9\r\n",
	} {
		f.Add([]byte(s), uint8(3))
	}
	f.Fuzz(func(t *testing.T, sent []byte, piece uint8) {
		whole, err := readAll(&reader{authenticated: true}, bytes.NewReader(sent))
		pieces, pieceErr := readAll(&reader{authenticated: true},
			&chunkedReader{bytes.NewReader(sent), int(piece)%7 + 1})
		if !slices.EqualFunc(whole, pieces, slices.Equal) || fmt.Sprint(err) != fmt.Sprint(pieceErr) {
			t.Fatalf("readAll in pieces = %q, %v, want %q, %v as in one piece", pieces, pieceErr, whole, err)
		}

		var again []byte
		for _, command := range whole {
			again = fmt.Appendf(again, "*%d\r\n", len(command))
			for _, a := range command {
				again = fmt.Appendf(again, "$%d\r\n%s\r\n", len(a), a)
			}
		}
		second, err := readAll(&reader{authenticated: true}, bytes.NewReader(again))
		if !slices.EqualFunc(whole, second, slices.Equal) || !errors.Is(err, io.EOF) {
			t.Fatalf("readAll after encoding = %q, %v, want %q and EOF", second, err, whole)
		}
	})
}

type chunkedReader struct {
	from io.Reader
	size int
}

func (p *chunkedReader) Read(b []byte) (int, error) { return p.from.Read(b[:min(len(b), p.size)]) }
