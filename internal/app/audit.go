package app

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/keyformat"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// AuditConfig configures the audit log. Zero fields mean the defaults. Dir defaults to audit in the node's directory.
type AuditConfig struct {
	audit.Config
	// KeyFile holds the key, in hex, that authenticates the entries of the log. If it is empty, no key is used.
	KeyFile string
}

// auditDir is the default directory of the audit log, within the node's directory.
const auditDir = "audit"

// config returns the configuration of the audit log, for a node with its data in dir.
func (c *AuditConfig) config(dir string) (audit.Config, error) {
	cfg := c.Config
	if cfg.Dir == "" {
		cfg.Dir = filepath.Join(dir, auditDir)
	}
	if err := cfg.Validate(); err != nil {
		return cfg, fmt.Errorf("--audit-dir, --audit-file-size, --audit-file-age, --audit-files: %w", err)
	}

	if c.KeyFile != "" {
		keys, err := AuditKeys([]string{c.KeyFile})
		if err != nil {
			return cfg, fmt.Errorf("--audit-key-file: %w", err)
		}
		cfg.Key = keys[0]
	}
	return cfg, nil
}

// AuditKeys reads files with keys of an audit log. Errors name the file.
func AuditKeys(paths []string) (keys []audit.Key, err error) {
	for _, path := range paths {
		b, err := textfile.ReadSecret(path, 4096)
		if err != nil {
			return nil, err
		}
		key, err := audit.ParseKey(string(b))
		if err = cmp.Or(keyformat.CheckSecret(b), err); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		keys = append(keys, key)
	}
	return keys, nil
}

func (a *agent) openAudit() error {
	cfg, err := a.cfg.Audit.config(a.dir)
	if err != nil {
		return err
	}
	cfg.FailOpen = a.cfg.Edge.AuditFailOpen
	if err := atomicfile.MkdirAll(filepath.Dir(cfg.Dir)); err != nil && !cfg.FailOpen { // or else the log reports it
		return fmt.Errorf("--audit-dir: %w", err)
	}

	cfg.Node = a.cfg.NodeName
	cfg.Logger = a.cfg.Logger
	if a.audit, err = audit.Open(cfg); err != nil {
		return fmt.Errorf("--audit-dir: %w", err)
	}
	return nil
}

// AuditFiles returns the files of an audit log: those in paths, or those of the node if there are no paths.
func (d Data) AuditFiles(paths []string) ([]string, error) {
	if len(paths) > 0 {
		return audit.Files(slices.Clone(paths))
	}
	dir, err := d.dir()
	if err != nil {
		return nil, err
	}
	return audit.Files([]string{filepath.Join(dir, auditDir)})
}
