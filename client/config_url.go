package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

// useURL fills in what the configuration lacks from URL, REVOKD_URL or REVOKD_URL_FILE. If the program names its nodes
// in Addrs, a variable may be meant for another program, so a problem with it is only logged.
func (c *Config) useURL() error {
	if c.URL != "" || len(c.Addrs) == 0 {
		return c.fillFromURL()
	}
	// A node would prefer the URL's token to the certificate.
	certified := c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil)
	if certified || c.TLS != nil && c.TokenFile != "" || !nodeurl.IsSet() {
		return nil
	}
	if err := c.fillFromURL(); err != nil {
		c.adviceLog.Warn("the client ignores REVOKD_URL, and connects to the given addresses", "because", err)
	}
	return nil
}

// fillFromURL takes the addresses, the CA certificate and the token from the URL, as far as c lacks them. After an
// error c is unchanged.
func (c *Config) fillFromURL() error {
	u, source, err := c.readURL()
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrConfig, err)
	case u == nil:
		return fmt.Errorf("%w: URL or Addrs: missing, and %s is not set", ErrConfig, nodeurl.Variable)
	case !u.TLS && c.TLS != nil:
		return fmt.Errorf("%w: %s: conflict: it begins with http, and TLS is configured", ErrConfig, source)
	case !u.TLS && u.Token != "" && slices.ContainsFunc(c.Addrs, isRemote):
		return fmt.Errorf("%w: %s: not allowed: %w", ErrConfig, source, bearer.ErrPlaintext)
	case u.TLS && c.TLS == nil && u.Authorities == nil:
		return fmt.Errorf("%w: %s: missing: https needs the cluster's CA certificate in ca", ErrConfig, source)
	case u.TLS && c.TLS == nil && c.localWithoutTLS():
		return fmt.Errorf("%w: %s: conflict: it begins with https, and the local node has no TLS", ErrConfig, source)
	case u.TLS && c.TLS == nil:
		authorities, err := pki.Load(pki.Config{CA: source, CAText: u.Authorities, Clock: clock.System()})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
		c.TLS = authorities.ClientConfig("")
	}

	if len(c.Addrs) == 0 {
		c.Addrs = u.Addrs
	}
	c.url, c.URL = u, "" // u hides its token when it is printed
	return nil
}

// readURL parses Config.URL, or else the URL in the environment. u is nil if there is neither. source names the setting
// for error messages.
func (c *Config) readURL() (u *nodeurl.URL, source string, err error) {
	if c.URL == "" {
		u, err = nodeurl.FromEnv(os.Getenv)
		return u, nodeurl.Variable, err
	}
	if u, err = nodeurl.Parse(c.URL); err != nil {
		err = fmt.Errorf("URL: %w", err)
	}
	return u, "URL", err
}

// isRemote reports whether addr is not a loopback address.
func isRemote(addr string) bool {
	host, _, _ := net.SplitHostPort(strings.TrimPrefix(addr, "dns+"))
	return !bearer.Loopback(host)
}

// localWithoutTLS reports whether all of Addrs are on this machine, and one answers a TLS handshake in plaintext. That
// tells a development node from a forwarded port of the URL's cluster. No other address is asked, because anybody on
// the network could then turn TLS off.
func (c *Config) localWithoutTLS() bool {
	dial := c.Dial
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()

	return !slices.ContainsFunc(c.Addrs, isRemote) && slices.ContainsFunc(c.Addrs, func(addr string) bool {
		conn, err := dial(ctx, "tcp", strings.TrimPrefix(addr, "dns+"))
		if err != nil {
			return false
		}
		defer conn.Close()
		err = tls.Client(conn, &tls.Config{ServerName: "localhost"}).HandshakeContext(ctx)
		return errors.As(err, new(tls.RecordHeaderError))
	})
}

// withToken returns a transport that sends the bearer token of TokenFile, or else that of the URL.
func (c *Config) withToken(base http.RoundTripper) http.RoundTripper {
	u := c.url
	switch {
	case c.TokenFile != "":
		return &bearer.Transport{Base: base, File: c.TokenFile, Mono: c.clock.Mono}
	case u == nil || u.Token == "":
		return base
	case u.File == "":
		return &bearer.Transport{Base: base, Token: u.Token}
	}

	return &bearer.Transport{Base: base, File: u.File, Mono: c.clock.Mono, Read: func(path string) (string, error) {
		again, err := nodeurl.ReadFile(path)
		if err != nil {
			return "", err
		}
		return again.Token, nil
	}}
}
