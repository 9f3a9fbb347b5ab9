package main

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

	"github.com/revokd/revokd/cmd/revokd/internal/bulk"
	"github.com/revokd/revokd/cmd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/front/redis"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// importFlags are the flags of import.
type importFlags struct {
	write  writeFlags
	keys   []string
	issuer string
	check  bool
	watch  time.Duration
}

func (c *cli) importCommand() *cobra.Command {
	f := &importFlags{}
	cmd := &cobra.Command{
		Use:   "import ADDRESS",
		Short: "Take over a denylist from Redis",
		Long: `Revoke every token that a denylist in Redis has, each for the time that is left there. Redis is only
read. Repeat the command as often as you like: what has been taken over is "covered".

The address is the one in the settings of the application. If it has no password, that of
REDISCLI_AUTH is used. With @file it is read from a file, and with - from stdin.

Keys keep their values, and the time of a user becomes a cutoff. With --check the command needs no
node: it reads the keys, watches what the application sends, and says what will work with revokd.

Keys that name no revoked token are skipped. The command counts them, and shows their first words.`,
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
		Args: oneAddress,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.write.patience(c, cmd); err != nil {
				return err
			}
			if cmd.Flags().Changed("watch") && !f.check || f.watch < 0 {
				return usagef("--watch: conflict: it is a duration for --check")
			}
			return c.takeOver(cmd.Context(), f, args[0])
		},
	}
	cmd.Flags().StringArrayVar(&f.keys, "redis-key", nil, "layout of keys that revokd does not recognise, such as app:{jti}; repeat the flag for others (default: those of the agent in the same environment)")
	cmd.Flags().StringVar(&f.issuer, "issuer", "", "issuer of the tokens, if the node has several")
	cmd.Flags().BoolVar(&f.check, "check", false, "write nothing, and say which keys and commands of the application will work")
	cmd.Flags().DurationVar(&f.watch, "watch", 30*time.Second, "with --check: how long the commands are watched; 0 reads only the keys")
	f.write.addShared(cmd)
	cmd.Flags().BoolVar(&f.write.dryRun, "dry-run", false, "write nothing, and print what the command would take over")
	c.clientFlags(cmd)
	return cmd
}

func oneAddress(_ *cobra.Command, args []string) error {
	switch len(args) {
	case 0:
		return usagef("missing: the address of the Redis, such as redis://127.0.0.1:6379/0")
	case 1:
		return nil
	}
	return usagef("unexpected argument: want one address, such as redis://127.0.0.1:6379/0")
}

func (c *cli) takeOver(ctx context.Context, f *importFlags, text string) error {
	address, err := c.readInput("address", text)
	if err != nil {
		return err
	}
	if len(f.keys) == 0 {
		f.keys = c.agentHere().Fronts.Redis.Keys
	}
	layouts, err := redis.NewKeys(f.keys...)
	if err != nil {
		return usagef("--redis-key: %w", err)
	}
	source := denylist.Config{Address: address, Password: c.getenv("REDISCLI_AUTH"), Keys: layouts, Issuer: f.issuer}
	if f.check {
		return c.trial(ctx, source, f.watch)
	}
	svc, err := c.service()
	if err != nil {
		return err
	}
	status, err := call(ctx, c, svc.Status, &revokdv1.StatusRequest{})
	if err != nil {
		return err
	}
	var ahead time.Duration // of the node's clock
	if at := status.GetNow(); at != nil {
		ahead = time.Until(at.AsTime())
	}
	var meter *meter
	source.Lasting, source.Now = c.lasting(ctx, svc, f.issuer), func() time.Time { return time.Now().Add(ahead) }
	source.Scanned = func(keys, total int64) { meter.update(bulk.Progress{Offset: keys, Line: keys}, time.Now()) }
	if source.NoValues = c.storesNoValues(ctx, svc); source.NoValues {
		fmt.Fprintln(c.stderr, "note: this node is of an earlier release, and stores no values. Import again after its upgrade")
	}
	list, err := denylist.Open(ctx, source)
	if errors.Is(err, denylist.ErrAddress) {
		return &usageError{err}
	}
	if err != nil {
		return c.broken(ctx, unopened(err))
	}
	meter = newMeter(c.stderr, list.Size(), 0, time.Now())
	meter.unit = "key"

	t := &takeover{list: list, refused: map[string]int64{}}
	if f.write.dryRun {
		err = list.Read(ctx, io.Discard)
	} else {
		err = t.run(ctx, bulk.Config{
			Service: svc, Options: f.write.options(), Default: &revokdv1.RevokeRequest{Reason: f.write.reasonValue(), Comment: f.write.comment},
		})
	}
	meter.clear()
	t.explain(c.stderr)
	unconfirmed := errors.Is(err, bulk.ErrUnconfirmed) && ctx.Err() == nil
	if err != nil && !unconfirmed {
		return fmt.Errorf("%w; %d taken over: run the same command again for the rest", c.broken(ctx, err), t.done.Revoked+t.done.Covered)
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
		return c.tooFew(err)
	case t.done.Refused > 0:
		return exitCode(exitError)
	}
	return nil
}

// lasting asks the node until when it keeps the revocation of an id that has no end. The zero time means that the node does not tell. The writes then show why.
func (c *cli) lasting(ctx context.Context, svc revokdv1connect.RevocationServiceClient, issuer string) time.Time {
	match := &revokdv1.Match{Claims: map[string]string{"jti": "import"}}
	if issuer != "" {
		match.Claims["iss"] = issuer
	}
	res, err := call(ctx, c, svc.Rehearse, &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: match}}}})
	if end := res.GetResult().GetRule().GetExpiresAt(); err == nil && end != nil {
		return end.AsTime()
	}
	return time.Time{}
}

