package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// callers is the content of the two files that say who may call: --cluster-secret-file and --credentials.
type callers struct {
	secret      *clustersecret.File // nil without the flag
	credentials *access.Credentials // nil without the flag

	secretText, credentialsText []byte
}

func (c *callers) all() *access.Credentials { return c.credentials.WithSecret(c.secret) }

// readSecret reads the cluster secret into c, if there is one. After an error c is unchanged.
func (a *agent) readSecret(c *callers) error {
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
func (a *agent) readCredentials(c *callers) error {
	path := a.cfg.CredentialsFile
	if path == "" || c.credentials != nil && isPipe(path) {
		return nil
	}
	text, err := textfile.Read(path, access.MaxFile)
	if err != nil {
		return fmt.Errorf("--credentials: %s: %w", path, err)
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

// setCallers puts new callers in force, and closes the connections that rest on a removed secret or line.
func (a *agent) setCallers(next callers) error {
	before := a.callers.secret
	changed := next.secret != before
	if changed && a.node.Gossip() != nil {
		if err := a.node.Gossip().SetKeys(a.gossipKeys(next.secret)); err != nil {
			return fmt.Errorf("--cluster-secret-file: %w", err)
		}
	}
	// The guard comes before TLS: it must know a new CA by the time a handshake accepts one of its certificates.
	a.edge.Guard.SetCredentials(next.all())
	if !changed {
		a.callers = next
		return nil
	}
	authorities := next.secret.Authorities()
	err := a.tls.SetDerived(authorities)
	if a.clientTLS != nil {
		err = errors.Join(err, a.clientTLS.SetDerived(authorities))
	}
	closed := a.edge.CloseRemoved()
	if err != nil {
		return fmt.Errorf("--cluster-secret-file: %w", err)
	}
	if slices.ContainsFunc(before.Authorities(), func(old *pki.Authority) bool {
		return !slices.ContainsFunc(authorities, func(kept *pki.Authority) bool { return kept.ID() == old.ID() })
	}) {
		a.distrustPeers()
		if a.cfg.SecretRemoved != nil {
			a.cfg.SecretRemoved()
		}
	}
	a.callers = next
	a.cfg.Logger.Info("a changed cluster secret file is in use",
		"secrets", len(authorities), "connections_closed", closed)
	return nil
}

// distrustPeers is called when a secret or a CA was removed, with which other nodes may have proved their identity.
func (a *agent) distrustPeers() {
	a.closePeers()
	a.node.Reauthenticate()
}

func (a *agent) loadSecret(bool) (change, error) {
	next := a.callers
	err := a.readSecret(&next)
	return func(context.Context) error { return a.setCallers(next) }, err
}

func (a *agent) loadCredentials(signaled bool) (change, error) {
	next := a.callers
	if err := a.readCredentials(&next); err != nil {
		return nil, err
	}
	// A program that writes the file may stall or fail halfway, and what is missing then may be a caller's limits.
	if old := a.callers.credentials; !signaled && next.credentials != old &&
		(len(bytes.TrimSpace(next.credentialsText)) == 0 || next.credentials.DropsLimits(old)) {
		return nil, errors.New("--credentials: the file is empty or lifts the limits of a caller, " +
			"so it may be incomplete: send SIGHUP to use it")
	}
	return func(context.Context) error {
		next.secret, next.secretText = a.callers.secret, a.callers.secretText // the same signal may have changed it
		return a.setCallers(next)
	}, nil
}

// isPipe reports whether path is something that can be read only once, such as a shell's <(command).
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
