package tokencmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/cli/redisimport"
	"github.com/revokd/revokd/internal/denylist"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

type importFlags struct {
	write      writeFlags
	keyLayouts []string
	issuer     string
	check      bool
	verified   bool
	// verifyTokens is true if --addr was given. --check then asks that node to verify the JWTs found in Redis keys.
	verifyTokens bool
	watch        time.Duration
}

func importCommand(c *cmdutil.Env) *cobra.Command {
	f := &importFlags{}
	cmd := &cobra.Command{
		Use:   "import ADDRESS",
		Short: "Take over a denylist from Redis",
		Long: `Revoke every token that a denylist in Redis has, each for the time that is left there. Redis is only
read. Repeat the command as often as you like: what has been taken over is "covered".

The address is the one in the settings of the application. If it has no password, that of
REDISCLI_AUTH is used. With @file it is read from a file, and with - from stdin.

Keys keep their values, and a user's logout time becomes a cutoff. With --check the command needs no
node: it reads the keys, watches what the application sends, and says what will work with revokd.
With --addr too, that node verifies the whole tokens in the keys.

A node with --no-issuer takes whole tokens only with --verified. Use that if your application verifies
a token before it puts it on the list. Such a node cannot answer Redis clients about whole tokens, so
the application must then check with a library.

Keys that name no revoked token are skipped. The command counts them, and shows their first words.

In a Redis Cluster, any node will do. An ACL user needs +@read, and where they apply +select and
+cluster|slots.

With --check, the exit code is 0 if a denylist was found and all of it works or merely differs.`,
		Example: `  # see whether the application can switch
  revokd import --check redis://127.0.0.1:6379/0

  # see what would be taken over, then do it
  revokd import redis://127.0.0.1:6379/0 --dry-run
  revokd import redis://127.0.0.1:6379/0

  # with TLS and a password; through a socket
  revokd import rediss://:secret@redis.example:6380
  revokd import unix:///run/redis/redis.sock

  # keys that only this application writes like that
  revokd import redis://127.0.0.1 --redis-key 'app:{jti}'`,
		Args: addressArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.write.extendTimeout(c, cmd); err != nil {
				return err
			}
			if cmd.Flags().Changed("watch") && !f.check || f.watch < 0 {
				return cmdutil.Usagef("--watch: conflict: it is a duration for --check")
			}
			if f.check && f.verified {
				return cmdutil.Usagef("--verified: conflict: --check is about Redis clients, which cannot mark tokens")
			}
			f.verifyTokens = cmd.Flags().Changed("addr")
			return runImport(cmd.Context(), c, f, args[0])
		},
	}

	cmd.Flags().StringArrayVar(&f.keyLayouts, "redis-key", nil,
		"layout of keys that revokd does not recognise, such as app:{jti}; repeat the flag for others "+
			"(default: those of the agent in the same environment)")
	cmd.Flags().StringVar(&f.issuer, "issuer", "", "issuer of the tokens, if the node has several")
	cmd.Flags().BoolVar(&f.check, "check", false, "write nothing, and say which keys and commands of the application will work")
	cmd.Flags().DurationVar(&f.watch, "watch", 30*time.Second, "with --check: how long the commands are watched; 0 reads only the keys")
	addVerifiedFlag(cmd, &f.verified)
	f.write.addReasonAndAckFlags(cmd)
	cmd.Flags().BoolVar(&f.write.dryRun, "dry-run", false, "write nothing, and print what the command would take over")
	c.AddClientFlags(cmd)
	return cmd
}

// addressArg is a [cobra.PositionalArgs] for the Redis address. Its errors quote no argument, which may hold a
// password.
func addressArg(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return cmdutil.Usagef("missing: the address of the Redis, such as redis://127.0.0.1:6379/0")
	case 1:
		return nil
	}
	return cmdutil.Usagef("unexpected argument: want one address, such as redis://127.0.0.1:6379/0")
}

