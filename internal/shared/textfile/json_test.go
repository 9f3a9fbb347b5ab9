package textfile

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestJSON(t *testing.T) {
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
			t.Errorf("%q: %q, want %q", text, got, want)
		}
		for _, r := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			if got, err := io.ReadAll(iotest.OneByteReader(JSONReader(r))); err != nil || string(got) != want {
				t.Errorf("in pieces %q: %q, %v; want %q", text, got, err, want)
			}
		}
	}
}

func TestJSONError(t *testing.T) {
	for text, want := range map[string]string{
		"{\n“a”: 1}":          "line 2: typographic quotes",
		"{\n\"a\": „b“}":      "line 2: typographic quotes",
		"{\"a\":\n\n'b'}":     "line 3: invalid character",
		"{\"a\":\n{\"b\":1}}": "line 2: json: cannot unmarshal",
		"{\"a\":":             "unexpected end",
	} {
		var to struct{ A string }
		if err := JSONError([]byte(text), json.Unmarshal([]byte(text), &to)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
