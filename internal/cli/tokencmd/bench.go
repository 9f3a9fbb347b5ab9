package tokencmd

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Parameters of bench. The limits are low, because the command is a quick check and must not overload a node.
const (
	maxBenchTime    = time.Minute
	maxBenchWorkers = 64
	benchIssuer     = "https://bench.revokd.invalid"
	benchLifetime   = time.Minute // TTL of the revocations that bench writes
	maxSamples      = 1 << 20     // latencies that each worker records; its later calls are only counted
)

// benchResult is the throughput and latency of one kind of call. Latencies are in microseconds.
type benchResult struct {
	Calls     int     `json:"calls"`
	Errors    int     `json:"errors"`
	PerSecond float64 `json:"per_second"`
	P50       int64   `json:"p50_us"`
	P99       int64   `json:"p99_us"`
	Max       int64   `json:"max_us"`
}

func benchCommand(c *cmdutil.Env) *cobra.Command {
	length := cmdutil.DurationFlag{Value: 5 * time.Second, Given: true}
	var workers int
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Put a small load on a node and measure its answers",
		Long: `Check and then revoke invented token ids for a few seconds each, and print the number and the speed
of the answers, including the network and, for a revocation, the wait until every replica has it.
The ids name the issuer ` + benchIssuer + `, so no real token is affected. The node
evicts each revocation when its TTL of one minute has ended. The command ends early at an error that
would also affect the next call.`,
		Example: `  revokd bench
  revokd bench --time 10s --workers 32 --output json`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case length.Value <= 0 || length.Value > maxBenchTime:
				return cmdutil.Usagef("--time: out of range: above 0 and at most %s", maxBenchTime)
			case workers < 1 || workers > maxBenchWorkers:
				return cmdutil.Usagef("--workers: out of range: 1 to %d", maxBenchWorkers)
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}

			var out struct {
				Workers int         `json:"workers"`
				Check   benchResult `json:"check"`
				Revoke  benchResult `json:"revoke"`
			}
			out.Workers = workers
			if out.Check, err = runLoad(cmd.Context(), c, length.Value, workers, func(ctx context.Context, id string) error { return benchCheck(ctx, c, svc, id) }); err != nil {
				return err
			}
			if out.Revoke, err = runLoad(cmd.Context(), c, length.Value, workers, func(ctx context.Context, id string) error { return benchRevoke(ctx, c, svc, id) }); err != nil {
				return err
			}

			if c.Output == "json" {
				return c.PrintJSON(out)
			}
			return c.Write([]byte(benchText("check", out.Check) + benchText("revoke", out.Revoke)))
		},
	}

	cmd.Flags().Var(&length, "time", "duration for each kind of call, at most 1m")
	cmd.Flags().IntVar(&workers, "workers", 8, "number of concurrent calls, at most 64")
	c.AddClientFlags(cmd)
	return cmd
}

func benchText(name string, r benchResult) string {
	return fmt.Sprintf("%-7s %s, %s, %.0f/s, p50 %d us, p99 %d us, max %d us\n", name, cmdutil.Count(r.Calls, "call"), cmdutil.Count(r.Errors, "error"), r.PerSecond, r.P50, r.P99, r.Max)
}

func benchCheck(ctx context.Context, c *cmdutil.Env, svc revokdv1connect.RevocationServiceClient, id string) error {
	now := time.Now().Unix()
	payload := fmt.Appendf(nil, `{"iss":%q,"jti":%q,"iat":%d,"exp":%d}`, benchIssuer, id, now, now+60)
	_, err := cmdutil.Call(ctx, c, svc.Check, &revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Payload{Payload: payload}})
	return err
}

func benchRevoke(ctx context.Context, c *cmdutil.Env, svc revokdv1connect.RevocationServiceClient, id string) error {
	_, err := cmdutil.Call(ctx, c, svc.Revoke, &revokdv1.RevokeRequest{
		Target:    &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"iss": benchIssuer, "jti": id}}},
		ExpiresAt: timestamppb.New(time.Now().Add(benchLifetime)), Comment: "revokd bench",
	})
	return err
}

// runLoad calls fn from concurrent workers for the given time. A worker stops, and runLoad returns its error, if its
// first call fails or if 100 calls in a row fail. Other errors are only counted.
func runLoad(ctx context.Context, c *cmdutil.Env, length time.Duration, workers int, fn func(ctx context.Context, id string) error) (r benchResult, err error) {
	var run [8]byte
	if _, err := io.ReadFull(rand.Reader, run[:]); err != nil {
		return r, err
	}

	var mu sync.Mutex // guards r, err and samples
	var samples []time.Duration
	var wg sync.WaitGroup
	began := time.Now()
	for worker := range workers {
		wg.Go(func() {
			var mine []time.Duration
			calls := 0
			failed := 0
			inRow := 0
			var last error
			for i := 0; ctx.Err() == nil && time.Since(began) < length && inRow < 100 && (last == nil || calls > 0); i++ {
				start := time.Now()
				if e := fn(ctx, fmt.Sprintf("%s-%d-%d", hex.EncodeToString(run[:]), worker, i)); e != nil {
					last = e
					failed++
					inRow++
					continue
				}
				calls++
				inRow = 0
				if len(mine) < maxSamples {
					mine = append(mine, time.Since(start))
				}
			}

			mu.Lock()
			defer mu.Unlock()
			r.Calls += calls
			r.Errors += failed
			samples = append(samples, mine...)
			if calls == 0 || inRow == 100 {
				err = last
			}
		})
	}
	wg.Wait()

	switch {
	case ctx.Err() != nil:
		return r, ctx.Err()
	case err != nil:
		return r, err
	}

	slices.Sort(samples)
	if n := len(samples); n > 0 {
		r.P50 = samples[n/2].Microseconds()
		r.P99 = samples[n*99/100].Microseconds()
		r.Max = samples[n-1].Microseconds()
	}
	r.PerSecond = float64(r.Calls) / time.Since(began).Seconds()
	return r, nil
}
