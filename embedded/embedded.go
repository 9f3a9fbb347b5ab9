// Package embedded makes each instance of a service a revokd node, so that three instances need no other server.
//
// It suits three or five long-lived instances with stable names and disks. It is wrong for autoscaling, for diskless or
// serverless instances, for blue-green deployments and for exactly two instances: if all disks are replaced, the
// revocations are gone. Such services use client.Open and separate nodes.
//
//	node, err := embedded.Start(ctx, embedded.Config{
//		ClusterSecretFile: "cluster.secret", // from: revokd secret new
//		DataDir:           "/var/lib/shop/revokd",
//		Join:              []string{"shop-1", "shop-2", "shop-3"},
//		JWTSecret:         secret,
//	})
//	...
//	defer node.Close()
//	protect, err := revokdhttp.Protect(node.Client, revokdauth.Config{Secret: secret})
//
// # The process
//
// Neither the import nor [Start] adds a handler to the default mux, sets a memory limit, handles a signal, reads the
// variables of OpenTelemetry or systemd, or registers metrics. Like any client, a node starts a garbage collection when
// it has replaced more than 8 MiB of its table, and when it is closed with a larger table than that. It reports to a
// global sink of hashicorp/go-metrics if the service sets one.
//
// If an error names a flag, such as --issuers, it refers to a revokd command or to a setting that [Config] lacks.
//
// # Goroutines
//
// Start runs the node and its client. [Node.Close] waits for both.
package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/shared/clientapi"
)

// Node is a revokd node in this process, together with a client of it. The client may check tokens, and log out, block
// and unblock users. Broader revocations, such as that of all tokens, need the revokd command. All methods may be
// called concurrently.
type Node struct {
	*client.Client

	api     *edge.Edge         // the node's API server, which reports readiness and metrics
	stop    context.CancelFunc // shuts the node down
	done    chan struct{}      // closed when the node has shut down
	failure error              // why the node shut down, or nil after a clean stop; set before done is closed
}

// Start starts a node and its client. It returns before the instances have formed a cluster; [Node.Ready] waits for
// that. While the node reads its journal, and for 5 s after that, a check waits up to 5 s for the cluster. If the
// client then lacks even its own node's records, the check is refused, whatever Config.OnUnknown says. Otherwise, and
// later, it answers Unknown until the cluster has formed. ctx limits only the start, not the life of the node.
//
// Errors match [client.ErrConfig], [client.ErrUnavailable] if another process has the port or the data, or the error of
// ctx. They name the field of cfg that is at fault, and so do those of the Node's methods.
//
// A new instance on a machine with several addresses waits in Start until a name in Join resolves, unless GossipAddr
// says which address is its own.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("embedded: %w: %w", client.ErrConfig, err)
	}

	// The node outlives ctx. As it starts, its callbacks deliver what the client needs to connect.
	nodeCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	n := &Node{stop: stop, done: make(chan struct{})}
	agentCfg := cfg.agentConfig()
	clientCfg := cfg.clientConfig()
	listening := make(chan string, 1)
	agentCfg.ClientTLS = func(c *tls.Config) { clientCfg.TLS = c }
	agentCfg.Assembled = func(e *edge.Edge) { n.api = e }
	agentCfg.Listening = func(addr string) { listening <- addr }

	// Run the node. If it fails during startup, abort ends the wait below.
	startCtx, abort := context.WithCancel(ctx)
	defer abort()
	go func() {
		defer close(n.done)
		defer abort()
		if err := app.Agent(nodeCtx, agentCfg); err != nil {
			n.failure = fmt.Errorf("embedded: %w", withFieldNames(err))
		}
	}()

	// Open the client as soon as the node listens.
	var err error
	select {
	case addr := <-listening:
		clientCfg.Addrs = cfg.clientAddrs(addr)
		*replica.HooksOf(&clientCfg) = replica.Hooks{
			Reword: withFieldNames, FirstSyncWait: clusterFormationWait, Replayed: n.api.Replayed,
		}
		n.Client, err = client.Open(startCtx, clientCfg)
	case <-startCtx.Done():
		err = startCtx.Err()
	}
	if err == nil {
		return n, nil
	}

	// The start has failed. If the node itself failed, err only says that startCtx was canceled, so return the node's
	// error instead.
	stop()
	<-n.done
	if n.failure != nil && ctx.Err() == nil {
		return nil, classifyStartError(n.failure)
	}
	return nil, fmt.Errorf("embedded: %w", err)
}

// readyPollInterval is the interval at which Ready looks at the node and the client.
const readyPollInterval = 10 * time.Millisecond

// maxStaleness is how long the node and the client keep accepting tokens without contact to a quorum. It equals the
// default in packages node and client.
const maxStaleness = 30 * time.Second

// Ready waits until this node has caught up, so that checks no longer answer Unknown. That needs a majority of the
// voters to be up, and all of them when the cluster first forms. If ctx is done first, the error says what is missing.
func (n *Node) Ready(ctx context.Context) error {
	tick := time.NewTicker(readyPollInterval)
	defer tick.Stop()

	for n.Err() == nil {
		missing := n.notReadyReasons()
		if len(missing) == 0 {
			return nil
		}

		select {
		case <-ctx.Done():
			err := fmt.Errorf("embedded: not ready: %s: %w", strings.Join(missing, "; "), ctx.Err())
			return clientapi.Mark(withFieldNames(err), client.ErrUnavailable)
		case <-tick.C:
		}
	}
	return n.Err()
}

// notReadyReasons returns the reasons why the node or its client is not ready, or nil if both are.
func (n *Node) notReadyReasons() []string {
	if missing := n.api.WaitingFor(); len(missing) > 0 {
		return missing
	}
	switch s := n.Status(); {
	case !s.Ready:
		return []string{"the client is copying the revocations"}
	case s.QuorumAge > maxStaleness:
		return []string{"a majority of the voters does not answer"}
	}
	return nil
}

// Done returns a channel that is closed when the node has shut down. If the node has failed, the client keeps working
// with the other instances. But the cluster lacks this node's vote, so the service should exit and be restarted.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns nil while the node runs. After that it returns [ErrStopped], or the node's failure, which matches
// [client.ErrClosed].
func (n *Node) Err() error {
	select {
	case <-n.done:
	default:
		return nil
	}
	return cmp.Or(clientapi.Mark(n.failure, client.ErrClosed), ErrStopped)
}

// Close shuts down the client and the node, and returns the node's failure, if any. Checks answer Unknown afterwards.
// The node stays a member of the cluster, and continues with its data at the next Start. If a process exits without
// Close, the other instances' writes wait up to 2.6 s for its lease.
func (n *Node) Close() error {
	err := n.Client.Close()
	n.stop()
	<-n.done
	return errors.Join(err, clientapi.Mark(n.failure, client.ErrClosed))
}

// Gather returns the node's metrics. It makes a Node a prometheus.Gatherer, which prometheus.Gatherers can serve
// together with the service's own metrics.
func (n *Node) Gather() ([]*dto.MetricFamily, error) {
	if err := n.Err(); err != nil {
		return nil, err
	}
	return meter.Gather(n.api.Scraped), nil
}
