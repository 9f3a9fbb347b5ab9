// Package tokencmd has the commands that revoke and check tokens, singly or in bulk, and the helpers dev and bench.
package tokencmd

import (
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		logoutCommand(c), revokeCommand(c), blockCommand(c), unblockCommand(c), blocksCommand(c), withdrawCommand(c),
		importCommand(c), checkCommand(c), explainCommand(c), rotateCommand(c), devCommand(c), benchCommand(c),
	}
}
