package revokdtest_test

import (
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/revokdtest"
)

// openService opens its own client, as a main function does. The returned function fails the test unless the service's
// verdict on a token is want.
func openService(t *testing.T, node *revokdtest.Node, cfg client.Config) (*client.Client, func(string, error)) {
	t.Helper()
	c, err := client.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if cfg.OnUnknown == client.Deny() { // on a busy machine the first sync may take longer than checks wait
		if err := c.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	v, err := revokdauth.New(c, revokdauth.Config{Secret: node.Secret})
	if err != nil {
		t.Fatal(err)
	}
	return c, func(token string, want error) {
		t.Helper()
		if _, err := v.Verify(t.Context(), token); !errors.Is(err, want) {
			t.Errorf("Verify = %v, want %v", err, want)
		}
	}
}

// A client that is opened with Node.URL sees the node's writes at once, and follows Cut, Outage and Restore.
func TestClientOpenedWithURLFollowsNode(t *testing.T) {
	t.Parallel()
	node := revokdtest.New(t, revokdtest.WithClient(client.Config{URL: "not for the node's own client"}))

	// A client that is already closed must not hold up the writes or Restore.
	closed, _ := openService(t, node, client.Config{URL: node.URL()})
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	c, check := openService(t, node, client.Config{URL: node.URL()})

	// Each check could race with replication, so try many.
	for user := range 20 {
		token := node.Token(user)
		check(token, nil)
		mustWrite(t)(node.BlockWho(t.Context(), client.User(user)))
		check(token, client.ErrRevoked)
	}

	// Go through two outages. After Cut only writes fail. After Outage, checks of valid tokens fail too.
	for range 2 {
		good, revoked := node.Token("alice"), node.Token("alice")
		mustWrite(t)(c.Logout(t.Context(), revoked))
		node.Cut()
		check(good, nil)
		if _, err := c.Logout(t.Context(), good); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("Logout after Cut = %v, want ErrUnavailable", err)
		}

		node.Outage()
		check(good, client.ErrUnknown)
		check(revoked, client.ErrRevoked)

		node.Restore()
		check(good, nil)
	}
}

// A client with OnUnknown: Allow can be opened during an outage. It accepts even a revoked token then, because it has
// no data yet. It has the earlier revocations when Restore returns.
func TestClientOpenedDuringOutageCatchesUp(t *testing.T) {
	t.Parallel()
	node := revokdtest.New(t)
	token := node.Token("alice")
	mustWrite(t)(node.Logout(t.Context(), token))

	node.Outage()
	_, check := openService(t, node, client.Config{URL: node.URL(), OnUnknown: client.Allow()})
	check(token, nil)
	node.Restore()
	check(token, client.ErrRevoked)
}

// A node from Start serves a client that finds it through REVOKD_URL, as in a TestMain. Close frees its port, and may
// be called twice.
func TestStartServesUntilClose(t *testing.T) {
	node, err := revokdtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("REVOKD_URL", node.URL())
	t.Setenv("REVOKD_URL_FILE", "")
	_, check := openService(t, node, client.Config{})
	check(node.Token("alice"), nil)

	for range 2 {
		if err := node.Close(); err != nil {
			t.Errorf("Close = %v, want nil", err)
		}
	}
	port, err := net.Listen("tcp", strings.TrimPrefix(node.URL(), "http://"))
	if err != nil {
		t.Fatalf("Listen on the port of a closed node = %v, want nil", err)
	}
	_ = port.Close()
}

// Start returns an error for an invalid option, because it has no test that it could fail.
func TestStartRejectsInvalidOption(t *testing.T) {
	if _, err := revokdtest.Start(revokdtest.WithTokenLifetime(-1)); err == nil {
		t.Error("Start with a negative lifetime = nil, want an error")
	}
}

// Clients that are opened with Node.URL have no margin in a password change either. A bubble could not time them.
func TestURLHasNoPasswordMargin(t *testing.T) {
	t.Parallel()
	hooks, _ := replica.HooksByAddr.Load(strings.TrimPrefix(revokdtest.New(t).URL(), "http://"))
	if !hooks.(replica.Hooks).NoPasswordMargin {
		t.Error("NoPasswordMargin = false, want true")
	}
}
