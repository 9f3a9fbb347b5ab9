package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
)

// Exit codes.
const (
	exitOK = iota
	exitError
	exitUsage
	exitRevoked
	exitUnknown
)

// cli has the environment of the process and the flags that commands share.
type cli struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	environ        []string

	addr    string
	tls     tlsFiles
	bearer  string // file with a bearer token
	timeout time.Duration
	output  string
	here    *app.AgentConfig // see agentHere

	otherNodes []string // from the file of REVOKD_CONFIG; set by agentHere
	nodes      *nodes   // see findNodes
}

// usageError is a mistake of the user. The exit code is 2.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

// exitCode ends the program with a code and without a message, because the answer has been printed already.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprintf("exit code %d", int(c)) }

// run executes a command line and returns the exit code.
func run(args []string, c *cli) int {
	ctx, stop := interruptible(c.stderr)
	defer stop()
	defer func() {
		if log, ok := c.stderr.(*logWriter); ok {
			log.flush()
		}
	}()
	root := c.root()
	root.SetArgs(straight(args))
	cmd, err := root.ExecuteContextC(ctx)
	var code exitCode
	var usage *usageError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &code):
		return int(code)
	case errors.As(err, &usage):
		fmt.Fprintf(c.stderr, "revokd: %s\nRun '%s --help' for the flags and examples.\n", withoutTokens(err.Error()), cmd.CommandPath())
		return exitUsage
	}
	c.printError(err)
	return exitError
}

var dashed = regexp.MustCompile(`^[–—]-?([a-z][a-z-]+(=.*)?)$`)

// straight restores the hyphens of flags. Word processors and web pages turn them into dashes.
func straight(args []string) []string {
	args = slices.Clone(args)
	for i, a := range args {
		args[i] = dashed.ReplaceAllString(a, "--$1")
	}
	return args
}

// interruptible returns a context that the first SIGINT or SIGTERM cancels. The second one ends the process at once.
func interruptible(stderr io.Writer) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	go func() {
		for range signals {
			if ctx.Err() != nil {
				log := newLogWriter(stderr) // because nobody may be reading stderr
				fmt.Fprintln(log, "revokd: second signal: stopped at once")
				log.flush()
				os.Exit(exitError)
			}
			cancel()
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(signals)
		cancel()
	}
}

func (c *cli) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "revokd",
		Short: "Revoke JSON Web Tokens and ask whether one is revoked",
		Long: `revokd holds all live revocations in memory and on disk. It forgets a revocation when all tokens
that it names have expired.

"revokd agent" runs a node. "revokd journal" and "revokd restore" work on the data of a stopped or
running node, and "revokd ca" makes certificates. Most other commands talk to the node that --addr
or REVOKD_ADDR names, or to one of the nodes in REVOKD_URL or REVOKD_URL_FILE.

Exit codes: 0 done, or the token is active; 1 error; 2 wrong usage; 3 the token is revoked; 4 unknown.`,
		Example: `  revokd agent --dev
  T=$(revokd dev token --sub alice)
  revokd revoke --token "$T"
  revokd check --token "$T"`,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noArguments,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetOut(c.stdout)
	root.SetErr(c.stderr)
	root.SetIn(c.stdin)
	root.SetFlagErrorFunc(flagError)
	root.CompletionOptions.SetDefaultShellCompDirective(cobra.ShellCompDirectiveNoFileComp)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), ".FlagUsages ", ".FlagUsagesWrapped 110 "))
	root.AddCommand(
		c.agentCommand(), c.gatewayCommand(), c.sidecarCommand(),
		c.revokeCommand(), c.blockCommand(), c.unblockCommand(), c.withdrawCommand(), c.importCommand(),
		c.checkCommand(), c.explainCommand(), c.rotateCommand(), c.blocksCommand(),
		c.statusCommand(), c.healthCommand(), c.benchCommand(), c.validateCommand(), c.configCommand(),
		c.membersCommand(), c.followersCommand(), c.joinCommand(), c.leaveCommand(), c.votersCommand(), c.keysCommand(),
		c.backupCommand(), c.restoreCommand(), c.journalCommand(), c.auditCommand(),
		c.caCommand(), c.credentialsCommand(),
		c.setupCommand(),
		c.devCommand(),
		c.versionCommand(),
	)
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if cmd.Name() == "completion" { // cobra's completion command prints its help for an unknown shell, and exits with 0
			cmd.Args = noArguments
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	}
	return root
}

// typedToken matches a signed token or its beginning (the base64 of its JSON header), and our bearer tokens.
var typedToken = regexp.MustCompile(`\bey[JAK0I][\w-]{6,}(\.[\w-]*)*|\brvk_[\w-]{6,}`)

