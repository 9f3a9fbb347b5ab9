package bulk

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const jwt = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl"

// parseList parses a list. For each entry it returns the line number, followed by the error, the raw token, or the
// request as JSON without quotes and spaces.
func parseList(in io.Reader, plain Plain) (list []string, err error) {
	lines, form, err := Open(in, plain)
	if err != nil {
		return nil, err
	}

	reader := newLineReader(lines, form, Progress{})
	for {
		e, err := reader.next(&revokdv1.RevokeRequest{})
		if errors.Is(err, io.EOF) {
			return list, nil
		}
		if err != nil {
			return list, err
		}

		text := e.req.GetToken()
		if e.err != nil {
			text = e.err.Error()
		} else if text == "" {
			b, err := protojson.Marshal(e.req)
			if err != nil {
				return list, err
			}
			text = strings.ReplaceAll(strings.ReplaceAll(string(b), " ", ""), `"`, "")
		}
		list = append(list, fmt.Sprintf("%d %s", e.lineNumber, text))
	}
}

// Open recognises JSON lines, JSON arrays, CSV and plain lists, and each entry then yields the expected request or
// error. The result is the same if the input arrives byte by byte.
func TestEachListFormatIsDetectedAndParsed(t *testing.T) {
	for _, c := range []struct {
		name, text string
		as         string   // the --as flag: the kind of id in a list without a header
		want       []string // how each entry begins: its line number, then its request or error
	}{
		{
			name: "JSON lines", text: "{\"user\":\"a\"}\n\n{\"user\":\"b\"}",
			want: []string{"1 {who:{user:a}}", "3 {who:{user:b}}"},
		},
		{
			name: "concatenated files with a byte order mark", text: "{\"user\":\"a\"}\n\ufeff{\"user\":\"b\"}",
			want: []string{"1 {who:{user:a}}", "2 {who:{user:b}}"},
		},
		{
			name: "array", text: "[ {\"user\" : \"a\"},\n{\"user\":\"b\"} ]\n",
			want: []string{"1 {who:{user:a}}", "2 {who:{user:b}}"},
		},
		{
			name: "array of texts and numbers", text: `["0042",17]`, as: "user",
			want: []string{"1 {who:{user:0042}}", "2 {who:{user:17}}"},
		},
		{name: "empty array", text: "[]", want: nil},
		{
			name: "CSV", text: "user,reason\n0042,logout\n\"b\",\n",
			want: []string{"2 {who:{user:0042},reason:REASON_LOGOUT}", "3 {who:{user:b}}"},
		},
		{
			name: "CSV of a spreadsheet",
			text: "\r\nJTI;Issuer;Expires at;;\r\na1;https://id.example;1767225600" +
				";;\r\n;;;;\r\na2;https://id.example;2026-01-01T00:00:00Z;;\r\n",
			want: []string{
				"3 {match:{claims:{iss:https://id.example,jti:a1}},expiresAt:2026-01-01T00:00:00Z}",
				"5 {match:{claims:{iss:https://id.example,jti:a2}},expiresAt:2026-01-01T00:00:00Z}",
			},
		},
		{
			name: "CSV with a separator", text: "sep=;\r\nuser;reason\r\na;logout\r\n",
			want: []string{"3 {who:{user:a},reason:REASON_LOGOUT}"},
		},
		{
			name: "CSV with tabs", text: "session_id\ttenant\ns1\tt1\ns2\t\ns3\n",
			want: []string{"2 {who:{session:s1,tenant:t1}}", "3 line: missing", "4 line: missing"},
		},
		{
			name: "CSV with quotes", text: "user\n\"CN=a,OU=\"\"b\"\"\"\nCN=a,OU=b\n\"a\n",
			want: []string{`2 {who:{user:CN=a,OU=\b\}}`, "3 line: malformed", "4 line: malformed"},
		},
		{
			name: "CSV with line breaks in quotes",
			text: "jti,note\r\na1,\"Lost.\r\n\r\n# x\nCalled \"\"no\"\"\nan answer\"\r\n# \"b\na2,\"x\ny z\"",
			want: []string{"2 {match:{claims:{jti:a1}}}", "8 {match:{claims:{jti:a2}}}"},
		},
		{
			name: "CSV with a line break in an id", text: "user\n\"a\nb\"\nc\n",
			want: []string{"2 user: malformed", "4 {who:{user:c}}"},
		},
		{
			name: "CSV with line breaks in a legacy code page", text: "jti,note\na1,\"Zo\xeb\nwas called\n\"\na2,\n",
			want: []string{"2 line: malformed (text): valid UTF-8", "5 {match:{claims:{jti:a2}}}"},
		},
		{
			name: "CSV with a separator in a column's name", text: "\"note, long\",jti,x\nn,a1,b\n",
			want: []string{"2 {match:{claims:{jti:a1}}}"},
		},
		{
			name: "CSV with its whole header in quotes", text: "\"jti,note\"\na1,x\n\"a2,x\"\n",
			want: []string{"2 {match:{claims:{jti:a1}}}", "3 line: malformed"},
		},
		{
			name: "exp that is not a time",
			text: "jti;expires_at\na;46402.4375\nb;46402\nc;46402,4375\nd;3600\ne;1h\n" +
				"f;01:00:00\ng;20270115\nh;1970-01-01 12:53:22\n",
			want: []string{
				"2 exp: out_of_range", "3 exp: out_of_range", "4 exp: malformed",
				"5 exp: out_of_range", "6 exp: malformed",
				"7 exp: malformed", "8 exp: out_of_range", "9 exp: out_of_range",
			},
		},
		{name: "exp of a spreadsheet", text: "jti,exp\na1,1.76723E+09\n", want: []string{"2 exp: malformed"}},
		{name: "tokens", text: jwt + "\nBearer " + jwt + "\n", want: []string{"1 " + jwt, "2 " + jwt}},
		{name: "quoted token with --as token", text: "\"" + jwt + "\"\n", as: "token", want: []string{"1 " + jwt}},
		{
			name: "users", text: "0042\r\n b \r\n\r\n\"c\"\r\nundefined\r\n", as: "user",
			want: []string{"1 {who:{user:0042}}", "2 {who:{user:b}}", "4 {who:{user:c}}", "5 user: malformed"},
		},
		{name: "users with a header", text: "User ID\na\n", as: "user", want: []string{"2 {who:{user:a}}"}},
		{name: "users with other columns", text: "a;2026-01-01\n", as: "user", want: []string{"1 line: malformed"}},
		{
			name: "jtis", text: "a1\n" + jwt + "\n", as: "jti",
			want: []string{"1 {match:{claims:{jti:a1}}}", "2 jti: malformed (token)"},
		},
		{name: "tenants", text: "acme", as: "tenant", want: []string{"1 {who:{tenant:acme}}"}},
		{
			name: "legacy code page", text: "user\nZo\xeb\n",
			want: []string{"2 line: malformed (text): valid UTF-8: the file seems to be in Windows-1252"},
		},
		{name: "nothing", text: "", as: "user", want: nil},
		{name: "blank", text: "\r\n \r\n", want: nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			for _, in := range []io.Reader{strings.NewReader(c.text), iotest.OneByteReader(strings.NewReader(c.text))} {
				got, err := parseList(in, Plain{As: c.as})
				if err != nil || !slices.EqualFunc(got, c.want, strings.HasPrefix) {
					t.Errorf("parseList(%q) = %q, %v; want %q", c.text, got, err, c.want)
				}
			}
		})
	}
}

