package node

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/ttlstore"
)

// Durability says whether writes are stored on disk or only in memory.
type Durability uint8

// The durability levels. The zero value is DurabilityDisk.
const (
	DurabilityDisk   Durability = iota // fsynced before it is acknowledged
	DurabilityMemory                   // lost with the process; must be chosen explicitly
)

func (d Durability) String() string {
	if d == DurabilityMemory {
		return "memory"
	}
	return "disk"
}

// Config configures a [Node]. Zero fields mean the defaults.
type Config struct {
	Name    string // this node's name, which receipts show; required
	Version string // the program's version, which Status shows

	Durability Durability // where writes are stored; default: on disk
	Dir        string     // directory of the journal; required unless Durability is memory
	FS         journal.FS // nil: the operating system's

	Key revocation.Key // the first fingerprint key of the cluster; required
	// RingFile is the file that stores the fingerprint keys once a second key was added. It has mode 0600 and is
	// replaced atomically. Without it keys cannot be rotated, unless Durability is memory.
	RingFile string
	// LeaseFile exists while leases of this node may be in force, so that its next run waits for their end. Without it
	// no run waits.
	LeaseFile string

	Policy revocation.Policy // what is known about the issuers and their tokens
	// Slack is how long a record is kept after its expiry; default [revocation.DefaultSlack]. It cannot change once Dir
	// has a journal: see [ErrSlack].
	Slack time.Duration
	// Store limits the memory. The node is full at MaxItems-Reserve records, or earlier if MaxBytes requires it. It
	// then refuses writes, except for an admin's blocks, and still accepts its peers' records.
	Store ttlstore.Config
	// Digests returns keyed hashes of the settings for verifying tokens, by name, as token.Verifier.Digests does. If it
	// is set, the node compares them and Policy with the settings stored in its journal and with those of its peers,
	// and reports differences in its conditions. It then also refuses a policy that lacks a claim name which its
	// data was written with.
	Digests func(secret []byte) map[string]string

	Clock  clock.Clock  // nil: the operating system's
	Logger hclog.Logger // nil: no log

	SweepEvery time.Duration // interval at which expired records are freed; default 10 s

	// Cluster makes the node a member of a cluster, whose nodes hold the same records. The node is ready when it has
	// caught up with another one. Nil: a single node.
	Cluster      *ClusterConfig
	MaxStaleness time.Duration // how long after the last sync a check may still answer Active; default 30 s
	AckTimeout   time.Duration // how long a write waits for other nodes, unless it sets its own; default 5 s
	ProbeEvery   time.Duration // how often the node syncs with peers; default MaxStaleness/15, from 50 ms to 2 s
	// NodeRecords limits the live records that this node holds from any one node, itself included. NodeRate limits the
	// records per second that it accepts from any one peer, averaged over ten seconds. Records beyond these limits are
	// refused. The defaults are the capacity of the table, and 250 000.
	NodeRecords, NodeRate int
	// IssuerRecords is the quota of live records that writers may create on this node for one issuer: see [Writer]. 0
	// means no limit.
	IssuerRecords int
	AuditEvery    time.Duration // interval of anti-entropy with a peer; default 60 s, negative: never

	compactEvery time.Duration // the interval of the journal's compactor, for tests; 0: the default
}

const (
	defaultMaxStaleness     = 30 * time.Second
	defaultAckTimeout       = 5 * time.Second
	maxDefaultProbeInterval = 2 * time.Second // caps the default ProbeEvery, which must stay well below sessionTimeout
)

// Intervals of background work.
const (
	defaultSweepInterval  = 10 * time.Second
	tickInterval          = 100 * time.Millisecond // advances Node.Now, the clock for expiry
	housekeepingInterval  = 30 * time.Second       // stores Node.Now and other metadata in the journal
	journalExpiryInterval = time.Minute            // removes expired records from the journal
	diskRetryInterval     = time.Second            // retries writes that the disk has refused
)

// validate checks the configuration and fills in the defaults.
func (c *Config) validate() error {
	switch {
	case c.Name == "" || len(c.Name) > 128:
		return fmt.Errorf("name: %w: 1 to 128 bytes", revocation.ErrInvalid)
	case c.Key == revocation.Key{}:
		return fmt.Errorf("key: %w: a fingerprint key is required", revocation.ErrInvalid)
	case c.Durability == DurabilityDisk && c.Dir == "":
		return fmt.Errorf("dir: %w: required, unless durability is memory", revocation.ErrInvalid)
	case c.Durability > DurabilityMemory:
		return fmt.Errorf("durability: %w: disk or memory", revocation.ErrInvalid)
	case c.SweepEvery < 0 || c.MaxStaleness < 0 || c.AckTimeout < 0 || c.ProbeEvery < 0 ||
		c.NodeRecords < 0 || c.NodeRate < 0 || c.IssuerRecords < 0:
		return fmt.Errorf(
			"sweep interval, staleness, ack timeout, probe interval, limits of a node: %w: must not be negative",
			revocation.ErrInvalid)
	}

	if c.MaxStaleness == 0 {
		c.MaxStaleness = defaultMaxStaleness
	}
	if c.AckTimeout == 0 {
		c.AckTimeout = defaultAckTimeout
	}
	if c.ProbeEvery == 0 {
		c.ProbeEvery = min(max(c.MaxStaleness/15, 50*time.Millisecond), maxDefaultProbeInterval)
	}
	if c.SweepEvery == 0 {
		c.SweepEvery = defaultSweepInterval
	}
	if c.Slack == 0 {
		c.Slack = revocation.DefaultSlack
	}
	c.Slack = (c.Slack + time.Second - 1).Truncate(time.Second) // rounded up to whole seconds, as in the table
	if c.Clock == nil {
		c.Clock = clock.System()
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return nil
}

// wallMillis returns the wall clock in Unix milliseconds.
func (c *Config) wallMillis() int64 { return c.Clock.Now().UnixMilli() }
