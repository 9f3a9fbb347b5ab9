package cmdutil

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// MaxInput is the size limit in bytes of [Env.ReadInput]. It is twice the size of the largest token.
const MaxInput = 128 << 10

// ReadInput resolves the value of a flag: "-" reads stdin, "@name" reads a file, and anything else is literal. This
// keeps secrets off the command line, where the process list would show them.
func (c *Env) ReadInput(flag, value string) (string, error) {
	var b []byte
	var err error
	path, isFile := strings.CutPrefix(value, "@")
	switch {
	case value == "-":
		b, err = textfile.ReadAll(c.Stdin, MaxInput)
	case isFile:
		path, err = textfile.Path("", path)
		if err == nil {
			b, err = textfile.ReadSecret(path, MaxInput)
		}
	default:
		b, err = textfile.ReadAll(strings.NewReader(value), MaxInput)
	}
	if errors.Is(err, textfile.ErrTooLarge) {
		return "", Usagef("--%s: %w", flag, err)
	}
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}

	s := strings.TrimSpace(string(b))
	if s == "" {
		return "", Usagef("--%s: empty", flag)
	}
	return s, nil
}

// fileFlag is a flag for the path of a file or directory, which it normalizes with [textfile.Path].
type fileFlag struct {
	path    *string
	baseDir string // relative paths are resolved against this directory, or the working directory if it is empty
}

// FileVar adds a flag for the path of a file or directory. value is its default.
func FileVar(flags *pflag.FlagSet, to *string, name, value, usage string) {
	*to = value
	flags.Var(&fileFlag{path: to}, name, usage)
}

func (f *fileFlag) String() string {
	if f.path == nil { // pflag calls String on a zero value
		return ""
	}
	return *f.path
}

func (f *fileFlag) Type() string { return "file" }

func (f *fileFlag) relativeTo(dir string) { f.baseDir = dir }

func (f *fileFlag) Set(s string) error {
	path, err := textfile.Path(f.baseDir, s)
	if err == nil {
		*f.path = path
	}
	return err
}

// ListFlag is a repeatable flag that also accepts comma-separated values. The values are addresses, or paths if Files
// is set.
type ListFlag struct {
	To      *[]string
	Files   bool
	baseDir string // the directory against which relative paths are resolved
}

func (f *ListFlag) String() string {
	if f.To == nil { // pflag calls String on a zero value
		return ""
	}
	return strings.Join(*f.To, ",")
}

func (f *ListFlag) Type() string { return "list" }

func (f *ListFlag) relativeTo(dir string) { f.baseDir = dir }

func (f *ListFlag) GetSlice() []string { return *f.To }

func (f *ListFlag) Append(s string) error { return f.Set(s) }

func (f *ListFlag) Replace(values []string) error {
	*f.To = nil
	return f.Set(strings.Join(values, ","))
}

// spacedColon matches a colon with the white space around it.
var spacedColon = regexp.MustCompile(`\s*:\s*`)

func (f *ListFlag) Set(s string) error {
	if strings.Trim(s, ", ") == "" {
		return errors.New("the value is empty")
	}

	separator := func(r rune) bool { return r == ',' }
	if !f.Files { // white space separates addresses, except around the colon of host:port
		s = spacedColon.ReplaceAllString(textfile.Value(s), ":")
		separator = func(r rune) bool { return r == ',' || r == ';' || unicode.IsSpace(r) }
	}

	// The chart appends a user's value to its own, with any quotes around it. But a list of nothing but quotes must not
	// become empty, or a node whose template has unset variables would start alone.
	values := strings.FieldsFunc(s, separator)
	unquote := !f.Files && strings.Trim(strings.Join(values, ""), `"'`) != ""

	for _, value := range values {
		value = strings.TrimSpace(value)
		if unquote {
			value = strings.Trim(value, `"'`)
		}
		if value == "" {
			continue
		}
		if f.Files {
			var err error
			if value, err = textfile.Path(f.baseDir, value); err != nil {
				return err
			}
		}
		*f.To = append(*f.To, value)
	}
	return nil
}

// TimeFlag is a flag for a time: RFC 3339, Unix milliseconds, or a signed duration relative to now.
type TimeFlag struct {
	text    string
	At      time.Time
	Now     func() time.Time
	Seconds bool // also accept Unix seconds, as in a JWT claim
}

func (f *TimeFlag) String() string { return f.text }

func (f *TimeFlag) Type() string { return "time" }

func (f *TimeFlag) Set(s string) error {
	at, err := parseInstant(s, f.Now(), f.Seconds)
	if err != nil {
		return err
	}
	f.text = s
	f.At = at
	return nil
}

// Proto returns the time, or nil if the flag was not given.
func (f *TimeFlag) Proto() *timestamppb.Timestamp {
	if f.text == "" {
		return nil
	}
	return timestamppb.New(f.At)
}

// The range of numbers that are accepted as Unix milliseconds: the years 1973 to 5138. A number outside it is probably
// in seconds or microseconds.
const (
	minMillis = 100_000_000_000
	maxMillis = 100_000_000_000_000
)

