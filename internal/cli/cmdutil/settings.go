package cmdutil

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
)

const (
	EnvPrefix          = "REVOKD_"
	maxConfigFileBytes = 1 << 20
)

// nonFlagVariables are the REVOKD_ variables of clients and test builds that stand for no flag.
var nonFlagVariables = []string{"REVOKD_FAULTS", nodeurl.Variable, nodeurl.FileVariable}

// OtherNodesKey is the only key in a configuration file that is not a flag. It lists the nodes that client commands may
// call besides api-addr.
const OtherNodesKey = "other-nodes"

// Values of [Settings.Sources]. The other possible values are the name of a variable and a file:line.
const (
	FromFlag    = "flag"
	FromDefault = "default"
)

// Settings is a set of flags that can also be set by REVOKD_ variables and in a YAML file. The command line wins over
// the environment, and the environment over the file.
type Settings struct {
	Flags   []*pflag.Flag
	Sources map[string]string // origin of each flag's value, by flag name; set by Resolve
	Unknown []string          // variables that match no flag

	OtherNodes []string // the file's list under OtherNodesKey
}

// NewSettings returns the Settings for all flags that have been added to flags so far.
func NewSettings(flags *pflag.FlagSet) *Settings {
	s := new(Settings)
	flags.VisitAll(func(f *pflag.Flag) { s.Flags = append(s.Flags, f) })
	return s
}

// Resolve fills in the flags that were not given on the command line, from the environment and then from the --config
// file. An unknown key in the file is an error. An unknown variable is only recorded, because it may belong to another
// program.
func (s *Settings) Resolve(cmd *cobra.Command, environ []string) error {
	if err := s.FromEnv(environ); err != nil {
		return err
	}
	s.Unknown = slices.DeleteFunc(s.Unknown, func(name string) bool { return readsVariable(cmd.Root(), name) })

	if path := cmd.Flag("config").Value.String(); path != "" {
		if err := s.loadFile(cmd, path); err != nil {
			return fmt.Errorf("--config: %w", err)
		}
	}
	return nil
}

// readsVariable reports whether cmd or a command below it has a flag whose help offers the variable with this name.
func readsVariable(cmd *cobra.Command, name string) (found bool) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		found = found || EnvName(f.Name) == name && strings.Contains(f.Usage, "env "+name)
	})
	return found || slices.ContainsFunc(cmd.Commands(), func(c *cobra.Command) bool { return readsVariable(c, name) })
}

// FromEnv sets flags from the environment, if they were not given on the command line.
func (s *Settings) FromEnv(environ []string) error {
	s.Sources = map[string]string{}
	byVariable := map[string]*pflag.Flag{}
	for _, f := range s.Flags {
		byVariable[EnvName(f.Name)] = f
		s.Sources[f.Name] = FromDefault
		if f.Changed {
			s.Sources[f.Name] = FromFlag
			// Strip quotes that no shell has removed, as in Kubernetes args: --api-addr="127.0.0.1:7950".
			if text := f.Value.String(); f.Value.Type() == "string" && textfile.Value(text) != text {
				if err := f.Value.Set(textfile.Value(text)); err != nil {
					return err
				}
			}
		}
	}

	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		value = textfile.Value(value)
		f := byVariable[name]
		switch {
		// An empty variable counts as missing.
		case !strings.HasPrefix(name, EnvPrefix) || slices.Contains(nonFlagVariables, name) || value == "":
		case f == nil:
			s.Unknown = append(s.Unknown, name)
		case s.Sources[f.Name] != FromDefault:
		default:
			if err := s.set(f, name, []string{value}); err != nil {
				return Usagef("%s: %w", name, err)
			}
		}
	}
	return nil
}

// EnvName returns the environment variable for a flag: REVOKD_API_ADDR for api-addr.
func EnvName(flag string) string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// isRepeatable reports whether f may be given more than once.
func isRepeatable(f *pflag.Flag) bool {
	_, ok := f.Value.(pflag.SliceValue)
	return ok
}

// booleanWords are common words for true and false, including those of YAML 1.1.
var booleanWords = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

// set gives values to f, and records their source.
func (s *Settings) set(f *pflag.Flag, source string, values []string) error {
	for _, v := range values {
		if boolean, ok := booleanWords[strings.ToLower(v)]; ok && f.Value.Type() == "bool" {
			v = boolean
		}
		if err := f.Value.Set(v); err != nil {
			return err
		}
	}
	s.Sources[f.Name] = source
	return nil
}

