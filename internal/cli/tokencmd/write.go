package tokencmd

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// writeFlags are the flags shared by the commands that change revocations, such as revoke, logout and block.
type writeFlags struct {
	reason, ack      cmdutil.ChoiceFlag
	ackTimeout       cmdutil.DurationFlag
	comment          string
	idempotencyKey   string // --idempotency-key; options generates one if it is empty
	confirmationCode string
	dryRun           bool
}

func (f *writeFlags) add(cmd *cobra.Command) {
	f.addReasonAndAckFlags(cmd)
	f.addRetryFlags(cmd)
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "write nothing, and print what the command would do "+
		"and in which checks of the last minutes it would have rejected the token")
}

// addRetryFlags adds --confirm and --idempotency-key, the flags for repeating an earlier call.
func (f *writeFlags) addRetryFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.confirmationCode, "confirm", "",
		"code that confirms a command that would reject every token, every token of an issuer, "+
			"or later logins too; the first call prints it")
	cmd.Flags().StringVar(&f.idempotencyKey, "idempotency-key", "", "repeat an earlier call with the same key and "+
		"get its answer. Use fixed times, because --ttl and other relative times would make it a different call "+
		"(default: a new key)")
}

// addReasonAndAckFlags adds --reason, --ack, --ack-timeout and --comment, the flags that "revokd import" has too.
func (f *writeFlags) addReasonAndAckFlags(cmd *cobra.Command) {
	f.reason.Allowed = enumNames(revokdv1.Reason_name, "REASON_")
	cmdutil.ChoiceVar(cmd, &f.reason, "reason", "reason for the change")
	f.addAck(cmd)
}

// addAck adds --ack, --ack-timeout and --comment.
func (f *writeFlags) addAck(cmd *cobra.Command) {
	f.ack.Allowed = enumNames(revokdv1.AckLevel_name, "ACK_LEVEL_")
	cmdutil.ChoiceVar(cmd, &f.ack, "ack", "who must have stored the change before the command returns: "+
		"local (the node), quorum (a majority of the voters) or all; only local does not also wait until every "+
		"replica has it (default quorum with several voters)")
	cmd.Flags().Var(&f.ackTimeout, "ack-timeout", "how long the node waits for these confirmations, at most 30s. After that the command fails and lists them. Nothing is undone (default 5s)")
	cmd.Flags().StringVar(&f.comment, "comment", "", "free text for the audit log of the node, at most 256 bytes")
}

func (f *writeFlags) reasonValue() revokdv1.Reason {
	return revokdv1.Reason(revokdv1.Reason_value["REASON_"+strings.ToUpper(f.reason.Value)])
}

// options returns the WriteOptions for the flags. It generates the idempotency key only once, so that the node
// recognizes a retry. Otherwise a retried "revoke all tokens issued until now" would get a later cutoff.
func (f *writeFlags) options() *revokdv1.WriteOptions {
	if f.idempotencyKey == "" {
		f.idempotencyKey = rand.Text()
	}
	o := &revokdv1.WriteOptions{
		Ack:            revokdv1.AckLevel(revokdv1.AckLevel_value["ACK_LEVEL_"+strings.ToUpper(f.ack.Value)]),
		IdempotencyKey: f.idempotencyKey, Confirmation: f.confirmationCode,
	}
	if f.ackTimeout.Given {
		o.AckTimeout = durationpb.New(f.ackTimeout.Value)
	}
	return o
}

// extendTimeout raises the default of --timeout above --ack-timeout, and rejects an explicit one that is too short.
// Otherwise the command would give up before the node sends its receipt.
func (f *writeFlags) extendTimeout(c *cmdutil.Env, cmd *cobra.Command) error {
	const margin = 2 * time.Second
	switch {
	case !f.ackTimeout.Given:
	case f.ackTimeout.Value <= 0:
		return cmdutil.Usagef("--ack-timeout: out of range: more than 0")
	case !cmd.Flags().Changed("timeout"):
		c.Timeout = max(c.Timeout, f.ackTimeout.Value+margin)
	case f.ackTimeout.Value >= c.Timeout:
		return cmdutil.Usagef("--ack-timeout and --timeout: conflict: the command would end before the node answers")
	}
	return nil
}

