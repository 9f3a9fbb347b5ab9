package agentcmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
)

func configCommand(c *cmdutil.Env) *cobra.Command {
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
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(configValidateCommand(c), configPrintCommand(c))
	return cmd
}

func configValidateCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "validate",
		Short: "Check the settings of an agent, and every file that they name",
		Long: `Read flags, environment and file like "revokd agent", read every file that they name, and list all
errors. The command starts nothing, talks to nobody and writes nothing. The exit code is 1 if there
is an error. Here an unknown variable that begins with REVOKD_ is an error too. Warnings go to
stderr, and do not change the exit code.`,
		Example: `  revokd config validate --config /etc/revokd/config.yaml`,
		Args:    cmdutil.NoArguments,
	}
	agent := addAgentFlags(c, cmd)
	c.AddOutputFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, err := agent.resolveConfig(cmd, c)
		if err != nil {
			return err
		}
		if unknown := agent.settings.Unknown; len(unknown) > 0 {
			return fmt.Errorf("%s: unknown: the agent has no flag with that name", strings.Join(unknown, ", "))
		}

		issuers, err := app.ValidateConfig(cfg)
		if err != nil {
			return err
		}
		return printValid(c, issuers)
	}
	return cmd
}

func configPrintCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Print the settings that an agent would have, and their sources",
		Example: `  revokd config print --config /etc/revokd/config.yaml
  REVOKD_NODE_NAME=n7 revokd config print --output json`,
		Args: cmdutil.NoArguments,
	}
	agent := addAgentFlags(c, cmd)
	c.AddOutputFlag(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := agent.resolveConfig(cmd, c); err != nil {
			return err
		}

		type setting struct {
			Name   string `json:"name"`
			Value  any    `json:"value"`
			Source string `json:"source"`
		}
		var list []setting
		for _, f := range agent.settings.Flags {
			if f.Name == "config" {
				continue
			}
			var value any = cmdutil.WithoutTokens(f.Value.String()) // redacts a secret given instead of a path
			if v, ok := f.Value.(pflag.SliceValue); ok {
				value = v.GetSlice()
			}
			list = append(list, setting{f.Name, value, agent.settings.Sources[f.Name]})
		}

		return c.PrintValue(list, func(w io.Writer) {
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
			cmdutil.Table(w, rows)
		})
	}
	return cmd
}

// printValid reports a successful validation, with the issuers that were found.
func printValid(c *cmdutil.Env, issuers []string) error {
	if c.Output == "json" {
		return c.PrintJSON(struct {
			Valid   bool     `json:"valid"`
			Issuers []string `json:"issuers,omitempty"`
		}{true, issuers})
	}

	text := "valid\n"
	if len(issuers) > 0 {
		text = fmt.Sprintf("valid: issuers %s\n", cmdutil.IssuersText(issuers))
	}
	return c.Write([]byte(text))
}

func validateCommand(c *cmdutil.Env) *cobra.Command {
	var issuersFile, keyFile string
	cmd := &cobra.Command{
		Use:   "validate",
		Short: "Check the files of an agent without starting it",
		Long: `Read the files that "revokd agent" would use, and list all errors. The command starts nothing, talks
to nobody and writes nothing. It cannot tell whether the keys of an issuer can be loaded. The exit
code is 1 if there is an error.

A secret may have been given in place of its file's name. So an error, here or from the agent, names
a missing key file only if the name exists in the working directory, is almost that of a file beside
it, or leads through an existing directory and ends in .pem, .txt, .json, .crt or .token.`,
		Example: `  revokd validate --issuers issuers.json --key-file fingerprint.key`,
		Args:    cmdutil.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			if issuersFile == "" && keyFile == "" {
				return cmdutil.Usagef("nothing to validate: --issuers or --key-file is needed")
			}
			issuers, err := app.Validate(issuersFile, keyFile)
			if err != nil {
				return err
			}
			return printValid(c, issuers)
		},
	}

	cmdutil.FileVar(cmd.Flags(), &issuersFile, "issuers", "", "JSON file of the issuers")
	cmdutil.FileVar(cmd.Flags(), &keyFile, "key-file", "", "file with the fingerprint key")
	c.AddOutputFlag(cmd)
	return cmd
}

// ReadLocalAgent implements [cmdutil.Env.ReadLocalAgent]. Settings that cannot be read, such as the file of another
// user, count as missing.
func ReadLocalAgent(c *cmdutil.Env) cmdutil.LocalAgent {
	cmd := &cobra.Command{}
	a := addAgentFlags(c, cmd)
	if err := a.settings.Resolve(cmd, c.Environ); err != nil {
		return cmdutil.LocalAgent{}
	}

	local := cmdutil.LocalAgent{APIAddr: a.cfg.APIAddr, TLS: cmdutil.TLSFiles(a.cfg.TLS), RedisKeys: a.cfg.Edge.Redis.Keys}
	local.SecretFile = a.cfg.ClusterSecretFile
	switch a.settings.Sources["api-addr"] {
	case cmdutil.FromDefault:
		local.APIAddr = ""
	// REVOKD_API_ADDR selects a single node, so ignore the other-nodes list of the configuration file.
	case cmdutil.EnvName("api-addr"):
	default:
		local.OtherNodes = a.settings.OtherNodes
	}
	return local
}
