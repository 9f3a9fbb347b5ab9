// Package app assembles a node from its parts and runs it: identity, issuers, node, API and listener.
//
// It knows the order in which the parts start and end, and the reasons to refuse a start. [Agent] returns only when
// everything that it has started has ended. Only the command calls the package, once for each process. The zero
// AgentConfig is refused, because it names neither Dev nor a signer of the tokens. Package edge lists the fronts.
//
// # Goroutines
//
// Besides those that run the parts, these last until the agent ends:
//
//   - The reloader reads the settings, issuers, credentials and TLS files at SIGHUP. It applies all of them or none.
//   - The supervisor's messenger never reports a node as alive whose clock stands still or whose locks are stuck.
//   - The sender of spans never makes a write wait, and ends at most 5 s after the agent.
//   - The server of profiles runs with --pprof-addr.
//
// [Gateway] has a goroutine that keeps its replica, and opens another one if no node takes the first. It ends after the
// front, and never makes an answer wait.
package app

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/pki"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
	"github.com/revokd/revokd/ttlstore"
)

// DefaultAPIAddr is the default address of the API.
const DefaultAPIAddr = "127.0.0.1:7950"

// AgentConfig configures [Agent]. Zero fields mean the defaults.
type AgentConfig struct {
	Version string
	Command string // name of this program in printed commands; default revokd

	Dev      bool   // a development node, which needs no configuration and makes tokens
	APIAddr  string // default DefaultAPIAddr
	NodeName string // default: dev with Dev, else the node that has data in DataDir, else the host name
	DataDir  string // required; the node uses a subdirectory with its name

	Durability  string // disk (the default) or memory
	IssuersFile string // without Dev, either this or Domain is required
	Domain      DomainConfig
	KeyFile     string // required in a cluster, and refused with Dev; a single node makes its own key
	MaxRecords  int    // 0: see ttlstore.Config
	MaxMemory   int64  // bytes; 0: see ttlstore.Config
	Rates       edge.Rates
	// IssuerRecords is the largest number of live records that writers may have on this node for one issuer. 0: only the limits of the node apply.
	IssuerRecords int

	TLS TLSConfig
	// CredentialsFile lists the accepted tokens and the limits of writers; see package credentials. Empty: none.
	CredentialsFile string
	// Insecure allows addresses beyond loopback without TLS. The log repeats a warning every hour.
	Insecure bool
	// Apps are networks whose applications may call the API without TLS. The API then listens on all interfaces, unless APIAddr is set.
	Apps    AppNetworks
	Cluster ClusterConfig
	Audit   AuditConfig
	Fronts  edge.Settings

	Trace     TraceConfig
	PprofAddr string // loopback address for profiles; empty: none

	ShutdownDelay time.Duration    // how long the API still answers, without being ready, when the agent ends
	Reload        <-chan os.Signal // each signal makes the agent reload its files; nil: never
	// Reread reads the settings again at a reload. Its rates, and the settings that apply changes, take effect together with everything else. Nil: the
	// settings do not change.
	Reread     func() (rates edge.Rates, apply func(), err error)
	Supervisor Supervisor

	Logger hclog.Logger // nil: no log
	Stdout io.Writer    // for the addresses and first commands; nil: not printed
}

// The values of Durability.
const (
	durabilityDisk   = "disk"
	durabilityMemory = "memory"
)

// maxShutdownDelay is less than the time after which supervisors kill a process.
const maxShutdownDelay = time.Minute

// validName matches the names of nodes, which are also names of directories.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

var errBadName = errors.New("--node-name: malformed: 1 to 64 letters, digits, dots, dashes and underscores, the first a letter or digit")

