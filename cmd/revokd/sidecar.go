package main

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
)

func (c *cli) sidecarCommand() *cobra.Command {
	cfg := new(app.SidecarConfig)
	cmd := &cobra.Command{
		Use:   "sidecar",
		Short: "Stand in for a lone node, in front of a cluster",
		Long: `Answer an application as a lone node does, without TLS and without a credential. The program keeps a
copy of all revocations and answers checks from it. It passes writes on to a healthy node, within
the rights of its own credential, which needs the roles subscriber and writer. Give it the same
issuers as the nodes. SIGHUP makes it read them again.

Settings work as for "revokd agent": use flags, the environment, or the file that --config names.`,
		Example: `  export REVOKD_URL_FILE=cluster/app/revokd.url
  revokd sidecar --jwt-secret-file secret.txt`,
		Args: noArguments,
	}
	more := func(flags *pflag.FlagSet) {
		_ = flags.MarkHidden("insecure") // it is there to be refused with advice
		flags.StringArrayVar((*[]string)(&cfg.Apps), "app-network", nil, "network whose applications may check and "+
			"revoke, such as 10.0.0.0/8, or attached for the networks of this container; may be repeated. The API then "+
			"listens on all interfaces")
		cfg.Redis.Flags(flags)
	}
	c.asFollower(cmd, &cfg.GatewayConfig, more, func(ctx context.Context) error { return app.Sidecar(ctx, *cfg) })
	return cmd
}
