//go:build long

package browser_test

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/interop/internal/programs"
)

const (
	staff     = "https://staff.example"
	customers = "https://login.example"
)

// login returns a new token of a user of the tenant acme. Its key has the id k1.
func (c *cluster) login(issuer, user, session string) string {
	c.Helper()
	secret, err := os.ReadFile(c.path("secret.txt"))
	if err != nil {
		c.Fatal(err)
	}
	now, encode := time.Now().Unix(), base64.RawURLEncoding.EncodeToString
	payload, _ := json.Marshal(map[string]any{
		"iss": issuer, "sub": user, "sid": session, "tenant_id": "acme", "jti": rand.Text(), "iat": now, "exp": now + 3600,
	})
	text := encode([]byte(`{"alg":"HS256","kid":"k1"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, secret)
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

// gateways waits until the gateways of all nodes give a status for a token. token is called for each question.
func (c *cluster) gateways(t *testing.T, what string, want int, token func() string) {
	t.Helper()
	for _, m := range c.nodes {
		for deadline := time.Now().Add(programs.Patience); ; time.Sleep(50 * time.Millisecond) { // between polls
			r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, m.proc.URL+"/gateway/require", nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Header.Set("Authorization", "Bearer "+token())
			res, err := c.http.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			if res.StatusCode == want {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("%s: the gateway of %s says %d, and the page means %d", what, m.name, res.StatusCode, want)
			}
		}
	}
}

// shown returns the status that the colour of the page's verdict promises.
func (b *browser) shown() int {
	b.Helper()
	switch class := value[string](b, `document.getElementById("verdict").className`); class {
	case "notice good":
		return http.StatusOK
	case "notice bad":
		return http.StatusUnauthorized
	default:
		b.Fatalf("the page has no verdict, but %q:\n%s", class, b.text())
		return 0
	}
}

// look checks that everybody can read the page, also on a phone, and makes its picture if it has a name.
func (b *browser) look(name string) {
	b.Helper()
	for _, width := range []int64{360, 1000} {
		b.size(width, 600)
		for _, wrong := range value[[]string](b, complaints) {
			b.Errorf("%s, %d wide: %s", value[string](b, `document.title`), width, wrong)
		}
	}
	if name != "" {
		b.shot(name)
	}
}

// TestConsoleStories goes through the work of support, on three nodes with two issuers and a tenant. Each story ends
// by comparing the page with what the gateways say of a real token.
func TestConsoleStories(t *testing.T) {
	c := newCluster(t, 3)
	issuers := fmt.Sprintf(
		`{"issuers":[{"issuer":%q,"secret_file":"secret.txt"},{"issuer":%q,"secret_file":"secret.txt"}]}`,
		staff,
		customers,
	)
	if err := os.WriteFile(c.path("issuers.json"), []byte(issuers), 0o600); err != nil {
		t.Fatal(err)
	}
	c.flags = []string{"--issuers", "issuers.json", "--audit-values"}
	agent := c.credential("acme-support", "writer", "--grant", "iss="+customers+",tenant_id=acme")
	admin := c.credential("chief", "admin")
	c.start()
	n1, n2, n3 := c.nodes[0].proc.URL, c.nodes[1].proc.URL, c.nodes[2].proc.URL
	all := &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_ALL}
	fixed := func(token string) func() string { return func() string { return token } }
	anew := func(user string) func() string { return func() string { return c.login(customers, user, "new") } }
	b := newBrowser(t)
	zone := emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Tokyo"}
	if _, err := chromedp.Call(b.ctx, emulation.SetTimezoneOverride, zone); err != nil {
		t.Fatal(err)
	}
	b.signIn(n1, agent)
	b.says("You can act for tenant acme from " + customers)
	b.look("")

	t.Run("the laptop was stolen", func(t *testing.T) {
		b := b.in(t)
		laptop, phone := c.login(customers, "ann", "laptop"), c.login(customers, "ann", "phone")
		namesake := c.login(staff, "ann", "desk")
		c.gateways(t, "before", http.StatusOK, fixed(laptop))
		b.lookUp(n1, "ann")
		b.fill("keep", phone)
		b.press("Log out all other devices")
		b.says("user ann of tenant acme", "The session phone stays", "identity provider")
		b.look("")
		b.press("Log out all other devices")
		b.says("Logged out", "user ann of tenant acme", "All 3 nodes have it.", "identity provider", "new password")
		b.look("receipt")
		c.gateways(t, "the phone", b.shown(), fixed(phone))
		b.lookUp(n1, laptop)
		b.says("Revoked", "A new login works")
		c.gateways(t, "the laptop", b.shown(), fixed(laptop))
		b.lookUp(n1, "ann")
		b.says("Active", "New logins work")
		c.gateways(t, "a new login", b.shown(), anew("ann"))
		c.gateways(t, "the user of the other issuer", http.StatusOK, fixed(namesake))
	})

	t.Run("I blocked the wrong user yesterday", func(t *testing.T) {
		b := b.in(t)
		for _, user := range []string{"mallory", "4171"} {
			b.lookUp(n1, user)
			b.press("Block the user")
			b.says("00:00:00 GMT+9") // the day ends where the person is
			b.fill("comment", "ticket 7")
			b.press("Block the user")
			b.says("Blocked", "user "+user+" of tenant acme", "All 3 nodes have it.")
			c.gateways(t, "blocked", b.shown(), anew(user))
		}
		b.press("Sign out") // the next day begins on another node
		b.signIn(n3, agent)
		b.open(n3 + "/console/blocks")
		b.says("Blocked: user 4171 of tenant acme", "acme-support", "ticket 7")
		b.look("blocks")
		b.press("Lift the block")
		b.says("Lift the block?", "user 4171")
		b.press("Lift the block")
		b.says("The block is lifted", "user 4171", "New logins work")
		c.gateways(t, "lifted", b.shown(), anew("4171"))
		c.gateways(t, "the other block", http.StatusUnauthorized, anew("mallory"))
	})

	t.Run("a long id, and one that matches no token", func(t *testing.T) {
		b := b.in(t)
		long := strings.Repeat("0123456789abcdef", 20)
		b.lookUp(n3, long)
		b.press("Block the user")
		b.fill("comment", long[:200])
		b.press("Block the user")
		b.open(n3 + "/console/blocks")
		b.look("")
		if !value[bool](b, `[...document.querySelectorAll(".wide")].every(e => e.scrollWidth <= e.clientWidth)`) {
			t.Error("the buttons are out of sight")
		}
		b.press("Lift the block")
		b.press("Lift the block")
		b.open(n1 + "/console/")
		b.do(chromedp.Click(chromedp.CSS("input[value=client]")))
		b.fill("text", "shop")
		b.press("Look up")
		b.says("matches none of them", "An administrator can help")
		b.look("")
		b.press("Log out everybody of this client")
		b.says("This would refuse no token")
		b.look("")
		b.do(chromedp.Click(chromedp.CSS("#sure")))
		b.press("Log out everybody of this client")
		b.says("Stored, but it matches no token")
		b.look("")
	})

	b.press("Sign out")
	b.signIn(n2, admin)
	t.Run("why is she refused", func(t *testing.T) {
		b := b.in(t)
		for _, who := range []*revokdv1.Who{{User: "eve"}, {Tenant: "acme"}} {
			who.Issuer = new(customers)
			m := &revokdv1.BlockRequest{Who: who, Reason: revokdv1.Reason_REASON_ADMINISTRATIVE, Options: all}
			if _, err := c.nodes[0].api.Block(t.Context(), connect.NewRequest(m)); err != nil {
				t.Fatal(err)
			}
		}
		b.lookUp(n2, "eve")
		b.says("Revoked", "Tokens of this user from "+customers+" are blocked")
		b.press("Lift the block")
		b.press("Lift the block")
		b.says("This block is gone. To check the login, name the tenant", "The answer depends on the tenant")
		b.look("")
		b.lookUp(n2, "eve")
		b.says("Not sure yet", "The answer depends on the tenant")
		b.look("unsure")
		b.fill("answer-0", "acme")
		b.press("Look up with this")
		b.says("Revoked", "the tenant is acme", "Tokens of this tenant", "administrative", "GMT+9")
		b.look("found")
		c.gateways(t, "the tenant is blocked", b.shown(), anew("eve"))
		b.press("Lift the block")
		b.says("This is about tenant acme")
		b.do(chromedp.Click(chromedp.CSS("#sure")))
		b.press("Lift the block")
		b.says("The block is lifted")
		c.gateways(t, "both are lifted", b.shown(), anew("eve"))
	})

	t.Run("a key was revoked by mistake", func(t *testing.T) {
		b := b.in(t)
		token := c.login(customers, "bob", "phone")
		b.open(n2 + "/console/")
		b.do(chromedp.Click(`//summary[.="A signing key was stolen"]`))
		b.fill("key-text", "k1")
		b.fill("key-issuer", customers)
		b.look("")
		b.press("Revoke the key")
		b.do(chromedp.Click(chromedp.CSS("#sure")))
		b.press("Revoke the key")
		b.says("The key is revoked", "Replace the key too", "All 3 nodes have it.")
		b.look("")
		c.gateways(t, "revoked", b.shown(), fixed(token))
		b.open(n3 + "/console/blocks?kind=key")
		b.says("Revoked: signing key k1 from " + customers)
		b.press("Accept the key again")
		b.look("")
		b.press("Accept the key again")
		b.says("Nothing was done yet", "are accepted again")
		b.look("")
		b.press("Yes, take it back")
		b.says("The key is accepted again")
		b.lookUp(n3, token)
		b.says("Active")
		c.gateways(t, "withdrawn", b.shown(), fixed(token))
	})

	t.Run("the history of the tenant", func(t *testing.T) {
		b := b.in(t)
		b.open(n1 + "/console/history")
		b.fill("kind", "tenant")
		b.fill("name", "acme")
		b.fill("outcome", "done")
		b.fill("until", time.Now().In(time.FixedZone("", 9*3600)).Add(time.Hour).Format("2006-01-02T15:04"))
		b.fill("from", time.Now().In(time.FixedZone("", 9*3600)).Add(-time.Hour).Format("2006-01-02T15:04"))
		b.press("Search")
		b.says("From (your time)", "Blocked a tenant", "Logged out a user of a tenant", "user 4171 of tenant acme")
		b.look("")
		id := strings.Fields(strings.Split(c.command("blocks"), "\n")[1])[0]
		c.command("blocks", "lift", id)
		c.gateways(t, "lifted by the command", http.StatusOK, anew("mallory"))
	})

	t.Run("signing out ends the session on every node", func(t *testing.T) {
		visitor := c.visitor(t)
		cookie := visitor.signIn(n1, admin)
		if status := visitor.send(n2+"/console/history", cookie, nil); status != http.StatusOK {
			t.Fatalf("before: status %d", status)
		}
		if status := visitor.send(n1+"/console/sign-out", cookie, url.Values{}); status != http.StatusSeeOther {
			t.Fatalf("signing out: status %d", status)
		}
		for _, node := range []string{n1, n2, n3} {
			if status := visitor.send(node+"/console/history", cookie, nil); status != http.StatusUnauthorized {
				t.Errorf("%s: status %d", node, status)
			}
		}
	})
}