func (c *AgentConfig) validate() error {
	if c.APIAddr == "" {
		c.APIAddr = DefaultAPIAddr
	}
	if c.Command == "" {
		c.Command = "revokd"
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Stdout == nil {
		c.Stdout = io.Discard
	}
	switch {
	case c.DataDir == "":
		return errors.New("--data-dir: missing")
	case c.Durability != "" && c.Durability != durabilityDisk && c.Durability != durabilityMemory:
		return errors.New("--durability: malformed: disk or memory")
	case c.TLS.validate() != nil:
		return c.TLS.validate()
	case c.Cluster.validate(c.Dev) != nil:
		return c.Cluster.validate(c.Dev)
	case c.CredentialsFile != "" && !c.TLS.enabled() && c.Cluster.enabled() && (!c.Dev || len(c.Cluster.Join) > 0):
		return errors.New("--credentials: conflict: nodes of a cluster identify each other with certificates, so --tls-cert, --tls-key and --tls-ca are needed too")
	case c.Insecure && (c.Dev || c.TLS.enabled()):
		return errors.New("--insecure: conflict: it is only for a node without TLS and without --dev")
	case c.validateApps() != nil:
		return c.validateApps()
	case c.Trace.validate() != nil:
		return c.Trace.validate()
	case c.Rates.Validate() != nil:
		return c.Rates.Validate()
	case c.Fronts.Validate() != nil:
		return c.Fronts.Validate()
	case c.IssuerRecords < 0:
		return errors.New("--issuer-records: out of range: not negative")
	case c.ShutdownDelay < 0 || c.ShutdownDelay > maxShutdownDelay:
		return fmt.Errorf("--shutdown-delay: out of range: 0 to %s", maxShutdownDelay)
	case c.MaxRecords < 0:
		return errors.New("--max-records: out of range: not negative")
	case c.MaxMemory < 0:
		return errors.New("--max-memory: out of range: not negative")
	case c.Dev && c.KeyFile != "":
		return errors.New("--key-file: conflict: with --dev the node makes its own fingerprint key")
	case c.Domain.validate(c.IssuersFile, c.Dev) != nil:
		return c.Domain.validate(c.IssuersFile, c.Dev)
	case !c.Dev && c.KeyFile == "" && c.Cluster.enabled():
		return errors.New("--key-file: missing: the nodes of a cluster share a fingerprint key, 16 random bytes in hex " +
			"(openssl rand -hex 16 >key; keep it: without it the journal is useless). A node that has run alone has its own key: " + ownKeyFile + " in its directory")
	}
	return c.name()
}

// agent is a node with all its parts.
type agent struct {
	cfg      AgentConfig
	dir      string // of this node
	dev      *devissuer.Issuer
	node     *node.Node
	audit    *audit.Log
	verifier *token.Verifier
	edge     *edge.Edge
	listener net.Listener
	apiAddr  string       // address of the API
	redis    net.Listener // may be nil
	profiles *profiles    // may be nil
	tracing  *tracing     // may be nil

	seeds          []string                   // gossip addresses that a dev node has received from the node it joins
	identityAnswer *revokdv1.IdentityResponse // what this dev node sends to nodes that join it
	left           chan struct{}              // closed when the node was told to leave its cluster

	known *access.Credentials // the credentials at the start; may be nil

	tls     *pki.Source // nil without TLS
	peersMu sync.Mutex
	peers   map[string]*http.Client // by name of the node; see peerTransport
}

// Agent runs a node until ctx ends. Then it stops accepting requests, finishes the accepted ones, and returns nil. Errors concern the configuration, the data
// directory or an address, and name the flag.
func Agent(ctx context.Context, cfg AgentConfig) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrPermission) { // happens with files that are mounted into a container
			err = fmt.Errorf("%w (the agent runs as user %d, group %d)", err, os.Getuid(), os.Getgid())
		}
	}()
	anyName := cfg.NodeName == "" && cfg.Dev && len(cfg.Cluster.Join) > 0
	if err := cfg.validate(); err != nil {
		return err
	}
	if anyName {
		var lock io.Closer
		if cfg.NodeName, lock, err = claimDevName(cfg.DataDir); err != nil {
			return err
		}
		defer lock.Close()
	}
	a := &agent{cfg: cfg, dir: filepath.Join(cfg.DataDir, cfg.NodeName), left: make(chan struct{})}
	// This comes before any write, so that a refusal leaves nothing behind.
	if err := a.loadTLS(); err != nil {
		return err
	}
	if _, err := cfg.Audit.config(a.dir); err != nil {
		return err
	}
	if a.known, err = a.readCredentials(); err != nil {
		return err
	}
	if a.listener, err = listen(ctx, apiFlag, cfg.APIAddr, cfg.Dev, a.beyond(), net.DefaultResolver.LookupNetIP); err != nil {
		return err
	}
	defer a.listener.Close()
	a.apiAddr = a.listener.Addr().String()
	if err := a.listenRedis(ctx); err != nil {
		return err
	}
	if a.redis != nil {
		defer a.redis.Close()
	}
	if cfg.PprofAddr != "" {
		if a.profiles, err = listenProfiles(ctx, cfg.PprofAddr, net.DefaultResolver.LookupNetIP, cfg.Logger); err != nil {
			return err
		}
		defer a.profiles.listener.Close()
	}
	if a.tracing, err = startTracing(ctx, cfg.Trace, cfg.NodeName, cfg.Version, cfg.Logger.Named("trace")); err != nil {
		return err
	}
	defer a.tracing.end(ctx)
	if err := a.assemble(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.node.Close()) }()
	if cfg.Durability == durabilityMemory {
		cfg.Logger.Warn("revocations are lost when this process ends, because of --durability=memory")
	}
	a.logApps()
	a.banner(cfg.Stdout)
	return a.waysOut(a.run(ctx))
}

