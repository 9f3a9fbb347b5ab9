package client

import (
	"fmt"
	"net/http"
	"os"

	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/pki"
)

// useURL completes a configuration without addresses from REVOKD_URL or REVOKD_URL_FILE. TLS and TokenFile win over
// the authority and the token in the URL.
func (c *Config) useURL() error {
	if len(c.Addrs) > 0 {
		return nil
	}
	u, err := nodeurl.FromEnv(os.Getenv)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrConfig, err)
	case u == nil:
		return fmt.Errorf("%w: Addrs: missing, and %s is not set", ErrConfig, nodeurl.Variable)
	case !u.TLS && c.TLS != nil:
		return fmt.Errorf("%w: REVOKD_URL: conflict: it begins with http, and TLS is configured", ErrConfig)
	case u.TLS && c.TLS == nil && u.Authorities == nil:
		return fmt.Errorf("%w: REVOKD_URL: missing: https needs the authority of the cluster in ca", ErrConfig)
	case u.TLS && c.TLS == nil:
		source, err := pki.Load(pki.Config{CA: nodeurl.Variable, CAText: u.Authorities, Clock: clock.System()})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrConfig, err)
		}
		c.TLS = source.ClientConfig("")
	}
	c.Addrs, c.url = u.Addrs, u
	return nil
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
