package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
)

// newOpenServer returns a server whose callers need no credential.
func newOpenServer(t *testing.T) *Server {
	t.Helper()
	s, err := New(Config{Guard: access.NewGuard(access.Config{}), Logger: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// A route needs a path of its own, and exactly one of Roles and Open.
func TestAddRefusesInvalidRoutes(t *testing.T) {
	for name, r := range map[string]Route{
		"neither roles nor a reason": {Path: "/a"},
		"both":                       {Path: "/a", Roles: access.Admins, Open: Anybody},
		"a path that is taken":       {Path: "/healthz", Open: Anybody},
	} {
		if err := newOpenServer(t).Add(r); err == nil || !strings.Contains(err.Error(), r.Path) {
			t.Errorf("Add() of a route with %s = %v, want an error that names the path", name, err)
		}
	}
}

// A download, such as a backup, fails once the server is stopping.
func TestDownloadStopsAtShutdown(t *testing.T) {
	s := newOpenServer(t)
	close(s.stopping)
	w := &downloadWriter{Request: &Request{server: s}}
	if _, err := w.Write([]byte{1}); !errors.Is(err, refusal.ErrStopping) {
		t.Errorf("Write() = %v, want ErrStopping", err)
	}
}
