package app

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/shared/transport/nodeurl"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// DefaultGossipAddr is the default gossip address of a member of a cluster.
const DefaultGossipAddr = "127.0.0.1:7956"

// Names of files in a node's directory that concern its cluster.
const (
	gossipKeysFile = "gossip.keys"
	peersFile      = "peers"
)

// ClusterConfig configures an agent's cluster membership. The zero value means a single node, which other dev nodes may
// still join if it runs with --dev. With --dev, Gossip.Seeds holds API addresses instead of gossip addresses.
type ClusterConfig struct {
	node.ClusterConfig
	GossipKeyFile string // initial gossip keys, in base64
}

func (c *ClusterConfig) enabled() bool {
	return c.Gossip.Bind != "" || len(c.Gossip.Seeds) > 0 || c.BootstrapExpect > 0
}

func (c *AgentConfig) validateCluster() error {
	switch {
	case c.Cluster.BootstrapExpect < 0 || c.Cluster.BootstrapExpect > 64:
		return errors.New("--bootstrap-expect: out of range: 1 to 64")
	case c.Node.NodeRecords < 0 || c.Node.NodeRate < 0:
		return errors.New("--max-node-records, --max-node-rate: out of range: not negative")
	case c.Node.MaxStaleness < 0 || c.Node.AckTimeout < 0:
		return errors.New("--max-staleness, --ack-timeout: out of range: not negative")
	case c.Dev && c.Cluster.BootstrapExpect > 1:
		return errors.New("--bootstrap-expect: conflict: nodes with --dev become voters by themselves")
	}
	return nil
}

// clusterConfig completes the cluster settings for the node. It returns nil for a single node.
func (a *agent) clusterConfig() (*node.ClusterConfig, error) {
	if !a.cfg.Cluster.enabled() && !a.cfg.Dev {
		return nil, nil
	}

	c := a.cfg.Cluster.ClusterConfig
	c.Dial = a.dialReplicationStream
	c.Policy = a.fetchPolicy
	c.Share = a.exchangeReports
	c.AutoVoters = a.cfg.Dev
	c.Siblings = a.cfg.siblingJournals()
	c.LostFile = filepath.Join(a.dir, journalLostFile)

	g := &c.Gossip
	g.KeyFile = filepath.Join(a.dir, gossipKeysFile)
	g.PeersFile = filepath.Join(a.dir, peersFile)
	if a.cfg.Dev {
		// Any free port will do, because a dev node that joins this one asks the API for the gossip address.
		g.Bind = cmp.Or(g.Bind, "127.0.0.1:0")
		g.Seeds = a.devGossipSeeds
		if len(a.devGossipSeeds) == 0 {
			c.BootstrapExpect = 1
		}
	}
	g.Bind = withoutIPv4Brackets(cmp.Or(g.Bind, DefaultGossipAddr))

	if path := a.cfg.Cluster.GossipKeyFile; path != "" {
		var err error
		if g.Keys, err = readGossipKeys(path); err != nil {
			return nil, fmt.Errorf("--gossip-key-file: %w", err)
		}
	}
	if a.cfg.hasSecret() {
		if err := a.useSecretForGossip(g); err != nil {
			return nil, err
		}
	}

	if c.APIAddr == "" {
		c.APIAddr = a.apiAddr
		if at, err := netip.ParseAddrPort(c.APIAddr); err == nil && at.Addr().IsUnspecified() {
			return nil, errors.New("--api-advertise: missing: the API listens on all interfaces, and other nodes need one address")
		}
	}
	_, port, _ := net.SplitHostPort(a.apiAddr)
	if port != nodeurl.DefaultPort && withPort(c.APIAddr, port) != c.APIAddr {
		return nil, fmt.Errorf("--api-advertise: missing: add the port that other nodes dial, "+
			"because the API does not listen on %s", nodeurl.DefaultPort)
	}
	return &c, nil
}

// devLockFile is locked by the dev node that owns the directory, to reserve its node name.
const devLockFile = "dev.lock"

// claimDevName reserves the first of the names dev-2, dev-3, ... that no running process uses. It is for a dev node
// that is started with --join but without --node-name. The name stays reserved until lock is closed.
func claimDevName(dataDir string) (name string, lock io.Closer, err error) {
	for i := 2; i < 1000; i++ {
		name = fmt.Sprintf("dev-%d", i)
		if err = os.MkdirAll(filepath.Join(dataDir, name), 0o700); err != nil {
			break
		}
		lock, err = journal.LockFile(filepath.Join(dataDir, name, devLockFile))
		if !errors.Is(err, journal.ErrLocked) {
			break
		}
	}
	if err != nil {
		return "", nil, fmt.Errorf("--data-dir: %w", err)
	}
	return name, lock, nil
}

// readGossipKeys reads keys in base64, one on each line. The first one is used to encrypt.
func readGossipKeys(path string) ([][]byte, error) {
	b, err := textfile.ReadSecret(path, 4096)
	if err != nil {
		return nil, err
	}

	var keys [][]byte
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		key, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(key) != 32 && len(key) != 24 && len(key) != 16 {
			return nil, errors.New("malformed: want 16, 24 or 32 random bytes in base64 on each line (openssl rand -base64 32)")
		}
		keys = append(keys, key)
	}

	if len(keys) == 0 {
		return nil, errors.New("missing: the file has no key")
	}
	return keys, nil
}