// expiryFlags are --expires-at and --ttl, two ways to say when a revocation expires.
type expiryFlags struct {
	at  cmdutil.TimeFlag
	ttl cmdutil.DurationFlag
}

func (f *expiryFlags) add(cmd *cobra.Command, usage string) {
	f.at.Now = time.Now
	cmd.Flags().Var(&f.at, "expires-at", usage+": RFC 3339, Unix milliseconds, or relative to now such as +12h")
	cmd.Flags().Var(&f.ttl, "ttl", "the same as a duration from now: 90s, 12h, 30d")
}

// expiresAt returns the expiry, or nil if neither flag was given.
func (f *expiryFlags) expiresAt(cmd *cobra.Command) (*timestamppb.Timestamp, error) {
	if err := cmdutil.Exclusive(cmd, "expires-at", "ttl"); err != nil {
		return nil, err
	}
	if !f.ttl.Given {
		return f.at.Proto(), nil
	}
	if f.ttl.Value <= 0 {
		return nil, cmdutil.Usagef("--ttl: out of range: more than 0")
	}
	return timestamppb.New(time.Now().Add(f.ttl.Value)), nil
}

// dryRun implements --dry-run: it asks the node what a write would do, and prints the result.
func dryRun(
	ctx context.Context, c *cmdutil.Env, svc revokdv1connect.RevocationServiceClient, req *revokdv1.RehearseRequest,
) error {
	res, err := cmdutil.Call(ctx, c, svc.Rehearse, req)
	if err != nil {
		return err
	}
	printNotes(c, res.GetResult())
	return c.Print(res, func(w io.Writer) { printDryRun(w, res) })
}

// sendWrite sends a write and prints the result. If the node demands a confirmation, it asks the user and sends the
// write again. If the outcome is unknown, the error names the idempotency key for a safe retry.
func sendWrite[Req any](ctx context.Context, c *cmdutil.Env, m cmdutil.Method[Req, revokdv1.RevokeResponse], req *Req, o *revokdv1.WriteOptions) error {
	key := o.GetIdempotencyKey()
	res, err := cmdutil.Call(ctx, c, m, req)
	for range 2 { // a write may need two confirmations: for denying every token, and for denying future logins
		asked := wire.Detail[revokdv1.Confirmation](err)
		if asked == nil {
			break
		}
		if err = askConfirmation(ctx, c, asked, err); err != nil {
			break
		}
		o.Confirmation = asked.GetCode()
		res, err = cmdutil.Call(ctx, c, m, req)
	}

	if err != nil {
		var lost *cmdutil.AmbiguousError
		if errors.As(err, &lost) {
			return fmt.Errorf("%w; it may have been carried out: repeat the command with --idempotency-key %s", err, key)
		}
		if wire.Detail[revokdv1.Receipt](err) != nil {
			return &cmdutil.UnderReplicatedError{Err: err, Key: key}
		}
		return err
	}

	printNotes(c, res)
	return c.Print(res, func(w io.Writer) { printWriteResult(w, res) })
}

// askConfirmation prompts the user to confirm a dangerous write. Without a terminal, or with JSON output, it returns an
// error that carries the code for --confirm.
func askConfirmation(ctx context.Context, c *cmdutil.Env, asked *revokdv1.Confirmation, err error) error {
	if !c.AtTerminal() || c.Output == "json" {
		return &cmdutil.NeedsConfirmationError{Err: err, Asked: asked}
	}

	in := bufio.NewReader(io.LimitReader(c.Stdin, 64))
	if c.Confirm(ctx, in, cmdutil.ConfirmText(asked, err)+"\nType yes to do it: ", "yes", "yes") != nil {
		return errors.New("not confirmed: nothing was done") // Confirm may advise --yes, which does not apply here
	}
	return nil
}
