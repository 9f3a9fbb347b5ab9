// Package app assembles and runs the servers: a node ([Agent]), a gateway ([Gateway]) and a sidecar ([Sidecar]).
//
// It owns the order of startup and shutdown, and the checks that refuse a start. [Agent] returns only after everything
// that it started has ended. Package edge mounts the protocols. The files:
//
//   - agent.go, validate.go, banner.go: a node's lifecycle, its dry run, and what it prints at the start
//   - reloader.go, reload.go: when files are read again, and which
//   - start.go: when a node may start empty
//   - name.go, identity.go, data.go, audit.go: the data directory, its keys, and offline access to it
//   - domain.go, issuers.go: token issuers, from flags or from a file
//   - listen.go, apps.go, local.go, tls.go, peers.go: listeners, who may reach them, and connections to other nodes
//   - voters.go: which nodes form a new cluster
//   - secret.go, address.go: the keys from a cluster secret, and the addresses that a node with one finds by itself
//   - address_wait.go, address_watch.go: waiting until that address is known, and the warning that it is lost
//   - callers.go, expiry.go: the cluster secret and the credentials, and warnings of what expires
//   - near_names.go: warnings of names that differ only in case or spaces
//   - dev.go: advice for a dev node whose former cluster is gone
//   - gateway.go, sidecar.go, follower_settings.go: the servers that hold only a replica
//   - supervisor.go, pprof.go: systemd, and the port for profiles
//
// # Goroutines
//
// Besides the Run goroutines of the components, these last until the agent ends:
//
//   - The reloader applies files that have changed, and all files on SIGHUP. A gateway or sidecar has one too.
//   - One asks the nodes which signing keys have verified a token (proofs.go). A gateway or sidecar has one too.
//   - The address watch checks every 5 s that the machine still has the gossip address.
//   - The systemd notifier stops its watchdog pings if the node's clock stalls or its locks are stuck.
//   - The pprof server runs if --pprof-addr is set.
//   - A dev node watches its own start, until it is ready or has logged how to reset it.
//
// A gateway or sidecar has a goroutine that owns its replica, and replaces it if the cluster's fingerprint key has
// changed. It outlives the listeners and never blocks a check. Another one logs its conditions.
package app

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	"github.com/revokd/revokd/internal/shared/trust"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// DefaultAPIAddr is the default address of the API.
const DefaultAPIAddr = "127.0.0.1:" + nodeurl.DefaultPort

