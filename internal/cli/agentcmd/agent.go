package agentcmd

import (
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/process"
)

// agentSettings holds the agent's configuration and the flags that are bound to it.
type agentSettings struct {
	cfg       app.AgentConfig
	trace     process.TraceConfig
	settings  *cmdutil.Settings
	logLevels cmdutil.LogLevels  // --log-level
	logFormat cmdutil.ChoiceFlag // --log-format
	loggers   *cmdutil.Loggers   // set by resolveConfig
}

// agentHelpTemplate is the cobra help template of "revokd agent". It puts the examples first, because the description
// is long enough to fill a screen.
const agentHelpTemplate = `{{.Short}}.

Examples:
{{.Example}}

{{.Long}}

Usage:
  {{.UseLine}}{{flagsHelp .}}
`

// jsonLogsHelp is a paragraph of the help of agent, gateway and sidecar.
const jsonLogsHelp = `

With --log-format json, each line is one JSON object. The log and a fatal error go to stderr. The
start-up message goes to stdout at every log level, and has the address of the API in the field "api".
A crash report of the Go runtime stays text. If only the file of --config sets the format, so does an
error before that file is parsed.`

func agentCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run a node",
		Long: `One flag says who verifies the tokens. With --no-issuer only your applications do, and the node needs
no key. Gateways, OAuth clients and identity providers need a node with a key: --jwt-secret-file,
--issuer or --jwks-url. For several issuers, --issuers names a file. With --dev nothing needs to be
configured: the node has its own issuer, and "revokd dev token" makes tokens.

Each flag can also be set in the environment (for example REVOKD_API_ADDR for --api-addr) and in the
file that --config names. Flags win over the environment, and the environment over the file. "revokd
config" checks and prints the result.

The node reloads these within 5 s of a change: --issuers, --jwt-secret-file, --cluster-secret-file,
--credentials, the TLS files, and the log level and rates in the file of --config. If a file is wrong,
its former content stays in use and "revokd health" warns. SIGHUP reloads all at once, or none.

On SIGINT or SIGTERM the node stops being ready, finishes the requests that it has accepted, writes
everything to disk and leaves the cluster. It keeps serving for --shutdown-delay, gives running calls
6 s to finish, and remains a voter. A second signal ends it at once.

With a cluster secret, a node that listens on all interfaces advertises its own address among those of
--join, or else the one with the route to them. Its ports stay closed while it waits for one of the
names to resolve. After 15 s it may guess, so set an IP address in --gossip-advertise if the network
interface can come up later. Do the same with dnssrv+ on a machine with several addresses.

If a request has a W3C traceparent header, the header decides whether it is traced. Exporting spans
never blocks a write. Besides OTEL_EXPORTER_OTLP_ENDPOINT, a node reads OTEL_EXPORTER_OTLP_HEADERS,
OTEL_EXPORTER_OTLP_CERTIFICATE, OTEL_TRACES_SAMPLER, OTEL_BSP_*, OTEL_RESOURCE_ATTRIBUTES,
OTEL_SERVICE_NAME, OTEL_TRACES_EXPORTER=none and OTEL_SDK_DISABLED. Flags override them.` + jsonLogsHelp,
		Example: `  revokd agent --dev
  revokd agent --no-issuer
  revokd agent --jwt-secret-file secret.txt
  revokd agent --issuer https://id.example --data-dir /var/lib/revokd
  revokd agent --cluster-secret-file cluster.secret --join a,b,c --jwt-secret-file secret.txt
  revokd agent --issuers issuers.json --key-file fingerprint.key --node-name n1 --api-addr 10.0.0.1:7950 \
    --tls-cert n1.crt --tls-key n1.key --tls-ca ca.crt`,
		Args: cmdutil.NoArguments,
	}
	cmd.SetHelpTemplate(agentHelpTemplate)
	a := addAgentFlags(c, cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// Keep running if the process that reads the log exits.
		signal.Ignore(syscall.SIGPIPE)
		log := cmdutil.NewLogWriter(c.Stderr)
		c.Stderr = log
		cfg, err := a.resolveConfig(cmd, c)
		if err != nil {
			return err
		}

		cfg.Stdout = applyLogFormat(c, a.logFormat.Value, cfg.Logger)
		warnLost := func(lines int64) {
			cfg.Logger.Warn("log lines were lost, because nobody read them", "lines", lines)
		}
		log.OnLost.Store(&warnLost)
		for _, name := range a.settings.Unknown {
			cfg.Logger.Warn("unknown environment variable", "name", name)
		}

		if cfg.Supervisor, err = app.SupervisorFromEnv(c.Getenv, os.Getpid()); err != nil {
			return err
		}

		reload := make(chan os.Signal, 1)
		signal.Notify(reload, syscall.SIGHUP)
		defer signal.Stop(reload)
		cfg.Reload = reload
		cfg.Reread = func() (edge.Rates, func(), error) { return a.reread(c) }

		process.RelaxTimers()
		return app.Agent(cmd.Context(), cfg)
	}
	return cmd
}

