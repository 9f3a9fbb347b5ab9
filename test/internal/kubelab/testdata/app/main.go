// Command app is an application in a pod. It checks tokens and logs them out, all the time, and prints a line for each
// round: "ok", or what went wrong.
//
// It signs with JWT_KEY. Without that it only waits, as the pause container of a pod does. The token in REVOKED must
// never be accepted. With REVOKD_URL it logs out with the Go client, and otherwise at its sidecar. Each check opens a
// connection and is never retried, so that nothing hides an outage.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

const timeout = 15 * time.Second

type app struct {
	url, bearer string
	tls         tls.Config
	client      *client.Client // nil with a sidecar
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if os.Getenv("JWT_KEY") == "" {
		<-ctx.Done()
		return
	}

	a := &app{url: "http://127.0.0.1:7950"}
	if url := os.Getenv("REVOKD_URL"); url != "" {
		if err := a.connect(ctx, url); err != nil {
			log.Fatal(err)
		}
	}

	// A logout that waits must not hold up the checks of the revoked token.
	go repeat(ctx, func() {
		if err := a.check(os.Getenv("REVOKED"), "", "REVOKED"); err != nil {
			fmt.Printf("%q\n", err)
		}
	})
	repeat(ctx, func() {
		if err := a.session(); err != nil {
			fmt.Printf("%q\n", err)
		} else {
			fmt.Println("ok")
		}
	})
}

func repeat(ctx context.Context, round func()) {
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) { // paces the load
		round()
	}
}

func (a *app) connect(ctx context.Context, url string) error {
	u, err := nodeurl.Parse(url)
	if err != nil {
		return err
	}
	a.url, a.bearer, a.tls.RootCAs = u.String(), u.Token, x509.NewCertPool()
	a.tls.RootCAs.AppendCertsFromPEM(u.Authorities)

	a.client, err = client.Open(ctx, client.Config{Logger: hclog.NewNullLogger()})
	return err
}

// session is the life of one token.
func (a *app) session() error {
	now := time.Now().Unix()
	claims := jwt.MapClaims{"sub": "ann", "sid": rand.Text(), "iat": now, "exp": now + 3600}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(os.Getenv("JWT_KEY")))
	if err := errors.Join(err, a.check(token, "", "ACTIVE")); err != nil {
		return err
	}

	after, err := a.logout(token)
	if err != nil {
		return fmt.Errorf("LOGOUT failed: %w", err)
	}
	return a.check(token, after, "REVOKED")
}

// logout returns the consistency token, which a sidecar does not need.
func (a *app) logout(token string) (after string, err error) {
	if a.client == nil {
		_, err := a.call("Logout", token, "")
		return "", err
	}

	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	receipt, err := a.client.Logout(ctx, token)
	return receipt.After, err
}

func (a *app) check(token, after, want string) error {
	switch body, err := a.call("Check", token, after); {
	case strings.Contains(body, "VERDICT_"+want):
		return nil
	case strings.Contains(body, "VERDICT_ACTIVE"):
		return errors.New("ACCEPTED a revoked token")
	default:
		return fmt.Errorf("CHECK failed: %s, %v; want %s", body, err, want)
	}
}

func (a *app) call(method, token, after string) (string, error) {
	req, err := http.NewRequest(http.MethodPost, a.url+"/revokd.v1.RevocationService/"+method,
		strings.NewReader(`{"token":"`+token+`"}`))
	if err != nil {
		return "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Revokd-After", after)
	if a.bearer != "" {
		req.Header.Set("Authorization", "Bearer "+a.bearer)
	}

	// With DisableKeepAlives both sides would close at once. The reset can leave an entry in conntrack for minutes,
	// which leads the next connection from that port to a pod that is gone.
	transport := &http.Transport{TLSClientConfig: &a.tls}
	defer transport.CloseIdleConnections()
	res, err := (&http.Client{Transport: transport, Timeout: timeout}).Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", res.Status, body)
	}
	return string(body), err
}
