package textfile

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

// JSON and JSONReader replace comments and trailing commas with spaces, and leave strings and other mistakes alone.
func TestJSONBlanksCommentsAndTrailingCommas(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":[1,2,],}`: `{"a":[1,2 ] }`,
		"[1,\r\n]":      "[1 \r\n]",
		"// from\n[1, /* two */ 2, // last\n ]//": "       \n[1,           2         \n ]  ",
		`{"a":"x,]//","b":"\\",}`:                 `{"a":"x,]//","b":"\\" }`,
		`["a\",]", "/*",]`:                        `["a\",]", "/*" ]`,
		`[1,,2]`:                                  `[1,,2]`,
		`[1/2]`:                                   `[1/2]`,
		`[,]`:                                     `[ ]`,
		`[1, `:                                    `[1, `,
	} {
		if got := string(JSON([]byte(text))); got != want {
			t.Errorf("JSON(%q) = %q, want %q", text, got, want)
		}
		for _, r := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			if got, err := io.ReadAll(iotest.OneByteReader(JSONReader(r))); err != nil || string(got) != want {
				t.Errorf("JSONReader(%q), read byte by byte = %q, %v; want %q", text, got, err, want)
			}
		}
	}
}

// JSONError adds the line number to an error, and points out typographic quotes.
func TestJSONErrorNamesTheLine(t *testing.T) {
	for text, want := range map[string]string{
		"{\n“a”: 1}":          "line 2: typographic quotes",
		"{\n\"a\": „b“}":      "line 2: typographic quotes",
		"{\"a\":\n\n'b'}":     "line 3: invalid character",
		"{\"a\":\n{\"b\":1}}": "line 2: json: cannot unmarshal",
		"{\"a\":":             "unexpected end",
	} {
		var to struct{ A string }
		if err := JSONError([]byte(text), json.Unmarshal([]byte(text), &to)); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("JSONError(%q) = %v, want an error with %q", text, err, want)
		}
	}
}
