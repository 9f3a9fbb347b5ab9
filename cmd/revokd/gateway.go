package main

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
)

func (c *cli) gatewayCommand() *cobra.Command {
	cfg := new(app.GatewayConfig)
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Answer a gateway on this machine from a copy of the revocations",
		Long: `Answer a gateway such as nginx or Envoy at /gateway/check, like a node. The program keeps a copy of
all revocations and follows the nodes, so an answer does not need the network. If no node can be
reached, it continues for --max-staleness and then answers 503. SIGHUP makes it read the issuers
again.

Settings work as for "revokd agent": use flags, the environment, or the file that --config names.`,
		Example: `  revokd gateway --follow 10.0.0.1:7950 --tls-ca ca.crt --tls-cert web1.crt --tls-key web1.key --issuer https://id.example`,
		Args:    noArguments,
	}
	c.asFollower(cmd, cfg, func(*pflag.FlagSet) {}, func(ctx context.Context) error { return app.Gateway(ctx, *cfg) })
	return cmd
}

// asFollower gives a command the flags of a process with a replica, and more. run gets a cfg that is filled.
func (c *cli) asFollower(
	cmd *cobra.Command, cfg *app.GatewayConfig, more func(*pflag.FlagSet), run func(context.Context) error,
) {
	cfg.Version, cfg.Stdout = version, c.stdout
	var lifetime duration
	var all settings
	var path string
	levels, format := levels{text: "info", least: hclog.Info}, choice{value: "text", allowed: []string{"text", "json"}}
	flags := cmd.Flags()
	flags.SortFlags = false
	fileVar(flags, &path, "config", "", "YAML file with values for these flags, by their names; flags and the environment win over it")
	flags.Var(&list{to: &cfg.Follow}, "follow", "API address of a node: host:port or dns+name:port. For several, repeat the flag or use commas (default: REVOKD_URL)")
	fileVar(flags, &cfg.TLS.CA, "tls-ca", "", "file with the authority of the cluster; it turns on TLS")
	fileVar(flags, &cfg.TLS.Cert, "tls-cert", "", "file with a certificate with the role subscriber (revokd ca issue client web1 --role subscriber)")
	fileVar(flags, &cfg.TLS.Key, "tls-key", "", "file with the key of the certificate")
	fileVar(flags, &cfg.TokenFile, "token-file", "", "file with a bearer token, in place of a certificate")
	flags.StringVar(&cfg.APIAddr, "api-addr", app.DefaultAPIAddr, "address to listen on; port 0 takes a free port")
	flags.BoolVar(&cfg.Insecure, "insecure", false, "allow addresses beyond loopback; tokens then cross the network unencrypted")
	more(flags)
	domainFlags(flags, &cfg.Domain, &lifetime, &cfg.IssuersFile)
	cfg.Gateway.Flags(flags)
	spanVar(flags, &cfg.MaxStaleness, "max-staleness", "largest age of the view that a majority shares; with an older view the answer is 503 (default 30s)")
	spanVar(flags, &cfg.ShutdownDelay, "shutdown-delay", "how long to answer after SIGTERM, while not ready")
	flags.Var(&levels, "log-level", "lowest level to log: "+strings.Join(logLevels, ", "))
	choiceFlag(cmd, &format, "log-format", "format of the log on stderr: text, or one JSON object per line")
	flags.VisitAll(func(f *pflag.Flag) { all.flags = append(all.flags, f) })
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := all.resolve(cmd, c.environ); err != nil {
			return err
		}
		signal.Ignore(syscall.SIGPIPE) // for the same reason as in an agent
		c.stderr = newLogWriter(c.stderr)
		cfg.Logger, cfg.Domain.TokenLifetime = newLogs(c.stderr, format.value == "json", levels).root, lifetime.d
		for _, name := range all.unknown {
			cfg.Logger.Warn("unknown environment variable", "name", name)
		}
		var err error
		if cfg.Supervisor, err = app.SupervisorFromEnv(c.getenv, os.Getpid()); err != nil {
			return err
		}
		reload := make(chan os.Signal, 1)
		signal.Notify(reload, syscall.SIGHUP)
		defer signal.Stop(reload)
		cfg.Reload = reload
		return run(cmd.Context())
	}
}
