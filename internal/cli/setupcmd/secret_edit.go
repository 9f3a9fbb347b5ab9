package setupcmd

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/clustersecret"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/platform"
)

// This file has the commands that change the cluster secret file in place. Each is safe to repeat.

func secretInitCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create the secret file of a new cluster, unless it exists",
		Long: `Write what "revokd secret new" prints to the file of --cluster-secret-file, with mode 0600. A file
that exists keeps its secret. If there are revocations already, use "revokd secret new --key-file".`,
		Example: `  revokd secret init --cluster-secret-file cluster.secret --reader prometheus`,
		Args:    cmdutil.NoArguments,
	}
	reader := cmd.Flags().String("reader", "", "also allow a caller of this name to read metrics, such as prometheus")

	cmd.RunE = func(*cobra.Command, []string) error {
		_, _, err := readSecret(c)

		// If the secret itself was given instead of a path, do not create a file with that name.
		_, notASecret := clustersecret.Parse([]byte(filepath.Base(c.SecretFile())))
		created := errors.Is(err, fs.ErrNotExist) && notASecret != nil
		added := false
		if created {
			err = atomicfile.Create(c.SecretFile(), []byte(clustersecret.New([16]byte{})))
		}
		if err == nil && *reader != "" {
			added, err = editSecret(c, clustersecret.AllowReader(*reader))
		}
		if err != nil {
			return err
		}
		return printEditResult(c, created || added, "the file has a secret")
	}
	return withSecretFlags(c, cmd)
}

func secretRotateCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Replace the secret in its file, step by step",
		Long: `Replace the secret without downtime. Run these commands on one copy of the file, and after each, copy
it to every node. A command that is repeated does nothing.

  1. "revokd secret rotate begin" adds a new secret. Nodes accept both.
  2. Renew what is derived from the secret:
       - Give the load balancer a new "revokd secret ca", and reload it. Otherwise it drops every
         node at step 3.
       - Give Prometheus and other callers a new "revokd secret ca" and "revokd secret token".
       - Restart applications, sidecars and gateways with a new "revokd url".
  3. "revokd secret rotate switch" makes the nodes use the new secret.
  4. "revokd secret rotate finish" deletes the old one.

Callers trust the old secret's CA until you repeat step 2. Do that at once if the secret has leaked.`,
		Example: `  revokd secret rotate begin --cluster-secret-file cluster.secret`,
		Args:    cmdutil.NoArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	for _, step := range []struct {
		name  string
		edit  clustersecret.Edit
		short string
		state string
	}{
		{"begin", clustersecret.BeginRotation, "Add a new secret to the file", "a rotation is under way"},
		{"switch", clustersecret.SwitchSecret, "Make nodes use the new secret", "the newest secret comes first"},
		{"finish", clustersecret.FinishRotation, "Delete the old secret from the file", "the file has one secret"},
	} {
		cmd.AddCommand(withSecretFlags(c, &cobra.Command{
			Use:     step.name,
			Short:   step.short,
			Example: "  revokd secret rotate " + step.name + " --cluster-secret-file cluster.secret",
			Args:    cmdutil.NoArguments,
			RunE: func(*cobra.Command, []string) error {
				changed, err := editSecret(c, step.edit)
				if err != nil {
					return err
				}
				if step.name == "begin" {
					warnIfOpenToOthers(c)
				}
				return printEditResult(c, changed, step.state)
			},
		}))
	}
	return cmd
}

// editSecret applies an edit to the secret file. It replaces the file atomically, because a node may be reading it.
func editSecret(c *cmdutil.Env, edit clustersecret.Edit) (changed bool, err error) {
	f, before, err := readSecret(c)
	if err != nil {
		return false, err
	}
	after, err := edit(f, string(before))
	if err != nil || after == string(before) {
		return false, err
	}

	path, _ := filepath.EvalSymlinks(c.SecretFile()) // on error path is empty, so the Stat below fails
	old, err := os.Stat(path)
	if err != nil || !old.Mode().IsRegular() {
		return false, errors.New("--cluster-secret-file: not allowed: only a regular file can be changed")
	}
	err = atomicfile.Rewrite(path, []byte(after))

	// Only root can give a file to another user, or to a group of which it is no member.
	if now, _ := os.Stat(path); now != nil && describeAccess(now) != describeAccess(old) {
		fmt.Fprintf(c.Stderr, "warning: the file had %s, and now has %s: make sure that the node can read it\n",
			describeAccess(old), describeAccess(now))
	}
	return true, err
}

// warnIfOpenToOthers is for a new secret, which the file's mode may leak as it has the old one.
func warnIfOpenToOthers(c *cmdutil.Env) {
	if info, err := os.Stat(c.SecretFile()); err == nil && platform.OpenToOthers(info.Mode()) {
		fmt.Fprintf(c.Stderr, "warning: the file keeps its mode %04o, so only its directory can hide the new secret "+
			"from other users\n", info.Mode().Perm())
	}
}

func describeAccess(info fs.FileInfo) string {
	uid, gid := platform.Owner(info)
	return fmt.Sprintf("owner %d:%d and mode %04o", uid, gid, info.Mode().Perm())
}

// printEditResult prints whether the file has changed, followed by state, which describes the file as it is now.
func printEditResult(c *cmdutil.Env, changed bool, state string) error {
	result := "unchanged"
	if changed {
		result = "changed"
	}
	return c.PrintValue(map[string]bool{"changed": changed}, func(w io.Writer) { fmt.Fprintln(w, result+"  "+state) })
}
