// Package agentcmd has the commands that run a server or check its settings: agent, gateway, sidecar, config and
// validate.
package agentcmd

import (
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		agentCommand(c), gatewayCommand(c), sidecarCommand(c), configCommand(c), validateCommand(c),
	}
}
