package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// commandSuggestions maps command names that people know from other tools to the revokd command to suggest. They are
// not aliases, because an alias would have to be supported forever.
var commandSuggestions = []struct {
	parent  string // the command after which the words are typed, or "" for revokd itself
	words   string
	command string
	advice  string // printed if there is no command to suggest
}{
	{words: "serve server start run up daemon node", command: "agent"},
	{words: "stop down shutdown kill quit exit restart", advice: "stop a node with Ctrl-C or SIGTERM"},
	{words: "reload", advice: "a node reloads changed files by itself, and at once on SIGHUP"},
	{words: "logs log", advice: "a node logs to its stderr"},
	{words: "console ui dashboard web", advice: "open /console at the node's API address"},
	{words: "login signin token jwt mint sign", command: "dev token"},
	{words: "signout logoff", command: "logout"},
	{words: "invalidate deny denylist blacklist blocklist expire add", command: "revoke"},
	{words: "verify introspect lookup get query test", command: "check"},
	{words: "why inspect decode", command: "explain"},
	{words: "ban suspend disable lock", command: "block"},
	{words: "unban unrevoke undo allow", advice: "'revokd blocks' lists what can be taken back"},
	{words: "ls list", advice: "'revokd blocks' lists the blocks, 'revokd members' the nodes"},
	{words: "info stats stat show ps metrics", command: "status"},
	{words: "ping ready healthcheck", command: "health"},
	{words: "nodes peers cluster", command: "members"},
	{words: "replicas clients", command: "followers"},
	{words: "init install bootstrap configure", command: "setup"},
	{words: "cert certs tls", command: "ca"},
	{words: "snapshot export save", command: "backup"},
	{words: "dump", command: "journal dump"},
	{words: "benchmark", command: "bench"},
	{words: "try quickstart tutorial example", command: "demo"},
	{parent: "blocks", words: "list ls show get", command: "blocks"},
	{parent: "blocks", words: "add create new", command: "block"},
	{parent: "members", words: "list ls show status", command: "members"},
	{parent: "members", words: "add join", command: "join"},
	{parent: "voters", words: "ls show status", command: "voters"},
	{parent: "keys", words: "ls show", command: "keys list"},
	{parent: "keys fingerprint", words: "ls show", command: "keys fingerprint list"},
	{parent: "config", words: "list ls show get view dump", command: "config print"},
	{parent: "config", words: "check test verify", command: "config validate"},
	{parent: "journal", words: "check fsck", command: "journal verify"},
	{parent: "credentials", words: "add create generate", command: "credentials new"},
	{parent: "dev", words: "serve server start run up agent", advice: "did you mean 'revokd agent --dev'?"},
}

// checkUnknownCommand returns a usage error if args name a command that does not exist. Cobra would instead report the
// next flag as unknown, or print the parent command's help without any error.
func checkUnknownCommand(root *cobra.Command, args []string) error {
	if len(args) > 0 && args[0] == "help" {
		args = args[1:]
	}
	cmd, args, _ := root.Find(args)

	for i := 0; i < len(args) && cmd.HasSubCommands(); i++ {
		word := args[i]
		if !strings.HasPrefix(word, "-") {
			if cmd.ValidateArgs([]string{word}) == nil {
				return nil
			}
			return cmdutil.Usagef("unknown command %q%s", word, suggest(cmd, word))
		}
		if takesValue(cmd, word) {
			i++
			if i < len(args) && strings.HasPrefix(args[i], "--") {
				return nil // the flag is unknown or lacks its value, which cobra reports
			}
		}
	}
	return nil
}

// suggest returns the hint for a word that is no subcommand of cmd, or "". It never names a destructive command.
func suggest(cmd *cobra.Command, word string) string {
	parent := commandPath(cmd)
	for _, g := range commandSuggestions {
		if g.parent != parent || !slices.Contains(strings.Fields(g.words), strings.ToLower(word)) {
			continue
		}
		if g.advice != "" {
			return "; " + g.advice
		}
		return fmt.Sprintf("; did you mean 'revokd %s'?", g.command)
	}

	// Otherwise suggest commands with a similar spelling.
	cmd.SuggestionsMinimumDistance = 2
	near := cmd.SuggestionsFor(word)
	for _, name := range near {
		if _, ok := destructiveCommands[strings.TrimSpace(parent+" "+name)]; ok {
			// Suggest nothing. The other matches may mean the opposite: "unlock" is close to both unblock and block.
			return ""
		}
	}
	if len(near) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(near, " or ") + "?"
}