// loadFile applies the configuration file at path.
func (s *Settings) loadFile(cmd *cobra.Command, path string) error {
	b, err := textfile.Read(path, maxConfigFileBytes)
	var file *os.PathError
	if errors.As(err, &file) {
		return fmt.Errorf("%s: %w", path, file.Err)
	}
	if err != nil {
		return err
	}

	if err := s.applyYAML(cmd, path, b); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// applyYAML reads the content of a configuration file: one YAML mapping from names of flags to values. Each key must be
// a flag and occur once.
func (s *Settings) applyYAML(cmd *cobra.Command, path string, b []byte) error {
	decoder := yaml.NewDecoder(bytes.NewReader(b))
	var document yaml.Node
	err := decoder.Decode(&document)
	switch {
	case errors.Is(err, io.EOF): // the file is empty
		return nil
	case err != nil:
		return fmt.Errorf("malformed: %w", err)
	case !errors.Is(decoder.Decode(new(yaml.Node)), io.EOF):
		return errors.New("malformed: must be a single document")
	}
	root := document.Content[0]
	if root.Kind != yaml.MappingNode {
		return errors.New("malformed: want lines such as api-addr: 127.0.0.1:7950")
	}

	// Apply log-format first, so that an error in an earlier line is already reported in that format.
	for pair := range slices.Chunk(root.Content, 2) {
		if pair[0].Value == "log-format" && s.Sources["log-format"] == FromDefault {
			_ = cmd.Flag("log-format").Value.Set(pair[1].Value) // the next loop reports a wrong value
		}
	}

	seen := map[string]bool{}
	for i := 0; i < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if key.Value == OtherNodesKey {
			more, err := yamlScalars(value, true)
			if err != nil {
				return fmt.Errorf("line %d: %s: %w", value.Line, OtherNodesKey, err)
			}
			s.OtherNodes = append(s.OtherNodes, more...)
			continue
		}

		at := slices.IndexFunc(s.Flags, func(f *pflag.Flag) bool { return f.Name == key.Value && f.Name != "config" })
		switch {
		case at < 0:
			return fmt.Errorf("line %d: unknown key %q%s", key.Line, key.Value, s.unknownKeyHint(cmd, key.Value))
		case seen[key.Value]:
			return fmt.Errorf("line %d: %s: conflict: it is there twice", key.Line, key.Value)
		}
		seen[key.Value] = true

		flag := s.Flags[at]
		values, err := yamlScalars(value, isRepeatable(flag))
		// Paths are relative to the configuration file.
		if in, ok := flag.Value.(interface{ relativeTo(dir string) }); ok {
			in.relativeTo(filepath.Dir(path))
		}
		if err == nil && s.Sources[flag.Name] == FromDefault {
			err = s.set(flag, fmt.Sprintf("%s:%d", path, key.Line), values)
		}
		if err != nil {
			return fmt.Errorf("line %d: %s: %w", value.Line, flag.Name, err)
		}
	}
	return nil
}

// unknownKeyHint returns the end of the error message for an unknown key, with a similar key if there is one.
func (s *Settings) unknownKeyHint(cmd *cobra.Command, key string) string {
	near := nearestFlag(cmd, strings.ReplaceAll(strings.ToLower(key), "_", "-"))
	if !slices.ContainsFunc(s.Flags, func(f *pflag.Flag) bool { return f.Name == near && near != "config" }) {
		return "; the keys are the flags of revokd agent"
	}
	return "; did you mean " + near + "?"
}

// yamlScalars returns the values of a YAML node: one scalar or, if several is set, also a sequence of scalars.
func yamlScalars(n *yaml.Node, several bool) ([]string, error) {
	nodes := []*yaml.Node{n}
	if several && n.Kind == yaml.SequenceNode {
		nodes = n.Content
	}

	var values []string
	for _, n := range nodes {
		if n.Kind != yaml.ScalarNode || n.Tag == "!!null" || n.Value == "" {
			return nil, errors.New("malformed: want a value on the same line, or a list for a flag that may be repeated")
		}
		values = append(values, n.Value)
	}
	if len(values) == 0 {
		return nil, errors.New("missing: the list is empty")
	}
	return values, nil
}