// parseInstant parses the value of a [TimeFlag]. If seconds is set, it accepts Unix seconds too.
func parseInstant(s string, now time.Time, seconds bool) (time.Time, error) {
	s = strings.TrimSpace(s)
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && s[0] != '+' && s[0] != '-' {
		switch {
		case n < minMillis && seconds:
			return time.Unix(n, 0), nil
		case n < minMillis:
			return time.Time{}, fmt.Errorf("want Unix milliseconds; this number looks like seconds")
		case n > maxMillis:
			return time.Time{}, fmt.Errorf("want Unix milliseconds; this number is beyond the year 5138")
		}
		return time.UnixMilli(n), nil
	}

	// Fractional Unix seconds, as from time.time() in Python.
	if f, err := strconv.ParseFloat(s, 64); err == nil && seconds && strings.Trim(s, "0123456789.") == "" && f < minMillis {
		return time.UnixMilli(int64(f * 1000)), nil
	}

	// A time relative to now. U+2212 is the typographic minus sign.
	if ago, ok := strings.CutSuffix(s, " ago"); ok {
		s = "-" + ago
	}
	if strings.HasPrefix(s, "+") || strings.HasPrefix(s, "-") || strings.HasPrefix(s, "\u2212") {
		d, err := textfile.Duration(s)
		if err != nil {
			return time.Time{}, err
		}
		return now.Add(d), nil
	}
	if s == "now" {
		return now, nil
	}

	// Anything else must be a date with a time zone.
	t, err := textfile.Time(s)
	if errors.Is(err, textfile.ErrZone) && len(s) > len(time.DateOnly) {
		return time.Time{}, err
	}
	if err != nil {
		return time.Time{}, fmt.Errorf("want RFC 3339 such as 2026-01-31T12:00:00Z, Unix milliseconds, or relative to now such as +1h or -30m")
	}
	return t, nil
}

// durationValue is a flag that stores a [time.Duration] directly. Unlike [DurationFlag] it cannot tell zero from unset.
type durationValue time.Duration

// DurationVar adds a duration flag that also accepts days (30d). --help shows no default value for it, so usage should
// say what applies if the flag is omitted.
func DurationVar(flags *pflag.FlagSet, to *time.Duration, name, usage string) {
	flags.Var((*durationValue)(to), name, usage)
	flags.Lookup(name).DefValue = "" // the usage text names the default
}

func (d *durationValue) String() string { return time.Duration(*d).String() }

func (d *durationValue) Type() string { return "duration" }

func (d *durationValue) Set(s string) error {
	to, err := textfile.Duration(s)
	if err == nil {
		*d = durationValue(to)
	}
	return err
}

// DurationFlag is a flag for a duration in the format of [textfile.Duration]: 90s, 12h, 30d.
type DurationFlag struct {
	Value time.Duration
	Given bool
	To    *time.Duration // if not nil, also receives the value
}

func (f *DurationFlag) String() string {
	if !f.Given {
		return ""
	}
	return f.Value.String()
}

func (f *DurationFlag) Type() string { return "duration" }

func (f *DurationFlag) Set(s string) error {
	d, err := textfile.Duration(s)
	if err != nil {
		return err
	}
	f.Value = d
	f.Given = true
	if f.To != nil {
		*f.To = d
	}
	return nil
}

// ChoiceFlag is a flag whose value must be one of Allowed. Case is ignored, and hyphens and spaces count as
// underscores.
type ChoiceFlag struct {
	Value    string
	Allowed  []string
	Synonyms map[string]string  // maps other spellings to allowed values
	OnSet    func(value string) // if not nil, called with each accepted value
}

func (f *ChoiceFlag) String() string { return f.Value }

// Type returns the placeholder for the value in --help: the allowed values, or "word" if they are too long.
func (f *ChoiceFlag) Type() string {
	if list := strings.Join(f.Allowed, "|"); len(list) <= 40 {
		return list
	}
	return "word"
}

func (f *ChoiceFlag) Set(s string) error {
	s = strings.NewReplacer("-", "_", " ", "_").Replace(strings.ToLower(s))
	if other := f.Synonyms[s]; other != "" {
		s = other
	}
	if !slices.Contains(f.Allowed, s) {
		return fmt.Errorf("must be one of %s", strings.Join(f.Allowed, ", "))
	}
	f.Value = s
	if f.OnSet != nil {
		f.OnSet(s)
	}
	return nil
}

// ChoiceVar adds a flag with a fixed list of values, and its completion.
func ChoiceVar(cmd *cobra.Command, f *ChoiceFlag, name, usage string) {
	if f.Type() == "word" {
		usage += ": " + strings.Join(f.Allowed, ", ")
	}
	cmd.Flags().Var(f, name, usage)
	Complete(cmd, name, f.Allowed)
}

// Complete makes the shell offer a fixed list of values for a flag of cmd.
func Complete(cmd *cobra.Command, name string, values []string) {
	complete := cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc(name, complete); err != nil {
		panic(err) // a bug: the flag does not exist, or has a completion already
	}
}

// SizeFlag is a flag for a number of bytes with a unit.
type SizeFlag int64

func (s *SizeFlag) String() string {
	if *s == 0 {
		return ""
	}
	return strconv.FormatInt(int64(*s), 10)
}

func (s *SizeFlag) Type() string { return "size" }

func (s *SizeFlag) Set(text string) error {
	digits := strings.ToLower(strings.TrimSpace(text))
	shift := 0
	for i, unit := range []string{"ki", "mi", "gi", "ti"} { // binary suffixes, as in Kubernetes
		if d, ok := strings.CutSuffix(strings.TrimSuffix(digits, "b"), unit); ok {
			digits, shift = strings.TrimSpace(d), 10*(i+1)
		}
	}

	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n <= 0 || n > (1<<62)>>shift {
		return fmt.Errorf("want bytes, with a unit such as 512MiB or 4GiB")
	}
	*s = SizeFlag(n << shift)
	return nil
}
