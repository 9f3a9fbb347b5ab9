package app

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/token"
)

// reloadTimeout limits a reload, which waits for the disk when it journals changed issuer settings.
const reloadTimeout = 30 * time.Second

// verifiedTokens is the size in bytes of the cache of tokens with a verified signature, enough for about 800 000
// tokens in use. It grows on demand.
const verifiedTokens = 64 << 20

// reload reads the settings, the issuers, the cluster secret, the credentials and the TLS files again. It applies all
// of them or none. Of the settings only the rates and the log levels can change.
func (a *agent) reload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	rates, apply := a.cfg.Edge.Rates, func() {}
	if a.cfg.Reread != nil {
		var err error
		if rates, apply, err = a.cfg.Reread(); err != nil {
			return err
		}
		if err := rates.Validate(); err != nil {
			return err
		}
	}
	next, err := a.issuers()
	if err != nil {
		return err
	}
	if a.tls != nil {
		if err := a.tls.Check(); err != nil {
			return fmt.Errorf("--tls-cert, --tls-key, --tls-ca: %w", err)
		}
	}
	a.callersMu.Lock()
	defer a.callersMu.Unlock()
	known := a.callers
	if err := errors.Join(a.readSecret(&known), a.readCredentials(&known)); err != nil {
		return err
	}
	if err := a.node.SetPolicy(ctx, next.Policy()); err != nil {
		return fmt.Errorf("the settings of the issuers: %w", err)
	}
	a.verifier.Replace(next)
	rates.Apply(a.node)
	apply()
	if err := a.setCallers(known); err != nil {
		return err
	}
	a.unusable.Store(nil)
	if a.tls != nil {
		// The files passed Check above. If they have changed since, Source.Run logs the error and retries.
		return a.tls.Reload()
	}
	return nil
}

// issuers builds a verifier for the issuer from the flags or those in the --issuers file, plus the dev issuer if there
// is one.
func (a *agent) issuers() (*token.Verifier, error) {
	var dev []token.Issuer
	if a.dev != nil {
		dev = append(dev, a.dev.TokenIssuer())
	}
	v, err := newVerifier(&a.cfg.Domain, a.cfg.IssuersFile, filepath.Join(a.dir, issuerDir), a.cfg.Logger, dev...)
	if err != nil {
		return nil, err
	}
	if err := provider.Validate(v.Issuers()); err != nil {
		return nil, fmt.Errorf("--issuers: %w", err)
	}
	return v, nil
}

// issuerDir, in the node's directory, has the last public keys of the issuers and the position in their events.
const issuerDir = "issuers"

func newVerifier(
	d *DomainConfig, issuersFile, keyDir string, log hclog.Logger, more ...token.Issuer,
) (*token.Verifier, error) {
	cfg := token.Config{Logger: log, Remember: verifiedTokens, KeyDir: keyDir}
	flag := "--issuers"
	if domain, ok := d.issuer(); ok {
		cfg.Issuers, cfg.Together, flag = []token.Issuer{domain}, true, d.given()[0]
	} else if issuersFile != "" {
		var err error
		if cfg.Issuers, err = readIssuers(issuersFile); err != nil {
			return nil, fmt.Errorf("%s: %w", flag, err)
		}
	}
	cfg.Issuers = append(cfg.Issuers, more...)
	v, err := token.NewVerifier(cfg)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return v, nil
}

// keyLines returns the lines of a start-up message that name the kinds of the signing keys.
func keyLines(v *token.Verifier) string {
	var lines strings.Builder
	for _, kinds := range v.KeyKinds() {
		fmt.Fprintf(&lines, "  keys         %s\n", kinds)
	}
	return lines.String()
}

// reloads calls reload for each signal until ctx ends. loaded returns the key-value pairs for the log line of a
// success.
func reloads(ctx context.Context, signals <-chan os.Signal, log hclog.Logger, reload func(context.Context) error, loaded func() []any) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
		}
		if err := reload(ctx); err != nil {
			log.Error("nothing was reloaded; the former settings stay in use", "error", err)
			continue
		}
		log.Info("reloaded", loaded()...)
	}
}
