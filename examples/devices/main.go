// Command devices is a "my devices" page: it lists a user's logins, each with a button that logs that device out.
//
// revokd stores only hashes and cannot list sessions, so the application records each login in a table of its own.
// Checks never read that table: the revocation of the session is what logs the device out.
package main

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"html/template"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/revocation"
)

const (
	cookieName = "session"
	lifetime   = time.Hour
)

var passwords = map[string]string{"alice": "wonderland", "bob": "builder"} // in a real site: salted hashes

const loginPage = `<!doctype html><title>Log in</title>
<form method="post" action="/login">
<label>User <input name="user"></label> <label>Password <input name="password" type="password"></label>
<button>Log in</button></form>`

var devicesPage = template.Must(template.New("").Parse(`<!doctype html><title>My devices</title>
<h1>My devices</h1>
{{range .Devices}}<form method="post" action="/devices/{{.Session}}/logout">
{{.UserAgent}}, since {{.LoggedIn.UTC.Format "2006-01-02 15:04 MST"}}{{if eq .Session $.Current}} (this device){{end}}
<button>Log out</button></form>
{{end}}`))

func main() {
	revoked, err := client.Open(context.Background(), client.Config{}) // the nodes are in REVOKD_URL
	if err != nil {
		log.Fatal(err)
	}
	defer revoked.Close() // or other instances' logouts wait for this one
	site, err := newSite(revoked, []byte(os.Getenv("JWT_SECRET")))
	if err != nil {
		log.Fatal(err)
	}
	go func() { log.Fatal(http.ListenAndServe("127.0.0.1:8080", site)) }()

	stop := make(chan os.Signal, 1)
	signal.Notify(stop, os.Interrupt, syscall.SIGTERM)
	<-stop
}

type site struct {
	revoked *client.Client
	secret  []byte
	devices table
}

func newSite(revoked *client.Client, secret []byte) (http.Handler, error) {
	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret}, revokdhttp.Cookie(cookieName))
	if err != nil {
		return nil, err
	}
	s := &site{revoked: revoked, secret: secret}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(loginPage)) })
	mux.HandleFunc("POST /login", s.login)
	mux.Handle("GET /devices", protect(http.HandlerFunc(s.list)))
	mux.Handle("POST /devices/{session}/logout", protect(http.HandlerFunc(s.logOutDevice)))
	return http.NewCrossOriginProtection().Handler(mux), nil // forms with a cookie need CSRF protection
}

func (s *site) login(w http.ResponseWriter, r *http.Request) {
	user := r.PostFormValue("user")
	want, known := passwords[user]
	if !known || subtle.ConstantTimeCompare([]byte(want), []byte(r.PostFormValue("password"))) != 1 {
		http.Error(w, "wrong user or password", http.StatusForbidden)
		return
	}
	now := time.Now()
	d := device{Session: rand.Text(), User: user, UserAgent: r.UserAgent(), LoggedIn: now, Expires: now.Add(lifetime)}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{
		"sub": user, "sid": d.Session, "iat": now.Unix(), "exp": d.Expires.Unix(),
	}).SignedString(s.secret)
	if err != nil {
		log.Print(err)
		http.Error(w, "the login failed", http.StatusInternalServerError)
		return
	}
	s.devices.insert(d) // before the token leaves, so that no session is missing from the page
	http.SetCookie(w, &http.Cookie{
		Name: cookieName, Value: token, Path: "/", Expires: d.Expires, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
	http.Redirect(w, r, "/devices", http.StatusSeeOther)
}

func (s *site) list(w http.ResponseWriter, r *http.Request) {
	current, _ := revokdauth.Claims(r.Context()).Lookup("sid").AsString()
	page := map[string]any{"Devices": s.devices.of(revokdauth.User(r.Context())), "Current": current}
	if err := devicesPage.Execute(w, page); err != nil {
		log.Print(err)
	}
}

func (s *site) logOutDevice(w http.ResponseWriter, r *http.Request) {
	session := r.PathValue("session")
	if !s.devices.has(revokdauth.User(r.Context()), session) { // revokd would revoke anybody's session
		http.NotFound(w, r)
		return
	}
	_, err := s.revoked.RevokeWho(r.Context(), client.Who{Session: session}, client.Because(revocation.ReasonLogout))
	if err != nil {
		log.Print(err)
		revokdhttp.RefusalOf(err).Write(w) // 503 only if a retry may help
		return
	}
	s.devices.remove(session) // only now: a device that is still logged in must keep its button
	http.Redirect(w, r, "/devices", http.StatusSeeOther)
}
