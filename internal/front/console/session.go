package console

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strings"
	"time"
)

// A session ends after a time without a page, and after a working day.
const (
	sessionIdle = 30 * time.Minute
	sessionMost = 10 * time.Hour
	renewEach   = time.Minute
)

const (
	signInPath  = "/sign-in"
	signOutPath = "/sign-out"
)

// session is the content of a cookie. The token itself is in it, because the secret of the cluster alone must not be
// enough to make a session. It is looked up for each request, so the session ends with the credential.
type session struct {
	ID          string // signing out revokes it
	Token       string
	Outage      string // the node that began the session while its view was old
	Began, Used int64  // Unix seconds
}

// newSeal returns the cipher for cookies and hidden fields.
func newSeal(secret [32]byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(secret[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// encoding has one case. Random base64 can look like the beginning of a JWT, for which people search pages and logs.
var encoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// sealed returns a value as a text that only nodes of the cluster can read. It can be opened for the same purpose only.
func (c *Console) sealed(purpose string, value any) string {
	b, _ := json.Marshal(value) // our own structs of texts and numbers
	return encoding.EncodeToString(c.seal.Seal(nil, nil, b, []byte(purpose)))
}

func (c *Console) opened(purpose, text string, value any) bool {
	b, err := encoding.DecodeString(text)
	if err != nil {
		return false
	}
	b, err = c.seal.Open(nil, nil, b, []byte(purpose))
	return err == nil && json.Unmarshal(b, value) == nil
}

// cookieName is the same on all nodes of a cluster. Clusters on one host have different ones, because browsers do not
// tell ports apart.
func cookieName(secret [32]byte) string {
	sum := sha256.Sum256(append([]byte("name of the cookie"), secret[:]...))
	return "revokd-" + hex.EncodeToString(sum[:4])
}

// identify finds out who is signed in. If nobody is, there may be more to say than that.
func (v *visit) identify() (why string, ok bool) {
	now := v.cfg.Now().Unix()
	var s session
	if held, err := v.r.Cookie(v.cookie); err == nil && v.opened("session", held.Value, &s) {
		if now-s.Used > int64(sessionIdle/time.Second) || now-s.Began > int64(sessionMost/time.Second) ||
			s.ID == "" || v.cfg.Checker.SignedOut(s.ID) {
			v.forget()
			return "", false
		}
		if v.page != nil && !v.page.outage && s.Outage != v.cfg.Node && !v.cfg.Checker.Fresh() {
			return "Nothing was done. This node is not ready or is cut off, so it cannot tell who has signed out. " +
				"Sign in again, or use another node.", false
		}
		v.sealedIn = s
		v.present(s.Token)
	}
	var err error
	if v.caller, err = v.person(); err != nil {
		if v.session { // the credential was removed
			v.forget()
		}
		return "", false
	}
	v.known = true
	// What a page fetches by itself does not keep the session alive.
	if mode := v.r.Header.Get("Sec-Fetch-Mode"); v.session && now-s.Used >= int64(renewEach/time.Second) && (mode == "" || mode == "navigate") {
		s.Used = now
		v.remember(s)
	}
	return "", true
}

// present adds a token to the request, as if the browser had sent it. Calls of the API carry it on.
func (v *visit) present(token string) {
	v.r = v.r.Clone(v.r.Context())
	v.r.Header.Set("Authorization", "Bearer "+token)
	v.session = true
}

func (v *visit) remember(s session) { v.setCookie(v.sealed("session", s), 0) }

func (v *visit) forget() {
	v.session = false
	v.setCookie("", -1)
}

func (v *visit) setCookie(value string, age int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: v.cookie, Value: value, Path: Path, MaxAge: age, Secure: v.r.TLS != nil, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}

// askToSignIn answers a request of somebody unknown.
func (v *visit) askToSignIn(problem refusal) {
	// Browsers leave the cookie out if a link of another site leads here. A request of our own brings it.
	if v.r.Method == http.MethodGet && v.r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		v.w.Header().Set("Refresh", "0")
	}
	v.status = http.StatusUnauthorized
	data := struct {
		refusal
		Tokens, Encrypted bool
		To                string
	}{refusal: problem, Tokens: v.cfg.Server.Guard.Credentials() != nil, Encrypted: v.r.TLS != nil, To: "/"}
	if v.page != nil && v.r.Method == http.MethodGet && v.page.path != signInPath && v.page.path != signOutPath {
		data.To = v.page.path
	}
	if to := v.form.Get("to"); v.pages[to] != nil {
		data.To = to
	}
	if err := v.show("sign-in", data); err != nil {
		v.fail(err)
	}
}

// signIn takes a bearer token. The API counts wrong ones.
func (v *visit) signIn() error {
	token := strings.TrimSpace(v.form.Get("token"))
	if token == "" {
		v.askToSignIn(refusal{"Paste your token.", "token"})
		return nil
	}
	v.present(token)
	if _, err := v.person(); err != nil {
		v.session = false
		text, _ := words(err)
		v.askToSignIn(refusal{text, "token"})
		return nil
	}
	now := v.cfg.Now().Unix()
	s := session{ID: rand.Text(), Token: token, Began: now, Used: now}
	if !v.cfg.Checker.Fresh() {
		s.Outage = v.cfg.Node
	}
	v.remember(s)
	to := "/"
	if p := v.pages[v.form.Get("to")]; p != nil && p.menu != "" {
		to = p.path
	}
	http.Redirect(v.w, v.r, Path+to, http.StatusSeeOther)
	return nil
}

// signOut revokes the session, so that a copy of the cookie is worthless on every node.
func (v *visit) signOut() error {
	var problem string
	if v.session {
		problem = v.revokeSession()
	}
	if v.forget(); problem != "" {
		v.caller, v.known = Caller{}, false
		v.askToSignIn(refusal{Problem: problem})
		return nil
	}
	http.Redirect(v.w, v.r, Path+"/", http.StatusSeeOther)
	return nil
}