// AgentConfig configures [Agent]. Zero fields mean the defaults.
//
// Node, Cluster, Audit and Edge contain the config structs of other packages. Flags bind directly to their fields, and
// the agent passes each struct on after filling in its own part, such as paths, keys and loggers. A new setting of
// those packages therefore needs no code here.
type AgentConfig struct {
	Version string
	Command string // name of this program in printed commands; default revokd

	Dev bool // run a development node, which needs no configuration and mints tokens
	// APIAddr is the listen address of the API. It defaults to DefaultAPIAddr. With ClusterSecretFile, it defaults to
	// the same port on all interfaces.
	APIAddr string
	// NodeName defaults to "dev" if Dev is set. Otherwise it defaults to the name of the node that already has data in
	// DataDir, or to the host name if there is no such node.
	NodeName string
	DataDir  string // required; the node uses a subdirectory with its name

	IssuersFile string // without Dev, either this or Domain is required
	Domain      DomainConfig
	// KeyFile holds the fingerprint key, with which claims are hashed. A cluster needs it unless ClusterSecretFile is
	// set. Without either, a single node generates its own key. KeyFile must be empty if Dev is set.
	KeyFile string

	// ClusterSecretFile holds the secret that supplies the TLS certificates, the gossip key, the fingerprint key and
	// bearer tokens; see package clustersecret. While a cluster migrates from separate key files to the secret, TLS and
	// Cluster.GossipKeyFile may be set too.
	ClusterSecretFile string
	TLSHosts          []string // further host names for the certificate that the node issues itself from the secret
	// Alone states that a node with a cluster secret has no other nodes. A new node without a cluster needs it.
	Alone bool
	// Impatient makes a node guess its own address at once, if it can, instead of waiting for the names of its seeds to
	// resolve. Some platforms publish a service's name only after it has started.
	Impatient bool
	// ClientTLS, unless nil, is called before Listening with the TLS configuration for a client in this process. The
	// certificate has an application's role, and is reissued when the secret changes. It needs ClusterSecretFile.
	ClientTLS func(*tls.Config)

	TLS TLSConfig
	// CredentialsFile lists the accepted bearer tokens and the limits of writers; see package access. Empty: none.
	CredentialsFile string
	// Apps are the networks whose applications may call the API without TLS. If there are any, the API listens on all
	// interfaces unless APIAddr is set.
	Apps AppNetworks

	Node    node.Config
	Cluster ClusterConfig
	Audit   AuditConfig
	Edge    edge.Config

	// Trace, FitMemory and Profiles affect the whole process. The revokd command therefore sets them (from package
	// process), but a program that embeds a node does not. Each may be nil.
	Trace     Tracing
	FitMemory func(maxBytes int64, log hclog.Logger) (budget, tightLimit int64) // budget becomes Node.Store.MaxBytes
	Profiles  http.Handler
	PprofAddr string // the loopback address at which Profiles is served; if empty, it is not served

	Reload     <-chan os.Signal // each signal makes the agent reload all its files at once; may be nil
	ConfigFile string           // the file that Reread reads; may be empty
	// Reread reads the settings again during a reload. The agent adopts the returned rate limits, and calls apply to
	// change the log levels, only if the whole reload succeeds. Nil: the settings do not change.
	Reread     func() (rates edge.Rates, apply func(), err error)
	Supervisor Supervisor

	Logger hclog.Logger // nil: no log
	Stdout io.Writer    // for the startup banner; nil: not printed
	// Listening, unless nil, is told the address of the API once that accepts connections.
	Listening func(addr string)
	// Assembled, unless nil, is called before Listening with the node's API server, so that the caller can read its
	// readiness and metrics.
	Assembled func(*edge.Edge)
	// Stall, unless nil, can simulate a blocked network. It is called for each message sent or received on a
	// replication stream that this node has opened, and the message is held back until Stall returns.
	Stall func(peer string)
}

// Tracing exports the spans of writes. The methods are documented on process.TraceConfig.
type Tracing interface {
	Validate() error
	Start(ctx context.Context, node, version string, log hclog.Logger) (_ trace.Tracer, end func(), _ error)
}

// maxShutdownDelay caps --shutdown-delay, so that the service manager does not kill the process during the delay.
const maxShutdownDelay = time.Minute

// nodeNamePattern matches the names of nodes, which are also names of directories.
var nodeNamePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

var errBadName = errors.New("--node-name: malformed: 1 to 64 letters, digits, dots, dashes and underscores, the first a letter or digit")

// validate fills in the defaults, including the node's name, and returns the first error in the settings.
func (c *AgentConfig) validate() error {
	c.setSecretDefaults()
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

	if err := cmp.Or(c.chooseFirstVoters(), c.normalizeGossipAdvertise()); err != nil {
		return err
	}
	switch {
	case c.DataDir == "":
		return errors.New("--data-dir: missing")
	case c.validateSecret() != nil:
		return c.validateSecret()
	case c.validateTLS() != nil:
		return c.validateTLS()
	case c.validateCluster() != nil:
		return c.validateCluster()
	case c.CredentialsFile != "" && !c.hasTLS() && c.Cluster.enabled() && (!c.Dev || len(c.Cluster.Gossip.Seeds) > 0):
		return errors.New("--credentials: conflict: nodes of a cluster identify each other with certificates, " +
			"so --tls-cert, --tls-key and --tls-ca are needed too, or --cluster-secret-file")
	case c.Edge.Insecure && (c.Dev || c.hasTLS()):
		return errors.New("--insecure: conflict: it is only for a node without TLS and without --dev")
	case c.validateApps() != nil:
		return c.validateApps()
	case c.Trace != nil && c.Trace.Validate() != nil:
		return c.Trace.Validate()
	case c.Edge.Rates.Validate() != nil:
		return c.Edge.Rates.Validate()
	case c.Edge.Settings.Validate() != nil:
		return c.Edge.Settings.Validate()
	case c.Node.IssuerRecords < 0:
		return errors.New("--issuer-records: out of range: not negative")
	case c.Edge.Linger < 0 || c.Edge.Linger > maxShutdownDelay:
		return fmt.Errorf("--shutdown-delay: out of range: 0 to %s", maxShutdownDelay)
	case c.Node.Store.MaxItems < 0:
		return errors.New("--max-records: out of range: not negative")
	case c.Node.Store.MaxBytes < 0:
		return errors.New("--max-memory: out of range: not negative")
	case c.Dev && c.KeyFile != "":
		return errors.New("--key-file: conflict: with --dev the node makes its own fingerprint key")
	case c.Domain.validate(c.IssuersFile, c.Dev) != nil:
		return c.Domain.validate(c.IssuersFile, c.Dev)
	case !c.Dev && c.KeyFile == "" && !c.hasSecret() && c.Cluster.enabled():
		return errors.New("--key-file: missing: the nodes of a cluster share a fingerprint key, 16 random bytes in hex " +
			"(openssl rand -hex 16 >key; keep it: without it the journal is useless). " +
			"A former single node has its own key: " +
			generatedKeyFile + " in its directory. " +
			"--cluster-secret-file replaces this key and TLS with one file (revokd secret new)")
	}

	return c.chooseNodeName()
}

