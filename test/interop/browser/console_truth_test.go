//go:build long

package browser_test

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/chromedp/chromedp"

	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// search searches History for an id.
func (b *browser) search(url, kind, id string) {
	b.Helper()
	b.open(url + "/console/history")
	b.fill("kind", kind)
	b.fill("name", id)
	b.press("Search")
}

// switchTo signs out, and in again with another token.
func (b *browser) switchTo(url, token string) {
	b.Helper()
	b.open(url + "/console/")
	b.press("Sign out")
	b.signIn(url, token)
}

// run runs a statement that leaves the page, such as history.back().
func (b *browser) run(js string) { b.Helper(); value[bool](b, `setTimeout(() => `+js+`), true`) }

// unverified returns a token of the tenant acme for nodes without a key, which was issued and expires at these times.
func unverified(user string, issued, expires time.Time) string {
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"HS256"}`)) + "." + encode(fmt.Appendf(nil,
		`{"iss":%q,"sub":%q,"sid":"%x","tenant_id":"acme","iat":%d,"exp":%d}`,
		customers, user, sha256.Sum256([]byte(user)), issued.Unix(), expires.Unix()))
	return text + "." + encode(hmac.New(sha256.New, []byte(text)).Sum(nil))
}

// TestConsoleTellsTheTruth pins what the pages may show and claim, on three nodes without a key or an issuer.
func TestConsoleTellsTheTruth(t *testing.T) {
	c := newCluster(t, 3)
	c.flags = []string{"--no-issuer", "--token-lifetime", "2160h", "--audit-values"}
	acme := c.credential("acme-support", "writer", "--grant", "iss="+customers+",tenant_id=acme")
	globex := c.credential("globex-support", "writer", "--grant", "iss="+customers+",tenant_id=globex")
	admin := c.credential("chief", "admin")
	c.start()
	n1, n3 := c.nodes[0].proc.URL, c.nodes[2]
	fresh := func(user string) string { return unverified(user, time.Now(), time.Now().Add(time.Hour)) }
	verdict := func(token string) revokdv1.Verdict {
		m := &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: token}, Verified: true}
		res, err := c.nodes[0].api.Check(t.Context(), connect.NewRequest(m))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.GetVerdict()
	}
	b := newBrowser(t)
	b.signIn(n1, globex)

	t.Run("a grant limits what its holder sees", func(t *testing.T) {
		b := b.in(t)
		verdict(fresh("ann"))
		b.lookUp(n1, "gus")
		b.press("Block the user")
		b.says("no checks of your users")
		b.press("Block the user")
		b.says("Blocked", "user suspended")

		b.switchTo(n1, acme)
		b.fill("text", "gus")
		b.fill("tenant", "globex")
		b.press("Look up")
		b.says("You can look up and act only for tenant acme")
		b.lacks("blocked", "user suspended", "Live", "Replicas")
		b.open(n1 + "/console/blocks")
		b.lacks("gus")
		b.open(n1 + "/console/cluster")
		b.says("All nodes are ready")
		b.lacks("Records")
		b.checkPage("")

		b.lookUp(n1, "zoe")
		b.press("Log out all devices")
		b.says("0 of the 1 checks of your users")
		b.press("Log out all devices")
		b.says("Logged out")
	})

	b.switchTo(n1, admin)
	t.Run("History finds each write by its ids", func(t *testing.T) {
		b := b.in(t)
		for kind, id := range map[string]string{"user": "zoe", "tenant": "acme"} {
			b.search(n1, kind, id)
			b.says("Logged out a user of a tenant", "user zoe of tenant acme")
		}

		c.command("logout", "--user", "yan", "--issuer", customers)
		b.search(n1, "user", "yan")
		b.says("Logged out a user")

		c.command("logout", "--verified", fresh("sam"))
		b.search(n1, "user", "sam")
		b.says("Ended the session of a token")

		m := &revokdv1.BlockRequest{Who: &revokdv1.Who{User: "rex"}, Comment: strings.Repeat("long ", 60)}
		if _, err := c.nodes[0].api.Block(t.Context(), connect.NewRequest(m)); err == nil {
			t.Fatal("Block with a long comment = nil, want a refusal")
		}
		b.search(n1, "user", "rex")
		b.says("Tried to block", "refused")
		b.lacks("revokd://")
	})

	t.Run("a reload and Back claim nothing new", func(t *testing.T) {
		b := b.in(t)
		for _, scripts := range []bool{false, true} {
			b.scripts(scripts)
			user := fmt.Sprint("reloaded-", scripts)
			b.lookUp(n1, user)
			b.press("Log out all devices")
			b.press("Log out all devices")
			b.says("Logged out")
			b.do(chromedp.Reload())
			b.says("Done already", "This was done already at", "has it on disk")
		}
		b.checkPage("")

		b.run("history.back()")
		b.says("Log out all devices?", "reloaded-true")
		b.run("history.back()")
		b.says("What you can do", "reloaded-true", "Older tokens are logged out")
		b.run("history.go(2)")
		b.says("Done already")

		for _, user := range []string{"reloaded-false", "reloaded-true"} {
			b.search(n1, "user", user)
			if n := strings.Count(b.text(), "Logged out a user"); n != 1 {
				t.Errorf("History has %d logouts of %s, want 1:\n%s", n, user, b.text())
			}
		}
	})

	t.Run("a damaged token is no user id", func(t *testing.T) {
		b := b.in(t)
		token := fresh("dora")
		b.lookUp(n1, token[1:])
		b.says("This looks like a damaged token")
		if strings.Contains(value[string](b, `document.documentElement.outerHTML`), strings.Split(token, ".")[2]) {
			t.Error("the page has the signature, want it left out")
		}
	})

	t.Run("an expired token names its cause, and a block", func(t *testing.T) {
		b := b.in(t)
		b.lookUp(n1, unverified("old", time.Now().AddDate(0, 0, -100), time.Now().AddDate(0, 0, 265)))
		b.says("Expired", "has not reached its own expiry", "at the age of 90d")

		c.command("block", "--user", "bea")
		b.lookUp(n1, unverified("bea", time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour)))
		b.says("Expired", "A new login is rejected too", "Tokens of this user are blocked", "Lift the block")
		b.checkPage("")
	})

	t.Run("a node is shut down, and starts again", func(t *testing.T) {
		b := b.in(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*programs.Patience)
		defer cancel()
		m := &revokdv1.BlockRequest{Who: &revokdv1.Who{User: "ned"}}
		if _, err := n3.api.Block(ctx, connect.NewRequest(m)); err != nil {
			t.Fatal(err)
		}
		if err := n3.proc.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if _, err := n3.proc.Wait(ctx); err != nil {
			t.Fatal(err)
		}

		b.search(n1, "user", "ned")
		b.says("What n3 has recorded is missing here")
		b.lacks("Nothing matches")
		b.open(n1 + "/console/cluster")
		b.says("n3 does not answer: it was shut down", "start n3", "n3 has shut down")

		c.launch(ctx, n3)
		err := wait.Poll(programs.Patience, 50*time.Millisecond, func() error {
			b.open(n1 + "/console/cluster")
			b.lacks("--api-advertise", "has not met it", "is left")
			if page := b.text(); !strings.Contains(page, "Nothing is wrong") {
				return fmt.Errorf("the cluster does not recover:\n%s", page)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		b.search(n1, "user", "ned")
		b.says("Blocked a user", "on n3")
	})
}
