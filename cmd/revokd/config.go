package main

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

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/nodeurl"
	"github.com/revokd/revokd/internal/textfile"
)

const (
	envPrefix     = "REVOKD_"
	maxConfigFile = 1 << 20
)

// notFlags are variables for other commands and for test builds.
var notFlags = []string{"REVOKD_ADDR", "REVOKD_FAULTS", nodeurl.Variable, nodeurl.FileVariable}

// otherNodesKey is the only key of a file that is no flag. It lists the nodes that commands ask besides api-addr.
const otherNodesKey = "other-nodes"

// Sources of a setting. The first one that has the setting wins.
const (
	fromFlag    = "flag"
	fromDefault = "default"
)

// settings are the flags of an agent. They can also be set in the environment and in a file.
type settings struct {
	flags   []*pflag.Flag
	sources map[string]string // by flag; set by resolve
	unknown []string          // variables that match no flag

	otherNodes []string // see otherNodesKey
}

// resolve sets the flags that were not given on the command line: from the environment, else from the file of --config. An unknown variable may belong to
// another program, but an unknown key in the file is an error.
func (s *settings) resolve(cmd *cobra.Command, environ []string) error {
	if err := s.environment(environ); err != nil {
		return err
	}
	if path := cmd.Flag("config").Value.String(); path != "" {
		if err := s.file(cmd, path); err != nil {
			return fmt.Errorf("--config: %w", err)
		}
	}
	return nil
}

