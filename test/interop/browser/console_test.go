//go:build long

package browser_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// signIn signs in to the console of a node with a bearer token.
func (b *browser) signIn(url, token string) {
	b.Helper()
	b.open(url + "/console/")
	b.fill("token", token)
	b.press("Sign in")
}

// lookUp looks up a token or the id of a user.
func (b *browser) lookUp(url, text string) {
	b.Helper()
	b.open(url + "/console/")
	b.fill("text", text)
	b.press("Look up")
}

// TestConsole goes through what people do in the console, on a cluster of three nodes.
func TestConsole(t *testing.T) {
	c := newCluster(t, 3)
	writer, reader, admin := c.credential("support", "writer"), c.credential("intern", "reader"), c.credential("chief", "admin")
	c.start()
	n1 := c.nodes[0].proc.URL
	b := newBrowser(t)

	b.open(n1 + "/console/")
	b.says("Sign in", "Your token")
	b.fill("token", "rvk_a-token-that-nobody-has-issued")
	b.press("Sign in")
	b.says("This token is not accepted. Copy it again")
	b.signIn(n1, writer)
	b.says("Look up", "support", "writer", "Nothing is revoked yet")

	t.Run("why a user was refused", func(t *testing.T) {
		b := b.in(t)
		token := c.mint("--sub", "alice", "--sid", "laptop")
		c.revoke(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Who{Who: &revokdv1.Who{User: "alice"}}, Reason: revokdv1.Reason_REASON_PASSWORD_CHANGED})
		b.lookUp(n1, token)
		b.says("Revoked", "A token of user alice", "that were issued before", "password changed", "n1, n2 and n3")

		source := value[string](b, `document.documentElement.outerHTML + location.href`)
		if strings.Contains(source, strings.Split(token, ".")[1]) {
			t.Error("the page shows the token")
		}
		history, err := drive(b, chromedp.NavigationEntries())
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range history.Entries {
			if strings.Contains(e.URL+e.Title, "eyJ") || strings.Contains(e.URL+e.Title, "alice") {
				t.Errorf("the browser's history has %s %s, want neither the token nor the user", e.URL, e.Title)
			}
		}

		b.lookUp(n1, "alice")
		b.says("Active", "New logins work", "password changed")
		b.lookUp(n1, "nobody-here")
		b.says("Active", "New logins work")
	})

	t.Run("log out all other devices", func(t *testing.T) {
		b := b.in(t)
		phone, laptop := c.mint("--sub", "bob", "--sid", "phone"), c.mint("--sub", "bob", "--sid", "laptop")
		for range 3 {
			c.verdict(0, laptop)
		}
		b.lookUp(n1, phone)
		b.says("Active", "What you can do")
		b.press("Log out all other devices")
		b.says("Log out all other devices?", "3 of the ")
		b.press("Log out all other devices")
		b.says("Logged out", "n1 has it on disk", "n2 has it on disk", "n3 has it on disk", "All 3 nodes have it.")

		for i := range c.nodes {
			if got := c.verdict(i, laptop); got != revokdv1.Verdict_VERDICT_REVOKED {
				t.Errorf("node %d: the laptop is %s, want revoked", i+1, got)
			}
			if got := c.verdict(i, phone); got != revokdv1.Verdict_VERDICT_ACTIVE {
				t.Errorf("node %d: the phone is %s, want active", i+1, got)
			}
		}
		b.press("Back to the look-up")
		b.says("Active")
	})

	t.Run("with the keyboard only, on a phone", func(t *testing.T) {
		b := b.in(t)
		b.size(390, 800)
		defer b.size(1000, 800)
		token := c.mint("--sub", "4711")
		b.open(n1 + "/console/")
		b.says("Token, or id")
		broken := "Bearer " + token[:50] + "\r\n" + token[50:] + "\n" // as a mail program leaves it
		value[bool](b, fmt.Sprintf(`document.execCommand("insertText", false, %q)`, broken))
		b.submit("Look up", chromedp.KeyEvent(kb.Enter))
		b.says("Active", "A token of user 4711")

		b.open(n1 + "/console/")
		b.says("Token, or id")
		b.submit("Look up", chromedp.KeyEvent("4711"+kb.Enter))
		b.says("Active", "The user 4711")
		b.tab("Block the user")
		b.says("Block the user?", "A block can be lifted at any time.")
		b.tab("Block the user")
		b.says("Blocked", "n1 has it on disk")
		b.tab("Lift the block") // it was a mistake
		b.says("Lift the block?")
		b.tab("Lift the block")
		b.says("The block is lifted")
		if got := c.verdict(0, token); got != revokdv1.Verdict_VERDICT_ACTIVE {
			t.Errorf("after lifting the block the token is %s, want active", got)
		}
	})

	b.press("Sign out")
	b.signIn(n1, admin)
	t.Run("a comment stays text", func(t *testing.T) {
		b := b.in(t)
		const hostile = `<img src=x onerror="document.title='owned'"><b>bold</b>`
		b.lookUp(n1, `<b>carol</b>`)
		b.says("The user <b>carol</b>")
		b.press("Log out all devices")
		b.fill("comment", hostile)
		b.press("Log out all devices")
		b.says("Logged out")
		b.open(n1 + "/console/history")
		b.says(hostile, "chief", "support")
		if value[bool](b, `document.title.includes("owned") || document.querySelector("main img, td b") !== null`) {
			t.Error("the comment is part of the page")
		}
	})

	t.Run("everybody can read it", func(t *testing.T) {
		b := b.in(t)
		defer b.size(1000, 800)
		defer b.dark(false)
		pages := []string{"/console/", "/console/cluster", "/console/live", "/console/history"}
		check := func(page string, width int64, dark bool) {
			t.Helper()
			for _, wrong := range value[[]string](b, complaints) {
				t.Errorf("%s, %d wide, dark %t: %s", page, width, dark, wrong)
			}
		}

		for _, width := range []int64{360, 1000} {
			b.size(width, 800)
			for _, dark := range []bool{false, true} {
				b.dark(dark)
				for _, page := range pages {
					b.open(n1 + page)
					check(page, width, dark)
				}
				b.lookUp(n1, "alice")
				check("what was found", width, dark)
				b.press("Log out all devices")
				check("before an act", width, dark)
				b.open(n1 + "/console/history")
				b.fill("from", "2026-12-24T00:00")
				b.fill("until", "2026-12-22T00:00")
				b.press("Search")
				b.says("Until: ")
				check("a refused form", width, dark)
			}
		}

		for _, page := range pages {
			b.open(n1 + page)
			for _, e := range value[[]string](b, unseenFocus) {
				t.Errorf("%s: the focus is not seen on %s", page, e)
			}
		}
	})

	t.Run("without scripts", func(t *testing.T) {
		b := b.in(t)
		// A node has its first numbers after ten seconds. Wait for them while the page still updates itself.
		b.open(n1 + "/console/live")
		b.says("node n1")

		b.scripts(false)
		defer b.scripts(true)
		for page, says := range map[string]string{"/console/cluster": "All nodes are ready", "/console/live": "node n1", "/console/history": "password changed"} {
			b.open(n1 + page)
			b.says(says)
		}
		b.lookUp(n1, "dave")
		b.press("Log out all devices")
		b.press("Log out all devices")
		b.says("Logged out", "n1 has it on disk")
		b.press("Back to the look-up")
		b.says("Older tokens are logged out")
	})

	t.Run("a node dies", func(t *testing.T) {
		b := b.in(t)
		b.open(n1 + "/console/cluster")
		b.says("Nothing is wrong")
		c.nodes[2].proc.Kill()
		began := time.Now()
		b.says("What is wrong", "n3 does not answer")
		t.Logf("the page says that a node has died after %s", time.Since(began).Round(100*time.Millisecond))
		b.lookUp(n1, "erin")
		b.press("Log out all devices")
		b.press("Log out all devices")
		b.says("Logged out", "n2 has it on disk", "n3 has not confirmed it yet", "2 of 3 nodes have confirmed")

		ctx, cancel := context.WithTimeout(t.Context(), programs.Patience)
		defer cancel()
		c.launch(ctx, c.nodes[2])
		b.says("All 3 nodes have it.") // without a click
	})

	t.Run("a link from another site", func(t *testing.T) {
		b := b.in(t)
		elsewhere := strings.Replace(n1, "127.0.0.1", "localhost", 1)
		follow := func(says string) {
			t.Helper()
			b.open(elsewhere + "/console/")
			b.says("Sign in") // the session belongs to the other name
			value[bool](b, `location.href = "`+n1+`/console/cluster", true`)

			// The first response reloads itself once. A reload clears window.stays, which reveals an endless loop.
			err := wait.Poll(programs.Patience, 0, func() error {
				// This fails during a navigation.
				_, _ = drive(b, chromedp.Evaluate[bool](`window.stays = location.href.startsWith("`+n1+`")`))
				time.Sleep(2 * time.Second) // long enough for a reload
				if stays, err := drive(b, chromedp.Evaluate[bool](`window.stays === true`)); err != nil || !stays {
					return errors.New("the page keeps reloading")
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			b.says(says)
		}

		follow("3 nodes vote")
		b.press("Sign out")
		follow("Sign in")
		b.signIn(n1, admin)
	})

	t.Run("the session works on every node, and a reader cannot act", func(t *testing.T) {
		b := b.in(t)
		n2 := c.nodes[1].proc.URL
		b.open(n2 + "/console/history")
		b.says("History", "chief", "Node n2")
		b.press("Sign out")
		b.says("Sign in")
		b.signIn(n2, reader)
		b.says("intern", "reader")
		b.lookUp(n1, "alice")
		b.says("Active", "password changed", "Node n1")
		if page := b.text(); strings.Contains(page, "Log out") || strings.Contains(page, "Block") {
			t.Errorf("a reader has buttons:\n%s", page)
		}
		status := value[int](b, `fetch("/console/act", {method: "POST", body: new URLSearchParams({kind: "user", text: "alice", act: "block", until: "2099-01-01", once: "1"})}).then(r => r.status)`)
		if status != http.StatusForbidden {
			t.Errorf("a reader blocks a user: status %d, want 403", status)
		}
	})
}
