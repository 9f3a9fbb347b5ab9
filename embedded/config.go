package embedded

import (
	"cmp"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/slogbridge"
	"github.com/revokd/revokd/internal/shared/version"
)

// Config configures a [Node]. It can be the same in all instances of a service. Zero fields mean the defaults.
type Config struct {
	// ClusterSecretFile is the file from "revokd secret new", the same on all instances. A changed file is read again
	// within 5 s. Required.
	ClusterSecretFile string
	// DataDir holds the revocations, in a subdirectory with the node's name. It must outlive the instance. Required.
	DataDir string

	// Join lists the voters, the instances that count towards a quorum. There must be at least three, each given as the
	// host or host:port of its GossipAddr. A new cluster forms when all of them are up. An instance that is not in the
	// list joins without a vote. Required unless Alone is set.
	Join []string
	// FirstVoters lists the Name of each voter. It is needed if Join does not identify the voters: behind NAT, or if
	// Join uses dns+name, which stands for all addresses of a name.
	FirstVoters []string
	// Alone says that the service has exactly one instance. Two instances with Alone do not see each other's logouts.
	Alone bool

	// The next six fields say how the node verifies the token of a logout. Set exactly one.
	NoIssuer      bool   // not at all, and it needs no key: each logout states that its token is verified
	JWTSecretFile string // a file with the secret or public key, in the format of --jwt-secret-file
	JWTSecret     []byte // the HMAC key, byte for byte
	JWTPublicKey  any    // an RSA, ECDSA or Ed25519 public key, parsed or as PEM or DER
	JWKSURL       string // the URL of a key set
	Issuer        string // the URL of an OpenID provider
	// TokenLifetime is the longest lifetime of a token. Checks of tokens that live longer answer Unknown. If your
	// tokens have no iat, set their exact lifetime, because their time of issue is computed from exp. For tokens that
	// are valid until revoked, use revocation.Unlimited. The default is 90 days, or the lifetime in the stored data or
	// at the other instances if that is longer.
	TokenLifetime time.Duration
	// UserClaim and SessionClaim name the claims with the user and the session. Default: sub, sid or a usual equivalent.
	UserClaim, SessionClaim string

	// Name is the node's name. It defaults to the name of the node whose data is in DataDir, or else to the host name.
	Name string
	// APIAddr is where the node serves its API, over TLS, to other nodes and the revokd command. The default is :7950.
	APIAddr string
	// GossipAddr is the ip:port on which the nodes track each other's membership, over UDP and TCP. It defaults to port
	// 7956 at the IP address of APIAddr. It must be empty if Alone is set.
	GossipAddr string
	// MaxBytes limits the node's memory for revocations. The client needs as much again. A full node refuses further
	// writes. Default 256 MiB.
	MaxBytes int64

	OnUnknown client.Policy // whether a token passes if the client cannot tell that it is not revoked; default: deny
	Slog      *slog.Logger  // default [slog.Default]
}

const defaultMaxBytes = 256 << 20

// validate rejects settings that "revokd agent" would accept, but that are almost surely a mistake in a service.
func (c *Config) validate() error {
	voters := cmp.Or(len(c.FirstVoters), len(c.Join))
	keys := []bool{
		c.JWTSecretFile != "", len(c.JWTSecret) > 0, c.JWTPublicKey != nil, c.JWKSURL != "", c.Issuer != "", c.NoIssuer,
	}
	switch {
	case c.ClusterSecretFile == "":
		return errors.New("Config.ClusterSecretFile: missing: make the file with revokd secret new")
	case c.DataDir == "":
		return errors.New("Config.DataDir: missing: without a disk, a restart of all instances loses the revocations")
	case !clientapi.ExactlyOne(keys...):
		return errors.New("exactly one of JWTSecretFile, JWTSecret, JWTPublicKey, JWKSURL and Issuer must be set " +
			"and not empty, or else NoIssuer for a node without a key")
	case c.Alone && (voters > 0 || c.GossipAddr != ""):
		return errors.New("Config.Alone: conflict: a single instance has no Join, FirstVoters or GossipAddr")
	case c.Alone:
		return nil
	case len(c.Join) == 0 || slices.Contains(c.Join, ""):
		return errors.New("Config.Join: missing: list the hosts of all instances, or set Alone if there is only one")
	case len(c.FirstVoters) == 0 && slices.ContainsFunc(c.Join, app.IsLookup):
		return errors.New("Config.FirstVoters: missing: dns+ and dnssrv+ in Join do not say which instances vote")
	case voters < 3:
		return errors.New("Config.Join, FirstVoters: too few: below three voters, each restart stops all logouts")
	}
	return nil
}

func (c *Config) logger() hclog.Logger { return slogbridge.New(cmp.Or(c.Slog, slog.Default())) }

// agentConfig returns the configuration of the node.
func (c *Config) agentConfig() app.AgentConfig {
	a := app.AgentConfig{
		Version: version.Module(), Logger: c.logger().Named("revokd"),
		ClusterSecretFile: c.ClusterSecretFile, DataDir: c.DataDir, NodeName: c.Name, APIAddr: c.APIAddr,
		Impatient: true, Alone: c.Alone,
		Domain: app.DomainConfig{
			Secret: c.JWTSecret, PublicKey: c.JWTPublicKey, JWKSURL: c.JWKSURL, Issuer: c.Issuer, NoIssuer: c.NoIssuer,
			TokenLifetime: c.TokenLifetime, UserClaim: c.UserClaim, SessionClaim: c.SessionClaim,
		},
	}

	if len(c.JWTSecret) == 0 { // an unset environment variable gives an empty secret, which counts as none
		a.Domain.Secret = nil
	}
	if c.JWTSecretFile != "" {
		a.Domain.SecretFiles = []string{c.JWTSecretFile}
	}

	a.Cluster.Gossip.Seeds = c.Join
	a.Cluster.Gossip.Bind = c.GossipAddr
	a.Cluster.FirstVoters = c.FirstVoters
	a.Node.Store.MaxBytes = cmp.Or(c.MaxBytes, defaultMaxBytes)
	a.Node.MaxStaleness = maxStaleness
	return a
}

// clientConfig returns the configuration of the node's client. [Start] adds the addresses and TLS.
func (c *Config) clientConfig() client.Config {
	return client.Config{OnUnknown: c.OnUnknown, MaxStaleness: maxStaleness, Logger: c.logger()}
}

// clusterFormationWait is how long checks wait for the cluster to form, once the node has read its journal.
const clusterFormationWait = 5 * time.Second

// clientAddrs returns the API addresses that the client connects to. The first is own, the address of this node. The
// hosts of Join follow, with the same port; the client uses them while this node is catching up or has failed.
func (c *Config) clientAddrs(own string) []string {
	host, port, _ := net.SplitHostPort(own) // cannot fail for the address of a listener
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	addrs := []string{net.JoinHostPort(host, port)}

	for _, seed := range c.Join {
		host, _, err := net.SplitHostPort(seed)
		if err != nil {
			host = strings.Trim(seed, "[]")
		}
		if addr := net.JoinHostPort(host, port); !strings.HasPrefix(seed, "dnssrv+") && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
