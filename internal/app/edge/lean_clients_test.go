//go:build long

package edge

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
)

// The usual clients get right answers, and reach the lean path unless they send chunks or wait for 100 Continue.
func TestLeanClients(t *testing.T) {
	f := start(t)
	good, dead := f.mint(devissuer.Params{Sub: "canary-a"}), f.mint(devissuer.Params{Sub: "canary-b"})
	f.logOut(t, dead)
	const calls = 8
	var checks, syncs, want []string
	for range calls / 2 {
		checks = append(checks, `{"token":"`+good+`"}`, `{"token":"`+dead+`"}`)
		syncs = append(syncs, `{"run":""`+vouch(good)+`}`, `{"run":""`+vouch(dead)+`}`)
		want = append(want, "a", "r")
	}
	type command func(url string, bodies []string) []string
	script := func(words ...string) command {
		return func(url string, bodies []string) []string { return slices.Concat(words, []string{url}, bodies) }
	}
	curl := func(options ...string) command {
		return func(url string, bodies []string) []string {
			words := []string{"curl"}
			for _, body := range bodies {
				words = slices.Concat(words, options, []string{"-sS", "--json", body, url, "--next"})
			}
			return words[:len(words)-1]
		}
	}
	verdict := regexp.MustCompile(`"verdict":"(?:VERDICT_)?(\w)`)
	const dir = "testdata/clients/"
	for name, c := range map[string]struct {
		command
		lean bool
	}{
		"curl":             {curl(), true},
		"curl with Expect": {curl("-H", "Expect: 100-continue"), false},
		"Python":           {script("python3", dir+"post.py"), true},
		"Node, fetch":      {script("node", dir+"post.mjs", "fetch"), true},
		"Node, http":       {script("node", dir+"post.mjs", "http"), true},
		"Node, chunks":     {script("node", dir+"post.mjs", "chunked"), false},
		"Java":             {script("java", dir+"Post.java"), true},
	} {
		for path, bodies := range map[string][]string{revocationPath + "Check": checks, library.Path: syncs} {
			before, words := f.gauge("lean_requests_total"), c.command(f.url+path, bodies)
			cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
			cmd.Env = append(os.Environ(), "no_proxy=*", "NO_PROXY=*")
			out, err := cmd.CombinedOutput()
			var got []string
			for _, m := range verdict.FindAllSubmatch(out, -1) {
				got = append(got, string(m[1][0]|0x20))
			}
			lean := f.gauge("lean_requests_total") - before
			t.Logf("%s, %s: %v of %d calls were lean", name, path, lean, calls)
			if err != nil || !slices.Equal(got, want) || c.lean != (lean > 0) {
				t.Errorf("%s, %s: %v, %v lean calls: %s", name, path, err, lean, out)
			}
		}
	}
}
