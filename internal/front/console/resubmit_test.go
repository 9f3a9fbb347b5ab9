package console_test

import (
	"html"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
)

// A confirmation that is sent several times, at once or later, is carried out, audited and reported as new only once.
func TestFormThatIsSentAgainSaysDoneAlready(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	const button = "Log out all devices"
	preview := d.admin.Press(d.admin.LookUpUser(), button)

	var pages [4]string
	var clicks sync.WaitGroup
	for i := range pages {
		clicks.Go(func() { pages[i] = d.admin.Press(preview, button) })
	}
	clicks.Wait()
	all := strings.Join(pages[:], "")
	if strings.Count(all, "<h1>Logged out") != 1 || strings.Count(all, "<h1>Done already") != len(pages)-1 {
		t.Errorf("want one page that says Logged out, and Done already on the others:\n%s", all)
	}

	d.Advance(20 * time.Minute)
	token := d.login(nil)
	d.admin.Reads(d.admin.Press(preview, button), "Done already", "done already at 2 Nov 2026, 12:00:00 UTC")
	if lines := d.AuditOf("write"); len(lines) != 1 || !d.isActive(token) {
		t.Errorf("the writes are %v, want one, and a later token active", lines)
	}
}

// A token that has lost a part is not taken for an id or a comment, and reaches neither a page nor the audit log.
func TestDamagedTokenIsRefusedInEveryField(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant, withAuditValues)
	token := d.login(nil)
	signature := token[strings.LastIndex(token, ".")+1:]
	subject := d.admin.Field(d.admin.LookUpUser(), "subject")

	for _, damaged := range []string{token[1:], "x" + token, token[strings.Index(token, ".")+3:]} {
		for _, c := range []struct {
			path   string
			fields []string // the last one gets the token
			want   string
		}{
			{"/", []string{"kind", "user", "text"}, "looks like a damaged token"},
			{"/", []string{"kind", "user", "text", "42", "tenant"}, "looks like a damaged token"},
			{"/", []string{"kind", "user", "text", "42", "issuer"}, "looks like a token"},
			{"/act", []string{"kind", "user", "act", "all", "once", "1", "text"}, "looks like a damaged token"},
			{"/act", []string{"subject", subject, "act", "all", "once", "1", "comment"}, "Leave tokens out"},
			{"/history", []string{"kind", "user", "name"}, "looks like a damaged token"},
		} {
			status, page := d.admin.Visit(c.path, append(c.fields, damaged)...)
			d.admin.Says(status, page)(400, c.want)
			if strings.Contains(page+d.AuditText(), signature) {
				t.Errorf("POST %s %q shows or audits the signature, want neither", c.path, c.fields)
			}
		}
	}
}

// What the browser's history keeps of a lookup, a preview and a receipt works only in the session that has made it.
func TestBackShowsNothingOfAnotherSession(t *testing.T) {
	t.Parallel()
	d := startHelpDesk(t, acmeGrant)
	const button = "Log out all devices"
	found := d.agent.LookUpUser()
	preview := d.agent.Press(found, button)
	pages := []string{found, preview, d.agent.Press(preview, button)}

	back := func(page string, fields ...string) (int, string) {
		attribute := regexp.MustCompile(`data-again="(.*?)"`).FindStringSubmatch(page)[1]
		again, err := url.Parse(html.UnescapeString(attribute))
		if err != nil {
			t.Fatal(err)
		}
		var kept []string
		for name, values := range again.Query() {
			kept = append(kept, name, values[0])
		}
		return d.agent.Visit(strings.TrimPrefix(again.Path, "/console"), append(kept, fields...)...)
	}
	for _, page := range pages {
		d.agent.Says(back(page))(200, "acme")
	}

	d.agent.Visit("/sign-out", "", "")
	d.agent.Says(back(preview))(401, "your session has ended")
	d.agent.Visit("/sign-in", "token", apitest.TokenOf("writer"))
	for _, page := range pages {
		d.agent.Says(back(page))(400, "from an earlier sign-in")
	}
	d.agent.Says(back(pages[2], "subject", d.agent.Field(d.agent.LookUpUser(), "subject")))(400, "no such act")
}