func (a *agent) nodeConfig(key revocation.Key, members *node.ClusterConfig) node.Config {
	durability := node.DurabilityDisk
	if a.cfg.Durability == durabilityMemory {
		durability = node.DurabilityMemory
	}
	return node.Config{
		Name: a.cfg.NodeName, Version: a.cfg.Version,
		Durability: durability, Dir: filepath.Join(a.dir, journalDir),
		Key: key, RingFile: filepath.Join(a.dir, ringFile), Policy: a.verifier.Policy(),
		Store:  ttlstore.Config{MaxItems: a.cfg.MaxRecords, MaxBytes: a.fitMemory(memoryLimit(os.DirFS("/")))},
		Logger: a.cfg.Logger, Cluster: members, MaxStaleness: a.cfg.Cluster.MaxStaleness, AckTimeout: a.cfg.Cluster.AckTimeout,
		NodeRecords: a.cfg.Cluster.NodeRecords, NodeRate: a.cfg.Cluster.NodeRate, IssuerRecords: a.cfg.IssuerRecords,
	}
}

// beyond reports whether the API may listen on addresses beyond loopback.
func (a *agent) beyond() bool { return a.tls != nil || a.cfg.Insecure || len(a.cfg.Apps) > 0 }

func (a *agent) assemble(ctx context.Context) (err error) {
	if a.verifier, err = a.issuers(); err != nil { // before any write
		return err
	}
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	key, err := a.identity(ctx)
	if err != nil {
		return err
	}
	if a.dev != nil { // the dev issuer also signs tokens
		if a.verifier, err = a.issuers(); err != nil {
			return err
		}
	}
	members, err := a.clusterConfig()
	if err != nil {
		return err
	}
	if a.node, err = node.New(a.nodeConfig(key, members)); err != nil {
		return fmt.Errorf("node %s: %w", a.cfg.NodeName, a.waysOut(err))
	}
	if err := a.openAudit(); err != nil {
		return errors.Join(err, a.node.Close())
	}
	c := edge.Config{
		Settings: a.cfg.Fronts, Node: a.node, Verifier: a.verifier, Dev: a.dev, Version: a.cfg.Version,
		RedisValues: filepath.Join(a.dir, redisValuesFile), Linger: a.cfg.ShutdownDelay, Rates: a.cfg.Rates,
		Insecure: a.cfg.Insecure, Apps: a.cfg.Apps.contain(), Credentials: a.known,
		Audit: a.audit, AuditValues: a.cfg.Audit.Values, AuditGoOn: a.cfg.Audit.OnFailure == auditContinue,
		Logger: a.cfg.Logger, Tracer: a.tracing.tracer(),
	}
	c.KeyFile, c.Identity, c.Peer, c.Leave = a.keyFile(), a.tellIdentity, a.peer, sync.OnceFunc(func() { close(a.left) })
	if a.tls != nil {
		c.TLS, c.CertificateEnds = a.tls.ServerConfig(), a.tls.NotAfter
	}
	a.edge, err = edge.New(c)
	if err != nil {
		return errors.Join(err, a.audit.Close(), a.node.Close())
	}
	return nil
}

// identity returns the fingerprint key. It also sets the issuer of a dev node.
func (a *agent) identity(ctx context.Context) (key revocation.Key, err error) {
	if !a.cfg.Dev {
		if a.cfg.KeyFile == "" {
			key, err = ownKey(a.dir)
		} else if key, err = readKey(a.cfg.KeyFile); err != nil {
			err = fmt.Errorf("--key-file: %w", err)
		}
		if err != nil {
			return key, err
		}
		a.identityAnswer = &revokdv1.IdentityResponse{KeyId: key.ID().String(), FingerprintKey: key[:]}
		return key, nil
	}
	var join func() (*identity, error)
	if addrs := a.cfg.Cluster.Join; len(addrs) > 0 {
		told, err := a.devJoin(ctx, addrs)
		if err != nil {
			return key, err
		}
		a.seeds = []string{told.GetGossipAddr()}
		join = func() (*identity, error) { return joinedIdentity(told) }
	}
	id, err := devIdentity(a.dir, join)
	if err != nil {
		return key, fmt.Errorf("--data-dir: %w", err)
	}
	if join != nil {
		theirs, err := join()
		if err != nil {
			return key, fmt.Errorf("--join: %w", err)
		}
		if theirs.key != id.key {
			return key, fmt.Errorf("--join: conflict: %s belongs to another cluster: use another --node-name or --data-dir, or remove it", a.dir)
		}
	}
	a.dev = id.issuer
	a.identityAnswer = &revokdv1.IdentityResponse{KeyId: id.key.ID().String(), FingerprintKey: id.key[:], DevIssuer: id.issuer.Marshal()}
	return id.key, nil
}