// withoutTokens removes tokens from a message. Users may type a token in the wrong place, and the message may end in a log.
func withoutTokens(message string) string { return typedToken.ReplaceAllString(message, "(a token)") }

// oneToken accepts a token without --token.
func oneToken(cmd *cobra.Command, args []string) error {
	text := strings.Join(args, " ") // "Bearer" and the token are two arguments
	switch token := text; {
	case len(args) == 0:
		return nil
	case cmd.Flags().Changed("token"):
		return usagef("--token: conflict: there is another token after the flags")
	case len(slices.DeleteFunc(slices.Clone(args), func(s string) bool { return strings.Count(s, ".") < 2 })) > 1:
		return usagef("too many tokens: for more than one, use revoke --from-file FILE --as token")
	case token != "" && token != "-" && token[0] != '@' && strings.Count(token, ".") < 2:
		if len(token) > 20 { // too long for a word; it may be another kind of secret
			token = token[:3] + "..."
		}
		what := "for anything else use a flag"
		if cmd.Flags().Lookup("user") != nil {
			what += ", such as --user"
		}
		return usagef("unexpected argument %q: a signed token has three parts with dots between them; %s", token, what)
	}
	return cmd.Flags().Set("token", text)
}

// namedByFlag refuses arguments without a flag that says what they are.
func namedByFlag(_ *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return usagef("unexpected argument %q: add the flag that says what it is, as in --user 1. To deny one token, use \"revokd revoke TOKEN\"", args[0])
}

// noArguments refuses unknown words and suggests the nearest command.
func noArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if !cmd.HasSubCommands() {
		return usagef("unexpected argument %q: this command takes flags only", args[0])
	}
	if cmd.SuggestionsMinimumDistance <= 0 {
		cmd.SuggestionsMinimumDistance = 2
	}
	hint := ""
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		hint = "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return usagef("unknown command %q%s", args[0], hint)
}

// flagError turns an error of pflag into a usage error. For an unknown flag it suggests the nearest one.
func flagError(cmd *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		if near := nearestFlag(cmd, unknown.GetSpecifiedName()); near != "" {
			return usagef("%w; did you mean --%s?", err, near)
		}
	}
	return &usageError{err}
}

func nearestFlag(cmd *cobra.Command, name string) string {
	return nearest(name, func(yield func(string) bool) {
		more := true
		cmd.Flags().VisitAll(func(f *pflag.Flag) { more = more && yield(f.Name) })
	})
}

// nearest returns the most similar word, or "" if none is similar.
func nearest(word string, words iter.Seq[string]) string {
	best, distance := "", 3
	for w := range words {
		d := editDistance(word, w)
		switch {
		case len(word) < 3:
			d++ // for short words almost any word is near
		case strings.HasPrefix(w, word), strings.HasSuffix(w, "-"+word):
			d = 1
		case strings.HasPrefix(word, w+"-"):
			d = 2
		}
		if d < distance {
			best, distance = w, d
		}
	}
	return best
}

// editDistance returns the Levenshtein distance.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			diagonal, row[j+1] = row[j+1], min(row[j+1]+1, row[j]+1, diagonal+cost)
		}
	}
	return row[len(b)]
}

// exclusive refuses flags that cannot be combined.
func exclusive(cmd *cobra.Command, names ...string) error {
	var given []string
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 1 {
		return usagef("%s: conflict: use only one of them", strings.Join(given, " and "))
	}
	return nil
}

// choice is a flag with a fixed list of values. In a value -, _ and a blank are the same.
type choice struct {
	value   string
	allowed []string
	also    map[string]string // synonyms
}

func (f *choice) String() string { return f.value }

// Type returns what the help text shows for the value.
func (f *choice) Type() string {
	if list := strings.Join(f.allowed, "|"); len(list) <= 40 {
		return list
	}
	return "word"
}

func (f *choice) Set(s string) error {
	s = strings.NewReplacer("-", "_", " ", "_").Replace(strings.ToLower(s))
	if other := f.also[s]; other != "" {
		s = other
	}
	if !slices.Contains(f.allowed, s) {
		return fmt.Errorf("must be one of %s", strings.Join(f.allowed, ", "))
	}
	f.value = s
	return nil
}

// choiceFlag adds a flag with a fixed list of values, and its completion.
func choiceFlag(cmd *cobra.Command, f *choice, name, usage string) {
	if f.Type() == "word" {
		usage += ": " + strings.Join(f.allowed, ", ")
	}
	cmd.Flags().Var(f, name, usage)
	if err := cmd.RegisterFlagCompletionFunc(name, cobra.FixedCompletions(f.allowed, cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag has just been added
	}
}