// agent is a node with its listeners, token verifier, audit log and other components.
type agent struct {
	cfg           AgentConfig
	dir           string            // the node's data directory
	devIssuer     *devissuer.Issuer // nil without --dev
	node          *node.Node
	audit         *audit.Log
	verifier      *token.Verifier
	edge          *edge.Edge
	listener      net.Listener
	apiAddr       string       // address of the API
	redisListener net.Listener // may be nil
	pprof         *pprofServer // may be nil
	addressWatch  addressWatch

	tightLimit   int64                    // the container's memory limit if --max-memory is too large for it, else 0
	nameWarnings atomic.Pointer[[]string] // warnings about names that differ only in case or spaces

	devGossipSeeds   []string                   // gossip address of the dev node that this dev node joins, if any
	identityTemplate *revokdv1.IdentityResponse // template for the responses of identityResponse
	leftCluster      chan struct{}              // closed when the node was told to leave its cluster

	reloader         *reloader
	auth             authFiles // once the node runs, only the reloader's goroutine uses it
	formerGossipKeys [][]byte  // the keys that the cluster used before it had a cluster secret

	trustedConns trust.Set   // open connections and calls, to be closed if their CA or credential is removed
	tls          *pki.Source // nil without TLS
	clientTLS    *pki.Source // for AgentConfig.ClientTLS; may be nil
	peersMu      sync.Mutex
	peerClients  map[string]*http.Client // by node name; guarded by peersMu
}

