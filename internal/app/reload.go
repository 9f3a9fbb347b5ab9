package app

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/token"
)

// reloadTimeout limits the time for writing the issuers' settings to disk.
const reloadTimeout = 30 * time.Second

// verifiedTokens is the memory in bytes for tokens that need not be verified again. It is enough for about 25 000 users.
const verifiedTokens = 64 << 20

// reload reads the settings, the issuers, the credentials and the TLS files again. It applies all of them or none. Of the settings only the rates and the log
// levels can change.
func (a *agent) reload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	rates, apply := a.cfg.Rates, func() {}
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
	known, err := a.readCredentials()
	if err != nil {
		return err
	}
	if err := a.node.SetPolicy(ctx, next.Policy()); err != nil {
		return fmt.Errorf("the settings of the issuers: %w", err)
	}
	a.verifier.Replace(next)
	a.edge.Guard.SetCredentials(known)
	rates.Apply(a.node)
	apply()
	if a.tls != nil {
		// The files were good a moment ago. If they no longer are, Source.Run logs that and tries again.
		return a.tls.Reload()
	}
	return nil
}

// issuers returns the verifier for the issuers: the one from a flag or those from a file, and that of a dev node.
func (a *agent) issuers() (*token.Verifier, error) {
	var dev []token.Issuer
	if a.dev != nil {
		dev = append(dev, a.dev.TokenIssuer())
	}
	v, err := newVerifier(&a.cfg.Domain, a.cfg.IssuersFile, a.cfg.Logger, dev...)
	if err != nil {
		return nil, err
	}
	if err := provider.Validate(v.Issuers()); err != nil {
		return nil, fmt.Errorf("--issuers: %w", err)
	}
	return v, nil
}

func newVerifier(d *DomainConfig, issuersFile string, log hclog.Logger, more ...token.Issuer) (*token.Verifier, error) {
	cfg := token.Config{Logger: log, Remember: verifiedTokens}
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

// reloads calls reload for each signal until ctx ends.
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