// addAgentFlags declares the agent's flags on cmd. Each flag is bound directly to a field of [app.AgentConfig], so a
// new flag needs only a line here. Its environment variable and its key in the --config file follow from its name.
func addAgentFlags(c *cmdutil.Env, cmd *cobra.Command) *agentSettings {
	a := &agentSettings{
		cfg:       app.AgentConfig{Version: c.Version, Command: cmdutil.ProgramName()},
		logLevels: cmdutil.LogLevels{Text: "info", Base: hclog.Info},
		logFormat: cmdutil.ChoiceFlag{Value: "text", Allowed: []string{"text", "json"}},
	}
	a.cfg.Trace = &a.trace
	a.cfg.Profiles = process.Profiles()
	a.cfg.FitMemory = process.FitMemory
	a.cfg.Edge.Process = process.Metrics()

	flags := cmd.Flags()
	flags.SortFlags = false
	cmdutil.FileVar(flags, &a.cfg.ConfigFile, "config", "",
		"YAML file with values for these flags, by their names")

	// The node itself, and the issuers of its tokens.
	flags.BoolVar(&a.cfg.Dev, "dev", false,
		"run a development node that needs no configuration. It signs tokens for any caller, so never use it in "+
			"production")
	flags.StringVar(&a.cfg.APIAddr, "api-addr", app.DefaultAPIAddr, "address of the API; other addresses than loopback need TLS. Port 0 takes a free port, and so does --dev if the port is taken")
	cmdutil.FileVar(flags, &a.cfg.DataDir, "data-dir", "",
		"directory for data; the node uses a subdirectory with its name "+cmdutil.DataDirHelp)
	flags.StringVar(&a.cfg.NodeName, "node-name", "",
		"name of the node, unique in the cluster. A new name is a new node, so a member whose host name has changed "+
			"needs its former name. Without --join, a node takes the name of the only data in --data-dir (default: "+
			"dev with --dev, else the host name)")
	cmdutil.ChoiceVar(cmd, &cmdutil.ChoiceFlag{Value: "disk", Allowed: []string{"disk", "memory"}, OnSet: func(v string) {
		a.cfg.Node.Durability = map[string]node.Durability{"disk": node.DurabilityDisk, "memory": node.DurabilityMemory}[v]
	}}, "durability",
		"with \"disk\", acknowledged revocations survive a restart. With \"memory\", they are lost when the process "+
			"exits")
	DomainFlags(flags, &a.cfg.Domain, &a.cfg.IssuersFile)

	// The cluster.
	cmdutil.FileVar(flags, &a.cfg.ClusterSecretFile, "cluster-secret-file", "",
		"file from \"revokd secret new\", the same on all nodes. It supplies TLS, all keys and the tokens of callers. "+
			"The node then listens on all interfaces, and --join needs no ports")
	flags.Var(&cmdutil.ListFlag{To: &a.cfg.TLSHosts}, "tls-host",
		"with --cluster-secret-file: a further host name for the certificate, by which clients reach this node; may "+
			"be repeated")
	cmdutil.FileVar(flags, &a.cfg.KeyFile, "key-file", "",
		"file with the fingerprint key, the same on all nodes: 16 random bytes as 32 hex digits. A single node makes "+
			"its own")
	flags.Var(&cmdutil.ListFlag{To: &a.cfg.Cluster.Gossip.Seeds}, "join",
		"gossip address of another node: host:port, dns+name:port or dnssrv+name; with --dev the address of its API. "+
			"For several, repeat the flag or use commas. The node retries forever, and one answer is enough")
	flags.StringVar(&a.cfg.Cluster.Gossip.Bind, "gossip-addr", "", "ip:port for gossip, over UDP and TCP (default "+app.DefaultGossipAddr+" in a cluster, a free port with --dev)")
	flags.StringVar(&a.cfg.Cluster.Gossip.Advertise, "gossip-advertise", "",
		"ip[:port] at which other nodes reach --gossip-addr, if it differs. Without a port they dial 7956, whatever "+
			"port --gossip-addr has")
	flags.StringVar(&a.cfg.Cluster.APIAddr, "api-advertise", "",
		"host[:port] at which other nodes reach the API, if it differs from --api-addr. The port may be left out if "+
			"it is 7950 in both. With a wrong address, a new node never becomes ready")
	cmdutil.FileVar(flags, &a.cfg.Cluster.GossipKeyFile, "gossip-key-file", "",
		"file with the gossip keys in base64, one on each line (\"revokd keys generate\"); required for gossip beyond "+
			"loopback. After its first start, the node uses gossip.keys in its data directory instead")
	flags.Var(&cmdutil.ListFlag{To: &a.cfg.Cluster.FirstVoters}, "first-voters",
		"names of the nodes that must all be up to form a new cluster, such as n1,n2,n3; the same on all nodes")
	flags.IntVar(&a.cfg.Cluster.BootstrapExpect, "bootstrap-expect", 0,
		"number of nodes that form a new cluster, whichever they are. They may all be empty, so --first-voters is "+
			"safer. 1 makes a cluster of this node, despite that flag: if it is empty, it accepts revoked tokens")
	flags.BoolVar(&a.cfg.Cluster.StartAlone, "start-alone", false,
		"for emergencies: do not wait for another node after a start. Checks with freshness \"any\" then accept "+
			"tokens whose revocation this node has missed")
	cmdutil.DurationVar(flags, &a.cfg.Node.MaxStaleness, "max-staleness",
		"how long checks go on without a quorum, and miss new revocations; then they answer unknown (default 30s)")
	cmdutil.DurationVar(flags, &a.cfg.Node.AckTimeout, "ack-timeout",
		"how long a write waits for the confirmation of other nodes (default 5s)")

	// TLS and access control.
	cmdutil.FileVar(flags, &a.cfg.TLS.Cert, "tls-cert", "",
		"file with the certificate of this node (\"revokd ca issue node\"), for TLS with other nodes and clients")
	cmdutil.FileVar(flags, &a.cfg.TLS.Key, "tls-key", "", "file with the key of the certificate")
	cmdutil.FileVar(flags, &a.cfg.TLS.CA, "tls-ca", "", "file with the trusted CA certificates")
	flags.BoolVar(&a.cfg.Edge.Insecure, "insecure", false,
		"allow addresses beyond loopback without TLS. Anybody who reaches the port can do everything, and read the "+
			"fingerprint key. The log repeats this warning every day. Bearer tokens are refused")
	flags.StringArrayVar((*[]string)(&a.cfg.Apps), "app-network", nil,
		"network whose applications may check and revoke without TLS, such as 10.0.0.0/8, or \"attached\" for the "+
			"networks of this container; may be repeated. They get neither keys nor administration. The API then "+
			"listens on all interfaces. It cannot be used in a cluster")
	cmdutil.FileVar(flags, &a.cfg.CredentialsFile, "credentials", "",
		"YAML file with the accepted bearer tokens (\"revokd credentials new\") and their rights")

	// Limits on rates and storage.
	flags.IntVar(&a.cfg.Edge.Rates.Writer, "writer-rate", edge.DefaultWriterRate,
		"records per second that one writer may write on this node in single calls; further calls fail. The burst is "+
			"one second's worth, and at least 1000. Admins, nodes and unauthenticated callers have no limit")
	flags.IntVar(&a.cfg.Edge.Rates.Bulk, "bulk-rate", edge.DefaultBulkRate,
		"records per second that one writer may write on this node in bulk loads; a faster one is slowed down. Burst "+
			"and exemptions work as for --writer-rate")
	flags.IntVar(&a.cfg.Edge.Rates.Issuer, "issuer-rate", edge.DefaultIssuerRate,
		"records per second that all writers together may write on this node for one issuer. Beyond it, calls fail "+
			"and bulk loads are slowed down. Burst and exemptions work as for --writer-rate")
	flags.IntVar(&a.cfg.Node.IssuerRecords, "issuer-records", 0,
		"live records that all writers together may have on this node for one issuer; admins have no limit (default: "+
			"none)")
	flags.IntVar(&a.cfg.Node.NodeRecords, "max-node-records", 0,
		"live records that one node of the cluster may have written. Use the same value on all nodes, because a node "+
			"that refuses a peer's records becomes stale (default: none)")
	flags.IntVar(&a.cfg.Node.NodeRate, "max-node-rate", 0,
		"records per second that one node of the cluster may write, on average over ten seconds. Use the same value "+
			"on all nodes (default 250000)")
	flags.IntVar(&a.cfg.Node.Store.MaxItems, "max-records", 0,
		"number of records at which the node is full (default: as many as --max-memory holds, at most 90 million)")
	flags.Var((*cmdutil.SizeFlag)(&a.cfg.Node.Store.MaxBytes), "max-memory",
		"memory limit for records, such as 512MiB; a full node refuses writes, and checks continue (default 8GiB, or "+
			"three quarters of the container's memory limit)")

	// Shutdown, the other protocols, traces and profiles.
	cmdutil.DurationVar(flags, &a.cfg.Edge.Linger, "shutdown-delay",
		"how long the node still answers after SIGTERM, so that a load balancer can notice that it is not ready")
	a.cfg.Edge.Settings.Flags(flags)
	flags.StringVar(&a.trace.Endpoint, "trace-endpoint", "",
		"URL of an OTLP receiver over HTTP, such as http://127.0.0.1:4318 (default OTEL_EXPORTER_OTLP_ENDPOINT)")
	flags.StringVar(&a.trace.Sample, "trace-sample", "",
		"share of the writes to trace if the caller does not decide (default OTEL_TRACES_SAMPLER, else 0.01)")
	flags.StringVar(&a.cfg.PprofAddr, "pprof-addr", "", "loopback address for runtime profiles (/debug/pprof/), which any local user can read (default: none)")

	// The audit log.
	cmdutil.FileVar(flags, &a.cfg.Audit.Dir, "audit-dir", "",
		"directory for the audit log. On a disk of its own, the log cannot fill that of the journal (default: audit "+
			"in the data of the node)")
	flags.BoolVar(&a.cfg.Edge.AuditValues, "audit-values", false,
		"write the values of claims to the audit log, which then reveals who has logged out")
	cmdutil.ChoiceVar(cmd, &cmdutil.ChoiceFlag{Value: "refuse", Allowed: []string{"refuse", "continue"}, OnSet: func(v string) {
		a.cfg.Edge.AuditFailOpen = v == "continue"
	}}, "audit-on-failure",
		"what happens to changes while the audit log cannot be written: \"refuse\" them, or \"continue\" and count "+
			"the lost lines")
	cmdutil.FileVar(flags, &a.cfg.Audit.KeyFile, "audit-key-file", "",
		"file with an HMAC key for the hash chain of the audit log, at least 32 random bytes in hex; only its owners "+
			"can verify or forge the log")
	flags.Var((*cmdutil.SizeFlag)(&a.cfg.Audit.FileBytes), "audit-file-size",
		"size at which the audit log begins a new file, 64KiB to 1GiB (default 64MiB)")
	cmdutil.DurationVar(flags, &a.cfg.Audit.FileAge, "audit-file-age", "age at which the audit log begins a new file (default 24h)")
	flags.IntVar(&a.cfg.Audit.Files, "audit-files", 0, "number of files of the audit log that are kept (default 100)")

	// The log.
	flags.Var(&a.logLevels, "log-level", "lowest level to log: "+strings.Join(cmdutil.LevelNames, ", ")+
		". Components can have their own, as in warn,cluster=debug. They are "+strings.Join(cmdutil.Subsystems, ", "))
	cmdutil.Complete(cmd, "log-level", a.logLevels.Completions())
	cmdutil.ChoiceVar(cmd, &a.logFormat, "log-format",
		"format of all output: \"text\" or \"json\"")

	a.settings = cmdutil.NewSettings(flags)
	return a
}