// Agent runs a node until ctx ends. It then stops accepting requests, drains the accepted ones, and returns nil. An
// error about the configuration, the data directory or an address names the flag.
func Agent(ctx context.Context, cfg AgentConfig) (err error) {
	defer func() {
		if errors.Is(err, fs.ErrPermission) { // common with files that are mounted into a container
			err = fmt.Errorf("%w (the agent runs as user %d, group %d)", err, os.Getuid(), os.Getgid())
		}
	}()

	needsDevName := cfg.NodeName == "" && cfg.Dev && len(cfg.Cluster.Gossip.Seeds) > 0
	if err := cfg.validate(); err != nil {
		return err
	}
	if needsDevName {
		var lock io.Closer
		if cfg.NodeName, lock, err = claimDevName(cfg.DataDir); err != nil {
			return err
		}
		defer lock.Close()
	}
	a := &agent{cfg: cfg, dir: filepath.Join(cfg.DataDir, cfg.NodeName), leftCluster: make(chan struct{})}
	a.reloader = a.newReloader()

	// Check everything that can be checked before the first write, so that a failed start leaves no files behind.
	if err := a.readSecret(&a.auth); err != nil {
		return err
	}
	if err := a.loadTLS(); err != nil {
		return err
	}
	if _, err := cfg.Audit.config(a.dir); err != nil {
		return err
	}
	if err := a.readCredentials(&a.auth); err != nil {
		return err
	}

	// Open the ports, but only after the node has found its own address, which may take a while. A closed port makes
	// clients try another node at once, whereas an open port would keep them waiting.
	var own netip.Addr
	if cfg.needsAddrDiscovery() {
		own = a.awaitOwnAddr(ctx, networkLookups{net.DefaultResolver.LookupNetIP, interfaceAddrs, routeSource})
		if ctx.Err() != nil {
			return nil
		}
	}
	a.listener, err = listen(ctx, apiFlag, cfg.APIAddr, cfg.Dev, a.allowsRemote(), net.DefaultResolver.LookupNetIP)
	if err != nil {
		return err
	}
	defer a.listener.Close()
	a.apiAddr = a.listener.Addr().String()
	if err := a.completeAddrs(ctx, own, net.DefaultResolver.LookupNetIP); err != nil {
		return err
	}
	defer a.closePeerConns()

	if err := a.listenRedis(ctx); err != nil {
		return err
	}
	if a.redisListener != nil {
		defer a.redisListener.Close()
	}
	if cfg.PprofAddr != "" {
		a.pprof, err = listenPprof(ctx, cfg.PprofAddr, cfg.Profiles, net.DefaultResolver.LookupNetIP, cfg.Logger)
		if err != nil {
			return err
		}
		defer a.pprof.listener.Close()
	}

	// Build the node and its protocols.
	if cfg.Trace != nil {
		tracer, end, err := cfg.Trace.Start(ctx, cfg.NodeName, cfg.Version, cfg.Logger.Named("trace"))
		if err != nil {
			return err
		}
		defer end()
		a.cfg.Edge.Tracer = tracer
	}
	if err := a.assemble(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, a.node.Close()) }()

	// Tell the operator, and a program that embeds the node, that it has started.
	if cfg.Node.Durability == node.DurabilityMemory {
		cfg.Logger.Warn("revocations are lost when this process exits, because of --durability=memory")
	}
	a.logAppNetworks()
	a.printBanner(cfg.Stdout)
	if cfg.ClientTLS != nil {
		cfg.ClientTLS(a.clientTLS.ClientConfig(""))
	}
	if cfg.Assembled != nil {
		cfg.Assembled(a.edge)
	}
	if cfg.Listening != nil {
		cfg.Listening(a.apiAddr)
	}

	return a.withAdvice(a.run(ctx))
}

// nodeConfig completes the node's settings. members is nil for a single node.
func (a *agent) nodeConfig(key revocation.Key, members *node.ClusterConfig) node.Config {
	c := a.cfg.Node
	c.Name = a.cfg.NodeName
	c.Version = a.cfg.Version
	c.Logger = a.cfg.Logger
	c.Dir = filepath.Join(a.dir, journalDir)
	c.RingFile = filepath.Join(a.dir, keyRingFile)
	c.LeaseFile = filepath.Join(a.dir, leaseFile)
	c.Key = key
	c.Policy = a.cfg.Domain.policy(a.verifier)
	c.Cluster = members

	// To detect differences in configuration, nodes compare hashes of their issuer settings. A dev node that has only
	// its built-in issuer has nothing to compare.
	if !a.cfg.Dev || a.cfg.IssuersFile != "" || len(a.cfg.Domain.issuerFlags()) > 0 {
		c.Digests = a.verifier.Digests
	}
	if members != nil {
		members.Digests = a.fetchDigests
	}
	return c
}

// conditions adds health warnings to l: for too large a --max-memory, --insecure, and certificates or credentials that
// expire soon.
func (a *agent) conditions(l *health.List) {
	if a.tightLimit > 0 {
		near := a.node.Status().Table.Bytes >= a.tightLimit/2
		l.AddIf(near, health.MemoryLimit.New())
		l.AddIf(!near, health.MaxMemory.New())
	}
	l.AddIf(a.cfg.Edge.Insecure, health.Insecure.New())
	a.expiryConditions(l, clock.System().Now())
}

// allowsRemote reports whether the API may listen on non-loopback addresses.
func (a *agent) allowsRemote() bool {
	return a.tls != nil || a.cfg.Edge.Insecure || len(a.cfg.Apps) > 0
}

