package agentcmd

import (
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/process"
)

// replicaHelp is the last part of the help text of both gateway and sidecar.
const replicaHelp = `

Settings work as for "revokd agent": use flags, the environment, or the file that --config names.

The program listens on loopback, where Prometheus on another machine cannot reach it. --metrics-addr
opens a second port that serves only /metrics, /healthz and /readyz, to at most 100 connections. It has
no TLS and asks for no credential, so anybody who reaches it sees the version, the number of
revocations, and counts of checks and errors. No label contains a token, a user or an issuer.` + jsonLogsHelp

func gatewayCommand(c *cmdutil.Env) *cobra.Command {
	cfg := new(app.GatewayConfig)
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Answer a gateway on this machine from a local replica",
		Long: `Answer a gateway such as nginx or Envoy at /gateway/check, like a node. The program holds a replica
of all revocations, so an answer needs no network round trip. If no node is reachable, it
continues for --max-staleness and then fails closed with 503. It takes claim names and lifetimes
from the nodes, and reloads the issuers and the TLS files when they change.` + replicaHelp,
		Example: `  revokd gateway --follow 10.0.0.1:7950 --tls-ca ca.crt --tls-cert web1.crt --tls-key web1.key --issuer https://id.example`,
		Args:    cmdutil.NoArguments,
	}
	setUpReplicaCommand(c, cmd, cfg, func(*pflag.FlagSet) {}, func(ctx context.Context) error {
		return app.Gateway(ctx, *cfg)
	})
	return cmd
}

// setUpReplicaCommand sets up cmd as a server with a replica: a gateway or a sidecar. addFlags declares the command's
// own flags, and run starts the server after cfg has been filled in.
func setUpReplicaCommand(
	c *cmdutil.Env, cmd *cobra.Command, cfg *app.GatewayConfig, addFlags func(*pflag.FlagSet),
	run func(context.Context) error,
) {
	cfg.Version = c.Version
	var path string
	levels := cmdutil.LogLevels{Text: "info", Base: hclog.Info}
	format := cmdutil.ChoiceFlag{Value: "text", Allowed: []string{"text", "json"}}

	flags := cmd.Flags()
	flags.SortFlags = false
	cmdutil.FileVar(flags, &path, "config", "", "YAML file with values for these flags, by their names; flags and the environment win over it")
	flags.Var(&cmdutil.ListFlag{To: &cfg.Client.Addrs}, "follow", "API address of a node: host:port or dns+name:port. For several, repeat the flag or use commas (default: REVOKD_URL)")
	cmdutil.FileVar(flags, &cfg.TLS.CA, "tls-ca", "", "file with the cluster's CA certificate; it turns on TLS")
	cmdutil.FileVar(flags, &cfg.TLS.Cert, "tls-cert", "", "file with a certificate with the role subscriber (revokd ca issue client web1 --role subscriber)")
	cmdutil.FileVar(flags, &cfg.TLS.Key, "tls-key", "", "file with the key of the certificate")
	cmdutil.FileVar(flags, &cfg.Client.TokenFile, "token-file", "", "file with a bearer token, in place of a certificate")
	flags.StringVar(&cfg.APIAddr, "api-addr", app.DefaultAPIAddr, "address to listen on; port 0 takes a free port")
	flags.BoolVar(&cfg.Insecure, "insecure", false, "allow addresses beyond loopback; tokens then cross the network unencrypted")
	flags.StringVar(&cfg.MetricsAddr, "metrics-addr", "", "second address to listen on, such as :7951, where anybody "+
		"can read /metrics but nobody can check or revoke (default: none)")
	addFlags(flags)
	DomainFlags(flags, &cfg.Domain, &cfg.IssuersFile)
	cfg.Gateway.Flags(flags)
	cmdutil.DurationVar(flags, &cfg.Client.MaxStaleness, "max-staleness", "how long after the last contact with a quorum checks still get a verdict; then the answer is 503 (default 30s)")
	cmdutil.DurationVar(flags, &cfg.ShutdownDelay, "shutdown-delay", "how long to answer after SIGTERM, while not ready")
	flags.Var(&levels, "log-level", "lowest level to log: "+strings.Join(cmdutil.LevelNames, ", "))
	cmdutil.ChoiceVar(cmd, &format, "log-format", "format of all output: text, or one JSON object per line")
	settings := cmdutil.NewSettings(flags)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := settings.Resolve(cmd, c.Environ); err != nil {
			return err
		}

		signal.Ignore(syscall.SIGPIPE) // keep running if the process that reads the log exits
		c.Stderr = cmdutil.NewLogWriter(c.Stderr)
		cfg.Logger = cmdutil.NewLoggers(c.Stderr, format.Value == "json", levels).Root
		cfg.Stdout = applyLogFormat(c, format.Value, cfg.Logger)
		for _, name := range settings.Unknown {
			cfg.Logger.Warn("unknown environment variable", "name", name)
		}

		process.FitReplica()
		cfg.Process = process.Metrics()
		var err error
		if cfg.Supervisor, err = app.SupervisorFromEnv(c.Getenv, os.Getpid()); err != nil {
			return err
		}

		reload := make(chan os.Signal, 1)
		signal.Notify(reload, syscall.SIGHUP)
		defer signal.Stop(reload)
		cfg.Reload = reload
		return run(cmd.Context())
	}
}

func sidecarCommand(c *cmdutil.Env) *cobra.Command {
	cfg := new(app.SidecarConfig)
	cmd := &cobra.Command{
		Use:   "sidecar",
		Short: "Make a cluster look like a single local node",
		Long: `Answer an application as a single node does, without TLS and without a credential. The program holds
a replica of all revocations and answers checks from it. It forwards writes to a healthy node, with
the permissions of its own credential, which needs the roles subscriber and writer. Give it the same
issuers and keys as the nodes, or --no-issuer. It reloads them when they change. It takes claim names
and lifetimes from the nodes, and warns if its own flags say otherwise.

Nodes that have a key verify the logouts of adapters, even if the sidecar has --no-issuer. So they
must have the key of this application.

The sidecar forwards Explain and Status too. Commands such as check, logout and block work through
it. Commands for administration, such as members, blocks and backup, need the nodes. The error no_node
(503) means that no node answered, the credential was refused, or the replica does not have the write
yet. Retry then.` + replicaHelp,
		Example: `  export REVOKD_URL_FILE=cluster/app/revokd.url
  revokd sidecar --no-issuer
  revokd sidecar --jwt-secret-file secret.txt`,
		Args: cmdutil.NoArguments,
	}

	addFlags := func(flags *pflag.FlagSet) {
		// A sidecar rejects --insecure. The flag is still declared, so that the error can recommend --app-network.
		_ = flags.MarkHidden("insecure")
		flags.StringArrayVar((*[]string)(&cfg.Apps), "app-network", nil, "network whose applications may check and "+
			"revoke, such as 10.0.0.0/8, or attached for the networks of this container; may be repeated. The API then "+
			"listens on all interfaces")
		flags.BoolVar(&cfg.AppFilter, "app-filter", false,
			"let libraries use their setting filter, which gives them the fingerprint key")
		cfg.Redis.Flags(flags)
	}
	setUpReplicaCommand(c, cmd, &cfg.GatewayConfig, addFlags, func(ctx context.Context) error {
		return app.Sidecar(ctx, *cfg)
	})
	return cmd
}
