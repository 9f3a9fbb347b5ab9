package app

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/faults"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
)

// TLSConfig holds the paths of a certificate, its key and the CA certificate. A node needs all three or none, and its
// certificate must be issued for its node name. As an exception, a node with a cluster secret may set only CA.
type TLSConfig struct{ Cert, Key, CA string }

func (c TLSConfig) enabled() bool { return c != TLSConfig{} }

func (c *AgentConfig) validateTLS() error {
	t := c.TLS
	onlyCA := c.hasSecret() && t == TLSConfig{CA: t.CA}
	if t.enabled() && !onlyCA && (t.Cert == "" || t.Key == "" || t.CA == "") {
		return errors.New("--tls-cert, --tls-key, --tls-ca: missing: all of them or none (revokd ca issue makes the files)")
	}
	return nil
}

// loadTLS loads the TLS files and the CAs of the cluster secret. The certificate must be issued for this node's name,
// because other nodes check that.
func (a *agent) loadTLS() error {
	c := a.cfg.TLS
	if !a.cfg.hasTLS() {
		return nil
	}

	cfg := pki.Config{CA: c.CA, Cert: c.Cert, Key: c.Key, Clock: clock.System(), Logger: a.cfg.Logger.Named("tls")}
	if a.auth.secret != nil {
		cfg.Derived = a.auth.secret.Authorities()
		cfg.Self = a.certificateRequest(pki.RoleNode)
	}
	source, err := pki.Load(cfg)
	if err == nil && a.cfg.ClientTLS != nil {
		cfg.Cert = ""
		cfg.Key = ""
		cfg.Self = a.certificateRequest(pki.RoleSubscriberWriter)
		a.clientTLS, err = pki.Load(cfg)
	}
	if err != nil && !c.enabled() {
		return fmt.Errorf("--cluster-secret-file: %w", err)
	}
	if err != nil {
		return fmt.Errorf("--tls-cert, --tls-key, --tls-ca: %w", err)
	}

	switch id := source.Identity(); {
	case id.Role != pki.RoleNode:
		return fmt.Errorf("--tls-cert: not allowed: the certificate is for a %s, and a node needs its own (revokd ca issue node %s)", id.Role, a.cfg.NodeName)
	case id.Name != a.cfg.NodeName:
		return fmt.Errorf("--tls-cert: conflict: the certificate is for node %s, and --node-name is %s", id.Name, a.cfg.NodeName)
	}
	a.tls = source
	return nil
}

// nodeCertificateLifetime is the lifetime of the certificate that a node issues itself from the cluster secret. The
// certificate is renewed after a third of that time, long before the expiry alert. A shorter lifetime would add no
// security, because the CA's key is on the same machine.
const nodeCertificateLifetime = 90 * 24 * time.Hour

// certificateRequest returns the function for [pki.Config.Self], which describes the certificate that the node issues
// itself.
func (a *agent) certificateRequest(role pki.Role) func() pki.Request {
	cfg := a.cfg
	lifetime := nodeCertificateLifetime
	if short, err := time.ParseDuration(faults.Value("certificate")); err == nil {
		lifetime = short
	}
	return func() pki.Request {
		r := pki.Request{Role: role, Name: cfg.NodeName, Lifetime: lifetime}
		if role == pki.RoleNode {
			r.Hosts = cfg.certificateHosts()
		}
		return r
	}
}

// closePeerConns closes all connections to other nodes. Later calls open new ones.
func (a *agent) closePeerConns() {
	a.peersMu.Lock()
	clients := a.peerClients
	a.peerClients = nil
	a.peersMu.Unlock()
	for _, c := range clients {
		_ = c.Transport.(*transport.Transport).Close() // it never fails
	}
}

// peerTransport returns a client for the API of another node. With TLS it accepts only that node, or any node if name
// is empty.
func (a *agent) peerTransport(name string) (client *http.Client, scheme string) {
	scheme = "http"
	if a.tls != nil {
		scheme = "https"
	} else {
		name = "" // without TLS, all nodes share one client
	}

	a.peersMu.Lock()
	defer a.peersMu.Unlock()
	if c := a.peerClients[name]; c != nil {
		return c, scheme
	}

	var cfg *tls.Config
	if a.tls != nil {
		cfg = a.tls.ClientConfig(name)
	}
	if a.peerClients == nil {
		a.peerClients = map[string]*http.Client{}
	}
	t := transport.New(cfg, a.dialPeer)
	t.Trusted = &a.trustedConns
	a.peerClients[name] = &http.Client{Transport: t}
	return a.peerClients[name], scheme
}

// clientFlags returns the --addr and TLS flags that the commands in the banner need to reach this node.
func (a *agent) clientFlags() string {
	addr := a.localAddr()
	if a.tls == nil {
		if addr == DefaultAPIAddr {
			return ""
		}
		return " --addr http://" + addr
	}

	c := a.cfg.TLS
	if c.Cert == "" {
		return fmt.Sprintf(" --addr https://%s --cluster-secret-file %s", addr, shellQuote(a.cfg.ClusterSecretFile))
	}
	return fmt.Sprintf(" --addr https://%s --tls-ca %s --tls-cert %s --tls-key %s",
		addr, shellQuote(c.CA), shellQuote(c.Cert), shellQuote(c.Key))
}

// shellQuote quotes a word for a shell, if necessary.
func shellQuote(s string) string {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:,+@%="
	if s != "" && strings.Trim(s, plain) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
