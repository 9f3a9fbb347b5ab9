package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/redis/go-redis/v9"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Tables and rows that the goals name.
const (
	rotateMany     = "rotate/64"
	rotateRedis    = "Redis, Lua script, go-redis"
	rotatePostgres = "PostgreSQL, one transaction, pgx"
	rotateFront    = "revokd, 1 node, REVOKD.ROTATE, go-redis"
	rotateBatch    = "revokd, 1 node, RotateBatch of 100, gRPC"
)

const (
	rotateCallers = 64
	// sessionsEach is how many sessions a caller renews in turn. It is also the size of a batch.
	sessionsEach = 100
	rotateSecret = "a secret of the benchmark, 32 bytes or more"
	// anyRate lifts the limit of a node's rotations, which batches would reach.
	anyRate = "--max-node-rate=10000000"
)

// refreshToken is the newest one of a session.
type refreshToken struct {
	session string // also names its user
	gen     int
}

func (t refreshToken) payload(iss string) []byte {
	return fmt.Appendf(nil, `{"iss":%q,"sub":%q,"sid":%[2]q,"gen":%d,"auth_time":%d,"iat":%[4]d,"exp":%d}`,
		iss, t.session, t.gen, started.Unix(), started.Add(lifetime).Unix())
}

func (t refreshToken) signed() string {
	encode := base64.RawURLEncoding.EncodeToString
	payload := t.payload("https://app.example") // the issuer of --dev has keys of its own
	text := encode([]byte(`{"alg":"HS256"}`)) + "." + encode(payload)
	mac := hmac.New(sha256.New, []byte(rotateSecret))
	mac.Write([]byte(text))
	return text + "." + encode(mac.Sum(nil))
}

func (t refreshToken) request() *revokdv1.RotateRequest {
	return &revokdv1.RotateRequest{Subject: &revokdv1.RotateRequest_Payload{Payload: t.payload(issuer)}}
}

// spent returns an error unless the answer has spent the token, and names its successor.
func (t refreshToken) spent(outcome string, next int) error {
	if outcome != "rotated" && outcome != revokdv1.Rotation_ROTATION_ROTATED.String() || next != t.gen+1 {
		return fmt.Errorf("generation %d: %s, and the next one is %d", t.gen, outcome, next)
	}
	return nil
}

// rotator spends tokens in one call, which is answered when they are on disk.
type rotator struct {
	name  string
	batch int
	call  func(worker int, tokens []refreshToken) error
}

func runRotate(ctx context.Context, r *Result, o options) error {
	rounds, slot := 3, 500*time.Millisecond
	if o.quick {
		rounds, slot = 1, 40*time.Millisecond
	}
	r.note("%s", "Each call looks for a revocation of the session and of its user, and then raises the generation. "+
		"It is answered after fsync: Redis has appendfsync always, and PostgreSQL synchronous_commit. "+
		"Neither is replicated. Three nodes ask a majority before the write, and wait for one after it. "+
		"Only REVOKD.ROTATE also verifies a signature (HS256), and its callers make one. "+
		"The nodes run with "+anyRate+".")
	dir, err := os.MkdirTemp("", "revokd-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // PostgreSQL runs as somebody else
		return err
	}
	var list []rotator
	for _, nodes := range []int{1, 3} {
		if o.front && nodes > 1 {
			continue
		}
		c, fronts, err := rotatingCluster(ctx, o.program, filepath.Join(dir, strconv.Itoa(nodes)), nodes)
		defer c.stop()
		if err != nil {
			return err
		}
		list = append(list, revokdRotators(ctx, c, fronts)...)
	}
	if o.front {
		list = slices.DeleteFunc(list, func(w rotator) bool { return w.name != rotateFront })
	}
	ctx, disconnect := context.WithCancel(ctx)
	for _, other := range rotationRivals {
		s, _ := serve(ctx, r, dir, other.name, other.start, func(s *server) ([]*subject, error) {
			rival, err := other.open(ctx, s)
			if err == nil {
				list = append(list, rival)
			}
			return nil, err
		})
		defer s.stop()
	}
	defer disconnect() // first, because PostgreSQL does not stop while it has clients
	return measureRotations(ctx, r, o, list, rounds, slot)
}

// rotatingCluster starts nodes that verify the tokens of this scenario, and returns a client of each Redis front.
func rotatingCluster(ctx context.Context, program, home string, n int) (*cluster, []*redis.Client, error) {
	secret := filepath.Join(home, "secret.txt")
	if err := errors.Join(os.Mkdir(home, 0o755), os.WriteFile(secret, []byte(rotateSecret), 0o600)); err != nil {
		return nil, nil, err
	}
	c := &cluster{program: program, home: home, client: h2c()}
	var fronts []*redis.Client
	for i := range n {
		port, err := freePort()
		if err != nil {
			return c, nil, err
		}
		addr := "127.0.0.1:" + strconv.Itoa(port)
		c.nodes = append(c.nodes, &agent{name: fmt.Sprint("n", i+1)})
		c.args = []string{"--jwt-secret-file", secret, "--redis-addr", addr, anyRate}
		if err := c.start(ctx, c.nodes[i]); err != nil {
			return c, nil, err
		}
		fronts = append(fronts, redis.NewClient(&redis.Options{Addr: addr, PoolSize: rotateCallers}))
	}
	return c, fronts, c.voters(ctx, n)
}