// A list whose format is unclear or broken fails as a whole, with an error that quotes none of its values.
func TestUnusableListIsRejected(t *testing.T) {
	for _, c := range []struct{ name, text, wantErr string }{
		{"bare ids without --as", "a1\na2\n", "--as"},
		{"mixed line ends", "jti,\"a\nb\"\ra1,secret\r", "one kind of line end"},
		{"title", "Users that left;;\nuser;reason;\n", "Remove a title above the header"},
		{"unknown column", "user,device\na,b\n", "column 2 is unknown"},
		{"column that is there twice", "user,sub\na,b\n", "column 2 means the same as column 1"},
		{"only an unknown column", "Email\nsecret@example.com\n", "no column is known"},
		{"quote that is not closed", "jti,note\na1,\"secret\na2,x\n", "line 2: malformed (text): a quote"},
		{"quote within a cell", "jti,note\na1,\"secret\nan \"x\"\nb,c\n", "line 2: malformed (text): a quote"},
		{"cell without end", "jti,note\na1,\"" + strings.Repeat("secret\n", MaxLine) + "\"\n", "line 2: malformed"},
		{"array that does not end", `[{"user":"a"}`, "does not end"},
		{"array with an error", `[{"user":"secret"},,]`, "no valid JSON"},
		{"array with a comma at its end", `[{"user":"secret"},]`, "no comma before ]"},
		{"array with a comment", "[\n// secret\n]", "no comments"},
		{"UTF-16 without a byte order mark", "u\x00s\x00e\x00r\x00\n\x00", "without a byte-order mark"},
		{"workbook", "PK\x03\x04\x14\x00\n5\n", "workbook"},
		{"array and more", `[{"user":"a"}] x`, "there is more text"},
		{"array with an element without end", `["` + strings.Repeat("a", maxElementBytes), "too large"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := parseList(strings.NewReader(c.text), Plain{})
			if err == nil || !strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "secret") {
				t.Errorf("parseList(%.60q) = %v, want an error with %q that quotes no value", c.text, err, c.wantErr)
			}
		})
	}
}