// command runs a command of the administrator against the first node.
func (c *cluster) command(args ...string) string {
	c.Helper()
	return c.run(append(args, "--addr", c.nodes[0].proc.URL, "--tls-ca", "cluster/admin/ca.crt",
		"--token-file", "chief.token")...)
}

// visitor has no certificate, and sends whichever cookie it is given.
type visitor struct {
	*testing.T
	http.RoundTripper
	cookies []*http.Cookie // of the last answer
}

func (c *cluster) visitor(t *testing.T) *visitor {
	transport := c.http.Transport.(*http.Transport).Clone()
	transport.TLSClientConfig.Certificates = nil
	t.Cleanup(transport.CloseIdleConnections)
	return &visitor{T: t, RoundTripper: transport}
}

func (v *visitor) signIn(node, token string) []*http.Cookie {
	v.send(node+"/console/sign-in", nil, url.Values{"token": {token}})
	return v.cookies
}

// send returns the status of a request. A form makes it a POST.
func (v *visitor) send(address string, cookies []*http.Cookie, form url.Values) int {
	v.Helper()
	method := map[bool]string{true: http.MethodGet, false: http.MethodPost}[form == nil]
	r, err := http.NewRequestWithContext(v.Context(), method, address, strings.NewReader(form.Encode()))
	if err != nil {
		v.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for _, cookie := range cookies {
		r.AddCookie(cookie)
	}
	res, err := v.RoundTrip(r)
	if err != nil {
		v.Fatal(err)
	}
	defer res.Body.Close()
	v.cookies = res.Cookies()
	return res.StatusCode
}
