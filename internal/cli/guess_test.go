package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/cli/cmdutil"
)

func TestGuesses(t *testing.T) {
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
		code, out, errs := command(nil, strings.Fields(line)...)
		first, _, _ := strings.Cut(errs, "\n")
		if code != cmdutil.ExitUsage || out != "" || !strings.HasSuffix(first, want) {
			t.Errorf("revokd %s: exit code %d, %s%s; want %s", line, code, out, errs, want)
		}
	}
	for _, line := range []string{"help serve", "serve --help"} {
		code, _, errs := command(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || !strings.Contains(errs, "'revokd agent'") {
			t.Errorf("revokd %s: exit code %d, %s", line, code, errs)
		}
	}
}

func TestGuessesAreCurrent(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))
	for _, g := range commandSuggestions {
		if all[g.parent] == nil || (g.command == "") == (g.advice == "") || all[g.command] == nil {
			t.Errorf("%+v: want an existing parent, and either an existing command or advice", g)
		}
		for word := range strings.FieldsSeq(g.words) {
			if all[strings.TrimSpace(g.parent+" "+word)] != nil {
				t.Errorf("%q is a command now: remove it from guesses", word)
			}
		}
	}
}

func TestNoDestructiveSuggestion(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))
	var words []string
	for _, g := range commandSuggestions {
		words = append(words, strings.Fields(g.words)...)
	}
	for path := range destructiveCommands {
		name := all[path].Name()
		words = append(words, name[:1], name[:3], name[1:], name+"x", strings.ToUpper(name))
	}
	for parent, cmd := range all {
		for _, word := range words {
			hint := suggest(cmd, word)
			named := strings.FieldsFunc(hint, func(r rune) bool { return strings.ContainsRune(" ';?", r) })
			for path := range destructiveCommands {
				if slices.Contains(named, all[path].Name()) {
					t.Errorf("revokd %s %s%s", parent, word, hint)
				}
			}
		}
	}
}

// TestDestructiveCommands makes the author of a new command decide whether it is destructive.
func TestDestructiveCommands(t *testing.T) {
	others := strings.Fields(`add agent backup bash bench block ca check client compose demo doctor dump explain fish
		followers gateway generate health import init install join list logout new next node powershell print renew
		revoke rotate show sidecar stat status token url use validate verify version zsh begin switch`)
	for path, cmd := range commandsByPath(NewRoot(new(cmdutil.Env))) {
		_, listed := destructiveCommands[path]
		if !cmd.HasSubCommands() && listed == slices.Contains(others, cmd.Name()) {
			t.Errorf("revokd %s: list it either in destructive or in this test", path)
		}
		if listed && cmd.Flag("yes") == nil && cmd.Flag("confirm") == nil {
			t.Errorf("revokd %s cannot be confirmed by a flag", path)
		}
	}
}

func TestHelpIsGrouped(t *testing.T) {
	all := commandsByPath(NewRoot(new(cmdutil.Env)))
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
	for line, want := range map[string]string{
		"--help":       "\n\nGet started:\n  demo ",
		"agent --help": "\n\nGet started:\n      --dev ",
		"agent -h":     "Run a node.\n\nExamples:\n  revokd agent ",
		"help agent":   "\n\nCluster:\n      --join ",
		"keys --help":  "\n\nAvailable Commands:\n  fingerprint ",
		"check --help": "\n\nFlags:\n",
	} {
		code, out, errs := command(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || errs != "" || !strings.Contains(out, want) {
			t.Errorf("revokd %s: exit code %d, %s%s; want %q", line, code, out, errs, want)
		}
	}
}

func TestVersionAndJSONFlags(t *testing.T) {
	for line, same := range map[string]string{
		"--version":            "version",
		"-v":                   "version",
		"--version --json":     "version --output json",
		"--json --version":     "version --output json",
		"--json version":       "version --output json",
		"version --json=false": "version",
		"config --json print":  "config print --output json",
	} {
		_, want, _ := command(nil, strings.Fields(same)...)
		code, out, errs := command(nil, strings.Fields(line)...)
		if code != cmdutil.ExitOK || out != want || out == "" {
			t.Errorf("revokd %s: exit code %d, %s%s; want %s", line, code, out, errs, want)
		}
	}
	_, _, errs := command([]string{"REVOKD_ADDR=127.0.0.1:1"}, "revoke", "--from-file", "missing", "--json")
	if !strings.HasPrefix(errs, `{"error":`) {
		t.Errorf("--from-file with --json: %s", errs)
	}
	_, out, _ := command(nil, "config", "print", "--user-claim", "--json")
	if !strings.Contains(out, " --json ") {
		t.Errorf("--json as the value of a flag: %s", out)
	}
	for path, cmd := range commandsByPath(NewRoot(new(cmdutil.Env))) {
		if (cmd.Flag("output") == nil) != (cmd.Flag("json") == nil) {
			t.Errorf("revokd %s has only one of --output and --json", path)
		}
	}
}
