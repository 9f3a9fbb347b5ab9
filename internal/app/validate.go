package app

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/front/provider"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// ValidateConfig checks the settings of an agent and every file that they name. It returns the names of the issuers and
// all errors.
func ValidateConfig(cfg AgentConfig) (issuers []string, err error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	// Read every file even after an error, so that the operator sees all problems at once.
	a := &agent{cfg: cfg}
	issuers, err = Validate(cfg.IssuersFile, cfg.KeyFile)
	a.dir = filepath.Join(cfg.DataDir, cfg.NodeName)
	secretErr := a.readSecret(&a.auth)
	problems := []error{err, secretErr, a.readCredentials(&a.auth)}
	if secretErr == nil {
		problems = append(problems, a.loadTLS())
	}
	if a.auth.secret != nil {
		_, err := a.fingerprintKeyFromSecret()
		problems = append(problems, err)
	}
	if cfg.IssuersFile == "" {
		_, err := a.buildVerifier()
		problems = append(problems, err)
	}
	if path := cfg.Cluster.GossipKeyFile; path != "" {
		if _, err := readGossipKeys(path); err != nil {
			problems = append(problems, fmt.Errorf("--gossip-key-file: %w", err))
		}
	}
	_, err = cfg.Audit.config(a.dir)
	err = errors.Join(append(problems, err)...)

	if err == nil {
		err = a.dryRun(context.Background())
	}
	return issuers, err
}

// dryRun builds a node from the settings and discards it, to find the errors that a real start would report. The node
// is in memory and never runs, and host names are not resolved.
func (a *agent) dryRun(ctx context.Context) error {
	a.cfg.Logger = hclog.NewNullLogger()

	// Check the addresses as if every host name resolved to loopback.
	fakeResolve := func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}, nil
	}
	at, err := resolveListenAddr(ctx, apiFlag, a.cfg.APIAddr, a.cfg.Dev, a.allowsRemote(), fakeResolve)
	if err != nil {
		return err
	}
	if addr := a.cfg.Edge.Redis.Addr; addr != "" {
		if _, err := resolveListenAddr(ctx, redisFlag, addr, a.cfg.Dev, a.allowsRemote(), fakeResolve); err != nil {
			return err
		}
	}

	// A real start would replace port 0 with a free port.
	a.apiAddr = netip.AddrPortFrom(at.Addr(), max(at.Port(), 1)).String()
	if err := a.completeAddrs(ctx, netip.AddrFrom4([4]byte{127, 0, 0, 1}), fakeResolve); err != nil {
		return err
	}
	if addr := a.cfg.PprofAddr; addr != "" {
		if _, err := resolvePprofAddr(ctx, addr, fakeResolve); err != nil {
			return err
		}
	}

	if a.verifier, err = a.buildVerifier(); err != nil {
		return err
	}
	members, err := a.clusterConfig()
	if err != nil {
		return err
	}
	cfg := a.nodeConfig(revocation.Key{1}, members)
	cfg.Durability = node.DurabilityMemory
	cfg.Dir = ""
	cfg.RingFile = ""
	n, err := node.New(cfg)
	if err != nil {
		return fmt.Errorf("node %s: %w", a.cfg.NodeName, a.withAdvice(err))
	}
	return n.Close()
}

// Validate checks the files that an agent would read. It returns the names of the issuers and all errors, which name
// the flag and the file. It does not fetch keys and writes nothing.
func Validate(issuersFile, keyFile string) (issuers []string, err error) {
	var problems []error
	if keyFile != "" {
		if _, err := ReadKey(keyFile); err != nil {
			problems = append(problems, fmt.Errorf("--key-file: %w", err))
		}
	}

	if issuersFile != "" {
		list, err := readIssuers(issuersFile)
		var v *token.Verifier
		if err == nil {
			v, err = token.NewVerifier(token.Config{Issuers: list})
		}
		if err == nil {
			err = provider.Validate(v.Issuers())
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("--issuers: %w", err))
		}
		for _, i := range list {
			issuers = append(issuers, i.Name)
		}
	}
	return issuers, errors.Join(problems...)
}