// storesNoValues reports whether the node is of a release that knows no attachments.
func (c *cli) storesNoValues(ctx context.Context, svc revokdv1connect.RevocationServiceClient) bool {
	probe := &revokdv1.RehearseRequest_Revoke{Revoke: &revokdv1.RevokeRequest{
		Target:     &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"jti": "import"}}},
		Attachment: &revokdv1.Attachment{Name: []byte("import")},
	}}
	_, err := call(ctx, c, svc.Rehearse, &revokdv1.RehearseRequest{Request: probe})
	return connectapi.TooNew(err)
}

// broken explains why the takeover has ended.
func (c *cli) broken(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		return errors.New("interrupted")
	case errors.As(err, new(*denylist.Error)):
		return err
	}
	return c.explainFailure(err)
}

// unopened adds advice to the error of a Redis that cannot be read.
func unopened(err error) error {
	for _, a := range []struct{ part, advice string }{
		{"NOAUTH", "put the password into the address, redis://:password@host, or into REDISCLI_AUTH"},
		{"NOPERM", "the user needs +@read, +select for a database other than 0, and in a cluster +cluster|slots"},
		{"revokd stores fingerprints", "this is the address of revokd: state that of the Redis with the old list"},
		{"unexpected response line", "what answers there is no Redis"},
		{"certificate signed by unknown authority", "state its authority, as in rediss://host:port?ssl_ca_certs=ca.pem"},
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

// takeover is one run of import.
type takeover struct {
	list    *denylist.List
	done    bulk.Progress
	receipt *revokdv1.Receipt
	notes   []*revokdv1.CountedNote
	refused map[string]int64 // by what the node says
}

func (t *takeover) run(ctx context.Context, cfg bulk.Config) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := t.list.Read(ctx, out)
		out.CloseWithError(err)
		ended <- err
	}()
	cfg.Input, cfg.Decode = in, denylist.Decode
	cfg.Options.IdempotencyKey = "" // it belongs to a single call
	cfg.Confirmed = func(r *revokdv1.Receipt) { t.receipt = r }
	cfg.Noted = func(of []*revokdv1.CountedNote) { t.notes = append(t.notes, of...) }
	cfg.Refused = func(r bulk.Refusal) error {
		why := r.Item.GetMessage()
		if r.Err != nil {
			why = oneLine(r.Err.Error())
		}
		t.refused[why]++ // the messages have no values, so there are few
		return nil
	}
	var err error
	t.done, err = bulk.Run(ctx, cfg)
	cancel()
	in.Close() // wakes the reader if it waits
	if read := <-ended; errors.Is(err, bulk.ErrInput) {
		err = read
	}
	return err
}

// whys says which keys are skipped, and what to do, in the order of their importance.
var whys = []struct {
	why          denylist.Why
	keys, advice string
}{
	{denylist.Unclear, "keys that seem to belong to a denylist, although it is not clear which part names a token", ". If one does, say so, as in --redis-key 'blacklist:{jti}:*' or 'blacklist:*:{jti}', and for the time of a user 'last_logout:{user}'"},
	{denylist.Grouped, "lists, hashes and sets with other names", ". For a set state --redis-key 'name{set}'. For the members of others use revoke --from-file - --as jti"},
	{denylist.NoTime, "keys that name a user, and whose value is no time", ". To ban a user, use revokd block"},
	{denylist.Session, "keys that look like sessions, because their values are objects", ". If they are revocations, state their layout with --redis-key"},
	{denylist.InUse, "keys with a value such as false, which says that the token is not revoked", ""},
	{denylist.Other, "keys that name no revoked token", ""},
}

// explain tells which keys were skipped or refused, by their first words.
func (t *takeover) explain(w io.Writer) {
	const most = 5
	skipped := t.list.Report().Skipped
	for _, y := range whys {
		kinds := slices.DeleteFunc(slices.Collect(maps.Keys(skipped)), func(k denylist.Kind) bool { return k.Why != y.why })
		slices.SortFunc(kinds, func(a, b denylist.Kind) int {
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
		fmt.Fprintf(w, "note: tokens were revoked without their values, which are longer than %d bytes (tokens: %d)\n", redis.MaxValue, n)
	}
	for _, why := range slices.Sorted(maps.Keys(t.refused)) {
		fmt.Fprintf(w, "refused: %s (tokens: %d)\n", why, t.refused[why])
	}
	for _, n := range t.notes {
		fmt.Fprintf(w, "note: %s (tokens: %d)\n", n.GetNote().GetMessage(), n.GetItems())
	}
}

func (t *takeover) print(c *cli, dryRun, unconfirmed bool) error {
	read := t.list.Report()
	var shared json.RawMessage
	if !unconfirmed {
		var err error
		if shared, err = ofCluster(t.receipt); err != nil {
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
	}{read.Keys, read.Found, 0, t.done.Revoked, t.done.Covered, t.done.AlreadyExpired + read.Ended, t.done.Refused, shared}
	for _, n := range read.Skipped {
		out.Skipped += n
	}
	return c.printValue(out, func(w io.Writer) {
		if dryRun {
			fmt.Fprintf(w, "%s: %d would be taken over, %d skipped; nothing was written\n", amount(out.Keys, "key"), out.Found, out.Skipped)
			return
		}
		fmt.Fprintf(w, "%s: %d revoked, %d covered, %d already expired, %d refused, %d skipped\n", amount(out.Keys, "key"), out.Revoked, out.Covered, out.AlreadyExpired, out.Refused, out.Skipped)
		if shared != nil {
			fmt.Fprintln(w, receiptText(t.receipt))
		}
	})
}