// DomainFlags declares the flags that configure token issuers and their keys, which agent, gateway, sidecar and setup
// share.
func DomainFlags(flags *pflag.FlagSet, d *app.DomainConfig, issuers *string) {
	flags.Var(&cmdutil.ListFlag{To: &d.SecretFiles, Files: true}, "jwt-secret-file",
		"file with the secret or public key of your tokens; may be repeated. Tokens with any iss, or none, count as "+
			"one issuer")
	flags.StringVar(&d.Issuer, "issuer", "",
		"URL of the identity provider, which must equal the iss of its tokens; OIDC discovery finds its keys")
	flags.StringVar(&d.JWKSURL, "jwks-url", "",
		"URL of the JWKS for the tokens, whatever their iss is. Providers that share keys between customers are "+
			"therefore refused: use --issuer for them")
	flags.Var(&cmdutil.ListFlag{To: &d.Audiences}, "audience",
		"audience (aud) that tokens must have; for several, use commas. With --issuer or --jwks-url, a gateway "+
			"authenticates nobody without this or --any-audience")
	flags.BoolVar(&d.AnyAudience, "any-audience", false,
		"state that the identity provider signs tokens for no other application, in place of --audience")
	flags.Var(&cmdutil.ListFlag{To: &d.LogoutAudiences}, "logout-audience",
		"audience that a provider's logout tokens may have besides --audience: your client id; for several, use commas")
	flags.Var((*app.Lifetime)(&d.TokenLifetime), "token-lifetime",
		"lifetime of the tokens, such as 30m, 30d, 10y or unlimited. Tokens without iat need the exact value: a "+
			"longer one rejects the next login after a logout everywhere (default 90d, or a longer one that the node "+
			"or its cluster has)")
	flags.StringVar(&d.UserClaim, "user-claim", "",
		"claim that names the user, such as userId or /user/id; the same on all nodes (default: sub, or what "+
			"frameworks use in its place)")
	flags.StringVar(&d.SessionClaim, "session-claim", "",
		"claim that names the session; the same on all nodes (default: sid, or what frameworks use in its place)")
	cmdutil.FileVar(flags, issuers, "issuers", "",
		`JSON file with several issuers: {"issuers":[{"issuer":"https://id.example","discovery":true}]}. `+
			"It replaces --token-lifetime, --user-claim and --session-claim")
	flags.BoolVar(&d.NoIssuer, "no-issuer", false,
		"run without a key: applications verify their tokens, and mark them as verified. Tokens with any iss, or "+
			"none, count as one issuer")
}

