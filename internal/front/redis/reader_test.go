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

// readAll returns the commands that a client sends, and the error that ends them.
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

func TestReader(t *testing.T) {
	long := strings.Repeat("x", maxArgument)
	for _, test := range []struct{ sent, want string }{
		{"*1\r\n$4\r\nPING\r\n", `[["PING"]]`},
		{"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*1\r\n$4\r\nPING\r\n", `[["GET" ""] ["PING"]]`},
		{"*0\r\n*-1\r\n\r\n\nPING\r\n", `[["PING"]]`},
		{"SET  a\tb\nGET a\r\n", `[["SET" "a" "b"] ["GET" "a"]]`},
		{`SET "a b" 'c\'d' "\x41\n\q" ''` + "\n", `[["SET" "a b" "c'd" "A\nq" ""]]`},
		{"*1\r\n$72\r\n" + long[:72] + "\r\n", `[["` + long[:72] + `"]]`},
		{"PING", `[]`},
		{"*1\r\n$4\r\nPI", `[]`},

		{"*x\r\n", "invalid multibulk length"},
		{"*\r\n", "invalid multibulk length"},
		{"*1\n", "invalid multibulk length"},
		{"*1\rx", "invalid multibulk length"},
		{"*10001\r\n", "invalid multibulk length: at most 10000"},
		{"*9999999999\r\n", "invalid multibulk length"},
		{"*1\r\nGET\r\n", "expected '$', got 'G'"},
		{"*1\r\n\x00", "expected '$', got '?'"},
		{"*1\r\n$-1\r\n", "invalid bulk length"},
		{fmt.Sprintf("*1\r\n$%d\r\n", maxArgument+1), "invalid bulk length: at most 73728 bytes"},
		{"*20\r\n" + strings.Repeat(fmt.Sprintf("$%d\r\n%s\r\n", len(long), long), 20), "invalid bulk length: at most"},
		{strings.Repeat("x", maxInline+1), "too big inline request"},
		{`GET "a` + "\n", "unbalanced quotes"},
		{`GET "a"b` + "\n", "unbalanced quotes"},
	} {
		for name, from := range map[string]io.Reader{"at once": strings.NewReader(test.sent), "in bytes": iotest.OneByteReader(strings.NewReader(test.sent))} {
			got, err := readAll(&reader{authenticated: true}, from)
			if strings.HasPrefix(test.want, "[") && (!errors.Is(err, io.EOF) || fmt.Sprintf("%q", got) != test.want) {
				t.Errorf("%.40q %s: %q, %v", test.sent, name, got, err)
			}
			if _, ok := errors.AsType[protocolError](err); !strings.HasPrefix(test.want, "[") && (!ok || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%.40q %s: %v, want %q", test.sent, name, err, test.want)
			}
		}
	}
	for _, sent := range []string{"*11\r\n", fmt.Sprintf("*1\r\n$%d\r\n", maxArgumentBeforeLogin+1)} {
		if _, err := readAll(new(reader), strings.NewReader(sent)); err == nil || !strings.Contains(err.Error(), "unauthenticated") {
			t.Errorf("%q of a stranger: %v", sent, err)
		}
	}
}

// A client that announces much gets memory only for what it sends, and all clients together get no more than their share.
func TestBuffers(t *testing.T) {
	var shared atomic.Int64
	r := reader{authenticated: true, totalExtraBytes: &shared}
	if _, err := readAll(&r, strings.NewReader("*10000\r\n$70000\r\n")); !errors.Is(err, io.EOF) || len(r.buf) != smallBuffer || shared.Load() != 0 {
		t.Fatalf("%v, a buffer of %d bytes, %d shared", err, len(r.buf), shared.Load())
	}
	r = reader{authenticated: true, totalExtraBytes: &shared}
	argument := fmt.Sprintf("$%d\r\n%s\r\n", maxArgument, strings.Repeat("x", maxArgument))
	long := "*10\r\n" + strings.Repeat(argument, 10)
	if got, err := readAll(&r, strings.NewReader(long+"PING\r\n")); len(got) != 2 || !errors.Is(err, io.EOF) {
		t.Fatalf("%d commands, %v", len(got), err)
	}
	if len(r.buf) != smallBuffer || shared.Load() != 0 {
		t.Errorf("a buffer of %d bytes stays, %d shared", len(r.buf), shared.Load())
	}
	pipeline := strings.Repeat("PING\r\n", 5000)
	shared.Store(maxTotalBufferBytes/2 + 1)
	r = reader{authenticated: true, totalExtraBytes: &shared}
	if got, _ := readAll(&r, strings.NewReader(pipeline)); len(got) != 5000 || shared.Load() != maxTotalBufferBytes/2+1 {
		t.Errorf("after %d short commands an idle connection keeps %d bytes that others need", len(got), len(r.buf))
	}
	shared.Store(maxTotalBufferBytes)
	if _, err := readAll(&reader{authenticated: true, totalExtraBytes: &shared}, strings.NewReader(long)); !errors.Is(err, errBuffersFull) {
		t.Errorf("with full buffers: %v", err)
	}
	if got, err := readAll(&reader{authenticated: true, totalExtraBytes: &shared}, strings.NewReader(pipeline)); len(got) != 5000 {
		t.Errorf("short commands with full buffers: %d, %v", len(got), err)
	}
	if shared.Load() != maxTotalBufferBytes {
		t.Errorf("%d shared", shared.Load())
	}
	r = reader{totalExtraBytes: &shared, buf: make([]byte, largeBuffer)}
	r.release()
	if shared.Load() != maxTotalBufferBytes-largeBuffer+smallBuffer {
		t.Errorf("%d shared after a release", shared.Load())
	}
}

// FuzzRESP: the pieces in which commands arrive do not matter, and a command that was written anew is the same.
func FuzzRESP(f *testing.F) {
	for _, s := range []string{
		"*1\r\n$4\r\nPING\r\n", "*2\r\n$3\r\nGET\r\n$0\r\n\r\n", "PING\r\n", "*0\r\n*-1\r\n\r\n", "SET \"a\\x41\" 'b'\n", "*1\r\n$-1\r\n", "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n\r\n\r\n", "*1\r\n$9\r\n",
	} {
		f.Add([]byte(s), uint8(3))
	}
	f.Fuzz(func(t *testing.T, sent []byte, piece uint8) {
		whole, err := readAll(&reader{authenticated: true}, bytes.NewReader(sent))
		pieces, pieceErr := readAll(&reader{authenticated: true}, &inPieces{bytes.NewReader(sent), int(piece)%7 + 1})
		if !slices.EqualFunc(whole, pieces, slices.Equal) || fmt.Sprint(err) != fmt.Sprint(pieceErr) {
			t.Fatalf("at once %q, %v; in pieces %q, %v", whole, err, pieces, pieceErr)
		}
		var again []byte
		for _, command := range whole {
			again = fmt.Appendf(again, "*%d\r\n", len(command))
			for _, a := range command {
				again = fmt.Appendf(again, "$%d\r\n%s\r\n", len(a), a)
			}
		}
		if second, err := readAll(&reader{authenticated: true}, bytes.NewReader(again)); !slices.EqualFunc(whole, second, slices.Equal) || !errors.Is(err, io.EOF) {
			t.Fatalf("%q is read as %q, %v", whole, second, err)
		}
	})
}

type inPieces struct {
	from io.Reader
	size int
}

func (p *inPieces) Read(b []byte) (int, error) { return p.from.Read(b[:min(len(b), p.size)]) }
