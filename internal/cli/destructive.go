package cli

import (
	"bufio"
	"io"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// destructiveCommands lists the commands that stop a node, discard data, or make rejected tokens valid again. The value
// is the warning that precedes the confirmation prompt at a terminal. It is empty if the command has a prompt of its
// own. These commands are never suggested for a mistyped word.
var destructiveCommands = map[string]string{
	"leave":                 "The node leaves its cluster and stops.",
	"unblock":               "Tokens that only this block rejects are accepted again.",
	"blocks lift":           "Tokens that only this revocation rejects are accepted again.",
	"withdraw":              "",
	"members forget":        "The cluster gives this node up, and key rotations no longer wait for it.",
	"voters remove":         "The node loses its vote. Add a voter first: two lose the quorum if either fails.",
	"voters accept-loss":    "",
	"keys remove":           "All nodes delete this gossip key.",
	"keys fingerprint drop": "All nodes delete this fingerprint key.",
	"secret rotate finish":  "Whoever has only the old secret, or a token from it, is locked out.",
	"journal repair":        "Unreadable revocations are given up, and their tokens are accepted again.",
	"restore":               "Tokens that were revoked after the backup may be accepted again.",
}

// addConfirmation makes cmd ask for a confirmation if stdin is a terminal, and adds --yes.
func addConfirmation(c *cmdutil.Env, cmd *cobra.Command, warning string) {
	yes := cmd.Flags().Bool("yes", false, "do not ask before starting; without a terminal the command never asks")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		dryRun, _ := cmd.Flags().GetBool("dry-run") // false if there is no such flag
		if *yes || dryRun || cmd.Flags().Changed("confirm") || !c.AtTerminal() {
			return run(cmd, args)
		}

		in := bufio.NewReader(io.LimitReader(c.Stdin, 256))
		if err := c.Confirm(cmd.Context(), in, warning+"\nType yes to do it: ", "yes", "yes"); err != nil {
			return err
		}
		return run(cmd, args)
	}
}
