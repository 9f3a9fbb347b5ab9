package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// authFiles is the content of the two files that say who may call: --cluster-secret-file and --credentials.
type authFiles struct {
	secret      *clustersecret.File // nil without --cluster-secret-file
	credentials *access.Credentials // nil without --credentials

	// The contents of the files, with which a reload detects that nothing has changed.
	secretText, credentialsText []byte
}

// allCredentials returns the credentials of the file together with those derived from the cluster secret.
func (c *authFiles) allCredentials() *access.Credentials { return c.credentials.WithSecret(c.secret) }

// readSecret reads the cluster secret into c, if there is one. After an error c is unchanged.
func (a *agent) readSecret(c *authFiles) error {
	path := a.cfg.ClusterSecretFile
	if path == "" || c.secret != nil && isPipe(path) {
		return nil
	}

	text, err := clustersecret.ReadText(path)
	if err != nil {
		return fmt.Errorf("--cluster-secret-file: %w", err)
	}
	if c.secret != nil && bytes.Equal(text, c.secretText) {
		return nil
	}

	secret, err := clustersecret.Parse(text)
	if err == nil && c.secret != nil && secret.Key() != c.secret.Key() {
		err = errors.New("conflict: the secret is of another cluster: to change the secret, use revokd secret next")
	}
	if err != nil {
		return fmt.Errorf("--cluster-secret-file: %s: %w", path, err)
	}
	c.secret, c.secretText = secret, text
	return nil
}

// readCredentials reads the credentials file into c, if there is one. After an error c is unchanged.
func (a *agent) readCredentials(c *authFiles) error {
	path := a.cfg.CredentialsFile
	if path == "" || c.credentials != nil && isPipe(path) {
		return nil
	}

	text, err := textfile.ReadSecret(path, access.MaxFile)
	if err != nil {
		return fmt.Errorf("--credentials: %w", err)
	}
	if c.credentials != nil && bytes.Equal(text, c.credentialsText) {
		return nil
	}

	known, err := access.Parse(text, clock.System().Now())
	if err != nil {
		return fmt.Errorf("--credentials: %s: %w", path, err)
	}
	c.credentials, c.credentialsText = known, text
	return nil
}

// applyAuthFiles applies a new cluster secret and new credentials to the running node.
func (a *agent) applyAuthFiles(next authFiles) error {
	changed := next.secret != a.auth.secret
	if changed {
		if err := a.setSecret(next.secret); err != nil {
			return fmt.Errorf("--cluster-secret-file: %w", err)
		}
	}

	a.edge.Guard.SetCredentials(next.allCredentials())
	a.auth = next
	a.disconnectUntrusted()
	a.updateNameWarnings()

	if changed {
		a.cfg.Logger.Info("a changed cluster secret file is in use", "secrets", len(next.secret.Authorities()))
	}
	return nil
}

// setSecret gives gossip and TLS the keys of a changed cluster secret.
func (a *agent) setSecret(secret *clustersecret.File) error {
	if g := a.node.Gossip(); g != nil {
		if err := g.SetKeys(a.gossipKeys(secret)); err != nil {
			return err
		}
	}
	if a.clientTLS != nil {
		if err := a.clientTLS.SetDerived(secret.Authorities()); err != nil {
			return err
		}
	}
	return a.tls.SetDerived(secret.Authorities())
}

// disconnectUntrusted ends the connections and calls whose CA or credential has been removed. It must be called after
// each change of the CAs, the cluster secret or the credentials.
func (a *agent) disconnectUntrusted() {
	if n := a.trustedConns.Recheck(); n > 0 {
		a.cfg.Logger.Info("ended the connections and calls whose CA or credential has changed", "count", n)
	}
	a.node.Reauthenticate()
}

// loadSecret rereads --cluster-secret-file, and returns the function that applies it. It is a [fileGroup.load].
func (a *agent) loadSecret(bool) (applyFunc, error) {
	next := a.auth
	err := a.readSecret(&next)
	return func(context.Context) error { return a.applyAuthFiles(next) }, err
}

// loadCredentials rereads --credentials, and returns the function that applies it. signaled is true if SIGHUP has
// caused the reload, and false if polling has.
func (a *agent) loadCredentials(signaled bool) (applyFunc, error) {
	next := a.auth
	if err := a.readCredentials(&next); err != nil {
		return nil, err
	}

	// Polling may see a half-written file that parses but lacks the lines that restrict a caller. So an empty file, or
	// one that removes restrictions, is accepted only after an explicit SIGHUP.
	if old := a.auth.credentials; !signaled && next.credentials != old &&
		(len(bytes.TrimSpace(next.credentialsText)) == 0 || next.credentials.DropsLimits(old)) {
		return nil, errors.New("--credentials: the file is empty or lifts the limits of a caller, " +
			"so it may be incomplete: send SIGHUP to use it")
	}

	return func(context.Context) error {
		// SIGHUP loads all files first and then applies them in turn, so the cluster secret may have been replaced
		// since next was copied from a.auth. Do not put the old secret back.
		next.secret, next.secretText = a.auth.secret, a.auth.secretText
		return a.applyAuthFiles(next)
	}, nil
}

// isPipe reports whether path is something that can be read only once, such as a shell's <(command).
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