// endlessReader is a reader that repeats line forever, and counts the bytes read.
type endlessReader struct {
	line string
	at   int
	read int
}

func (e *endlessReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = e.line[e.at]
		e.at = (e.at + 1) % len(e.line)
	}
	e.read += len(p)
	return len(p), nil
}

// JSON arrays, CSV and JSON lines are parsed as they arrive, with little read ahead.
func TestListsAreStreamed(t *testing.T) {
	// Each list is head followed by endless copies of line, so a parser that read all of it first would never return.
	for _, c := range []struct{ head, line string }{{"[", `{"user":"a"},`}, {"user\n", "a\n"}, {"", `{"user":"a"}` + "\n"}} {
		in := &endlessReader{line: c.line}
		lines, form, err := Open(io.MultiReader(strings.NewReader(c.head), in), Plain{})
		if err != nil {
			t.Fatal(err)
		}

		reader := newLineReader(lines, form, Progress{})
		for range 1000 {
			if e, err := reader.next(&revokdv1.RevokeRequest{}); err != nil || e.err != nil {
				t.Fatalf("next() in a list of %q = line error %v, error %v; want neither", c.line, e.err, err)
			}
		}
		if in.read > 1<<20 {
			t.Errorf("1000 entries of %q have read %d bytes, want at most 1 MiB", c.line, in.read)
		}
	}
}

// A line that is typed on stdin is parsed before the next one arrives.
func TestFirstLineIsParsedWithoutReadAhead(t *testing.T) {
	// The pipe delivers one line and then stays open, like a terminal.
	r, w := io.Pipe()
	defer w.Close()
	go func() { _, _ = io.WriteString(w, "a\n") }()
	done := make(chan parsedLine)
	go func() {
		if lines, form, err := Open(r, Plain{As: "user"}); err == nil {
			e, _ := newLineReader(lines, form, Progress{}).next(&revokdv1.RevokeRequest{})
			done <- e
		}
	}()

	select {
	case e := <-done:
		if e.req.GetWho().GetUser() != "a" {
			t.Errorf("next() = %+v, want the user a", e)
		}
	case <-time.After(10 * time.Second):
		t.Errorf("next() has not returned after 10 s, want the first line at once")
	}
}
