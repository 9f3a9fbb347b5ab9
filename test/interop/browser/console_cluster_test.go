//go:build long

package browser_test

import (
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The console shows the traffic of each node and the history of changes, and reports a killed node without a reload.
func TestConsoleCluster(t *testing.T) {
	c := newCluster(t, 3)
	reader, admin := c.credential("on-call", "reader"), c.credential("security", "admin")
	c.start()
	n1, n2 := c.nodes[0].proc.URL, c.nodes[1].proc.URL
	b := newBrowser(t)
	b.signIn(n1, reader)
	b.open(n1 + "/console/cluster")
	b.says("All nodes are ready. Nothing is wrong.", "n1 (this one)", "n2", "n3", "in 36")

	t.Run("the last hour", func(t *testing.T) {
		b := b.in(t)
		good, bad := c.mint("--sub", "alice"), c.mint("--sub", "bob")
		c.revoke(&revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: bad}})
		m := &revokdv1.CheckBatchRequest{} // one call, so that all are in one period of ten seconds
		for i := range 40 {
			m.Items = append(m.Items, &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: []string{good, good, good, bad}[i%4]}})
		}
		if _, err := c.nodes[0].api.CheckBatch(t.Context(), connect.NewRequest(m)); err != nil {
			t.Fatal(err)
		}

		b.dark(true)
		b.open(n1 + "/console/live")
		b.says("The last 5 min of node n1", "at most 25 %") // the page fetches new numbers by itself
		b.dark(false)
		b.open(n2 + "/console/live?node=n1") // the session and the numbers are there on each node
		b.says("The last 5 min of node n1")
	})

	if b.shots != "" {
		c.picturesAtWork(b)
	}

	t.Run("who has changed what", func(t *testing.T) {
		b := b.in(t)
		b.open(n1 + "/console/history")
		b.says("role")
		b.press("Sign out")
		b.signIn(n1, admin)
		for i, who := range []string{"carol", "dave"} {
			if _, err := c.nodes[i].api.Block(t.Context(), connect.NewRequest(&revokdv1.BlockRequest{
				Who: &revokdv1.Who{User: who}, Comment: fmt.Sprintf("<b id=hostile>ticket %d</b>", i),
			})); err != nil {
				t.Fatal(err)
			}
		}

		b.open(n1 + "/console/history")
		b.says("Blocked a user", `"<b id=hostile>ticket 0</b>"`, `"<b id=hostile>ticket 1</b>"`, "on n2")
		b.lacks("revokd://")
		if value[bool](b, `document.getElementById("hostile") !== null`) {
			t.Error("a comment has become a part of the page")
		}

		b.fill("name", "carol")
		b.press("Search")
		b.says("ticket 0", "Show everything")
		if text := b.text(); len(text) == 0 || value[bool](b, `document.body.innerText.includes("ticket 1")`) {
			t.Errorf("a search for one user shows another:\n%s", text)
		}
		if value[bool](b, `location.href.includes("carol")`) {
			t.Error("the address has the name of a user")
		}
	})

	t.Run("no table is cut off on a phone", func(t *testing.T) {
		b := b.in(t)
		for _, width := range []int64{390, 500} {
			b.size(width, 800)
			for _, page := range []string{"cluster", "blocks", "history"} {
				b.open(n1 + "/console/" + page)
				const hidden = `Math.max(...[...document.querySelectorAll(".wide")]
					.map(e => e.scrollWidth - e.clientWidth))`
				if got := value[int](b, hidden); got != 0 {
					t.Errorf("%s at %d px: %d px of a table are hidden, want 0", page, width, got)
				}
			}
		}
	})

	t.Run("a node is killed", func(t *testing.T) {
		b := b.in(t)
		b.open(n1 + "/console/cluster")
		b.says("Nothing is wrong")
		b.size(560, 800) // wide enough for columns, but not for all of them
		const table = `document.querySelector("#cluster [tabindex]")`
		value[bool](b, table+`.focus(), `+table+`.scrollLeft = 50, true`)

		began := time.Now()
		c.nodes[2].proc.Kill()
		b.says("What is wrong", "n3 does not answer", "start n3", "revokd voters remove n3") // without a new visit
		if !value[bool](b, `document.activeElement === `+table+` && `+table+`.scrollLeft === 50`) {
			t.Error("the table has lost its focus or scroll position in the update")
		}
		if !value[bool](b, `(name => name.left >= `+table+`.getBoundingClientRect().left)(document.querySelector("#cluster tbody th").getBoundingClientRect())`) {
			t.Error("the names of the nodes move out of sight")
		}
		t.Logf("the page named the killed node after %s", time.Since(began).Round(100*time.Millisecond))

		b.size(1040, 800)
		b.says("have lost contact with it", "does not answer\tdead")
		b.shot("killed")
		b.open(n1 + "/console/live?node=n3")
		b.says("Node n3 has been unreachable since", "Choose another node above")
		if links := value[string](b, `[...document.querySelectorAll("#live nav a")].map(a => a.innerText).join(" ")`); links != "n1 n2" {
			t.Errorf("the page links to the nodes %q, want n1 n2", links)
		}

		b.scripts(false)
		b.open(n2 + "/console/cluster")
		b.says("n3 does not answer", "n2 (this one)")
		b.open(n2 + "/console/history")
		b.says("What n3 has recorded is missing here", "ticket 1")
	})
}