// keyFile returns the path of the fingerprint key.
func (a *agent) keyFile() string {
	path := filepath.Join(a.dir, ownKeyFile)
	switch {
	case a.dev != nil:
		path = filepath.Join(a.dir, identityFile)
	case a.cfg.KeyFile != "":
		path = a.cfg.KeyFile
	}
	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return path
}

// tellIdentity returns the identity for a dev node that joins this one.
func (a *agent) tellIdentity() *revokdv1.IdentityResponse {
	answer := proto.Clone(a.identityAnswer).(*revokdv1.IdentityResponse)
	if g := a.node.Gossip(); g != nil {
		if at := g.Local().Addr; at.IsValid() { // the address is unknown until gossip has begun
			answer.GossipAddr = at.String()
		}
	}
	return answer
}

// insecureEvery is the interval of the warning that the API is open to others without TLS.
const insecureEvery = time.Hour

func (a *agent) warnInsecure(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		a.cfg.Logger.Warn("insecure: anybody who reaches the API can read everything and, without --credentials, revoke every token: use --tls-cert, --tls-key and --tls-ca",
			"address", a.listener.Addr().String())
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}

// run runs the parts of the agent. The API ends first, because its accepted requests still need the node.
func (a *agent) run(ctx context.Context) error {
	below, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, below := errgroup.WithContext(below)
	g.Go(func() error { return a.node.Run(below) })
	g.Go(func() error { return a.verifier.Run(below) })
	g.Go(func() error { return a.audit.Run(below) })
	if a.tls != nil {
		g.Go(func() error { return a.tls.Run(below) })
	}
	if a.profiles != nil {
		g.Go(func() error { return a.profiles.serve(below) })
	}
	g.Go(func() error {
		reloads(below, a.cfg.Reload, a.cfg.Logger, a.reload, func() []any { return []any{"issuers", len(a.verifier.Keys()), "tls", a.tls != nil} })
		return nil
	})
	if a.cfg.Insecure {
		g.Go(func() error { a.warnInsecure(below, insecureEvery); return nil })
	}
	g.Go(func() error {
		supervise(below, a.cfg.Supervisor.watchdog, a.node, a.tell)
		return nil
	})
	g.Go(func() error {
		select {
		case <-ctx.Done():
			a.tell("STOPPING=1")
			if g := a.node.Gossip(); g != nil {
				g.AnnounceLeaving() // the API still answers
			}
		case <-below.Done():
		}
		return nil
	})
	front, stopFront := context.WithCancel(ctx)
	defer stopFront()
	defer context.AfterFunc(below, stopFront)() // if the node fails, the API ends too
	g.Go(func() error {
		defer stop()
		return a.serve(front)
	})
	g.Go(func() error {
		select {
		case <-a.left: // the node has left the cluster
			stopFront()
		case <-below.Done():
		}
		return nil
	})
	err := g.Wait()
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil
	}
	return err
}

// banner prints the addresses of the node and commands to try. It writes once, so that no line of the log comes in between.
func (a *agent) banner(out io.Writer) {
	w := new(bytes.Buffer)
	defer func() { _, _ = w.WriteTo(out) }()
	url := "http://" + a.listener.Addr().String()
	if a.tls != nil {
		url = "https://" + a.listener.Addr().String()
	}
	durability := "kept in " + a.dir
	if a.cfg.Durability == durabilityMemory {
		durability = "in memory only, and lost when this process ends"
	}
	fmt.Fprintf(w, "revokd %[1]s, node %[2]s\n  API          %[3]s\n  console      %[3]s/console\n", a.cfg.Version, a.cfg.NodeName, url)
	if a.redis != nil {
		fmt.Fprintf(w, "  Redis        %s\n", a.redis.Addr())
	}
	fmt.Fprintf(w, "  revocations  %s\n", durability)
	flag := a.flags()
	if !a.cfg.Dev {
		fmt.Fprintf(w, "\n  %s status%s\n", a.cfg.Command, flag)
		return
	}
	fmt.Fprintf(w, `
A development node. Anybody who reaches it can make and revoke tokens. In another terminal:

  T=$(%[1]s dev token%[2]s --sub alice)
  %[1]s revoke%[2]s --token "$T"
  %[1]s check%[2]s --token "$T"

`, a.cfg.Command, flag)
}
