// Package datacmd has the commands that back up, restore and verify a node's files: backup, restore, journal and audit.
package datacmd

import (
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		backupCommand(c), restoreCommand(c), journalCommand(c), auditCommand(c),
	}
}
