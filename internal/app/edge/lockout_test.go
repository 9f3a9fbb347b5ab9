package edge

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
)

// The console says which claim is matched, and promises a new login only if it passes.
func TestConsoleAndTheNextLogin(t *testing.T) {
	const promise = "A new login is accepted"
	plan := func(p *person) string {
		_, page := p.ask("/", "kind", "user", "text", "42")
		status, page := p.ask("/act", "subject", p.field(page, "subject"), "act", "all")
		p.says(status, page)(200)
		return page
	}
	f := start(t, clocked)
	f.post("Check", `{"token":"`+f.mint(devissuer.Params{Sub: "ann", Claims: map[string]any{"userId": 42}})+`"}`)
	p := f.person()
	p.says(200, plan(p))(200, promise, "matched by sub, and not by userId")

	f = start(t, clocked, oneFlag)
	f.post("Check", fmt.Sprintf(`{"claims":{"sub":"42","exp":%d}}`, noon.Add(time.Hour).Unix()))
	p = f.person()
	first := plan(p)
	p.says(200, first)(200, "would be refused too")
	form := []string{"subject", p.field(first, "subject"), "act", "all", "once", p.field(first, "once")}
	_, question := p.ask("/act", form...)
	p.says(200, question)(200, "Nothing was done yet", "Yes, refuse later logins too")
	status, done := p.ask("/act", append(form, "confirmation", p.field(question, "confirmation"))...)
	p.says(status, done)(200, "Logged out", "Later logins are refused too")
	if strings.Contains(first+question+done, promise) {
		t.Errorf("a page promises a new login:\n%s", first+question+done)
	}
}
