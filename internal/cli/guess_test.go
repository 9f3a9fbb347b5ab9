package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

// An unknown command or flag is a usage error that suggests what the user probably meant.
func TestUnknownWordsGetSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"serve":                    `"serve"; did you mean 'revokd agent'?`,
		"Start --dev":              `"Start"; did you mean 'revokd agent'?`,
		"agent start --dev":        `"start": this command takes flags only`,
		"stop":                     `"stop"; stop a node with Ctrl-C or SIGTERM`,
		"signout --user 1":         `"signout"; did you mean 'revokd logout'?`,
		"--addr x nodes":           `"nodes"; did you mean 'revokd members'?`,
		"--json peers":             `"peers"; did you mean 'revokd members'?`,
		"blocks list --kind block": `"list"; did you mean 'revokd blocks'?`,
		"keys ls":                  `"ls"; did you mean 'revokd keys list'?`,
		"revoek --user 1":          `"revoek"; did you mean revoke?`,
		"frobnicate --user 1":      `unknown command "frobnicate"`,
		"unlock":                   `unknown command "unlock"`, // and not its opposite, block
		"blocks --knd block":       `unknown flag: --knd; did you mean --kind?`,
		"logout --sub 1":           `unknown flag: --sub; did you mean --user?`,
		"dev token --user 1":       `unknown flag: --user; did you mean --sub?`,
		"journal --json":           `unknown flag: --json`,
	} {
		code, out, errs := runCommand(nil, strings.Fields(line)...)
		first, _, _ := strings.Cut(errs, "\n")
		if code != cmdutil.ExitUsage || out != "" || !strings.HasSuffix(first, want) {
			t.Errorf("revokd %s: exit code %d, %s%s; want %s", line, code, out, errs, want)
		}
	}

	// A request for help succeeds, and has the suggestion too.
	for _, line := range []string{"help serve", "serve --help"} {
		code, _, errs := runCommand(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || !strings.Contains(errs, "'revokd agent'") {
			t.Errorf("revokd %s: exit code %d, %s; want 0 and 'revokd agent'", line, code, errs)
		}
	}
}

// Each entry of commandSuggestions refers to commands that exist, and none of its words is a command itself.
func TestSuggestionsNameExistingCommands(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))
	for _, g := range commandSuggestions {
		// An empty parent or command is the path of the root, which is in all too.
		hasCommand, hasAdvice := g.command != "", g.advice != ""
		if all[g.parent] == nil || all[g.command] == nil || hasCommand == hasAdvice {
			t.Errorf("%+v: want an existing parent, and either an existing command or advice", g)
		}
		for word := range strings.FieldsSeq(g.words) {
			if all[strings.TrimSpace(g.parent+" "+word)] != nil {
				t.Errorf("%q is a command now: remove it from commandSuggestions", word)
			}
		}
	}
}

// No mistyped word, after any command, gets a destructive command as its suggestion.
func TestNoDestructiveSuggestion(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))

	// Try all words that have a suggestion, and typos of each destructive command.
	var words []string
	for _, g := range commandSuggestions {
		words = append(words, strings.Fields(g.words)...)
	}
	for path := range destructiveCommands {
		name := all[path].Name()
		// The typos are: two abbreviations, a missing letter, an extra letter, and the wrong case.
		words = append(words, name[:1], name[:3], name[1:], name+"x", strings.ToUpper(name))
	}

	for parent, cmd := range all {
		for _, word := range words {
			hint := suggest(cmd, word)
			named := strings.FieldsFunc(hint, func(r rune) bool { return strings.ContainsRune(" ';?", r) })
			for path := range destructiveCommands {
				if slices.Contains(named, all[path].Name()) {
					t.Errorf("suggest(%q, %q) = %q, want no destructive command", parent, word, hint)
				}
			}
		}
	}
}

// Each command is listed either as destructive or in this test, so the author of a new one must decide. A destructive
// command has a flag that confirms it.
func TestEveryCommandIsClassifiedAsDestructiveOrNot(t *testing.T) {
	safe := strings.Fields(`add agent backup bash bench block ca check client compose demo doctor dump explain fish
		followers gateway generate health import init install join list logout new next node powershell print renew
		revoke rotate show sidecar stat status token url use validate verify version zsh begin switch`)
	for path, cmd := range commandsByPath(NewRoot(new(cmdutil.Env))) {
		_, destructive := destructiveCommands[path]
		listedOnce := destructive != slices.Contains(safe, cmd.Name())
		if !cmd.HasSubCommands() && !listedOnce {
			t.Errorf("revokd %s: list it either in destructiveCommands or in this test", path)
		}
		if destructive && cmd.Flag("yes") == nil && cmd.Flag("confirm") == nil {
			t.Errorf("revokd %s has neither --yes nor --confirm, want one of them", path)
		}
	}
}