// peerEndpoint returns the client and the base URL for the node that advertises the API address addr. Every call to
// another member starts here, because addr may lack its port.
func (a *agent) peerEndpoint(name, addr string) (client *http.Client, url string) {
	client, scheme := a.peerTransport(name)
	return client, scheme + "://" + withPort(addr, nodeurl.DefaultPort)
}

// dialReplicationStream opens a replication stream to another node.
func (a *agent) dialReplicationStream(ctx context.Context, name, addr string) (node.Stream, error) {
	client, url := a.peerEndpoint(name, addr)

	// ctx bounds only the dial. The stream must outlive it.
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, cancel)
	header := http.Header{peer.HeaderNode: {a.cfg.NodeName}}
	if g := a.node.Gossip(); g != nil {
		header.Set(peer.HeaderKin, hex.EncodeToString([]byte(g.Kin())))
	}
	stream, _, err := exchange.Dial(life, client, url, header)
	if err != nil || !stop() {
		cancel()
		return nil, fmt.Errorf("dial node %s: %w", name, errors.Join(err, ctx.Err()))
	}

	return &clientStream{stream: stream, cancel: cancel, stall: func() {
		if a.cfg.Stall != nil {
			a.cfg.Stall(name)
		}
	}}, nil
}

// clientStream is the client side of a replication stream. It implements [node.Stream].
type clientStream struct {
	stream exchange.Stream
	cancel context.CancelFunc
	stall  func() // calls AgentConfig.Stall, if that is set
}

func (d *clientStream) Send(message []byte) error {
	d.stall()
	return d.stream.Send(&revokdv1.ExchangeMessage{Frames: message})
}

func (d *clientStream) Receive() ([]byte, error) {
	m, err := d.stream.Receive()
	if err != nil {
		return nil, err
	}
	d.stall()
	return m.GetFrames(), nil
}

// Close ends both directions without waiting.
func (d *clientStream) Close() { d.cancel() }

// peerClient returns a client for the cluster API of another member.
func (a *agent) peerClient(m cluster.Member) revokdv1connect.ClusterServiceClient {
	client, url := a.peerEndpoint(m.Name, m.Meta.APIAddr)
	return revokdv1connect.NewClusterServiceClient(client, url)
}

// fetchPolicy fetches another node's policy: its token lifetimes and other issuer settings.
func (a *agent) fetchPolicy(ctx context.Context, name, addr string) (revocation.Policy, error) {
	res, err := a.peerClient(cluster.Member{Name: name, Meta: cluster.Meta{APIAddr: addr}}).
		Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
	if err != nil {
		return revocation.Policy{}, err
	}
	return revocation.ParsePolicy(res.Msg.GetPolicy())
}

// exchangeReports sends another node our summary of the claim names and formats seen in tokens, and returns that node's
// summary.
func (a *agent) exchangeReports(ctx context.Context, name, addr string, ours node.Report) (node.Report, error) {
	client, url := a.peerEndpoint(name, addr)
	m := &revokdv1.ReportRequest{
		Seen: ours.Seen, Hearsay: ours.Hearsay, Limited: ours.Limited, Checks: ours.Checks, Mutual: true,
	}
	res, err := revokdv1connect.NewReplicationServiceClient(client, url).Report(ctx, connect.NewRequest(m))
	if err != nil {
		return node.Report{}, err
	}
	r := res.Msg
	return node.Report{Seen: r.GetSeen(), Hearsay: r.GetHearsay(), Limited: r.GetLimited(), Checks: r.GetChecks()}, nil
}

var (
	errNoGossip = errors.New("it does not gossip yet")
	errNotDev   = errors.New("the node there was started without --dev: stop it, or name the address that the first node with --dev has printed")
)

// awaitIdentity polls a dev node's identity until it includes the gossip address, which is unknown just after a start.
func awaitIdentity(ctx context.Context, service revokdv1connect.ClusterServiceClient) (*revokdv1.IdentityResponse, error) {
	t := time.NewTicker(50 * time.Millisecond)
	defer t.Stop()

	for {
		res, err := service.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
		if err != nil {
			return nil, err
		}
		if len(res.Msg.GetDevIssuer()) == 0 {
			return nil, errNotDev
		}
		if res.Msg.GetGossipAddr() != "" {
			return res.Msg, nil
		}

		select {
		case <-ctx.Done():
			return nil, errNoGossip
		case <-t.C:
		}
	}
}

// fetchDevIdentity asks a running dev node for the secrets of its cluster and for its gossip address.
func (a *agent) fetchDevIdentity(ctx context.Context, addrs []string) (*revokdv1.IdentityResponse, error) {
	var errs error
	for _, addr := range addrs {
		addr = strings.TrimPrefix(strings.TrimPrefix(addr, "http://"), "https://")
		if _, err := resolveLoopback(ctx, addr, net.DefaultResolver.LookupNetIP); err != nil {
			return nil, fmt.Errorf("--join %s: %w", addr, err)
		}

		client, scheme := a.peerTransport("")
		service := revokdv1connect.NewClusterServiceClient(client, scheme+"://"+addr)
		callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		answer, err := awaitIdentity(callCtx, service)
		cancel()
		if err == nil {
			return answer, nil
		}

		if errors.Is(err, errNotDev) {
			errs = errors.Join(errs, fmt.Errorf("--join %s: %w", addr, err))
			continue
		}
		errs = errors.Join(errs, fmt.Errorf("--join %s: with --dev this must be the API address of a running node, such as %s, and not its gossip address: %s", addr, DefaultAPIAddr, err.Error()))
	}
	return nil, errs
}
