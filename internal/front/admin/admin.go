// Package admin serves the API for operators: a node's status, ClusterService, and backups. Every change goes through
// [service.Writer.ChangeCluster], which records it in the audit log.
//
// # Goroutines
//
// [Front.Run] uses two goroutines until its context is done. One samples the metrics every 10 s. The other sends the
// gossip encryption keys to members that missed a new key while they were down; it never sends a removed key. A call
// that fans out to all nodes starts one goroutine per member. These exit with the call, after 2 s at most.
package admin

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	rpc "github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Agent holds the settings and callbacks from the program that runs the node, such as revokd agent. All fields may be
// zero.
type Agent struct {
	KeyFile string // path of the fingerprint key, sent in a header of each backup
	// LastBackupFile is the path of the file that stores the time of the last complete backup. If it is empty, that
	// time is lost at a restart.
	LastBackupFile  string
	CertificateEnds func() time.Time            // returns when the node's certificate expires; nil without TLS
	Identity        func() *pb.IdentityResponse // returns the secrets for a client replica or a joining node
	Leave           func()                      // called after the node has left its cluster on request
	// Peer returns an API client for another member. If it is nil, changes and queries apply to this node only.
	Peer func(cluster.Member) rpc.ClusterServiceClient
}

// Config configures a [Front].
type Config struct {
	Agent
	Server   *server.Server
	Checker  *service.Checker
	Writer   *service.Writer
	Node     *node.Node
	Verifier *token.Verifier
	Audit    *audit.Log      // may be nil
	Dev      bool            // the node was started with --dev
	Recent   meter.Collector // the metrics from which [Front.Sample] builds the load history

	// ProviderLogouts returns a sentence for the node's status that says how many logouts identity providers have sent.
	// If it returns "", the status has no such note.
	ProviderLogouts func() string
}

// Front serves the API for operators.
type Front struct {
	cfg       Config
	node      *node.Node
	Backups   server.Slots // semaphore: one backup at a time
	history   loadHistory
	scanSlots chan struct{} // semaphore: one call of the API method Blocks scans the table at a time

	lastBackupUnix atomic.Int64 // time of the last good backup in Unix seconds, or 0 if there was none
}

// New returns a Front. It starts no goroutine.
func New(cfg Config) *Front {
	f := &Front{cfg: cfg, node: cfg.Node, Backups: make(server.Slots, 1), scanSlots: make(chan struct{}, 1)}
	f.loadLastBackup()
	return f
}

// Routes implements [server.Front].
func (f *Front) Routes() []server.Route {
	s := f.cfg.Server
	return []server.Route{
		connectapi.Unary(s, rpc.RevocationServiceStatusProcedure, access.Readers, f.status),
		connectapi.Unary(s, rpc.ClusterServiceMembersProcedure, access.Readers, f.listMembers),
		connectapi.Unary(s, rpc.ClusterServiceNodesProcedure, access.Readers, f.listNodes),
		connectapi.Unary(s, rpc.ClusterServiceLoadProcedure, access.Readers, f.serveLoad),
		connectapi.Unary(s, rpc.ClusterServiceIdentityProcedure, access.Followers, f.serveIdentity),
		connectapi.Unary(s, rpc.ClusterServiceAuditProcedure, access.AdminsAndNodes, f.searchAudit),
		connectapi.Unary(s, rpc.ClusterServiceBlocksProcedure, access.Writers, f.listBlocks),
		connectapi.Audited(s, rpc.ClusterServiceJoinProcedure, access.Admins, f.join),
		connectapi.Audited(s, rpc.ClusterServiceLeaveProcedure, access.Admins, f.leave),
		connectapi.Audited(s, rpc.ClusterServiceChangeVotersProcedure, access.Admins, f.changeVoters),
		connectapi.Audited(s, rpc.ClusterServiceForgetProcedure, access.AdminsAndNodes, f.forget),
		connectapi.Audited(s, rpc.ClusterServiceGossipKeysProcedure, access.AdminsAndNodes, f.gossipKeys),
		connectapi.Audited(s, rpc.ClusterServiceFingerprintKeysProcedure, access.Admins, f.fingerprintKeys),
		{Path: "/backup", Method: http.MethodPost, Roles: access.Admins, Audit: "backup", Handler: f.backup},
		{Path: "/backup/stored", Method: http.MethodPost, Roles: access.Admins, Handler: f.recordBackupTime},
	}
}

// Run samples the node's load, and sends gossip encryption keys to the members that lack them, until ctx is done.
func (f *Front) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	if council, err := f.newCouncil(); err == nil && council.Peer != nil {
		running.Go(func() { council.ShareKeys(ctx) })
	}

	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	f.Sample(time.Now())
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			f.Sample(now)
		}
	}
}

// runAudited runs do and records it in the audit log as the change c. An empty c.Action marks a read-only request,
// which is recorded only if it is invalid.
func (f *Front) runAudited(
	ctx context.Context, r *server.Request, c service.ClusterChange, do func(context.Context) error,
) error {
	if c.Action == "" && r.Err == nil {
		return do(ctx)
	}
	return f.cfg.Writer.ChangeCluster(ctx, r.Call, c, do)
}
