package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
)

// open returns a server whose callers need no credential.
func open(t *testing.T) *Server {
	t.Helper()
	s, err := New(Config{Guard: access.NewGuard(access.Config{}), Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A route must say who may call it, once.
func TestAddRefuses(t *testing.T) {
	for name, r := range map[string]Route{
		"neither roles nor a reason": {Path: "/a"},
		"both":                       {Path: "/a", Roles: access.Admins, Open: Anybody},
		"a path that is taken":       {Path: "/healthz", Open: Anybody},
	} {
		if err := open(t).Add(r); err == nil || !strings.Contains(err.Error(), r.Path) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A backup or a filter ends with the server.
func TestDownloadStops(t *testing.T) {
	s := open(t)
	close(s.stopping)
	if _, err := (&download{Request: &Request{server: s}}).Write([]byte{1}); !errors.Is(err, refusal.ErrStopping) {
		t.Error(err)
	}
}