// environment sets flags from the environment, if they were not given on the command line.
func (s *settings) environment(environ []string) error {
	s.sources = map[string]string{}
	byVariable := map[string]*pflag.Flag{}
	for _, f := range s.flags {
		byVariable[variable(f.Name)] = f
		s.sources[f.Name] = fromDefault
		if f.Changed {
			s.sources[f.Name] = fromFlag
			if text := f.Value.String(); f.Value.Type() == "string" && textfile.Value(text) != text { // removes quotes as in the args of a manifest: --api-addr="127.0.0.1:7950"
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
		case !strings.HasPrefix(name, envPrefix) || slices.Contains(notFlags, name) || value == "": // an empty variable counts as missing
		case f == nil:
			s.unknown = append(s.unknown, name)
		case s.sources[f.Name] != fromDefault:
		default:
			if err := s.set(f, name, []string{value}); err != nil {
				return usagef("%s: %w", name, err)
			}
		}
	}
	return nil
}

// variable returns the name of a flag in the environment.
func variable(flag string) string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func repeated(f *pflag.Flag) bool {
	_, ok := f.Value.(pflag.SliceValue)
	return ok
}

// booleans are common words for true and false, including those of YAML 1.1.
var booleans = map[string]string{"yes": "true", "on": "true", "no": "false", "off": "false"}

func (s *settings) set(f *pflag.Flag, source string, values []string) error {
	for _, v := range values {
		if boolean, ok := booleans[strings.ToLower(v)]; ok && f.Value.Type() == "bool" {
			v = boolean
		}
		if err := f.Value.Set(v); err != nil {
			return err
		}
	}
	s.sources[f.Name] = source
	return nil
}

// file reads a configuration file.
func (s *settings) file(cmd *cobra.Command, path string) error {
	b, err := textfile.Read(path, maxConfigFile)
	var file *os.PathError
	if errors.As(err, &file) {
		return fmt.Errorf("%s: %w", path, file.Err)
	}
	if err != nil {
		return err
	}
	if err := s.read(cmd, path, b); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// read reads the content of a configuration file: one YAML mapping from names of flags to values. Each key must be a flag and occur once.
func (s *settings) read(cmd *cobra.Command, path string, b []byte) error {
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
	seen := map[string]bool{}
	for i := 0; i < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		if key.Value == otherNodesKey {
			more, err := scalars(value, true)
			if err != nil {
				return fmt.Errorf("line %d: %s: %w", value.Line, otherNodesKey, err)
			}
			s.otherNodes = append(s.otherNodes, more...)
			continue
		}
		at := slices.IndexFunc(s.flags, func(f *pflag.Flag) bool { return f.Name == key.Value && f.Name != "config" })
		switch {
		case at < 0:
			return fmt.Errorf("line %d: unknown key %q%s", key.Line, key.Value, s.hint(cmd, key.Value))
		case seen[key.Value]:
			return fmt.Errorf("line %d: %s: conflict: it is there twice", key.Line, key.Value)
		}
		seen[key.Value] = true
		flag := s.flags[at]
		values, err := scalars(value, repeated(flag))
		if in, ok := flag.Value.(interface{ relativeTo(dir string) }); ok { // as for keys_file in a file of issuers
			in.relativeTo(filepath.Dir(path))
		}
		if err == nil && s.sources[flag.Name] == fromDefault {
			err = s.set(flag, fmt.Sprintf("%s:%d", path, key.Line), values)
		}
		if err != nil {
			return fmt.Errorf("line %d: %s: %w", value.Line, flag.Name, err)
		}
	}
	return nil
}

func (s *settings) hint(cmd *cobra.Command, key string) string {
	near := nearestFlag(cmd, strings.ReplaceAll(strings.ToLower(key), "_", "-"))
	if !slices.ContainsFunc(s.flags, func(f *pflag.Flag) bool { return f.Name == near && near != "config" }) {
		return "; the keys are the flags of revokd agent"
	}
	return "; did you mean " + near + "?"
}

// scalars returns one or several values of a key.
func scalars(n *yaml.Node, several bool) ([]string, error) {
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

// configCommand only groups other commands.
func (c *cli) configCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Check or print the settings of an agent",
		Long: `The settings of "revokd agent" are its flags. Each can also be set in the environment (for example
REVOKD_API_ADDR for --api-addr), and in the YAML file that --config names. The first source that has
a setting wins: the flag, the environment, the file, the default.

  # /etc/revokd/config.yaml; files are relative to this one
  node-name: n1
  api-addr: 10.0.0.1:7950
  join: [10.0.0.2:7956, 10.0.0.3:7956]
  tls-key: n1.key

A secret is never a setting. It is in a file, and a setting names that file.`,
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(c.configValidateCommand(), c.configPrintCommand())
	return cmd
}

func (c *cli) configValidateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "validate",
		Short: "Check the settings of an agent, and every file that they name",
		Long: `Read flags, environment and file like "revokd agent", read every file that they name, and list all
errors. The command starts nothing, talks to nobody and writes nothing. The exit code is 1 if there
is an error. Here an unknown variable that begins with REVOKD_ is an error too.`,
		Example: `  revokd config validate --config /etc/revokd/config.yaml`,
		Args:    noArguments,
	}
	agent := c.agentFlags(cmd)
	c.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := agent.config(cmd, c)
		if err != nil {
			return err
		}
		if unknown := agent.settings.unknown; len(unknown) > 0 {
			return fmt.Errorf("%s: unknown: the agent has no flag with that name", strings.Join(unknown, ", "))
		}
		issuers, err := app.ValidateConfig(cfg)
		if err != nil {
			return err
		}
		return c.printValid(issuers)
	}
	return cmd
}

func (c *cli) configPrintCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print the settings that an agent would have, and their sources",
		Example: `  revokd config print --config /etc/revokd/config.yaml
  REVOKD_NODE_NAME=n7 revokd config print --output json`,
		Args: noArguments,
	}
	agent := c.agentFlags(cmd)
	c.outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := agent.config(cmd, c); err != nil {
			return err
		}
		type setting struct {
			Name   string `json:"name"`
			Value  any    `json:"value"`
			Source string `json:"source"`
		}
		var list []setting
		for _, f := range agent.settings.flags {
			if f.Name == "config" {
				continue
			}
			var value any = f.Value.String()
			if v, ok := f.Value.(pflag.SliceValue); ok {
				value = v.GetSlice()
			}
			list = append(list, setting{f.Name, value, agent.settings.sources[f.Name]})
		}
		return c.printValue(list, func(w io.Writer) {
			rows := make([][]string, 0, len(list))
			for _, s := range list {
				text := fmt.Sprint(s.Value)
				if several, ok := s.Value.([]string); ok {
					text = strings.Join(several, ",")
				}
				if text == "" {
					text = "-"
				}
				rows = append(rows, []string{s.Name, text, s.Source})
			}
			table(w, rows)
		})
	}
	return cmd
}
