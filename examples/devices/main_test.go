package main

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/revokdtest"
)

// browser is a device with its cookie.
type browser struct {
	t       *testing.T
	site    http.Handler
	name    string
	cookies []*http.Cookie
}

func start(t *testing.T) (*revokdtest.Node, http.Handler) {
	t.Helper()
	node := revokdtest.New(t)
	site, err := newSite(node.Client, node.Secret)
	if err != nil {
		t.Fatal(err)
	}
	return node, site
}

func logIn(t *testing.T, site http.Handler, user, name string) *browser {
	t.Helper()
	b := &browser{t: t, site: site, name: name}
	form := url.Values{"user": {user}, "password": {passwords[user]}}
	b.cookies = b.want(http.StatusSeeOther, "POST", "/login", form).Result().Cookies()
	return b
}

// want sends a request with the browser's cookies, and ends the test unless the response has the given status.
func (b *browser) want(status int, method, path string, form url.Values) *httptest.ResponseRecorder {
	b.t.Helper()
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("User-Agent", b.name)
	for _, cookie := range b.cookies {
		r.AddCookie(cookie)
	}
	b.site.ServeHTTP(w, r)
	if w.Code != status {
		b.t.Fatalf("%s: %s %s: status %d, want %d", b.name, method, path, w.Code, status)
	}
	return w
}

var row = regexp.MustCompile(`action="([^"]+)">\n(\w+),`)

// buttons returns the target of each device's button on the page.
func (b *browser) buttons() map[string]string {
	b.t.Helper()
	found := map[string]string{}
	for _, m := range row.FindAllStringSubmatch(b.want(http.StatusOK, "GET", "/devices", nil).Body.String(), -1) {
		found[m[2]] = m[1]
	}
	return found
}

// The page marks the current device. The button of another device logs out only that one, which can log in again.
func TestButtonLogsOutOneDevice(t *testing.T) {
	_, site := start(t)
	laptop, phone := logIn(t, site, "alice", "laptop"), logIn(t, site, "alice", "phone")
	page := phone.want(http.StatusOK, "GET", "/devices", nil).Body.String()
	if !regexp.MustCompile(`phone,.*this device`).MatchString(page) || strings.Count(page, "this device") != 1 {
		t.Errorf("GET /devices = %q, want only the phone marked as this device", page)
	}

	laptop.want(http.StatusSeeOther, "POST", laptop.buttons()["phone"], nil)
	phone.want(http.StatusUnauthorized, "GET", "/devices", nil)
	if left := laptop.buttons(); len(left) != 1 || left["laptop"] == "" {
		t.Errorf("the page has %v, want the laptop alone", left)
	}
	logIn(t, site, "alice", "phone").want(http.StatusOK, "GET", "/devices", nil)
}

// A user can neither see nor log out the devices of another user.
func TestDevicesOfOthersAreOutOfReach(t *testing.T) {
	_, site := start(t)
	alice, bob := logIn(t, site, "alice", "laptop"), logIn(t, site, "bob", "tablet")
	if seen := bob.buttons(); len(seen) != 1 || seen["tablet"] == "" {
		t.Errorf("bob sees %v, want his tablet alone", seen)
	}
	bob.want(http.StatusNotFound, "POST", alice.buttons()["laptop"], nil)
	alice.want(http.StatusOK, "GET", "/devices", nil)
}

// If a logout fails because the node is unreachable, the device stays on the page, so that the user can try again.
func TestFailedLogoutKeepsTheButton(t *testing.T) {
	node, site := start(t)
	laptop, phone := logIn(t, site, "alice", "laptop"), logIn(t, site, "alice", "phone")

	node.Cut()
	laptop.want(http.StatusServiceUnavailable, "POST", laptop.buttons()["phone"], nil)

	node.Restore()
	again := laptop.buttons()["phone"]
	if again == "" {
		t.Fatal("GET /devices after the failed logout has no button for the phone, want one")
	}
	laptop.want(http.StatusSeeOther, "POST", again, nil)
	phone.want(http.StatusUnauthorized, "GET", "/devices", nil)
}
