package main

import (
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/app/edge"
)

// agentSettings are the flags of an agent and the configuration that they fill.
type agentSettings struct {
	cfg                app.AgentConfig
	durability, format choice
	levels             levels
	auditFailure       choice
	memory, auditSize  size
	lifetime           duration
	settings           settings
	logs               *logs // set after config has been called
}

func (c *cli) agentCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Run a node",
		Long: `Run a node until SIGINT or SIGTERM. The node then stops being ready, finishes the requests that it
has accepted, writes everything to disk and leaves the cluster. A second signal ends it at once.

SIGHUP makes the node reload --issuers, --jwt-secret-file, --credentials, the TLS files, and the log
level and rates in the file of --config. If one of them is wrong, none changes.

One flag says who signs the tokens: --jwt-secret-file, --issuer or --jwks-url. For several issuers,
--issuers names a file. With --dev nothing needs to be configured: the node has its own issuer, and
"revokd dev token" makes tokens. A node for API keys alone takes --no-issuer.

Each flag can also be set in the environment (for example REVOKD_API_ADDR for --api-addr) and in the
file that --config names. Flags win over the environment, and the environment over the file. "revokd
config" checks and prints the result.`,
		Example: `  revokd agent --jwt-secret-file secret.txt
  revokd agent --issuer https://id.example --data-dir /var/lib/revokd
  revokd agent --dev
  revokd agent --issuers issuers.json --key-file fingerprint.key --node-name n1 --api-addr 10.0.0.1:7950 \
    --tls-cert n1.crt --tls-key n1.key --tls-ca ca.crt`,
		Args: noArguments,
	}
	a := c.agentFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		// The node must keep running when the reader of its log goes away.
		signal.Ignore(syscall.SIGPIPE)
		log := newLogWriter(c.stderr)
		c.stderr = log
		cfg, err := a.config(cmd, c)
		if err != nil {
			return err
		}
		say := func(lines int64) { cfg.Logger.Warn("log lines were lost, because nobody read them", "lines", lines) }
		log.missing.Store(&say)
		for _, name := range a.settings.unknown {
			cfg.Logger.Warn("unknown environment variable", "name", name)
		}
		if cfg.Supervisor, err = app.SupervisorFromEnv(c.getenv, os.Getpid()); err != nil {
			return err
		}
		reload := make(chan os.Signal, 1)
		signal.Notify(reload, syscall.SIGHUP)
		defer signal.Stop(reload)
		cfg.Reload = reload
		cfg.Reread = func() (edge.Rates, func(), error) { return a.reread(c) }
		app.RelaxTimers()
		return app.Agent(cmd.Context(), cfg)
	}
	return cmd
}