// runImport implements import. text is the address argument, which may be @file or -.
func runImport(ctx context.Context, c *cmdutil.Env, f *importFlags, text string) error {
	address, err := c.ReadInput("address", text)
	if err != nil {
		return err
	}
	if len(f.keyLayouts) == 0 {
		f.keyLayouts = c.LocalAgent().RedisKeys
	}
	layouts, err := denylist.NewKeys(f.keyLayouts...)
	if err != nil {
		return cmdutil.Usagef("--redis-key: %w", err)
	}
	source := redisimport.Config{Address: address, Password: c.Getenv("REDISCLI_AUTH"), Keys: layouts, Issuer: f.issuer}
	if f.check {
		return checkImport(ctx, c, source, f)
	}

	svc, err := c.RevocationService()
	if err != nil {
		return err
	}
	status, err := cmdutil.Call(ctx, c, svc.Status, &revokdv1.StatusRequest{})
	if err != nil {
		return err
	}
	var ahead time.Duration // how far the node's clock is ahead of the local one
	if at := status.GetNow(); at != nil {
		ahead = time.Until(at.AsTime())
	}

	var meter *cmdutil.Meter
	source.Now = func() time.Time { return time.Now().Add(ahead) }
	source.Scanned = func(keys, total int64) { meter.Update(keys, keys, time.Now()) }
	list, err := redisimport.Open(ctx, source)
	if errors.Is(err, redisimport.ErrAddress) {
		return &cmdutil.UsageError{Err: err}
	}
	if err != nil {
		return importError(ctx, c, withRedisAdvice(err))
	}
	meter = cmdutil.NewMeter(c.Stderr, list.Size(), 0, time.Now())
	meter.Unit = "key"

	t := &importRun{list: list, refusalCounts: map[string]int64{}}
	if f.write.dryRun {
		err = (&importDryRun{importRun: t, env: c, svc: svc, verified: f.verified}).run(ctx)
	} else {
		err = t.run(ctx, bulk.Config{
			Service: svc, FailOver: c.FailOver, Options: f.write.options(),
			Default: &revokdv1.RevokeRequest{
				Reason: f.write.reasonValue(), Comment: f.write.comment, Verified: f.verified,
			},
		})
	}
	meter.Clear()
	t.printNotes(c.Stderr)

	unconfirmed := errors.Is(err, bulk.ErrUnconfirmed) && ctx.Err() == nil
	if err != nil && !unconfirmed {
		return fmt.Errorf("%w; %d taken over: run the same command again for the rest", importError(ctx, c, err),
			t.progress.Revoked+t.progress.Covered)
	}
	if list.Report().Found+list.Report().Ended == 0 {
		where := ""
		if others := list.Databases(ctx); len(others) > 0 {
			where = ": there are keys in " + strings.Join(others, ", ")
		}
		return fmt.Errorf("no key of %d names a revoked token. If one does, say how, as in --redis-key 'app:{jti}'. Or state another database, as in redis://127.0.0.1:6379/1%s", list.Report().Keys, where)
	}

	if err := t.print(c, f.write.dryRun, unconfirmed); err != nil {
		return err
	}
	switch {
	case unconfirmed:
		return underReplicatedError(c, err)
	case t.progress.Refused > 0 && !f.write.dryRun:
		return cmdutil.ExitCode(cmdutil.ExitError)
	}
	return nil
}

// importError returns the error to show for a failed import: an interrupt, a Redis error or a node error.
func importError(ctx context.Context, c *cmdutil.Env, err error) error {
	switch {
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case errors.As(err, new(*redisimport.Error)):
		return err
	}
	return c.ExplainFailure(err)
}

// withRedisAdvice adds a hint to the common errors of connecting to Redis.
func withRedisAdvice(err error) error {
	for _, a := range []struct{ part, advice string }{
		{"NOAUTH", "put the password into the address, redis://:password@host, or into REDISCLI_AUTH"},
		{"NOPERM", "the user needs +@read, +select for a database other than 0, and in a cluster +cluster|slots"},
		{"revokd stores fingerprints", "this is the address of revokd: state that of the Redis with the old list"},
		{"unexpected response line", "what answers there is no Redis"},
		{"certificate signed by unknown authority", "name its CA certificate, as in rediss://host:port?ssl_ca_certs=ca.pem"},
		{"TLS handshake", "a Redis without TLS has an address that begins with redis://"},
		{"connection reset", "a Redis with TLS has an address that begins with rediss://"},
		{"EOF", "a Redis with TLS has an address that begins with rediss://"},
	} {
		if strings.Contains(err.Error(), a.part) {
			return fmt.Errorf("%w (%s)", err, a.advice)
		}
	}
	return err
}

// importRun pipes the revocations from Redis to a node and collects the results.
type importRun struct {
	list          *redisimport.List
	progress      bulk.Progress
	receipt       *revokdv1.Receipt
	notes         []*revokdv1.CountedNote
	refusalCounts map[string]int64 // number of rejected tokens, by error message
}

// run reads Redis in a goroutine and sends its revocations to the node. It returns when both have ended.
func (t *importRun) run(ctx context.Context, cfg bulk.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := t.list.Read(ctx, out)
		out.CloseWithError(err)
		ended <- err
	}()

	cfg.Input = in
	cfg.Decode = redisimport.Decode
	cfg.Options.IdempotencyKey = "" // idempotency keys apply to unary calls, not to streams
	cfg.Confirmed = func(r *revokdv1.Receipt) { t.receipt = r }
	cfg.Noted = func(of []*revokdv1.CountedNote) { t.notes = of }
	cfg.Refused = func(r bulk.Refusal) error {
		why := cmdutil.WithDetail(r.Item.GetMessage(), nil)
		if r.Err != nil {
			why = cmdutil.OneLine(r.Err.Error())
		}
		t.refusalCounts[why]++ // messages contain no ids, so the map stays small
		return nil
	}

	var err error
	t.progress, err = bulk.Run(ctx, cfg)
	cancel()
	in.Close() // unblocks list.Read if it is writing to the pipe
	if read := <-ended; errors.Is(err, bulk.ErrInput) {
		err = read
	}
	return err
}

