package docs

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/gobuild"
)

// Each row of the HTTP guide's table of calls does its job at a node without a key.
func TestHTTPGuide(t *testing.T) {
	t.Parallel()
	term := &terminal{t: t, dir: t.TempDir(), env: docsEnv(t, t.TempDir())}
	term.run(t.Context(), "echo super-secret >secret.txt")
	term.run(t.Context(), "revokd agent --no-issuer")
	page, err := os.ReadFile(filepath.Join(gobuild.Root(t), "docs", "guide", "http.md"))
	term.check(err)

	sign := func(flags string) string {
		t.Helper()
		_, token := term.run(t.Context(), "revokd dev token --jwt-secret-file secret.txt --sub 1 "+flags)
		return strings.TrimSpace(token)
	}
	call := func(when, token, want string, members ...string) {
		t.Helper()
		row := regexp.MustCompile("\\| " + when + " \\| `(\\w+)` `(.*?)`").FindStringSubmatch(string(page))
		if row == nil {
			t.Fatalf("the table has no row %q", when)
		}
		members = append(members, strings.Replace(row[2], "...", token, 1)[1:])
		res, err := http.Post(term.url+"/revokd.v1.RevocationService/"+row[1], "application/json",
			strings.NewReader("{"+strings.Join(members, ",")))
		term.check(err)
		defer res.Body.Close()
		body, err := io.ReadAll(res.Body)
		term.check(err)
		if res.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			t.Fatalf("%s: status %d %s, want 200 with %s", when, res.StatusCode, body, want)
		}
	}
	active := func(token string) { t.Helper(); call("every request", token, "VERDICT_ACTIVE") }
	revoked := func(token string) { t.Helper(); call("every request", token, "VERDICT_REVOKED") }
	newPassword := func(when, token string) {
		t.Helper()
		call(when, token, "OUTCOME_REVOKED", `"noWait":true`)
		time.Sleep(time.Second) // the guide's wait, at whose end a login with the old password signs
		inFlight := sign("--sid in-flight")
		call(when, token, "OUTCOME_REVOKED")
		revoked(inFlight)
		active(sign("--sid next"))
	}

	phone, laptop, tablet := sign("--sid phone"), sign("--sid laptop"), sign("--sid tablet")
	call("logout", phone, "OUTCOME_REVOKED")
	revoked(phone)
	active(tablet)

	newPassword("password change", laptop)
	revoked(tablet)
	active(laptop)

	call("ban", "", "OUTCOME_REVOKED")
	revoked(laptop)
	revoked(sign("--sid banned"))
	call("end of a ban", "", "OUTCOME_UNBLOCKED")
	active(laptop)

	call("logout everywhere", sign("--sid desktop"), "OUTCOME_REVOKED")
	revoked(laptop)

	forgotten := sign("--sid forgotten")
	active(forgotten)
	newPassword("password reset", "")
	revoked(forgotten)

	first, second := sign("--sid watch"), sign("--sid watch --claim gen:=1")
	call("every refresh", first, `"ROTATION_ROTATED","next":{"sid":"watch","gen":1,`)
	call("every refresh", first, "ROTATION_REPEATED")
	call("every refresh", second, "ROTATION_ROTATED")
	call("every refresh", first, "ROTATION_REUSED")
	revoked(second)
}