// Each top-level command and each flag of agent is in exactly one group of the help.
func TestHelpGroupsAreComplete(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))
	// Cobra adds the help command and flag only when it runs, so add them here. all[""] is the root.
	all[""].InitDefaultHelpCmd()
	all["agent"].InitDefaultHelpFlag()
	for table, c := range map[string]struct {
		groups []helpGroup
		names  []string
	}{
		"commandGroups":   {commandGroups, commandNames(all[""])},
		"agentFlagGroups": {agentFlagGroups, flagNames(all["agent"])},
	} {
		var listed []string
		for _, g := range c.groups {
			listed = append(listed, strings.Fields(g.names)...)
		}

		// Cross each existing name off the list once. Nothing may be left over.
		for _, name := range c.names {
			if i := slices.Index(listed, name); i >= 0 {
				listed = slices.Delete(listed, i, i+1)
			} else {
				t.Errorf("%s is in no group: add it to %s in help.go", name, table)
			}
		}
		if len(listed) > 0 {
			t.Errorf("%s: %q do not exist, or are listed twice", table, listed)
		}
	}
}

// The help of revokd and of agent has titled groups. That of other commands has cobra's usual lists.
func TestHelpPrintsGroups(t *testing.T) {
	for line, want := range map[string]string{
		"--help":       "\n\nGet started:\n  demo ",
		"agent --help": "\n\nGet started:\n      --dev ",
		"agent -h":     "Run a node.\n\nExamples:\n  revokd agent ",
		"help agent":   "\n\nCluster:\n      --join ",
		"keys --help":  "\n\nAvailable Commands:\n  fingerprint ",
		"check --help": "\n\nFlags:\n",
	} {
		code, out, errs := runCommand(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || errs != "" || !strings.Contains(out, want) {
			t.Errorf("revokd %s: exit code %d, %s%s; want %q", line, code, out, errs, want)
		}
	}
}

// --version is short for the command version, and --json for --output json, wherever they stand.
func TestVersionAndJSONFlagsWorkInAnyPosition(t *testing.T) {
	for line, same := range map[string]string{
		"--version":            "version",
		"-v":                   "version",
		"--version --json":     "version --output json",
		"--json --version":     "version --output json",
		"--json version":       "version --output json",
		"version --json=false": "version",
		"config --json print":  "config print --output json",
	} {
		_, want, _ := runCommand(nil, strings.Fields(same)...)
		code, out, errs := runCommand(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || out != want || out == "" {
			t.Errorf("revokd %s: exit code %d, %s%s; want %s", line, code, out, errs, want)
		}
	}
}

// revoke --from-file, which rejects most flags, accepts --json: the command fails here, and prints its error as JSON.
func TestJSONFlagWorksWithFromFile(t *testing.T) {
	_, _, errs := runCommand([]string{"REVOKD_ADDR=127.0.0.1:1"}, "revoke", "--from-file", "missing", "--json")
	if !strings.HasPrefix(errs, `{"error":`) {
		t.Errorf("revoke --from-file missing --json printed %q, want an error in JSON", errs)
	}
}

// The text --json is left alone where it is the value of another flag.
func TestJSONAsFlagValueIsKept(t *testing.T) {
	_, out, _ := runCommand(nil, "config", "print", "--user-claim", "--json")
	if !strings.Contains(out, " --json ") {
		t.Errorf("config print --user-claim --json printed %s, want the value --json", out)
	}
}

// A command has --json exactly if it has --output.
func TestOutputFlagComesWithJSONFlag(t *testing.T) {
	for path, cmd := range commandsByPath(NewRoot(new(cmdutil.Env))) {
		if (cmd.Flag("output") == nil) != (cmd.Flag("json") == nil) {
			t.Errorf("revokd %s has only one of --output and --json, want both or neither", path)
		}
	}
}
