// Package setupcmd has the commands that generate secrets, certificates, bearer tokens and configuration files: secret,
// url, setup, ca and credentials. None of them calls a node.
package setupcmd

import (
	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// Commands returns the top-level commands of this package.
func Commands(c *cmdutil.Env) []*cobra.Command {
	return []*cobra.Command{
		secretCommand(c), urlCommand(c), setupCommand(c), caCommand(c), credentialsCommand(c),
	}
}
