//go:build unix

package e2e_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os/signal"
	"strings"
	"syscall"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/embedded"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/token"
)

// applicationVariable makes the test program run as an application, which a test can freeze and kill.
const applicationVariable = "REVOKD_TEST_APPLICATION"

// runApplication serves with the Go client or an embedded node until SIGTERM. It prints its address as an agent does.
func runApplication(args []string) error {
	flags := flag.NewFlagSet("application", flag.ExitOnError)
	addr := flags.String("api-addr", "", "the address of the application")
	follow := flags.String("follow", "", "the addresses of the nodes")
	filter := flags.Bool("filter", false, "use Filter mode")
	node := embedded.Config{
		ClusterSecretFile: "cluster.secret", DataDir: "data", JWTSecret: []byte(harness.ShopSecret),
		APIAddr: "127.0.0.1:0", FirstVoters: []string{"e1", "e2", "e3"},
	}
	flags.StringVar(&node.Name, "node-name", "", "the name of an embedded node")
	flags.StringVar(&node.GossipAddr, "gossip-addr", "", "its address for gossip")
	join := flags.String("join", "", "those of all voters")
	if err := flags.Parse(args); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	if node.Name != "" {
		node.Join = strings.Split(*join, ",")
		n, err := embedded.Start(ctx, node)
		if err != nil {
			return err
		}
		return errors.Join(serveApplication(ctx, *addr, n.Client, n.Ready), n.Close())
	}

	// With the default AskTimeout, a slow machine would answer Unknown.
	cfg := client.Config{Addrs: strings.Split(*follow, ","), AskTimeout: harness.Patience}
	if *filter {
		cfg.Mode = client.Filter
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return err
	}
	return errors.Join(serveApplication(ctx, *addr, c, c.Ready), c.Close())
}

// serveApplication has one path for each call of the client. Each takes a bearer token, and acts on it or on its user.
func serveApplication(ctx context.Context, addr string, c *client.Client, ready func(context.Context) error) error {
	call := func(r *http.Request) (any, error) {
		if r.URL.Path == "/readyz" {
			return "ready", ready(r.Context())
		}
		if st := c.Status(); r.URL.Path == "/lease" {
			return strings.TrimSpace(st.Lease + " " + st.LeaseLimit), nil
		}
		text := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		claims, err := token.ParseUnverified(text)
		if err != nil {
			return nil, err
		}

		user := client.User(r.FormValue("user"))
		switch r.URL.Path {
		case "/logout":
			return c.Logout(r.Context(), text)
		case "/revoke":
			return c.RevokeToken(r.Context(), text)
		case "/block":
			return c.BlockWho(r.Context(), user)
		case "/unblock":
			return c.UnblockWho(r.Context(), user)
		}
		v := c.Check(claims)
		if v.Cause != 0 {
			return fmt.Sprint(v.Status, " ", v.Cause), nil
		}
		return v.Status, nil
	}

	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, err := call(r)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, answer)
	})}
	fmt.Printf("  API http://%s\n", ln.Addr())

	go server.Serve(ln)
	<-ctx.Done()
	return server.Shutdown(context.Background())
}
