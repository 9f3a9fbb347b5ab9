// Package clustercmd has the commands that inspect and administer a running cluster: its health, members, voters,
// replicas and keys.
package clustercmd

import (
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(c), healthCommand(c), membersCommand(c), followersCommand(c), joinCommand(c), leaveCommand(c),
		votersCommand(c), keysCommand(c),
	}
}
