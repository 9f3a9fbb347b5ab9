//go:build long

package secret_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/test/internal/applab"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// urlClient is a client that is configured by a REVOKD_URL alone.
type urlClient interface {
	open(url string) error
	close() error
	check(jwt string) (verdict string, err error)
	logout(jwt string) error
}

// callTimeout is how long a call may take. Failures count here, not delays, so it allows for a busy machine.
const callTimeout = 10 * time.Second

// goApp is the Go client.
type goApp struct {
	t    *testing.T
	host *netlab.Host
	*replica.Client
}

func (g *goApp) open(url string) (err error) {
	g.t.Setenv("REVOKD_URL", url)
	ctx, cancel := context.WithTimeout(g.t.Context(), harness.Patience)
	defer cancel()
	if g.Client, err = replica.Open(ctx, replica.Config{Dial: g.host.Dial}); err != nil {
		return err
	}
	return g.Ready(ctx)
}

func (g *goApp) close() error { return g.Close() }

func (g *goApp) check(jwt string) (string, error) {
	claims, err := token.ParseUnverified(jwt)
	if err != nil {
		return "", err
	}
	switch err := g.Allow(claims); {
	case errors.Is(err, replica.ErrRevoked):
		return "revoked", nil
	case err != nil:
		return "", err
	}
	return "active", nil
}

func (g *goApp) logout(jwt string) error {
	ctx, cancel := context.WithTimeout(g.t.Context(), callTimeout)
	defer cancel()
	_, err := g.Logout(ctx, jwt)
	return err
}

// libraryApp is one of the libraries.
type libraryApp struct{ *applab.LibraryService }

func (l libraryApp) open(url string) error {
	return l.Do(map[string]any{
		"do": "create", "url": url, "follower": true, "frozen": false, "timeout_ms": callTimeout.Milliseconds(),
	})
}

func (l libraryApp) close() error { return l.Do(map[string]any{"do": "close"}) }

func (l libraryApp) check(jwt string) (string, error) {
	return l.Send(map[string]any{"do": "check", "token": jwt})()
}

func (l libraryApp) logout(jwt string) error {
	return l.Do(map[string]any{"do": "write", "kind": "token", "token": jwt})
}

// urlApp is an application that logs in, checks and logs out without a pause. It never retries.
type urlApp struct {
	urlClient
	name string

	mu      sync.Mutex // held for each round of calls, and while the application is down
	running bool
	rounds  int
	revoked []string // tokens whose logout was acknowledged
}

// startApps starts the Go client and the libraries on a host. They are idle until [secretLab.restartApps].
func (l *secretLab) startApps(h *netlab.Host, libraries []string) {
	l.apps = []*urlApp{{urlClient: &goApp{t: l.T, host: h}, name: "go"}}
	for _, command := range libraries {
		library := libraryApp{applab.StartLibrary(l.T, h, command, os.Stderr)}
		l.apps = append(l.apps, &urlApp{urlClient: library, name: applab.RuntimeOf(command)})
	}

	var working sync.WaitGroup
	for _, a := range l.apps {
		working.Go(func() {
			for ; l.Context().Err() == nil; time.Sleep(applab.RequestPause) { // the rate of the load
				if err := a.round(); err != nil {
					l.Errorf("%s: a call of %s has failed: %v", time.Now().UTC().Format(time.RFC3339Nano), a.name, err)
				}
			}
		})
	}
	l.Cleanup(working.Wait)
}

func signedToken(id string) string {
	return harness.SignHS256(applab.AppSecret, fmt.Sprintf(`{"jti":%q,"sub":%[1]q,"iat":%d,"exp":%d}`,
		id, applab.FirstLogin.Unix(), applab.FirstLogin.Add(23*time.Hour).Unix()))
}

// round checks a new token and logs it out. That token and an earlier one must then be revoked.
func (a *urlApp) round() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.running {
		return nil
	}

	a.rounds++
	jwt := signedToken(fmt.Sprint(a.name, "-", a.rounds))
	if verdict, err := a.check(jwt); verdict != "active" {
		return fmt.Errorf("check of a good token = %q, %v, want active", verdict, err)
	}
	if err := a.logout(jwt); err != nil {
		return fmt.Errorf("logout: %w", err)
	}
	a.revoked = append(a.revoked, jwt)

	for _, jwt := range []string{jwt, a.revoked[len(a.revoked)/2]} {
		if verdict, err := a.check(jwt); verdict != "revoked" {
			return fmt.Errorf("check of a revoked token = %q, %v, want revoked", verdict, err)
		}
	}
	return nil
}

// restartApps restarts each application with a URL, or stops it if the URL is empty.
func (l *secretLab) restartApps(url string) {
	l.Helper()
	for _, a := range l.apps {
		var err error
		a.mu.Lock()
		if a.running {
			err = a.close()
		}
		if err == nil && url != "" {
			err = a.open(url)
		}
		a.running = err == nil && url != ""
		a.mu.Unlock()
		if err != nil {
			l.Fatalf("restart of %s: %v", a.name, err)
		}
	}
	l.awaitProgress()
}

// awaitProgress waits until each running application has made a few more rounds of calls.
func (l *secretLab) awaitProgress() {
	l.Helper()
	for _, a := range l.apps {
		target := 0
		l.until(a.name+" goes on", func() error {
			a.mu.Lock()
			defer a.mu.Unlock()
			if target == 0 {
				target = a.rounds + 5
			}
			if a.running && a.rounds < target {
				return errors.New("it stands still")
			}
			return nil
		})
	}
}
