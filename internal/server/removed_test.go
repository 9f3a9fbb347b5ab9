package server

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// A proxy's connection carries the downloads of two callers. Removing one token ends only that caller's download.
func TestRemovedTokenCancelsOnlyItsOwnDownload(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	credentials := func(lifetime time.Duration, tokens ...string) *access.Credentials {
		file, now := []byte("tokens:\n"), time.Now()
		for _, token := range tokens {
			e, err := access.NewEntry(token, "ann", pki.RoleAdmin, nil, 0, 0, now.Add(lifetime), now)
			check(err)
			text, err := e.YAML()
			check(err)
			file = append(file, text...)
		}
		known, err := access.Parse(file, now)
		check(err)
		return known
	}

	// Start a server with two tokens, and a download that lasts until it is canceled.
	gone, kept := strings.Repeat("a", 30), strings.Repeat("b", 30)
	guard := access.NewGuard(access.Config{Credentials: credentials(time.Hour, gone, kept), Now: time.Now})
	s, err := New(Config{Guard: guard, Logger: hclog.NewNullLogger()})
	check(err)
	calls := make(chan context.Context, 1)
	check(s.Add(Route{Path: "/download", Roles: access.Admins, Handler: func(w http.ResponseWriter, r *http.Request) {
		calls <- r.Context()
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}}))
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	served := make(chan error, 1)
	go func() { served <- s.Serve(t.Context(), ln) }()
	t.Cleanup(func() { <-served })

	// Start both downloads on one HTTP/2 connection.
	proxy := transport.New(nil, nil)
	defer proxy.Close()
	download := func(token string) (io.Reader, context.Context) {
		c := &http.Client{Transport: &bearer.Transport{Base: proxy, Token: token}}
		res, err := c.Get("http://" + ln.Addr().String() + "/download")
		check(err)
		return res.Body, <-calls
	}
	body, _ := download(gone)
	_, other := download(kept)

	// Remove one token, and extend the other, which must not count as a removal. Recheck returns how many calls and
	// connections it has ended.
	guard.SetCredentials(credentials(2*time.Hour, kept))
	if n := guard.Trusted().Recheck(); n != 1 {
		t.Fatalf("Recheck() = %d, want 1", n)
	}
	if _, err := io.ReadAll(body); err != nil || other.Err() != nil {
		t.Errorf("the removed caller's download ends with %v and the other's ctx.Err() = %v, want both nil",
			err, other.Err())
	}
}