// agentFlags adds the flags of an agent.
func (c *cli) agentFlags(cmd *cobra.Command) *agentSettings {
	a := &agentSettings{
		cfg:          app.AgentConfig{Version: version, Stdout: c.stdout, Command: programName()},
		durability:   choice{value: "disk", allowed: []string{"disk", "memory"}},
		auditFailure: choice{value: "refuse", allowed: []string{"refuse", "continue"}},
		levels:       levels{text: "info", least: hclog.Info},
		format:       choice{value: "text", allowed: []string{"text", "json"}},
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	var path string
	fileVar(flags, &path, "config", "", "YAML file with values for these flags, by their names; flags and the environment win over it")
	flags.BoolVar(&a.cfg.Dev, "dev", false, "run a development node that needs no configuration and makes tokens")
	flags.StringVar(&a.cfg.APIAddr, "api-addr", app.DefaultAPIAddr, "address of the API; other addresses than loopback need TLS. Port 0 takes a free port, and so does --dev if the port is taken")
	fileVar(flags, &a.cfg.DataDir, "data-dir", "", "directory for data; the node uses a subdirectory with its name (default $XDG_STATE_HOME/revokd, else ~/.local/state/revokd)")
	flags.StringVar(&a.cfg.NodeName, "node-name", "", "name of the node (default: dev with --dev, else the node that has data in --data-dir, else the host name)")
	choiceFlag(cmd, &a.durability, "durability", "disk: acknowledged revocations survive a restart; memory: they do not")
	domainFlags(flags, &a.cfg.Domain, &a.lifetime, &a.cfg.IssuersFile)
	noIssuerFlag(flags, &a.cfg.Domain)
	fileVar(flags, &a.cfg.KeyFile, "key-file", "", "file with the fingerprint key of the cluster: 16 random bytes as 32 hex digits; a single node makes its own key and keeps it with its data")
	flags.Var(&list{to: &a.cfg.Cluster.Join}, "join", "gossip address of another node: host:port, dns+name:port or dnssrv+name; with --dev the address of its API. For several, repeat the flag or use commas")
	flags.StringVar(&a.cfg.Cluster.GossipAddr, "gossip-addr", "", "ip:port for gossip, over UDP and TCP (default "+app.DefaultGossipAddr+" in a cluster, a free port with --dev)")
	flags.StringVar(&a.cfg.Cluster.GossipAdvertise, "gossip-advertise", "", "ip:port at which other nodes reach --gossip-addr, if it differs")
	flags.StringVar(&a.cfg.Cluster.APIAdvertise, "api-advertise", "", "host:port at which other nodes reach the API, if it differs from --api-addr")
	fileVar(flags, &a.cfg.Cluster.GossipKeyFile, "gossip-key-file", "", "file with the gossip keys in base64, one on each line (revokd keys generate); required for gossip beyond loopback")
	flags.IntVar(&a.cfg.Cluster.BootstrapExpect, "bootstrap-expect", 0, "number of nodes that form a new cluster: they become the first voters when all of them are there. 1 makes a cluster of this node, 0 joins an existing one")
	flags.BoolVar(&a.cfg.Cluster.StartAlone, "start-alone", false, "do not wait for another node after a start; a check with freshness any may then answer active for a revoked token")
	spanVar(flags, &a.cfg.Cluster.MaxStaleness, "max-staleness", "largest age of the view that a majority shares; with an older view, checks answer unknown (default 30s)")
	spanVar(flags, &a.cfg.Cluster.AckTimeout, "ack-timeout", "how long a write waits for the confirmation of other nodes (default 5s)")
	fileVar(flags, &a.cfg.TLS.Cert, "tls-cert", "", "file with the certificate of this node (revokd ca issue node), for TLS with other nodes and clients; a renewed one is used without a restart")
	fileVar(flags, &a.cfg.TLS.Key, "tls-key", "", "file with the key of the certificate")
	fileVar(flags, &a.cfg.TLS.CA, "tls-ca", "", "file with the authority that has issued the accepted certificates; the role in a certificate says what its owner may do")
	flags.BoolVar(&a.cfg.Insecure, "insecure", false, "allow addresses beyond loopback without TLS. Anybody who reaches the port can read everything and do everything. The log repeats this warning every hour")
	flags.StringArrayVar((*[]string)(&a.cfg.Apps), "app-network", nil, "network whose applications may check and revoke without TLS, such as 10.0.0.0/8, or attached for the networks of this container; may be repeated. They get neither keys nor administration. The API then listens on all interfaces")
	fileVar(flags, &a.cfg.CredentialsFile, "credentials", "", "YAML file with the accepted bearer tokens (revokd credentials new), and with the issuers and tenants that each writer may revoke for")
	flags.IntVar(&a.cfg.Rates.Writer, "writer-rate", edge.DefaultWriterRate, "records per second that one writer may write in single calls; admins have no limit")
	flags.IntVar(&a.cfg.Rates.Bulk, "bulk-rate", edge.DefaultBulkRate, "records per second that one writer may write in streams; a faster stream is slowed down")
	flags.IntVar(&a.cfg.Rates.Issuer, "issuer-rate", edge.DefaultIssuerRate, "records per second that all writers together may write for one issuer")
	flags.IntVar(&a.cfg.IssuerRecords, "issuer-records", 0, "live records that all writers together may have on this node for one issuer; admins have no limit (default: only the limits of the node)")
	flags.IntVar(&a.cfg.Cluster.NodeRecords, "max-node-records", 0, "live records that one node of the cluster may have written; use the same value on all nodes (default: as many as writers may write)")
	flags.IntVar(&a.cfg.Cluster.NodeRate, "max-node-rate", 0, "records per second that one node of the cluster may write, on average over ten seconds (default 250000)")
	flags.IntVar(&a.cfg.MaxRecords, "max-records", 0, "largest number of records; a full node refuses writes (default 100 million)")
	flags.Var(&a.memory, "max-memory", "largest amount of memory for records, such as 512MiB; a full node refuses writes (default 8GiB, or three quarters of the container's memory limit)")
	spanVar(flags, &a.cfg.ShutdownDelay, "shutdown-delay", "how long the node still answers after SIGTERM, while it is not ready; give a load balancer enough time to notice")
	a.cfg.Fronts.Flags(flags)
	flags.StringVar(&a.cfg.Trace.Endpoint, "trace-endpoint", "", "URL of an OTLP receiver over HTTP for the spans of writes, such as http://127.0.0.1:4318 (default OTEL_EXPORTER_OTLP_ENDPOINT; without either there are no spans)")
	flags.StringVar(&a.cfg.Trace.Sample, "trace-sample", "", "share of the writes to trace if the caller does not decide (default OTEL_TRACES_SAMPLER, else 0.01)")
	flags.StringVar(&a.cfg.PprofAddr, "pprof-addr", "", "loopback address for runtime profiles (/debug/pprof/), which everybody on this machine can read (default: none)")
	fileVar(flags, &a.cfg.Audit.Dir, "audit-dir", "", "directory for the audit log, which records who changed what (default: audit in the data of the node)")
	flags.BoolVar(&a.cfg.Audit.Values, "audit-values", false, "write the values of claims to the audit log, in addition to their names and a fingerprint")
	choiceFlag(cmd, &a.auditFailure, "audit-on-failure", "what happens to changes while the audit log cannot be written: refuse them, or continue and count the lost lines")
	fileVar(flags, &a.cfg.Audit.KeyFile, "audit-key-file", "", "file with a key for the audit log, at least 32 random bytes in hex; only its owners can verify or forge the log")
	flags.Var(&a.auditSize, "audit-file-size", "size at which the audit log begins a new file, 64KiB to 1GiB (default 64MiB)")
	spanVar(flags, &a.cfg.Audit.FileAge, "audit-file-age", "age at which the audit log begins a new file (default 24h)")
	flags.IntVar(&a.cfg.Audit.Files, "audit-files", 0, "number of files of the audit log that are kept (default 100)")
	flags.Var(&a.levels, "log-level", "lowest level to log: "+strings.Join(logLevels, ", ")+"; parts of the node can have their own: info,cluster=debug,journal=trace")
	if err := cmd.RegisterFlagCompletionFunc("log-level", cobra.FixedCompletions(a.levels.completions(), cobra.ShellCompDirectiveNoFileComp)); err != nil {
		panic(err) // the flag has just been added
	}
	choiceFlag(cmd, &a.format, "log-format", "format of the log on stderr: text, or one JSON object per line")
	flags.VisitAll(func(f *pflag.Flag) { a.settings.flags = append(a.settings.flags, f) })
	return a
}

// domainFlags adds the flags that say who signs the tokens.
func domainFlags(flags *pflag.FlagSet, d *app.DomainConfig, lifetime *duration, issuers *string) {
	flags.Var(&list{to: &d.SecretFiles, files: true}, "jwt-secret-file", "file with the secret or the public key for your application's tokens; may be repeated, and then each key is accepted")
	flags.StringVar(&d.Issuer, "issuer", "", "URL of the identity provider that issues the tokens (their iss); discovery finds its keys")
	flags.StringVar(&d.JWKSURL, "jwks-url", "", "URL of the key set for the tokens, whatever their iss is")
	flags.Var(lifetime, "token-lifetime", "lifetime of the tokens, such as 30m or 30d; needed for tokens without iat (default 90d)")
	flags.StringVar(&d.UserClaim, "user-claim", "", "claim that names the user in the tokens, such as userId or /user/id (default: sub, or what frameworks use in its place)")
	flags.StringVar(&d.SessionClaim, "session-claim", "", "claim that names the session in the tokens (default: sid, or what frameworks use in its place)")
	fileVar(flags, issuers, "issuers", "", `JSON file with several issuers: {"issuers":[{"issuer":"https://id.example","discovery":true}]}`)
}

// noIssuerFlag adds the flag of a node that verifies no tokens. A gateway does not have it.
func noIssuerFlag(flags *pflag.FlagSet, d *app.DomainConfig) {
	flags.BoolVar(&d.NoIssuer, "no-issuer", false, "verify no tokens, and answer about claims only; for API keys")
}

// config returns the configuration of the agent from flags, environment, file and defaults.
func (a *agentSettings) config(cmd *cobra.Command, c *cli) (cfg app.AgentConfig, err error) {
	if err := a.settings.resolve(cmd, c.environ); err != nil {
		return cfg, err
	}
	cfg = a.cfg
	if cfg.DataDir == "" {
		if cfg.DataDir, err = defaultDataDir(c.getenv); err != nil {
			return cfg, err
		}
	}
	cfg.MaxMemory = int64(a.memory)
	cfg.Domain.TokenLifetime = a.lifetime.d
	cfg.Durability = a.durability.value
	cfg.Audit.OnFailure, cfg.Audit.FileBytes = a.auditFailure.value, int64(a.auditSize)
	a.logs = newLogs(c.stderr, a.format.value == "json", a.levels)
	cfg.Logger = a.logs.root
	return cfg, nil
}

// reloadable are the settings in the file of --config that SIGHUP can change.
var reloadable = []string{"log-level", "writer-rate", "bulk-rate", "issuer-rate"}

// reread reads flags, environment and file again. The caller applies the rates, and apply sets the log levels. For other changes in the file reread logs that
// they need a restart.
func (a *agentSettings) reread(c *cli) (rates edge.Rates, apply func(), err error) {
	again := &cobra.Command{}
	next := c.agentFlags(again)
	for _, f := range a.settings.flags {
		if a.settings.sources[f.Name] != fromFlag {
			continue
		}
		values := []string{f.Value.String()}
		if several, ok := f.Value.(pflag.SliceValue); ok {
			values = several.GetSlice()
		}
		for _, v := range values {
			if err := again.Flags().Set(f.Name, v); err != nil {
				return rates, nil, fmt.Errorf("--%s: %w", f.Name, err)
			}
		}
	}
	if err := next.settings.resolve(again, c.environ); err != nil {
		return rates, nil, err
	}
	var restart []string
	for _, f := range a.settings.flags {
		if !slices.Contains(reloadable, f.Name) && f.Value.String() != again.Flag(f.Name).Value.String() {
			restart = append(restart, f.Name)
		}
	}
	return next.cfg.Rates, func() {
		a.logs.set(next.levels)
		if len(restart) > 0 {
			a.logs.root.Warn("settings have changed in the file and need a restart", "settings", strings.Join(restart, ","))
		}
	}, nil
}

// defaultDataDir follows the XDG base directories. State is data that should survive a restart.
func defaultDataDir(getenv func(string) string) (string, error) {
	if dir := getenv("XDG_STATE_HOME"); filepath.IsAbs(dir) { // the specification ignores relative paths
		return filepath.Join(dir, "revokd"), nil
	}
	if home := getenv("HOME"); home != "" {
		return filepath.Join(home, ".local", "state", "revokd"), nil
	}
	return "", usagef("--data-dir: missing, and HOME is not set")
}

// programName returns the way the user has called this program, so that printed commands can be copied.
func programName() string {
	called := os.Args[0]
	switch {
	case strings.Contains(called, string(filepath.Separator)+"go-build"):
		return "go run ./cmd/revokd"
	case strings.ContainsRune(called, filepath.Separator) && !strings.ContainsAny(called, " '\"$"):
		return called
	}
	return "revokd"
}

// size is a flag for a number of bytes with a unit.
type size int64

func (s *size) String() string {
	if *s == 0 {
		return ""
	}
	return strconv.FormatInt(int64(*s), 10)
}
func (s *size) Type() string { return "size" }

func (s *size) Set(text string) error {
	digits, shift := strings.ToLower(strings.TrimSpace(text)), 0
	for i, unit := range []string{"ki", "mi", "gi", "ti"} { // as Kubernetes has them
		if d, ok := strings.CutSuffix(strings.TrimSuffix(digits, "b"), unit); ok {
			digits, shift = strings.TrimSpace(d), 10*(i+1)
		}
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil || n <= 0 || n > (1<<62)>>shift {
		return fmt.Errorf("want bytes, with a unit such as 512MiB or 4GiB")
	}
	*s = size(n << shift)
	return nil
}
