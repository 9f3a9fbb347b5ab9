package cmdutil

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/pki"
)

// AddSecretFlag adds --cluster-secret-file. [Env.SecretFile] returns its value.
func (c *Env) AddSecretFlag(cmd *cobra.Command, usage string) {
	FileVar(cmd.Flags(), &c.secretFile, "cluster-secret-file", "", usage+" (env REVOKD_CLUSTER_SECRET_FILE)")
}

// SecretFile returns the path of the cluster secret from the flag, the variable or the local agent's settings, or "".
func (c *Env) SecretFile() string {
	return cmp.Or(c.secretFile, c.LocalAgent().SecretFile, c.Getenv("REVOKD_CLUSTER_SECRET_FILE"))
}

// applyClusterSecret makes cfg trust the CAs that are derived from the cluster secret. It also lets the command issue
// itself a one-hour admin certificate, which is used if cfg names no certificate file.
func (c *Env) applyClusterSecret(cfg *pki.Config) error {
	f, err := clustersecret.Read(c.SecretFile())
	if err != nil {
		return fmt.Errorf("--cluster-secret-file: %w", err)
	}
	cfg.Derived = f.Authorities()
	cfg.Self = func() pki.Request { return pki.Request{Role: pki.RoleAdmin, Name: "admin", Lifetime: time.Hour} }
	return nil
}