// assemble creates the verifier, the node, the audit log and the protocols, but runs none of them. If it succeeds, the
// caller must close the node.
func (a *agent) assemble(ctx context.Context) (err error) {
	// FitMemory must run before the verifier is built, because the size of the token cache depends on the heap limit.
	if a.cfg.FitMemory != nil {
		a.cfg.Node.Store.MaxBytes, a.tightLimit = a.cfg.FitMemory(a.cfg.Node.Store.MaxBytes, a.cfg.Logger)
	}
	if a.verifier, err = a.buildVerifier(); err != nil { // fail on bad issuers before anything is written
		return err
	}

	if err := a.prepareDir(); err != nil {
		return err
	}
	key, err := a.setUpIdentity(ctx)
	if err != nil {
		return err
	}
	if a.devIssuer != nil { // rebuild the verifier, now with the dev issuer
		if a.verifier, err = a.buildVerifier(); err != nil {
			return err
		}
	}

	members, err := a.clusterConfig()
	if err != nil {
		return err
	}
	if a.node, err = node.New(a.nodeConfig(key, members)); err != nil {
		return fmt.Errorf("node %s: %w", a.cfg.NodeName, a.withAdvice(err))
	}
	if !journalMissing(a.dir) {
		if err := removeMark(a.dir, startEmptyFile); err != nil {
			return errors.Join(fmt.Errorf("--data-dir: %w", err), a.node.Close())
		}
	}
	if err := a.openAudit(); err != nil {
		return errors.Join(err, a.node.Close())
	}

	// Put the protocols in front of the node.
	c := a.cfg.Edge
	c.Node = a.node
	c.Verifier = a.verifier
	c.Dev = a.devIssuer
	c.Audit = a.audit
	// Let the server refuse clients that mistake a single node for a member of their cluster. That mistake is possible
	// only if the node is reachable from other machines or has a shared fingerprint key.
	if a.allowsRemote() || a.cfg.KeyFile != "" {
		c.Alone = a.node.Alone
	}
	c.Version = a.cfg.Version
	c.Logger = a.cfg.Logger

	c.RedisValues = filepath.Join(a.dir, redisValuesFile)
	c.Apps = a.cfg.Apps.matcher()
	c.Credentials = a.auth.allCredentials()
	c.Local = a.localAccess()
	c.IssuerDir = filepath.Join(a.dir, issuerDir)
	c.LastBackupFile = filepath.Join(a.dir, lastBackupFile)

	c.Trusted = &a.trustedConns
	c.PeerReady = a.anyPeerReady
	c.KeyFile = a.keyFile()
	c.Identity = a.identityResponse
	c.Peer = a.peerClient
	c.Leave = sync.OnceFunc(func() { close(a.leftCluster) })
	if a.tls != nil {
		c.TLS = a.tls.ServerConfig()
		c.CertificateEnds = a.tls.NotAfter
	}

	a.edge, err = edge.New(c)
	if err != nil {
		return errors.Join(err, a.audit.Close(), a.node.Close())
	}

	// The node starts all the same: the file is reloaded, and providers' logouts need no credential.
	if a.edge.Guard.AcceptsNobody() {
		a.cfg.Logger.Warn(refusal.Of(refusal.ErrNoTokens).Message, "file", a.cfg.CredentialsFile)
	}
	a.updateNameWarnings()
	a.node.Health().Watch(a.conditions, a.nameConditions, a.reloader.conditions, a.addressWatch.conditions)
	return nil
}

