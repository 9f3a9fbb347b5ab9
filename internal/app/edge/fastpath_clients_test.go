//go:build long

package edge_test

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/library"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// Common HTTP clients get the right verdicts. They reach the fast path unless they send chunks or wait for 100
// Continue.
func TestFastPathClients(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	good := f.Mint(devissuer.Params{Sub: "canary-a"})
	dead := f.Mint(devissuer.Params{Sub: "canary-b"})
	f.LogOut(t, dead)

	// Each client checks the active and the revoked token in turn. want has the first letters of the verdicts.
	const calls = 8
	var checks, syncs, want []string
	for range calls / 2 {
		checks = append(checks, `{"token":"`+good+`"}`, `{"token":"`+dead+`"}`)
		syncs = append(syncs, `{"run":""`+apitest.SyncTokens(good)+`}`, `{"run":""`+apitest.SyncTokens(dead)+`}`)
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
		fast bool
	}{
		"curl":             {curl(), true},
		"curl with Expect": {curl("-H", "Expect: 100-continue"), false},
		"Python":           {script("python3", dir+"post.py"), true},
		"Node, fetch":      {script("node", dir+"post.mjs", "fetch"), true},
		"Node, http":       {script("node", dir+"post.mjs", "http"), true},
		"Node, chunks":     {script("node", dir+"post.mjs", "chunked"), false},
		"Java":             {script("java", dir+"Post.java"), true},
	} {
		for path, bodies := range map[string][]string{apitest.RevocationPath + "Check": checks, library.Path: syncs} {
			before := f.Gauge("lean_requests_total")
			words := c.command(f.URL+path, bodies)
			cmd := exec.CommandContext(t.Context(), words[0], words[1:]...)
			cmd.Env = append(os.Environ(), "no_proxy=*", "NO_PROXY=*")
			out, err := cmd.CombinedOutput()

			var got []string
			for _, m := range verdict.FindAllSubmatch(out, -1) {
				got = append(got, string(m[1][0]|0x20))
			}
			fast := f.Gauge("lean_requests_total") - before
			t.Logf("%s, %s: %v of %d calls took the fast path", name, path, fast, calls)
			if err != nil || !slices.Equal(got, want) || c.fast != (fast > 0) {
				t.Errorf("%s, %s: verdicts %q, error %v, %v calls on the fast path, want %q and fast path: %v\n%s",
					name, path, got, err, fast, want, c.fast, out)
			}
		}
	}
}
