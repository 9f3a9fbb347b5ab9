package edgetest_test

import (
	"bufio"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// The API answers as the scripts in ../testdata/*.txt say. Each script runs on a node of its own. By default it uses
// one of the four protocols, and in a full sweep all of them. The lines of a file are:
//
//	== name                           begins a script
//	T = mint {"sub":"..."}            makes the token $T from the members of a MintTokenRequest
//	advance 2s                        moves the node's clock
//	Method {...} => a.b=c d=          expects success, with the value c at the JSON path a.b, and no field d
//	Method {...} !! code kind field   expects this error; kind and field are optional
//
// $LONG is a text that is too long for a token, and @+2s is the node's time plus 2 s. A line that ends in \ continues
// on the next one.
func TestScripts(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob = %v, %v, want at least one file of scripts", files, err)
	}

	protocols := []string{"json", "connect", "grpc", "grpc-web"}
	for _, file := range files {
		all := readScripts(t, file)
		for i, name := range slices.Sorted(maps.Keys(all)) {
			t.Run(strings.TrimSuffix(filepath.Base(file), ".txt")+"/"+name, func(t *testing.T) {
				t.Parallel()
				for _, proto := range sweep.Size(t, []string{protocols[i%len(protocols)]}, protocols) {
					t.Run(proto, func(t *testing.T) {
						f := apitest.Start(t)
						for _, p := range protocolsOf(f, dialGRPC(f)) {
							if p.name == proto {
								playScript(f, p, all[name])
							}
						}
					})
				}
			})
		}
	}
}

// scriptLine is one command of a script, with its line number in the file.
type scriptLine struct {
	number int
	text   string
}

// readScripts returns the scripts in a file, by name.
func readScripts(t *testing.T, file string) map[string][]scriptLine {
	t.Helper()
	in, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()

	all := make(map[string][]scriptLine)
	name, pending := "", ""
	scanner := bufio.NewScanner(in)
	for n := 1; scanner.Scan(); n++ {
		text := pending + strings.TrimSpace(scanner.Text())
		pending = ""
		if more, ok := strings.CutSuffix(text, `\`); ok {
			pending = more
			continue
		}

		switch {
		case text == "" || strings.HasPrefix(text, "#"):
		case strings.HasPrefix(text, "== "):
			name = strings.ReplaceAll(strings.TrimPrefix(text, "== "), " ", "_")
			if _, twice := all[name]; twice {
				t.Fatalf("%s:%d: a second script is named %s, want unique names", file, n, name)
			}
		default:
			all[name] = append(all[name], scriptLine{n, text})
		}
	}
	if scanner.Err() != nil {
		t.Fatal(scanner.Err())
	}
	return all
}

var (
	relativeTimePattern = regexp.MustCompile(`@([+-][0-9a-z]+)`)
	variablePattern     = regexp.MustCompile(`\$([A-Z][A-Z0-9]*)`)
)

// playScript runs the lines of one script over p. TestScripts describes their syntax.
func playScript(f *apitest.Fixture, p protocol, lines []scriptLine) {
	f.Helper()
	tokens := map[string]string{"LONG": strings.Repeat("a", 64<<10+1)}
	for _, l := range lines {
		// Expand times and tokens.
		text := relativeTimePattern.ReplaceAllStringFunc(l.text, func(s string) string {
			d, err := time.ParseDuration(s[1:])
			if err != nil {
				f.Fatalf("line %d: %v", l.number, err)
			}
			return f.Clock.Now().Add(d).Format(time.RFC3339Nano)
		})
		text = variablePattern.ReplaceAllStringFunc(text, func(s string) string {
			v, ok := tokens[s[1:]]
			if !ok {
				f.Fatalf("line %d: %s is undefined, want an earlier line that mints it", l.number, s)
			}
			return v
		})

		if name, rest, ok := strings.Cut(text, " = mint "); ok {
			tokens[name] = f.MintJSON(rest)
			continue
		}
		if d, ok := strings.CutPrefix(text, "advance "); ok {
			by, err := time.ParseDuration(d)
			if err != nil {
				f.Fatalf("line %d: %v", l.number, err)
			}
			f.Advance(by)
			continue
		}

		method, rest, _ := strings.Cut(text, " ")
		if body, want, ok := strings.Cut(rest, " => "); ok {
			r := p.call(method, body)
			if r.Confirm != "" { // the node asks to confirm a broad write, and scripts always agree
				r = p.call(method, strings.TrimSuffix(body, "}")+`,"options":{"confirmation":"`+r.Confirm+`"}}`)
			}
			if r.Code != "ok" {
				f.Fatalf("line %d: %s = %s (%s) %v, want ok", l.number, method, r.Code, r.Text, r.Detail)
			}
			for field := range strings.FieldsSeq(want) {
				path, value, _ := strings.Cut(field, "=")
				if got := r.Field(path); got != value {
					f.Errorf("line %d: %s: %s is %q, want %q", l.number, method, path, got, value)
				}
			}
			continue
		}

		body, want, ok := strings.Cut(rest, " !! ")
		if !ok {
			f.Fatalf("line %d has no expectation, want => or !!", l.number)
		}
		r := p.call(method, body)
		wants := append(strings.Fields(want), "", "")
		code, kind, field := wants[0], wants[1], wants[2]
		if r.Code != code || kind != "" && r.Detail.GetKind() != kind || field != "" && r.Detail.GetField() != field {
			f.Errorf("line %d: %s = %s %s %s (%s), want %s",
				l.number, method, r.Code, r.Detail.GetKind(), r.Detail.GetField(), r.Text, want)
		}
	}
}
