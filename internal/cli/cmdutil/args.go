package cmdutil

import (
	"errors"
	"iter"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// NoArguments is a [cobra.PositionalArgs] that rejects all arguments.
func NoArguments(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if !cmd.HasSubCommands() {
		return Usagef("unexpected argument %q: this command takes flags only", args[0])
	}
	return Usagef("unknown command %q", args[0])
}

// Arguments returns a check that a command has between least and most arguments. what describes them in the error.
func Arguments(least, most int, what string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return Usagef("missing argument: %s", what)
		case len(args) > most:
			return Usagef("unexpected argument %q: want %s", args[most], what)
		}
		return nil
	}
}

// CompleteFiles is a shell completion that offers file and directory names.
func CompleteFiles(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

// FlagError turns an error of pflag into a usage error. For an unknown flag it suggests the nearest one.
func FlagError(cmd *cobra.Command, err error) error {
	if errors.Is(err, pflag.ErrHelp) {
		return err
	}
	var unknown *pflag.NotExistError
	if errors.As(err, &unknown) {
		if near := nearestFlag(cmd, unknown.GetSpecifiedName()); near != "" {
			return Usagef("%w; did you mean --%s?", err, near)
		}
	}
	return &UsageError{Err: err}
}

// DiscreetFlagError is like [FlagError], but never quotes the offending argument. That argument may be an opaque token,
// which [WithoutTokens] could not recognize and redact.
func DiscreetFlagError(cmd *cobra.Command, err error) error {
	if e, ok := errors.AsType[*pflag.InvalidValueError](err); ok {
		return Usagef("--%s: malformed value", e.GetFlag().Name)
	}
	if _, ok := errors.AsType[*pflag.ValueRequiredError](err); ok { // safe to print: it quotes only a flag's name
		return FlagError(cmd, err)
	}
	if e, ok := errors.AsType[*pflag.NotExistError](err); ok && nearestFlag(cmd, e.GetSpecifiedName()) != "" {
		return Usagef("unknown flag; did you mean --%s?", nearestFlag(cmd, e.GetSpecifiedName()))
	}
	return Usagef("unknown flag; a token that begins with - goes after --")
}

// flagSynonyms are pairs of synonyms. Some commands have --sub and others --user, so each is suggested for the other.
var flagSynonyms = [][2]string{{"sub", "user"}, {"sid", "session"}, {"iss", "issuer"}}

// nearestFlag returns the flag of cmd that the user probably meant by name, or "".
func nearestFlag(cmd *cobra.Command, name string) string {
	for _, pair := range flagSynonyms {
		for i, word := range pair {
			if word == name && cmd.Flags().Lookup(pair[1-i]) != nil {
				return pair[1-i]
			}
		}
	}

	return mostSimilarWord(name, func(yield func(string) bool) {
		more := true
		cmd.Flags().VisitAll(func(f *pflag.Flag) { more = more && yield(f.Name) })
	})
}

// mostSimilarWord returns the entry of words that is most similar to word, or "" if none is close enough to suggest.
func mostSimilarWord(word string, words iter.Seq[string]) string {
	best, distance := "", 3
	for w := range words {
		d := editDistance(word, w)
		switch {
		case len(word) < 3:
			d++ // stricter, because a short word is close to almost any other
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

// AcceptVerified lets a command ignore --verified, so that users of a node without a key can add it to every command
// that takes a token. It is for commands whose tokens such a node takes in any case.
func AcceptVerified(cmd *cobra.Command) {
	cmd.Flags().Bool("verified", false, "has no effect, because this command works without a key in any case")
}

// Exclusive returns a usage error if more than one of the named flags was given.
func Exclusive(cmd *cobra.Command, names ...string) error {
	var given []string
	for _, name := range names {
		if cmd.Flags().Changed(name) {
			given = append(given, "--"+name)
		}
	}
	if len(given) > 1 {
		return Usagef("%s: conflict: use only one of them", strings.Join(given, " and "))
	}
	return nil
}