// revokdRotators spread their callers over all nodes.
func revokdRotators(ctx context.Context, c *cluster, fronts []*redis.Client) []rotator {
	var grpc []revokdv1connect.RevocationServiceClient
	for range connections {
		for _, a := range c.nodes {
			grpc = append(grpc, revokdv1connect.NewRevocationServiceClient(h2c(), a.proc.URL, connect.WithGRPC()))
		}
	}
	of := "revokd, 1 node, "
	if len(c.nodes) > 1 {
		of = fmt.Sprintf("revokd, %d nodes, ", len(c.nodes))
	}
	return []rotator{
		{of + "Rotate, gRPC", 1, func(worker int, tokens []refreshToken) error {
			res, err := grpc[worker%len(grpc)].Rotate(ctx, connect.NewRequest(tokens[0].request()))
			if err != nil {
				return err
			}
			return errors.Join(tokens[0].spent(res.Msg.GetOutcome().String(), int(res.Msg.GetNext().GetGen())),
				byMajority(res.Msg.GetReceipt(), len(c.nodes)))
		}},
		{of + "REVOKD.ROTATE, go-redis", 1, func(worker int, tokens []refreshToken) error {
			reply := redis.NewMapStringInterfaceCmd(ctx, "REVOKD.ROTATE", tokens[0].signed())
			if err := fronts[worker%len(fronts)].Process(ctx, reply); err != nil {
				return err
			}
			next, _ := reply.Val()["gen"].(int64)
			return tokens[0].spent(fmt.Sprint(reply.Val()["outcome"]), int(next))
		}},
		{of + "RotateBatch of 100, gRPC", sessionsEach, func(worker int, tokens []refreshToken) error {
			return rotateAll(ctx, grpc[worker%len(grpc)], tokens, len(c.nodes))
		}},
	}
}

// rotateAll spends tokens in one call to a node of a cluster with so many voters.
func rotateAll(
	ctx context.Context,
	api revokdv1connect.RevocationServiceClient,
	tokens []refreshToken,
	voters int,
) error {
	req := new(revokdv1.RotateBatchRequest)
	for _, t := range tokens {
		req.Items = append(req.Items, t.request())
	}
	res, err := api.RotateBatch(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	if n := len(res.Msg.GetResults()); n != len(tokens) {
		return fmt.Errorf("%d results for %d tokens", n, len(tokens))
	}
	for i, item := range res.Msg.GetResults() {
		answer := item.GetResponse()
		if err := tokens[i].spent(answer.GetOutcome().String(), int(answer.GetNext().GetGen())); err != nil {
			return fmt.Errorf("%w %s", err, item.GetError().GetMessage())
		}
	}
	return byMajority(res.Msg.GetReceipt(), voters)
}

func byMajority(receipt *revokdv1.Receipt, voters int) error {
	if n := len(receipt.GetConfirmed()); n <= voters/2 {
		return fmt.Errorf("%d of %d nodes have confirmed", n, voters)
	}
	return nil
}

// newSessions returns the tokens of n logins. Their names begin at a number.
func newSessions(first, n int) []refreshToken {
	tokens := make([]refreshToken, n)
	for i := range tokens {
		tokens[i].session = key(first + i)
	}
	return tokens
}

// advance replaces spent tokens by their successors.
func advance(tokens []refreshToken) {
	for i := range tokens {
		tokens[i].gen++
	}
}

func measureRotations(ctx context.Context, r *Result, o options, list []rotator, rounds int, slot time.Duration) error {
	const all = rotateCallers * sessionsEach
	sessions := make([][]refreshToken, len(list))
	for i := range list {
		sessions[i] = newSessions(i*all, all)
	}
	alone := Table{ID: "rotate/1", Title: "One caller rotates refresh tokens", Reference: rotateRedis, Ratio: "p50"}
	many := Table{
		ID: rotateMany, Title: "64 callers rotate refresh tokens, as fast as they are answered",
		Reference: rotatePostgres, Ratio: "rotations", Higher: true,
	}
	r.table(alone)
	r.table(many)
	for round := range rounds + 1 { // the first one warms up
		progress("round %d of %d, %d ways to rotate", round, rounds, len(list))
		for i, w := range list {
			for id, callers := range map[string]int{alone.ID: 1, many.ID: rotateCallers} {
				if callers == 1 && (w.batch > 1 || o.front) {
					continue
				}
				m := closedLoop(slot, callers, func(worker, call int) error {
					tokens := sessions[i][worker*sessionsEach+call*w.batch%sessionsEach:][:w.batch]
					defer advance(tokens)
					return w.call(worker, tokens)
				})
				if m.failed > 0 {
					return fmt.Errorf("%s, %d callers: %w", w.name, callers, m.err)
				}
				if round > 0 {
					r.quantiles(id, w.name, "ms", m.latency, nil)
					r.add(id, w.name, "rotations", "/s", m.reached*float64(w.batch), nil)
				}
			}
		}
	}
	return ctx.Err()
}
