package main

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/internal/textfile"
)

// clusterURL returns a URL without a token for the nodes that commands would ask, or for other addresses.
func (c *cli) clusterURL(addrs []string) (*nodeurl.URL, error) {
	if len(addrs) > 0 {
		c.addr = addrs[0]
	}
	n, err := c.findNodes()
	if err != nil {
		return nil, err
	}
	scheme, nodes := n.urls[0].Scheme, n.urls
	for _, addr := range addrs[min(1, len(addrs)):] {
		node, err := c.parseAddr(addr, scheme, "--addr", n.tls.CA != "")
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, node)
	}
	u, hosts := &nodeurl.URL{TLS: scheme == "https"}, make([]string, len(nodes))
	for i, node := range nodes {
		if hosts[i] = node.Host; node.Scheme != scheme || len(node.Path) > 1 {
			return nil, usagef("--addr: conflict: the addresses in a URL have one scheme and no path")
		}
	}
	if err := u.SetAddrs(hosts); err != nil {
		return nil, usagef("--addr: %w", err)
	}
	if u.Authorities = n.tls.CAText; !u.TLS {
		u.Authorities = nil
	} else if u.Authorities == nil {
		if u.Authorities, err = readAuthorities(n.tls); err != nil {
			return nil, fmt.Errorf("--tls-ca: %w", err)
		}
	}
	return u, nil
}

// readAuthorities returns the content of the file of authorities, if a client would accept it.
func readAuthorities(cfg pki.Config) ([]byte, error) {
	cfg.Cert, cfg.Key = "", ""
	if _, err := pki.Load(cfg); err != nil {
		return nil, err
	}
	return textfile.Read(cfg.CA, nodeurl.MaxBytes)
}

// applicationLifetime is how long the token that setup makes is valid. The certificates last as long.
const applicationLifetime = 365 * 24 * time.Hour

// applicationFiles returns the URL for the applications of a new cluster, and the credentials file that accepts it.
func applicationFiles(authorityDir string, addrs []string, now time.Time) (url, credentials []byte, err error) {
	u := nodeurl.URL{TLS: true, Name: setupApp, Token: bearer.New()}
	if err := u.SetAddrs(addrs); err != nil {
		return nil, nil, usagef("--node: %w", err)
	}
	if u.Authorities, err = textfile.Read(filepath.Join(authorityDir, pki.AuthorityCert), nodeurl.MaxBytes); err != nil {
		return nil, nil, err
	}
	e, err := access.NewEntry(u.Token, u.Name, pki.RoleSubscriberWriter, nil, 0, 0, now.Add(applicationLifetime), now)
	if err != nil {
		return nil, nil, err
	}
	if err := e.Limit(admission.OfApplications, now); err != nil {
		return nil, nil, err
	}
	entry, err := e.YAML()
	const head = "# The same on every node. To add a token: revokd credentials new ... >>FILE, then SIGHUP.\ntokens:\n"
	return []byte(u.Secret() + "\n"), append([]byte(head), entry...), err
}
