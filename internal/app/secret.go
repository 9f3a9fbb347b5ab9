package app

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/pki"
)

func (c *AgentConfig) hasSecret() bool { return c.ClusterSecretFile != "" }

// hasTLS reports whether the node's ports speak TLS.
func (c *AgentConfig) hasTLS() bool { return c.hasSecret() || c.TLS.enabled() }

func (c *AgentConfig) validateSecret() error {
	switch {
	case c.hasSecret() && c.Dev:
		return errors.New("--cluster-secret-file: conflict: nodes with --dev make their own keys, and have no TLS")
	case len(c.TLSHosts) > 0 && !c.hasSecret():
		return errors.New("--tls-host: conflict: only with --cluster-secret-file; see revokd ca issue node --host")
	case c.ClientTLS != nil && !c.hasSecret():
		return errors.New("--cluster-secret-file: missing: a client in the same process needs it")
	}

	for _, host := range c.TLSHosts {
		if !pki.ValidHost(host) {
			return fmt.Errorf("--tls-host %s: malformed: want a host name or an IP address, without a port", host)
		}
	}
	return nil
}

// fingerprintKeyFromSecret returns the fingerprint key in the cluster secret. It fails if the node has used a different
// key so far.
func (a *agent) fingerprintKeyFromSecret() (revocation.Key, error) {
	key := revocation.Key(a.auth.secret.Key())
	flag, path := "--key-file", a.cfg.KeyFile
	if path == "" {
		flag, path = "--data-dir", filepath.Join(a.dir, generatedKeyFile)
	}

	former, err := ReadKey(path)
	switch {
	case a.cfg.KeyFile == "" && (errors.Is(err, os.ErrNotExist) || !hasJournal(a.dir)):
		return key, nil
	case err != nil:
		return key, fmt.Errorf("%s: %w", flag, err)
	case former != key:
		return key, fmt.Errorf("--cluster-secret-file: conflict: the node's revocations are stored under another "+
			"fingerprint key. Make a secret that keeps it, and give that to all nodes: %s secret new --key-file %s",
			a.cfg.Command, shellQuote(path))
	}
	return key, nil
}

// gossipKeys returns the gossip keys of a node with a cluster secret. The first key encrypts, and all decrypt. While a
// cluster migrates to the secret, some nodes may know only the former keys. So those keys stay first until the operator
// removes --tls-cert.
func (a *agent) gossipKeys(secret *clustersecret.File) [][]byte {
	if a.cfg.TLS.Cert != "" {
		return slices.Concat(a.formerGossipKeys, secret.GossipKeys())
	}
	return slices.Concat(secret.GossipKeys(), a.formerGossipKeys)
}

// useSecretForGossip replaces the gossip keys in g, which are those of --gossip-key-file, with [agent.gossipKeys].
func (a *agent) useSecretForGossip(g *cluster.Config) error {
	a.formerGossipKeys = g.Keys
	if a.cfg.Cluster.GossipKeyFile != "" || a.cfg.TLS.Cert != "" {
		// A key rotation does not update --gossip-key-file, but stores the new keys in g.KeyFile. Prefer those.
		rotated, err := readGossipKeys(g.KeyFile)
		if err == nil {
			a.formerGossipKeys = rotated
		} else if !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("%s: %w", g.KeyFile, err)
		}
	}
	g.Keys = a.gossipKeys(a.auth.secret)
	g.FixedKeys = true
	return nil
}
