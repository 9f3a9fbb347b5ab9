package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// A helpGroup is a section of --help. Groups, and the names in them, are listed with the most used first.
type helpGroup struct {
	title string
	names string // the group's commands or flags, separated by white space
}

var commandGroups = []helpGroup{
	{"Get started", "demo agent dev doctor status"},
	{"Revoke and check tokens", "logout revoke check explain block blocks unblock withdraw rotate import"},
	{"Set up a cluster", "secret url setup config validate ca credentials keys"},
	{"Operate a cluster", "members health followers voters join leave bench"},
	{"Run beside an application", "sidecar gateway"},
	{"Back up and inspect data", "backup restore journal audit"},
	{"About revokd", "version help completion"},
}

var agentFlagGroups = []helpGroup{
	{"Get started", "dev config api-addr data-dir node-name help"},
	{"Token issuers", `jwt-secret-file issuer jwks-url issuers no-issuer audience any-audience logout-audience
		token-lifetime user-claim session-claim`},
	{"Cluster", `join cluster-secret-file first-voters bootstrap-expect key-file gossip-addr gossip-key-file
		gossip-advertise api-advertise max-staleness ack-timeout start-alone shutdown-delay`},
	{
		"TLS and access control",
		"tls-cert tls-key tls-ca tls-host credentials app-network app-actions app-filter insecure",
	},
	{"Logs, traces and profiles", "log-level log-format trace-endpoint trace-sample pprof-addr"},
	{"API gateways", `gateway-cookie gateway-query gateway-origins gateway-user-header gateway-other-issuers
		gateway-verified`},
	{"Redis protocol", "redis-addr redis-key redis-value"},
	{"Storage and rate limits", `max-memory max-records durability writer-rate bulk-rate issuer-rate issuer-records
		max-node-records max-node-rate`},
	{"Audit log", "audit-dir audit-values audit-on-failure audit-key-file audit-file-size audit-file-age audit-files"},
}

// usageTemplate is cobra's default usage template, changed to list commands and flags in groups.
const usageTemplate = `Usage:
  {{.UseLine}}{{if .HasAvailableSubCommands}}
  {{.CommandPath}} [command]{{end}}{{if .HasExample}}

Examples:
{{.Example}}{{end}}{{commandsHelp .}}{{flagsHelp .}}{{if .HasAvailableSubCommands}}

Use "{{.CommandPath}} [command] --help" for more information about a command.{{end}}
`

func init() {
	cobra.AddTemplateFunc("commandsHelp", commandsHelp)
	cobra.AddTemplateFunc("flagsHelp", flagsHelp)
}

// commandsHelp returns the list of subcommands for --help. Only the root's list has groups.
func commandsHelp(cmd *cobra.Command) string {
	var groups []helpGroup
	if !cmd.HasParent() {
		groups = commandGroups
	}
	return formatGroups(groups, "Available Commands", commandNames(cmd), func(names []string) string {
		var b strings.Builder
		for _, name := range names {
			sub, _, _ := cmd.Find([]string{name})
			fmt.Fprintf(&b, "  %-*s %s\n", sub.NamePadding(), name, sub.Short)
		}
		return b.String()
	})
}

// flagsHelp returns the list of flags for --help. Only the agent's flags have groups.
func flagsHelp(cmd *cobra.Command) string {
	var groups []helpGroup
	if slices.Contains([]string{"agent", "config print", "config validate"}, commandPath(cmd)) {
		groups = agentFlagGroups
	}
	return formatGroups(groups, "Flags", flagNames(cmd), func(names []string) string {
		flags := &pflag.FlagSet{} // unlike with NewFlagSet, SortFlags is false, so flags stay in the order of names
		for _, name := range names {
			flags.AddFlag(cmd.Flag(name))
		}
		return flags.FlagUsagesWrapped(110)
	})
}

// formatGroups formats names by group. Those that are in no group come last, under the title rest.
func formatGroups(groups []helpGroup, rest string, names []string, format func(names []string) string) string {
	var b strings.Builder
	for _, g := range slices.Concat(groups, []helpGroup{{rest, strings.Join(names, " ")}}) {
		var members []string
		for name := range strings.FieldsSeq(g.names) {
			if i := slices.Index(names, name); i >= 0 {
				members = append(members, name)
				names = slices.Delete(names, i, i+1)
			}
		}
		if len(members) > 0 {
			fmt.Fprintf(&b, "\n\n%s:\n%s", g.title, strings.TrimRight(format(members), " \n"))
		}
	}
	return b.String()
}

func commandNames(cmd *cobra.Command) (names []string) {
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			names = append(names, sub.Name())
		}
	}
	return names
}

func flagNames(cmd *cobra.Command) (names []string) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return names
}
