package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/token"
)

// setPolicyTimeout limits the wait for the disk when changed issuer settings are journaled.
const setPolicyTimeout = 30 * time.Second

// newReloader returns the reloader of all files that may change while the node runs. The issuers are applied first
// because the node can reject even a valid issuers file, and the reload must then fail before anything has changed.
func (a *agent) newReloader() *reloader {
	c := &a.cfg
	return newReloader(c.Logger,
		issuerFileGroup(&c.Domain, c.IssuersFile, a.loadIssuers),
		&fileGroup{flag: "--config", paths: fixedPaths(c.ConfigFile), load: a.loadSettings},
		&fileGroup{flag: "--cluster-secret-file", paths: fixedPaths(c.ClusterSecretFile), load: a.loadSecret},
		&fileGroup{flag: "--credentials", paths: fixedPaths(c.CredentialsFile), load: a.loadCredentials},
		tlsFileGroup(c.TLS, func() *pki.Source { return a.tls }, a.disconnectUntrusted),
	)
}

// applyNothing is the [applyFunc] for files that the server is not configured to use.
func applyNothing(context.Context) error { return nil }

// issuerFileGroup returns the files to watch for changes of the issuers: the --issuers file and the key files that it
// names, or else the files of --jwt-secret-file.
func issuerFileGroup(d *DomainConfig, issuersFile string, load func(bool) (applyFunc, error)) *fileGroup {
	if issuersFile == "" {
		return &fileGroup{flag: "--jwt-secret-file", paths: fixedPaths(d.SecretFiles...), load: load}
	}
	return &fileGroup{flag: "--issuers", load: load, paths: func() []string {
		var list []token.Issuer
		if !isPipe(issuersFile) {
			list, _ = readIssuers(issuersFile) // load reports the error
		}
		return append(referencedFiles(list), issuersFile)
	}}
}

// tlsFileGroup returns the group of the TLS files. source returns the pki.Source that reads them, and reloaded is
// called after each reload.
func tlsFileGroup(c TLSConfig, source func() *pki.Source, reloaded func()) *fileGroup {
	const flags = "--tls-cert, --tls-key, --tls-ca"
	return &fileGroup{flag: flags, paths: fixedPaths(c.Cert, c.Key, c.CA), load: func(bool) (applyFunc, error) {
		if !c.enabled() {
			return applyNothing, nil
		}
		if err := source().Check(); err != nil {
			return nil, fmt.Errorf("%s: %w", flags, err)
		}
		return func(context.Context) error {
			defer reloaded()
			return source().Reload()
		}, nil
	}}
}

func (a *agent) loadIssuers(bool) (applyFunc, error) {
	next, err := a.buildVerifier()
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, setPolicyTimeout)
		defer cancel()
		if err := a.node.SetPolicy(ctx, a.cfg.Domain.policy(next)); err != nil {
			return fmt.Errorf("the settings of the issuers: %w", err)
		}
		a.verifier.Replace(next)
		a.updateNameWarnings()
		return nil
	}, err
}

// loadSettings reads the --config file, of which only the rates and the log levels can change.
func (a *agent) loadSettings(signaled bool) (applyFunc, error) {
	if a.cfg.Reread == nil {
		return applyNothing, nil
	}
	if info, err := os.Stat(a.cfg.ConfigFile); err == nil && info.Size() == 0 && !signaled {
		return nil, errors.New("--config: the file is empty, so it may be incomplete: send SIGHUP to use it")
	}

	rates, apply, err := a.cfg.Reread()
	return func(context.Context) error {
		rates.Apply(a.node)
		apply()
		return nil
	}, cmp.Or(err, rates.Validate())
}

// buildVerifier builds a verifier for the issuer from the flags or those in the --issuers file, plus the dev issuer if
// there is one.
func (a *agent) buildVerifier() (*token.Verifier, error) {
	var dev []token.Issuer
	if a.devIssuer != nil {
		dev = append(dev, a.devIssuer.TokenIssuer())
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

// issuerDir is the subdirectory of a node's directory that caches the issuers' public keys. It also records how far the
// node has read the event logs of identity providers.
const issuerDir = "issuers"

// newVerifier builds a token verifier. It accepts the issuer that d configures or, if there is none, the issuers in
// issuersFile. It always accepts the issuers in more. Fetched keys are cached in keyDir, unless that is empty.
func newVerifier(
	d *DomainConfig, issuersFile, keyDir string, log hclog.Logger, more ...token.Issuer,
) (*token.Verifier, error) {
	cfg := token.Config{Logger: log, Remember: tokenCacheBytes(), KeyDir: keyDir}
	flag := "--issuers"
	if domain, ok := d.issuer(); ok {
		cfg.Issuers = []token.Issuer{domain}
		cfg.Together = true
		flag = d.issuerFlags()[0]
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

// bannerKeyLines returns the lines of a start-up message that name the kinds of the signing keys.
func bannerKeyLines(v *token.Verifier) string {
	var lines strings.Builder
	for _, kinds := range v.KeyKinds() {
		fmt.Fprintf(&lines, "  keys         %s\n", kinds)
	}
	return lines.String()
}
