//go:build long && linux

package postgres_test

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

var (
	guideCommands = regexp.MustCompile("(?s)<!-- api-keys test -->\n```sh\n(.*?)```")
	guideAsk      = regexp.MustCompile(`(?m)^(ask \S+)\n# -> (.*)$`)
)

// awaitAnswers defines a shell function that repeats a command until its output is right, because a revocation takes
// some milliseconds to arrive. Its timeout is far shorter than the time for which the example caches a row.
const awaitAnswers = `await() {
  local until=$((SECONDS + 30))
  until [ "$(echo $($1))" = "$2" ]; do [ $SECONDS -lt $until ] || { echo "$1: $($1), want $2"; return 1; }; done
}
`

// The commands of examples/api-keys/README.md do what it says, with PostgreSQL and four processes of the example.
func TestAPIKeysGuide(t *testing.T) {
	programs.GuideOf(t, "api-keys")
	readme, err := os.ReadFile(filepath.Join(programs.Repository, "examples", "api-keys", "README.md"))
	if err != nil {
		t.Fatal(err)
	}

	script := ""
	for _, block := range guideCommands.FindAllStringSubmatch(string(readme), -1) {
		script += block[1]
	}
	if n := len(guideAsk.FindAllString(script, -1)); n == 0 || n != strings.Count(script, "# ->") {
		t.Fatalf("%d of the guide's answers would be compared, want all:\n%s", n, script)
	}
	script = awaitAnswers + guideAsk.ReplaceAllString(script, "await '$1' '$2'")

	node := programs.Agent(t, t.TempDir(), "--no-issuer")
	env := append(programs.Postgres(t, ""), "REVOKD_URL="+node.URL, "HOME="+t.TempDir(),
		"PATH="+filepath.Dir(programs.Program(t))+":"+os.Getenv("PATH"))
	example := programs.BuildExample(t, "api-keys")
	var urls, ports []string
	for i := range 4 {
		urls = append(urls, programs.StartExample(t, example, env...))
		ports = append(ports, fmt.Sprint(8081+i), strings.TrimPrefix(urls[i], "http://127.0.0.1:"))
	}

	shell := func(script string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "bash", "-eu", "-c", script)
		cmd.Dir, cmd.Env = filepath.Join(programs.Repository, "examples", "api-keys"), env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("bash: %v: %s", err, out)
		}
	}
	shell(strings.NewReplacer(ports...).Replace(script))

	// A row that is in memory needs no database: all processes answer while its table is gone.
	shell(`psql -q -c "INSERT INTO api_keys VALUES (DEFAULT, sha256('key-4'), 'di', 'initech', 'read')"`)
	all := func(want int) {
		t.Helper()
		for _, url := range urls {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/key", nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set("Authorization", "Bearer key-4")
			res, err := (&http.Client{Timeout: time.Minute}).Do(req)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode != want {
				t.Errorf("GET %s/key: status %s, want %d", url, res.Status, want)
			}
		}
	}
	all(http.StatusOK)
	shell(`psql -q -c "DROP TABLE api_keys"`)
	for range 100 {
		all(http.StatusOK)
	}

	// The node verifies no token, and says so.
	shell(`revokd check eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl 2>&1 | grep -e --jwt-secret-file`)
}
