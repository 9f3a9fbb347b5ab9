package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/embedded"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/revokdtest"
)

// A token with a lifetime of three days is accepted, and its logout outlasts a restart.
func TestEmbedded(t *testing.T) {
	t.Chdir(t.TempDir())
	issuer := revokdtest.New(t, revokdtest.WithTokenLifetime(72*time.Hour)) // only signs
	cfg := config()
	cfg.Join, cfg.Alone, cfg.APIAddr = nil, true, "127.0.0.1:0"
	if err := os.WriteFile(cfg.ClusterSecretFile, []byte(clustersecret.New([16]byte{})), 0o600); err != nil {
		t.Fatal(err)
	}

	// Each step starts the node on the same directory, sends one request, and closes the node.
	token := issuer.Token("alice")
	for _, step := range []struct {
		method, path string
		want         int
	}{{"POST", "/logout", http.StatusNoContent}, {"GET", "/me", http.StatusUnauthorized}} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		node, err := embedded.Start(ctx, cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		if err := node.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		service, err := newService(node, issuer.Secret)
		if err != nil {
			t.Fatal(err)
		}

		w, r := httptest.NewRecorder(), httptest.NewRequest(step.method, step.path, nil)
		r.Header.Set("Authorization", "Bearer "+token)
		service.ServeHTTP(w, r)
		if err := node.Close(); err != nil || w.Code != step.want {
			t.Fatalf("%s: status %d, want %d; Close: %v", step.path, w.Code, step.want, err)
		}
	}
}