// skipReasons has the description and the advice for each reason to skip a key, the most important first.
var skipReasons = []struct {
	why          redisimport.Why
	keys, advice string
}{
	{redisimport.Unclear, "keys that seem to belong to a denylist, although it is not clear which part names a token", ". If one does, say so, as in --redis-key 'blacklist:{jti}:*' or 'blacklist:*:{jti}', and for a user's cutoff 'last_logout:{user}'"},
	{redisimport.Grouped, "lists, hashes and sets with other names", ". For a set state --redis-key 'name{set}'. For the members of others use revoke --from-file - --as jti"},
	{redisimport.NoTime, "keys that name a user, and whose value is no time", ". To ban a user, use revokd block"},
	{
		redisimport.Session, "keys that look like sessions",
		". If they are revocations, state their layout with --redis-key",
	},
	{redisimport.InUse, "keys with a value such as false, which says that the token is not revoked", ""},
	{redisimport.Other, "keys that name no revoked token", ""},
}

// printNotes summarizes the skipped keys by prefix, and prints the node's rejections and notes.
func (t *importRun) printNotes(w io.Writer) {
	const most = 5
	skipped := t.list.Report().Skipped
	for _, y := range skipReasons {
		kinds := slices.DeleteFunc(slices.Collect(maps.Keys(skipped)), func(k redisimport.Kind) bool { return k.Why != y.why })
		slices.SortFunc(kinds, func(a, b redisimport.Kind) int {
			return cmp.Or(cmp.Compare(skipped[b], skipped[a]), strings.Compare(a.Words, b.Words))
		})

		var all, shown int64
		var examples []string
		for _, k := range kinds {
			all += skipped[k]
			if k.Words != "" && len(examples) < most {
				examples = append(examples, fmt.Sprintf("%s (%d)", k.Words, skipped[k]))
				shown += skipped[k]
			}
		}
		if all == 0 {
			continue
		}

		switch {
		case shown == 0:
			examples = []string{fmt.Sprint(all)}
		case all > shown:
			examples = append(examples, fmt.Sprintf("others (%d)", all-shown))
		}
		fmt.Fprintf(w, "note: skipped %s: %s%s\n", y.keys, strings.Join(examples, ", "), y.advice)
	}

	if n := t.list.Report().TooLong; n > 0 {
		fmt.Fprintf(w, "note: tokens were revoked without their values, which are longer than %d bytes (tokens: %d)\n", denylist.MaxValue, n)
	}
	for _, why := range slices.Sorted(maps.Keys(t.refusalCounts)) {
		fmt.Fprintf(w, "refused: %s (tokens: %d)\n", why, t.refusalCounts[why])
	}
	for _, n := range t.notes {
		fmt.Fprintf(w, "%s (tokens: %d)\n", noteText(n.GetNote()), n.GetItems())
	}
}

// print writes the totals of the import to stdout.
func (t *importRun) print(c *cmdutil.Env, dryRun, unconfirmed bool) error {
	read := t.list.Report()
	var receiptJSON json.RawMessage
	if !unconfirmed {
		var err error
		if receiptJSON, err = clusterReceiptJSON(t.receipt); err != nil {
			return err
		}
	}

	out := struct {
		Keys           int64           `json:"keys"`
		Found          int64           `json:"found"`
		Skipped        int64           `json:"skipped"`
		Revoked        int64           `json:"revoked"`
		Covered        int64           `json:"covered"`
		AlreadyExpired int64           `json:"already_expired"`
		Refused        int64           `json:"refused"`
		Receipt        json.RawMessage `json:"receipt,omitempty"`
	}{
		read.Keys, read.Found, 0, t.progress.Revoked, t.progress.Covered, t.progress.AlreadyExpired + read.Ended,
		t.progress.Refused, receiptJSON,
	}
	for _, n := range read.Skipped {
		out.Skipped += n
	}

	return c.PrintValue(out, func(w io.Writer) {
		if dryRun {
			others, expired := "", t.progress.AlreadyExpired
			if expired+out.Refused > 0 {
				others = fmt.Sprintf(" %d already expired, %d refused,", expired, out.Refused)
			}
			fmt.Fprintf(w, "%s: %d would be taken over,%s %d skipped; nothing was written\n",
				cmdutil.Count(out.Keys, "key"), out.Found-expired-out.Refused, others, out.Skipped)
			return
		}
		fmt.Fprintf(w, "%s: %d revoked, %d covered, %d already expired, %d refused, %d skipped\n", cmdutil.Count(out.Keys, "key"), out.Revoked, out.Covered, out.AlreadyExpired, out.Refused, out.Skipped)
		if receiptJSON != nil {
			fmt.Fprintln(w, cmdutil.ReceiptText(t.receipt))
		}
	})
}
