package democmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/process"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/shared/clock"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	// expiryMargin is how long the demo's nodes keep an entry after its tokens have expired, and how often they sweep.
	expiryMargin = time.Second
	// waitTimeout limits how long the demo waits for any one event. On an idle machine, a few seconds are enough.
	waitTimeout = time.Minute
)

// cluster is everything that a demo has started.
type cluster struct {
	dir    string
	clock  clock.Holder
	nodes  [3]*node
	client *client.Client

	streamGate sync.RWMutex // the demo locks this to stall the replication streams to and from node 3
}

// node is a running node, with clients of its API.
type node struct {
	name string
	addr string
	api  revokdv1connect.RevocationServiceClient
	dev  revokdv1connect.DevServiceClient
	stop func() // shuts the node down and waits for it; safe to call twice
}

// startNode starts node i+1 on its data directory. All nodes but the first join the first.
func (d *demo) startNode(ctx context.Context, i int) error {
	listening := make(chan string, 1)
	cfg := app.AgentConfig{
		Version: d.version, Dev: true, NodeName: fmt.Sprintf("node-%d", i+1), DataDir: d.dir, APIAddr: "127.0.0.1:0",
		Listening: func(addr string) { listening <- addr },
	}
	cfg.Trace = new(process.TraceConfig)
	cfg.FitMemory = process.FitMemory
	cfg.Edge.Process = process.Metrics()
	cfg.Node.Slack = expiryMargin
	cfg.Node.SweepEvery = expiryMargin
	cfg.Node.Clock = &d.clock
	cfg.Node.AckTimeout = waitTimeout

	// Replication streams to and from node 3 wait here while d.streamGate is locked.
	cfg.Stall = func(peer string) {
		if i == 2 || peer == "node-3" {
			d.streamGate.RLock()
			defer d.streamGate.RUnlock()
		}
	}
	if i > 0 {
		cfg.Cluster.Gossip.Seeds = []string{d.nodes[0].addr}
	}

	// Canceling ctx does not shut the node down. Only n.stop does.
	life, cancel := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := app.Agent(life, cfg); err != nil {
			d.abort(fmt.Errorf("node %d: %w", i+1, err))
		}
	}()
	connections := &http.Client{Transport: &http.Transport{}} // the zero Transport uses no proxy
	n := &node{name: fmt.Sprint("node ", i+1), stop: func() {
		connections.CloseIdleConnections()
		cancel()
		<-ended
	}}
	d.nodes[i] = n

	select {
	case n.addr = <-listening:
	case <-ctx.Done():
		return ctx.Err()
	}
	n.api = revokdv1connect.NewRevocationServiceClient(connections, "http://"+n.addr)
	n.dev = revokdv1connect.NewDevServiceClient(connections, "http://"+n.addr)
	return nil
}

// openClient returns a client that follows n and has caught up with it.
func openClient(ctx context.Context, n *node, clock clock.Clock) (*client.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	cfg := client.Config{Addrs: []string{n.addr}, Name: "demo"}
	replica.HooksOf(&cfg).Clock = clock
	c, err := client.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := c.Ready(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// close stops the client and the nodes, and removes their data.
func (c *cluster) close() (err error) {
	if c.client != nil {
		err = c.client.Close()
	}
	for _, n := range c.nodes {
		if n != nil {
			n.stop()
		}
	}
	return errors.Join(err, os.RemoveAll(c.dir))
}

func (n *node) status(ctx context.Context) (*pb.StatusResponse, error) {
	res, err := n.api.Status(ctx, connect.NewRequest(&pb.StatusRequest{}))
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// mintToken returns a new JWT for the user, signed by the nodes' development issuer.
func (n *node) mintToken(ctx context.Context, user string) (string, error) {
	res, err := n.dev.MintToken(ctx, connect.NewRequest(&pb.MintTokenRequest{Sub: user}))
	if err != nil {
		return "", err
	}
	return res.Msg.GetToken(), nil
}

func (n *node) checker(ctx context.Context, jwt string) checker {
	return func() (pb.Verdict, error) {
		res, err := n.api.Check(ctx, connect.NewRequest(&pb.CheckRequest{Subject: &pb.CheckRequest_Token{Token: jwt}}))
		if err != nil {
			return 0, err
		}
		return res.Msg.GetVerdict(), nil
	}
}

// revoke revokes a token, and verifies that the node rejects it from then on.
func (n *node) revoke(ctx context.Context, jwt string) error {
	_, err := n.api.Revoke(ctx, connect.NewRequest(&pb.RevokeRequest{Target: &pb.RevokeRequest_Token{Token: jwt}}))
	if err != nil {
		return err
	}

	verdict, err := n.checker(ctx, jwt)()
	if err == nil && verdict != verdictRevoked {
		return fmt.Errorf("%s answers %s for a token that it has revoked", n.name, verdict)
	}
	return err
}

// retryWrite retries write while it fails with an error that slow nodes can cause.
func retryWrite(ctx context.Context, write func() error) error {
	var last error
	err := poll(ctx, "a write", time.Second, waitTimeout, func() (bool, error) {
		last = write()
		return !errors.Is(last, client.ErrUnavailable) && !errors.Is(last, client.ErrNotConfirmed), nil
	})
	return errors.Join(err, last)
}

// poll calls done at the given interval until it returns true or an error, or limit has elapsed. Each iteration counts
// as at most one second, so that a pause of the whole machine causes no timeout. what names the awaited event in the
// error.
func poll(ctx context.Context, what string, interval, limit time.Duration, done func() (bool, error)) error {
	for limit > 0 {
		began := time.Now()
		ok, err := done()
		if ok || err != nil {
			return err
		}
		if err := sleep(ctx, interval); err != nil {
			return err
		}
		limit -= min(time.Since(began), time.Second)
	}
	return fmt.Errorf("timed out waiting for %s", what)
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
