package revokdhttp

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// promptTime is how soon a guest's response must begin if it is to delete a marked cookie. During a slower one, such as
// a long poll, the user may have logged in again.
const promptTime = 250 * time.Millisecond

// serveGuest has next serve a request whose cookie name is marked, as if the browser had deleted it. It calls drop
// before the response's header is sent, if that happens promptly.
func serveGuest(next http.Handler, w http.ResponseWriter, r *http.Request, name string, drop func()) {
	r = withoutCookie(r, name)
	if r.Header.Get("Upgrade") != "" { // the handler needs the original w, to hijack the connection
		next.ServeHTTP(w, r)
		return
	}

	guest := &guestWriter{ResponseWriter: w, drop: drop, began: time.Now()}
	next.ServeHTTP(guest, r)
	guest.beforeHeader()
}

// guestWriter implements [serveGuest].
type guestWriter struct {
	http.ResponseWriter
	drop  func() // nil once the header has been sent
	began time.Time
}

func (w *guestWriter) beforeHeader() {
	if w.drop != nil && time.Since(w.began) < promptTime {
		w.drop()
	}
	w.drop = nil
}

func (w *guestWriter) WriteHeader(status int) {
	w.beforeHeader()
	w.ResponseWriter.WriteHeader(status)
}

func (w *guestWriter) Write(p []byte) (int, error) {
	w.beforeHeader()
	return w.ResponseWriter.Write(p)
}

func (w *guestWriter) Flush() {
	w.beforeHeader()
	_ = http.NewResponseController(w.ResponseWriter).Flush() // [http.Flusher] has no error
}

// Unwrap is for [http.ResponseController].
func (w *guestWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// withoutCookie returns a copy of r that lacks the cookie name, so that no handler can read its revoked token.
func withoutCookie(r *http.Request, name string) *http.Request {
	pairs := strings.Split(strings.Join(r.Header["Cookie"], "; "), ";")
	others := slices.DeleteFunc(pairs, func(pair string) bool {
		key, _, _ := strings.Cut(pair, "=")
		return strings.TrimSpace(key) == name
	})

	r = r.Clone(r.Context())
	r.Header.Set("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	return r
}
