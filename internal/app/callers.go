package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/textfile"
)

// callers is the content of the two files that say who may call: --cluster-secret-file and --credentials.
type callers struct {
	secret      *clustersecret.File // nil without the flag
	credentials *access.Credentials // nil without the flag

	secretText, credentialsText []byte
}

func (c *callers) all() *access.Credentials { return c.credentials.WithSecret(c.secret) }

func (c *callers) equal(o *callers) bool {
	return bytes.Equal(c.secretText, o.secretText) && bytes.Equal(c.credentialsText, o.credentialsText)
}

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

// setCallers puts new callers in force, and closes the connections that rest on a removed secret or line. callersMu is
// held.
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

const (
	// rereadEvery is the interval at which the cluster secret and the credentials are read again.
	rereadEvery = 10 * time.Second
	// settleTime is how long a changed file must stay the same. scp and editors write in place, and half of a file
	// would lock out the callers in the other half.
	settleTime = 200 * time.Millisecond
)

// watchCallers follows the cluster secret and the credentials until ctx ends. It also logs what expires soon.
func (a *agent) watchCallers(ctx context.Context) {
	tick := time.NewTicker(rereadEvery)
	defer tick.Stop()
	for warned := map[string]bool{}; ; {
		warned = a.logExpiring(warned)
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			a.rereadCallers(ctx, settleTime)
		}
	}
}

// rereadCallers applies the files that have changed. A mistake in one of them does not hold up the other.
func (a *agent) rereadCallers(ctx context.Context, settle time.Duration) {
	a.callersMu.Lock()
	defer a.callersMu.Unlock()
	read := func() (c callers, err error) {
		c = a.callers
		err = errors.Join(a.readSecret(&c), a.readCredentials(&c))
		// A program that writes the file may stall or fail halfway, and what is missing then may be a caller's limits.
		if old := a.callers; c.credentials != old.credentials &&
			(len(bytes.TrimSpace(c.credentialsText)) == 0 || c.credentials.DropsLimits(old.credentials)) {
			c.credentials, c.credentialsText = old.credentials, old.credentialsText
			err = errors.Join(err, errors.New("--credentials: the file is empty or lifts the limits of a caller, "+
				"so it may be incomplete: send SIGHUP to use it"))
		}
		return c, err
	}
	next, err := read()
	if !next.equal(&a.callers) {
		select {
		case <-ctx.Done():
			return
		case <-time.After(settle):
		}
		if again, _ := read(); !again.equal(&next) {
			return
		}
		before := a.callers.credentials
		err = errors.Join(err, a.setCallers(next))
		if a.callers.credentials != before {
			a.cfg.Logger.Info("a changed credentials file is in use")
		}
	}
	if err == nil {
		a.unusable.Store(nil)
		return
	}
	if last := a.unusable.Swap(new(err.Error())); last == nil || *last != err.Error() { // log each reason once
		a.cfg.Logger.Error("a changed file cannot be used; its former content stays in use", "error", err)
	}
}

// isPipe reports whether path is something that can be read only once, such as a shell's <(command).
func isPipe(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}
