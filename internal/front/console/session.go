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

// A session ends after sessionIdleTimeout without a page view, and after maxSessionAge at the latest. Its cookie is
// renewed at most every cookieRenewInterval.
const (
	sessionIdleTimeout  = 30 * time.Minute
	maxSessionAge       = 10 * time.Hour
	cookieRenewInterval = time.Minute
)

const (
	signInPath  = "/sign-in"
	signOutPath = "/sign-out"
)

// session is the content of the cookie. It includes the bearer token, because the cluster's secret alone must not be
// enough to forge a session. The token is checked on each request, so the session ends with the credential.
type session struct {
	ID    string // random; signing out revokes this id on all nodes
	Token string
	// Outage names the node that created the session, if that node was out of date at the time. Such a node refuses
	// other sessions, whose sign-out it may have missed, but accepts this one.
	Outage      string
	Began, Used int64 // when the session began and was last used, in Unix seconds
}

// newAEAD returns the cipher for cookies and hidden fields.
func newAEAD(secret [32]byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(secret[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// encoding turns encrypted values into text. It is base32 because random base64 can contain "eyJ", the usual beginning
// of a JWT, and would then look like a leaked token.
var encoding = base32.StdEncoding.WithPadding(base32.NoPadding)

// encrypt encrypts and authenticates a value, so that only nodes of the cluster can read it. [Console.decrypt] accepts
// the result only for the same purpose.
func (c *Console) encrypt(purpose string, value any) string {
	b, _ := json.Marshal(value) // cannot fail for this package's structs
	return encoding.EncodeToString(c.aead.Seal(nil, nil, b, []byte(purpose)))
}

// decrypt decrypts a result of [Console.encrypt] into value, and reports whether that has succeeded.
func (c *Console) decrypt(purpose, text string, value any) bool {
	b, err := encoding.DecodeString(text)
	if err != nil {
		return false
	}
	b, err = c.aead.Open(nil, nil, b, []byte(purpose))
	return err == nil && json.Unmarshal(b, value) == nil
}

// inSession binds the purpose of an encrypted form field to the session, or to the caller if there is none. A browser's
// history keeps such fields after the sign-out, where the next person at that browser must have no use for them.
func (v *request) inSession(purpose string) string {
	return purpose + " " + v.cookieSession.ID + " " + v.caller.Name
}

// cookieName derives the cookie's name from the cluster's secret. Clusters on one host need different names, because
// browsers do not separate cookies by port.
func cookieName(secret [32]byte) string {
	sum := sha256.Sum256(append([]byte("name of the cookie"), secret[:]...))
	return "revokd-" + hex.EncodeToString(sum[:4])
}

// authenticateVisitor authenticates the visitor. If ok is false, why may have an explanation for the sign-in page.
func (v *request) authenticateVisitor() (why string, ok bool) {
	now := v.cfg.Now().Unix()
	var s session
	if held, err := v.r.Cookie(v.cookieName); err == nil && v.decrypt("session", held.Value, &s) {
		if now-s.Used > int64(sessionIdleTimeout/time.Second) || now-s.Began > int64(maxSessionAge/time.Second) ||
			s.ID == "" || v.cfg.Checker.SignedOut(s.ID) {
			v.clearSession()
			return "", false
		}

		// A stale node may have missed the sign-out of this session.
		if v.page != nil && !v.page.allowedWhileStale && s.Outage != v.cfg.Node && !v.cfg.Checker.Fresh() {
			return "Nothing was done. This node is not ready or is partitioned, so it cannot tell who has signed out. " +
				"Sign in again, or use another node.", false
		}
		v.cookieSession = s
		v.setBearerToken(s.Token)
	}

	var err error
	if v.caller, err = v.authenticate(); err != nil {
		if v.hasSession { // the session's token is no longer accepted
			v.clearSession()
		}
		return "", false
	}
	v.authenticated = true

	// Renew the cookie only when the person navigates, so that a page's automatic refreshes do not keep an idle session
	// alive.
	if mode := v.r.Header.Get("Sec-Fetch-Mode"); v.hasSession && now-s.Used >= int64(cookieRenewInterval/time.Second) &&
		(mode == "" || mode == "navigate") {
		s.Used = now
		v.saveSession(s)
	}
	return "", true
}

// setBearerToken adds a bearer token to the request, as if the browser had sent it. API calls then carry that token.
func (v *request) setBearerToken(token string) {
	v.r = v.r.Clone(v.r.Context())
	v.r.Header.Set("Authorization", "Bearer "+token)
	v.hasSession = true
}

func (v *request) saveSession(s session) { v.setCookie(v.encrypt("session", s), 0) }

func (v *request) clearSession() {
	v.hasSession = false
	v.setCookie("", -1)
}

func (v *request) setCookie(value string, age int) {
	http.SetCookie(v.w, &http.Cookie{
		Name: v.cookieName, Value: value, Path: Path, MaxAge: age, Secure: v.r.TLS != nil, HttpOnly: true,
		SameSite: http.SameSiteStrictMode,
	})
}

// askToSignIn shows the sign-in page.
func (v *request) askToSignIn(problem formError) {
	// Browsers omit a SameSite=Strict cookie when they follow a link from another site, so the visitor may have a
	// session after all. Make the browser reload the page, which sends the cookie.
	if v.r.Method == http.MethodGet && v.r.Header.Get("Sec-Fetch-Site") == "cross-site" {
		v.w.Header().Set("Refresh", "0")
	}

	v.status = http.StatusUnauthorized
	data := struct {
		formError
		Tokens, Secret, Encrypted bool
		To, TokenFile             string
	}{
		formError: problem, Encrypted: v.r.TLS != nil, To: "/", TokenFile: v.cfg.Server.Guard.AdminTokenFile(),
		Tokens: v.cfg.Server.Guard.Credentials() != nil, Secret: v.cfg.Server.Guard.Credentials().HasSecret(),
	}

	// Remember which page to return to after the sign-in.
	if v.page != nil && v.r.Method == http.MethodGet && v.page.path != signInPath && v.page.path != signOutPath {
		data.To = v.page.path
	}
	if to := v.form.Get("to"); v.pages[to] != nil {
		data.To = to
	}

	if err := v.show("sign-in", data); err != nil {
		v.showErrorPage(err)
	}
}

// signIn starts a session for a bearer token. Wrong tokens count towards the API's limit on failed attempts.
func (v *request) signIn() error {
	token := strings.TrimSpace(v.form.Get("token"))
	if token == "" {
		v.askToSignIn(formError{"Paste your token.", "token"})
		return nil
	}

	v.setBearerToken(token)
	if _, err := v.authenticate(); err != nil {
		v.hasSession = false
		text, status := messageAndStatus(err)
		if status == http.StatusUnauthorized {
			text = "This token is not accepted. Copy it again, or ask an administrator whether it has expired."
		}
		v.askToSignIn(formError{text, "token"})
		return nil
	}

	now := v.cfg.Now().Unix()
	s := session{ID: rand.Text(), Token: token, Began: now, Used: now}
	if !v.cfg.Checker.Fresh() {
		s.Outage = v.cfg.Node
	}
	v.saveSession(s)

	to := "/"
	if p := v.pages[v.form.Get("to")]; p != nil && p.menuText != "" {
		to = p.path
	}
	http.Redirect(v.w, v.r, Path+to, http.StatusSeeOther)
	return nil
}

// signOut revokes the session, so that a copy of the cookie is worthless on every node.
func (v *request) signOut() error {
	var problem string
	if v.hasSession {
		problem = v.revokeSession()
	}
	v.clearSession()

	if problem != "" {
		v.caller = Caller{}
		v.authenticated = false
		v.askToSignIn(formError{Problem: problem})
		return nil
	}
	http.Redirect(v.w, v.r, Path+"/", http.StatusSeeOther)
	return nil
}
