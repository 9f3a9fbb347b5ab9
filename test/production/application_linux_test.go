//go:build long

package production_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// shop is an application that logs users in, checks their tokens and logs them out, all the time. It does so with
// the Go client, and with plain HTTP calls. Each of those opens a connection and is never retried, so that neither a
// replica nor an open connection hides an outage.
type shop struct {
	t        *testing.T
	host     *netlab.Host
	verified bool // it marks its tokens as verified, as nodes without a key require

	plainCalls sync.Mutex // hold it to suspend the plain HTTP calls
	stop       func()     // ends the running instance
	revoked    []string   // the tokens whose logout was acknowledged; read it while no instance runs
}

// restart starts an instance with a REVOKD_URL, after it has stopped the one before.
func (s *shop) restart(url string) {
	s.t.Helper()
	if s.stop != nil {
		s.stop()
	}
	goClient, plain := s.openClient(url), s.openHTTP(url)

	ctx, cancel := context.WithCancel(context.Background())
	var working sync.WaitGroup
	working.Go(func() {
		// The pause sets the rate of the load. A last round follows the signal to stop.
		for more := true; more; time.Sleep(100 * time.Millisecond) {
			more = ctx.Err() == nil
			s.expectRound(goClient)
			if s.plainCalls.TryLock() {
				s.expectRound(plain)
				s.plainCalls.Unlock()
			}
		}
	})
	s.stop = sync.OnceFunc(func() {
		cancel()
		working.Wait()
		goClient.Close()
	})
	s.t.Cleanup(s.stop)
}

// shopCaller is a way to call revokd. A check must see the caller's own logouts.
type shopCaller interface {
	isRevoked(jwt string) (bool, error)
	logout(jwt string) error
}

func (s *shop) expectRound(c shopCaller) {
	if err := s.round(c); err != nil {
		s.t.Errorf("%s: a round with %T failed: %v", time.Now().UTC().Format(time.StampMilli), c, err)
	}
}

// round checks a new token, logs it out and checks it again. It also checks one that was revoked long ago, which every
// node must have.
func (s *shop) round(c shopCaller) error {
	jwt := harness.ShopToken()
	if revoked, err := c.isRevoked(jwt); revoked || err != nil {
		return fmt.Errorf("check of a good token = %v, %v; want false", revoked, err)
	}
	if err := c.logout(jwt); err != nil {
		return fmt.Errorf("logout: %w", err)
	}

	s.revoked = append(s.revoked, jwt)
	for _, jwt := range []string{jwt, s.revoked[len(s.revoked)/8]} {
		if revoked, err := c.isRevoked(jwt); !revoked || err != nil {
			return fmt.Errorf("check of a revoked token = %v, %v; want true", revoked, err)
		}
	}
	return nil
}

func (s *shop) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	name, port, _ := strings.Cut(addr, ":")
	return s.host.Dial(ctx, network, productionAddrs[name]+":"+port)
}

type goCaller struct {
	*replica.Client
	verified bool
}

func (s *shop) openClient(url string) goCaller {
	s.t.Helper()
	s.t.Setenv("REVOKD_URL", url)
	ctx, cancel := context.WithTimeout(s.t.Context(), harness.Patience)
	defer cancel()
	c, err := replica.Open(ctx, replica.Config{Dial: s.dial})
	if err == nil {
		err = c.Ready(ctx)
	}
	if err != nil {
		s.t.Fatalf("the application does not start: %v", err)
	}
	return goCaller{c, s.verified}
}

func (g goCaller) isRevoked(jwt string) (bool, error) {
	claims, err := token.ParseUnverified(jwt)
	if err == nil {
		err = g.Allow(claims)
	}
	if errors.Is(err, replica.ErrRevoked) {
		return true, nil
	}
	return false, err
}

func (g goCaller) logout(jwt string) error {
	ctx, cancel := context.WithTimeout(context.Background(), harness.Patience)
	defer cancel()

	var options []replica.Option
	if g.verified {
		options = append(options, replica.Verified(jwt))
	}
	_, err := g.Logout(ctx, jwt, options...)
	return err
}

type httpCaller struct {
	client   *http.Client
	url      *nodeurl.URL
	verified bool
	after    string // the consistency token of the last logout
}

func (s *shop) openHTTP(url string) *httpCaller {
	s.t.Helper()
	u, err := nodeurl.Parse(url)
	if err != nil {
		s.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(u.Authorities)
	transport := &http.Transport{
		DialContext: s.dial, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true,
	}
	client := &http.Client{Transport: transport, Timeout: harness.Patience}
	return &httpCaller{client: client, url: u, verified: s.verified}
}

func (h *httpCaller) isRevoked(jwt string) (bool, error) {
	body, _, err := h.call("Check", jwt)
	revoked := strings.Contains(body, "VERDICT_REVOKED")
	if err == nil && !revoked && !strings.Contains(body, "VERDICT_ACTIVE") {
		err = errors.New(body)
	}
	return revoked, err
}

func (h *httpCaller) logout(jwt string) (err error) {
	_, h.after, err = h.call("Logout", jwt)
	return err
}

func (h *httpCaller) call(method, jwt string) (body, after string, err error) {
	members := `"token":"` + jwt + `"`
	if h.verified {
		members += `,"verified":true`
	}
	req, err := http.NewRequest(http.MethodPost, h.url.String()+"/revokd.v1.RevocationService/"+method,
		strings.NewReader("{"+members+"}"))
	if err != nil {
		return "", "", err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+h.url.Token)
	req.Header.Set("Revokd-After", h.after)

	res, err := h.client.Do(req)
	if err != nil {
		return "", "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, text)
	}
	return string(text), res.Header.Get("Revokd-After"), err
}