// resolveConfig returns the configuration of the agent from flags, environment, file and defaults.
func (a *agentSettings) resolveConfig(cmd *cobra.Command, c *cmdutil.Env) (cfg app.AgentConfig, err error) {
	if err := a.settings.Resolve(cmd, c.Environ); err != nil {
		return cfg, err
	}

	cfg = a.cfg
	if a.settings.Sources["api-addr"] == cmdutil.FromDefault {
		// Leave the address unset, so that the agent picks a default, which depends on --cluster-secret-file.
		cfg.APIAddr = ""
	}
	if cfg.DataDir == "" {
		if cfg.DataDir, err = cmdutil.DefaultDataDir(c.Getenv); err != nil {
			return cfg, err
		}
	}

	a.loggers = cmdutil.NewLoggers(c.Stderr, a.logFormat.Value == "json", a.logLevels)
	cfg.Logger = a.loggers.Root
	return cfg, nil
}

// reloadableSettings are the settings in the file of --config that a reload can change.
var reloadableSettings = []string{"log-level", "writer-rate", "bulk-rate", "issuer-rate"}

// reread implements [app.AgentConfig.Reread]: it resolves the original command line against the environment and the
// current --config file. apply sets the new log levels, and warns of changed settings that need a restart.
func (a *agentSettings) reread(c *cmdutil.Env) (rates edge.Rates, apply func(), err error) {
	// Declare the flags anew, so that the running configuration stays untouched, and replay the command line.
	cmd := &cobra.Command{}
	next := addAgentFlags(c, cmd)
	for _, f := range a.settings.Flags {
		if a.settings.Sources[f.Name] != cmdutil.FromFlag {
			continue
		}
		values := []string{f.Value.String()}
		if several, ok := f.Value.(pflag.SliceValue); ok {
			values = several.GetSlice()
		}
		for _, v := range values {
			if err := cmd.Flags().Set(f.Name, v); err != nil {
				return rates, nil, fmt.Errorf("--%s: %w", f.Name, err)
			}
		}
	}
	if err := next.settings.Resolve(cmd, c.Environ); err != nil {
		return rates, nil, err
	}

	var restart []string
	for _, f := range a.settings.Flags {
		if !slices.Contains(reloadableSettings, f.Name) && f.Value.String() != cmd.Flag(f.Name).Value.String() {
			restart = append(restart, f.Name)
		}
	}

	return next.cfg.Edge.Rates, func() {
		a.loggers.Set(next.logLevels)
		if len(restart) > 0 {
			a.loggers.Root.Warn("settings have changed in the file and need a restart",
				"settings", strings.Join(restart, ","))
		}
	}, nil
}
