//go:build long

package browser_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

// newTab opens another tab of the same browser, with the same cookies.
func (b *browser) newTab() *browser {
	b.Helper()
	ctx, end := chromedp.NewContext(b.ctx)
	b.Cleanup(end)
	if err := chromedp.Do(ctx); err != nil {
		b.Fatal(err)
	}
	return &browser{T: b.T, ctx: ctx}
}

// click clicks by script, which also works in a tab in the background.
func (b *browser) click(id string) {
	b.Helper()
	value[bool](b, fmt.Sprintf(`document.getElementById(%q).click(), true`, id))
}

// heldRenewal is a request for /refresh that waits in the proxy.
type heldRenewal struct {
	token   string
	release chan struct{}
}

// Two tabs of a real browser renew with the same token at examples/refresh, and both go on. A copy of a spent token
// ends the session in both.
func TestRefreshInTwoTabs(t *testing.T) {
	node := programs.Agent(t, t.TempDir(), "--no-issuer")
	site, err := url.Parse(programs.StartExample(t, programs.BuildExample(t, "refresh"), "REVOKD_URL="+node.URL))
	if err != nil {
		t.Fatal(err)
	}

	// The proxy holds renewals, so that they overlap for certain.
	var holding atomic.Bool
	held, forward := make(chan heldRenewal, 2), httputil.NewSingleHostReverseProxy(site)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cookie, err := r.Cookie("refresh"); err == nil && r.URL.Path == "/refresh" && holding.Load() {
			renewal := heldRenewal{cookie.Value, make(chan struct{})}
			held <- renewal
			select {
			case <-renewal.release:
			case <-t.Context().Done():
			}
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)

	renew := func(tab *browser) heldRenewal {
		t.Helper()
		tab.click("renew")
		select {
		case renewal := <-held:
			return renewal
		case <-time.After(programs.Patience):
			t.Fatalf("no renewal comes:\n%s", tab.text())
			return heldRenewal{}
		}
	}

	one := newBrowser(t)
	one.open(proxy.URL)
	one.says("logged out")
	one.click("enter")
	one.says("logged in as alice")
	two := one.newTab()
	two.open(proxy.URL)
	two.says("logged in as alice")

	holding.Store(true)
	var spent []string
	const rounds = 10
	for round := 1; round <= rounds; round++ {
		first, second := renew(one), renew(two)
		if first.token != second.token || round > 1 && first.token == spent[len(spent)-1] {
			t.Fatalf("round %d: the tabs sent different refresh tokens or a spent one, want the same new one", round)
		}
		spent = append(spent, first.token)
		renewed := fmt.Sprint("logged in as alice, renewals: ", round)
		close(first.release)
		if round%2 == 0 { // the second tab comes when the token is spent already
			one.says(renewed)
		}
		close(second.release)
		one.says(renewed)
		two.says(renewed)
	}
	holding.Store(false)

	// Changed permissions end the access token. The page renews it, and nobody has to log in.
	revoke := exec.Command(programs.Program(t), "revoke", "--user", "alice", "--match", "typ=access")
	revoke.Env = []string{"REVOKD_URL=" + node.URL, "HOME=" + t.TempDir(), "PATH=" + os.Getenv("PATH")}
	if out, err := revoke.CombinedOutput(); err != nil {
		t.Fatalf("revokd revoke: %v: %s", err, out)
	}
	accessEnds := func() {
		t.Helper()
		err := wait.Poll(programs.Patience, 0, func() error {
			if status := value[int](one, `fetch('/me').then(r => r.status)`); status != 401 {
				return fmt.Errorf("status %d, want 401", status)
			}
			return nil
		})
		if err != nil {
			t.Fatalf("GET /me with the revoked access token: %v", err)
		}
	}
	accessEnds()
	time.Sleep(time.Second) // iat has whole seconds, so tokens pass the cutoff from the next second on
	two.open(proxy.URL)
	two.says("logged in as alice, renewals: 1")

	// A thief replays the first refresh token, which ends the session.
	thief, err := http.NewRequestWithContext(t.Context(), http.MethodPost, proxy.URL+"/refresh", nil)
	if err != nil {
		t.Fatal(err)
	}
	thief.AddCookie(&http.Cookie{Name: "refresh", Value: spent[0]})
	res, err := proxy.Client().Do(thief)
	if err != nil {
		t.Fatal(err)
	}
	res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized || len(res.Cookies()) > 0 {
		t.Fatalf("the thief gets %s and %d cookies, want 401 and none", res.Status, len(res.Cookies()))
	}
	accessEnds()
	for _, tab := range []*browser{one, two} {
		tab.click("renew")
		tab.says("logged out")
	}
}