// setUpIdentity loads or creates the fingerprint key, with which claims are hashed. For a dev node it also sets up the
// built-in token issuer. A dev node with --join gets both from the node that it joins.
func (a *agent) setUpIdentity(ctx context.Context) (key revocation.Key, err error) {
	if !a.cfg.Dev {
		if a.cfg.hasSecret() {
			key, err = a.fingerprintKeyFromSecret()
		} else if a.cfg.KeyFile == "" {
			key, err = loadOrCreateKey(a.dir)
		} else if key, err = ReadKey(a.cfg.KeyFile); err != nil {
			err = fmt.Errorf("--key-file: %w", err)
		}
		if err != nil {
			return key, err
		}
		a.identityTemplate = &revokdv1.IdentityResponse{KeyId: key.ID().String(), FingerprintKey: key[:]}
		return key, nil
	}

	var join func() (*identity, error)
	if addrs := a.cfg.Cluster.Gossip.Seeds; len(addrs) > 0 {
		answer, err := a.fetchDevIdentity(ctx, addrs)
		if err != nil {
			return key, err
		}
		a.devGossipSeeds = []string{answer.GetGossipAddr()}
		join = func() (*identity, error) { return identityFromResponse(answer) }
	}

	id, err := devIdentity(a.dir, join)
	if err != nil {
		return key, fmt.Errorf("--data-dir: %w", err)
	}

	// If the identity was stored by an earlier run, make sure that it belongs to the cluster being joined.
	if join != nil {
		theirs, err := join()
		if err != nil {
			return key, fmt.Errorf("--join: %w", err)
		}
		if theirs.key != id.key {
			return key, fmt.Errorf("--join: conflict: %s belongs to another cluster: use another --node-name or --data-dir, or remove it", a.dir)
		}
	}

	a.devIssuer = id.issuer
	a.identityTemplate = &revokdv1.IdentityResponse{
		KeyId: id.key.ID().String(), FingerprintKey: id.key[:],
		DevIssuer: id.issuer.Marshal(),
	}
	return id.key, nil
}

// keyFile returns the path of the file that holds the fingerprint key.
func (a *agent) keyFile() string {
	path := filepath.Join(a.dir, generatedKeyFile)
	switch {
	case a.devIssuer != nil:
		path = filepath.Join(a.dir, identityFile)
	case a.cfg.hasSecret():
		path = a.cfg.ClusterSecretFile
	case a.cfg.KeyFile != "":
		path = a.cfg.KeyFile
	}

	if abs, err := filepath.Abs(path); err == nil {
		path = abs
	}
	return path
}

// identityResponse returns the response of the Identity RPC, with the current gossip address.
func (a *agent) identityResponse() *revokdv1.IdentityResponse {
	answer := proto.Clone(a.identityTemplate).(*revokdv1.IdentityResponse)
	if g := a.node.Gossip(); g != nil {
		if at := g.Local().Addr; at.IsValid() { // the address is unknown until gossip has begun
			answer.GossipAddr = at.String()
		}
	}
	return answer
}

// run runs the components until ctx ends or one fails. The listeners stop first, because the requests that they are
// draining still need the node.
func (a *agent) run(ctx context.Context) error {
	// The background components ignore ctx. They stop when the API has stopped, or when one of them fails.
	background, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, background := errgroup.WithContext(background)
	g.Go(func() error { return a.node.Run(background) })
	g.Go(func() error { return a.verifier.Run(background) })
	g.Go(func() error {
		return pollVerifiedKeys(background, a.verifier, a.node.Health(), a.livePeerClients, false)
	})
	g.Go(func() error { return a.audit.Run(background) })
	g.Go(func() error { a.watchAddress(background); return nil })
	if a.pprof != nil {
		g.Go(func() error { return a.pprof.serve(background) })
	}

	g.Go(func() error {
		loaded := func() []any { return []any{"issuers", len(a.verifier.Keys()), "tls", a.tls != nil} }
		a.reloader.run(background, a.cfg.Reload, loaded)
		return nil
	})
	if a.cfg.Dev && len(a.devGossipSeeds) == 0 {
		g.Go(func() error { a.adviseReset(background, a.node); return nil })
	}

	// Keep systemd informed, and tell it and the other nodes as soon as shutdown begins.
	g.Go(func() error {
		supervise(background, a.cfg.Supervisor.watchdog, a.node, a.notifySystemd)
		return nil
	})
	g.Go(func() error {
		select {
		case <-ctx.Done():
			a.notifySystemd("STOPPING=1")
			if g := a.node.Gossip(); g != nil {
				g.AnnounceLeaving() // the API keeps serving for --shutdown-delay
			}
		case <-background.Done():
		}
		return nil
	})

	// Serve until ctx ends, a component fails, or the node leaves its cluster.
	serving, stopServing := context.WithCancel(background)
	defer stopServing()
	g.Go(func() error {
		defer stop()
		return a.serve(serving)
	})
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-a.leftCluster:
		case <-background.Done():
		}
		a.node.Resign(background) // its holders need the API to release their leases
		stopServing()
		return nil
	})

	err := g.Wait()
	if errors.Is(err, context.Canceled) && ctx.Err() != nil {
		return nil
	}
	return err
}
