package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// enumNames returns the names of an enum's values in the form that users type, in the order of their numbers and without the zero value.
func enumNames(names map[int32]string, prefix string) []string {
	var out []string
	for _, n := range slices.Sorted(maps.Keys(names)) {
		if n != 0 {
			out = append(out, enumName(names[n], prefix))
		}
	}
	return out
}

// writeFlags are common to revoke, block and unblock.
type writeFlags struct {
	reason, ack choice
	ackTimeout  duration
	comment     string
	key         string
	confirm     string
	dryRun      bool
}

func (f *writeFlags) add(cmd *cobra.Command) {
	f.addShared(cmd)
	cmd.Flags().StringVar(&f.confirm, "confirm", "", "code that confirms a command that would deny every token, every token of an issuer, or later logins too; the first call prints it")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "write nothing, and print what the command would do and which checks of the last minutes it would have refused")
	cmd.Flags().StringVar(&f.key, "idempotency-key", "", "repeat an earlier call with the same key and get its answer. Use fixed times, because --ttl and other relative times would make it a different call (default: a new key)")
}

// addShared adds the flags that make sense for many revocations at once, too.
func (f *writeFlags) addShared(cmd *cobra.Command) {
	f.reason.allowed = enumNames(revokdv1.Reason_name, "REASON_")
	f.ack.allowed = enumNames(revokdv1.AckLevel_name, "ACK_LEVEL_")
	choiceFlag(cmd, &f.reason, "reason", "reason for the change")
	choiceFlag(cmd, &f.ack, "ack", "who must have stored the change before the command returns: local (the node), quorum (a majority of the voters) or all (default quorum with three or more voters)")
	cmd.Flags().Var(&f.ackTimeout, "ack-timeout", "how long the node waits for these confirmations, at most 30s. After that the command fails and lists them. Nothing is undone (default 5s)")
	cmd.Flags().StringVar(&f.comment, "comment", "", "free text for the audit log of the node, at most 256 bytes")
}

func (f *writeFlags) reasonValue() revokdv1.Reason {
	return revokdv1.Reason(revokdv1.Reason_value["REASON_"+strings.ToUpper(f.reason.value)])
}

// options returns the options of a write. All attempts have the same idempotency key, so a retry does not move a cutoff.
func (f *writeFlags) options() *revokdv1.WriteOptions {
	if f.key == "" {
		f.key = rand.Text()
	}
	o := &revokdv1.WriteOptions{
		Ack:            revokdv1.AckLevel(revokdv1.AckLevel_value["ACK_LEVEL_"+strings.ToUpper(f.ack.value)]),
		IdempotencyKey: f.key, Confirmation: f.confirm,
	}
	if f.ackTimeout.set {
		o.AckTimeout = durationpb.New(f.ackTimeout.d)
	}
	return o
}

// patience makes the command wait longer than the node waits for others. Otherwise it would end without the receipt.
func (f *writeFlags) patience(c *cli, cmd *cobra.Command) error {
	const margin = 2 * time.Second
	switch {
	case !f.ackTimeout.set:
	case f.ackTimeout.d <= 0:
		return usagef("--ack-timeout: out of range: more than 0")
	case !cmd.Flags().Changed("timeout"):
		c.timeout = max(c.timeout, f.ackTimeout.d+margin)
	case f.ackTimeout.d >= c.timeout:
		return usagef("--ack-timeout and --timeout: conflict: the command would end before the node answers")
	}
	return nil
}

// expiryFlags are the flags for a deadline.
type expiryFlags struct {
	at  instant
	ttl duration
}

func (f *expiryFlags) add(cmd *cobra.Command, usage string) {
	f.at.now = time.Now
	cmd.Flags().Var(&f.at, "expires-at", usage+": RFC 3339, Unix milliseconds, or relative to now such as +12h")
	cmd.Flags().Var(&f.ttl, "ttl", "the same as a duration from now: 90s, 12h, 30d")
}

func (f *expiryFlags) proto(cmd *cobra.Command) (*timestamppb.Timestamp, error) {
	if err := exclusive(cmd, "expires-at", "ttl"); err != nil {
		return nil, err
	}
	if !f.ttl.set {
		return f.at.proto(), nil
	}
	if f.ttl.d <= 0 {
		return nil, usagef("--ttl: out of range: more than 0")
	}
	return timestamppb.New(time.Now().Add(f.ttl.d)), nil
}

// revokeFlags are the flags of revoke.
type revokeFlags struct {
	match  matchFlags
	write  writeFlags
	expiry expiryFlags
	bulk   bulkFlags

	token, keepSession, keepJTI, below string
	keepTokens                         []string

	scope        choice
	issuedBefore instant
}

func (c *cli) revokeCommand() *cobra.Command {
	f := &revokeFlags{scope: choice{allowed: enumNames(revokdv1.Scope_name, "SCOPE_"), also: map[string]string{"user": "subject"}}, issuedBefore: instant{now: time.Now}}
	cmd := &cobra.Command{
		Use:   "revoke [TOKEN]",
		Short: "Deny a token, a session, or every token that matches",
		Long: `Deny one token (--token), its session or all tokens of its user (--scope), or every token with
certain claims.

If the claims name a token, a session or a signing key, it is denied for good. Anything wider denies
the tokens that were issued before now, or before --issued-before, or whose integer claim is --below
a value. The answer says what a later login needs to pass.

The command asks before it denies every token, or every token of an issuer, and if the node knows
that later logins would be refused too. At a terminal it waits for "yes". Elsewhere it ends with
exit code 1 and prints a code. Repeat it within two minutes with --confirm CODE.

When the command returns, the revocation has the durability that it prints. In a cluster it also
lists the nodes that hold the revocation. If there are fewer than --ack asks for, the exit code is
1. The revocation is then durable and in force on the node that was asked, and reaches the others as
soon as possible.`,
		Example: `  # log out: one token, its session, or all devices of its user
  revokd revoke "$T" --reason logout
  revokd revoke "$T" --scope session
  revokd revoke --user 1 --reason password-changed

  # all other devices: everything but the tokens of this one
  revokd revoke --user 1 --keep-token "$T" --keep-token "$REFRESH"

  # others, also of one issuer among several
  revokd revoke --session s1
  revokd revoke --user 1 --below token_version=7
  revokd revoke --issuer https://id.example --client web --reason client-disabled
  revokd revoke --issuer https://id.example --kid k1 --reason key-compromised
  revokd revoke --match tenant_id=acme,admin:=true
  revokd revoke --everything                      # asks, or answers with a code
  revokd revoke --everything --confirm CODE

  # in a cluster: return when every voter holds it, or say who does not
  revokd revoke --token "$T" --ack all --ack-timeout 2s

  # many: CSV with a header, JSON, or one on each line; resumed after an interruption
  revokd revoke --from-file ids.ndjson
  revokd revoke --from-file users.txt --as user`,
		Args: oneToken,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.write.patience(c, cmd); err != nil {
				return err
			}
			if f.bulk.file != "" {
				return c.revokeFile(cmd, f)
			}
			req, err := f.request(c, cmd)
			if err != nil {
				return err
			}
			svc, err := c.service()
			if err != nil {
				return err
			}
			if f.write.dryRun {
				return rehearse(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Revoke{Revoke: req}})
			}
			revoke := svc.Revoke
			if len(req.Keeps) == 0 { // an earlier release knows only one and would keep none
				revoke = orAsMatch(revoke, f.match.earlier, func(r *revokdv1.RevokeRequest, m *revokdv1.Match) { r.Target = &revokdv1.RevokeRequest_Match{Match: m} })
			}
			return sendWrite(cmd.Context(), c, revoke, req, req.Options)
		},
	}
	cmd.Flags().StringVar(&f.token, "token", "", "a signed token, which the node verifies; @file reads it from a file, - from stdin")
	choiceFlag(cmd, &f.scope, "scope", "with --token: deny the token, its session, or all tokens of its subject (default token)")
	f.match.add(cmd)
	cmd.Flags().StringVar(&f.below, "below", "", "deny matching tokens whose claim is less than a value, missing or not a whole number: token_version=7")
	cmd.Flags().Var(&f.issuedBefore, "issued-before", "deny matching tokens that were issued before this time: RFC 3339, Unix milliseconds, or relative to now such as -10m")
	f.expiry.add(cmd, "when the node may forget the revocation (default: when all tokens that it names have expired)")
	cmd.Flags().StringArrayVar(&f.keepTokens, "keep-token", nil, "spare the session of this token, or the token itself if it has none; @file reads it from a file, - from stdin; repeat the flag for a refresh token")
	cmd.Flags().StringVar(&f.keepSession, "keep-session", "", "spare this session")
	cmd.Flags().StringVar(&f.keepJTI, "keep-jti", "", "spare the token with this jti")
	f.write.add(cmd)
	f.bulk.add(cmd)
	c.clientFlags(cmd)
	return cmd
}

// request turns the flags into one request.
func (f *revokeFlags) request(c *cli, cmd *cobra.Command) (*revokdv1.RevokeRequest, error) {
	for _, name := range []string{"errors", "resume-file", "restart", "prefix", "whole-ids"} {
		if cmd.Flags().Changed(name) {
			return nil, usagef("--%s: only with --from-file", name)
		}
	}
	if err := errors.Join(exclusive(cmd, "keep-token", "keep-session", "keep-jti"), exclusive(cmd, "below", "issued-before")); err != nil {
		return nil, err
	}
	req := &revokdv1.RevokeRequest{
		Reason: f.write.reasonValue(), Comment: f.write.comment, IssuedBefore: f.issuedBefore.proto(), Options: f.write.options(),
	}
	if err := f.target(c, cmd, req); err != nil {
		return nil, err
	}
	var err error
	if req.ExpiresAt, err = f.expiry.proto(cmd); err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("below") {
		if req.Below, err = parseBelow(f.below); err != nil {
			return nil, err
		}
	}
	keeps, err := f.keeps(c, cmd)
	if len(keeps) == 1 {
		req.Keep = keeps[0] // for nodes of an earlier release
	} else {
		req.Keeps = keeps
	}
	return req, err
}

func (f *revokeFlags) target(c *cli, cmd *cobra.Command, req *revokdv1.RevokeRequest) error {
	if !cmd.Flags().Changed("token") {
		if f.scope.value != "" {
			return usagef("--scope: only with --token")
		}
		if !f.match.given(cmd) {
			return usagef("nothing to revoke: name a token with --token, tokens with --user, --session, --match and so on, or --everything")
		}
		m, who, err := f.match.parse(cmd)
		req.Target = &revokdv1.RevokeRequest_Match{Match: m}
		if who != nil {
			req.Target = &revokdv1.RevokeRequest_Who{Who: who}
		}
		return err
	}
	if f.match.given(cmd) {
		return usagef("--token: conflict: either a token or claims")
	}
	token, err := c.readToken("token", f.token)
	req.Target = &revokdv1.RevokeRequest_Token{Token: token}
	req.Scope = revokdv1.Scope(revokdv1.Scope_value["SCOPE_"+strings.ToUpper(f.scope.value)])
	return err
}

func parseBelow(s string) (*revokdv1.Below, error) {
	claim, text, ok := strings.Cut(s, "=")
	n, err := strconv.ParseInt(text, 10, 64)
	if !ok || claim == "" || err != nil {
		return nil, usagef("--below: malformed: want a claim and an integer such as token_version=7")
	}
	return &revokdv1.Below{Claim: claim, Value: n}, nil
}

func (f *revokeFlags) keeps(c *cli, cmd *cobra.Command) ([]*revokdv1.Keep, error) {
	switch flags := cmd.Flags(); {
	case flags.Changed("keep-token"):
		var keeps []*revokdv1.Keep
		for _, text := range f.keepTokens {
			token, err := c.readToken("keep-token", text)
			if err != nil {
				return nil, err
			}
			keeps = append(keeps, &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: token}})
		}
		return keeps, nil
	case flags.Changed("keep-session"):
		if f.keepSession == "" {
			return nil, usagef("--keep-session: empty")
		}
		return []*revokdv1.Keep{{Kept: &revokdv1.Keep_Session{Session: f.keepSession}}}, nil
	case flags.Changed("keep-jti"):
		if f.keepJTI == "" {
			return nil, usagef("--keep-jti: empty")
		}
		return []*revokdv1.Keep{{Kept: &revokdv1.Keep_Jti{Jti: f.keepJTI}}}, nil
	}
	return nil, nil
}

// rehearse asks the node what a write would do, and prints the answer.
func rehearse(ctx context.Context, c *cli, svc revokdv1connect.RevocationServiceClient, req *revokdv1.RehearseRequest) error {
	res, err := call(ctx, c, svc.Rehearse, req)
	if err != nil {
		return err
	}
	c.printNotes(res.GetResult())
	return c.print(res, func(w io.Writer) { rehearsalText(w, res) })
}

// sendWrite sends a write and prints the answer. If it is unknown whether the write has happened, the error says how to repeat it. A write that needs a
// confirmation is sent again after the user has given it.
func sendWrite[Req any](ctx context.Context, c *cli, m method[Req, revokdv1.RevokeResponse], req *Req, o *revokdv1.WriteOptions) error {
	key := o.GetIdempotencyKey()
	res, err := call(ctx, c, m, req)
	for range 2 { // a write can deny every token, and later logins too
		asked, ok := detailOf[*revokdv1.Confirmation](err)
		if !ok {
			break
		}
		if err = c.agree(asked, err); err != nil {
			break
		}
		o.Confirmation = asked.GetCode()
		res, err = call(ctx, c, m, req)
	}
	if err != nil {
		var lost *lostAnswer
		if errors.As(err, &lost) {
			return fmt.Errorf("%w; it may have been carried out: repeat the command with --idempotency-key %s", err, key)
		}
		if receiptOf(err) != nil {
			return &unconfirmed{err, key}
		}
		return err
	}
	c.printNotes(res)
	return c.print(res, func(w io.Writer) { writeText(w, res) })
}

// agree asks the user at the terminal to confirm a write. Without a terminal it returns an error with the code.
func (c *cli) agree(asked *revokdv1.Confirmation, err error) error {
	in, ok := c.stdin.(*os.File)
	if !ok || !isatty.IsTerminal(in.Fd()) || c.output == "json" {
		return &unasked{err, asked}
	}
	fmt.Fprintf(c.stderr, "%s\nType yes to do it: ", confirmText(asked, err))
	line, readErr := bufio.NewReader(io.LimitReader(in, 64)).ReadString('\n')
	if readErr != nil || strings.TrimSpace(line) != "yes" {
		return errors.New("not confirmed: nothing was done")
	}
	return nil
}

// confirmText says what the user is asked to confirm. err is the refusal that has asked.
func confirmText(asked *revokdv1.Confirmation, err error) string {
	if detail, _ := detailOf[*revokdv1.ErrorDetail](err); detail.GetKind() == "withdrawal" {
		return "After the withdrawal, " + asked.GetEffect() + "."
	}
	whose := ""
	if len(asked.GetIssuers()) > 0 {
		whose = " (" + strings.Join(asked.GetIssuers(), ", ") + ")"
	}
	return fmt.Sprintf("This denies %s%s. The node has %s now.", asked.GetEffect(), whose, amount(asked.GetLiveRecords(), "record"))
}

// unasked is the error of a write that was not confirmed yet.
type unasked struct {
	error
	asked *revokdv1.Confirmation
}

func (e *unasked) Unwrap() error { return e.error }

// unconfirmed is the error of a write that is durable on the node, but confirmed by too few others. A call with the same key waits for them again.
type unconfirmed struct {
	error
	key string
}

func (e *unconfirmed) Unwrap() error { return e.error }

func (c *cli) blockCommand() *cobra.Command {
	var match matchFlags
	var write writeFlags
	var expiry expiryFlags
	cmd := &cobra.Command{
		Use:   "block",
		Short: "Deny every matching token, old or new, until unblock",
		Long: `Deny every matching token, whenever it was issued, until "revokd unblock" or the deadline. Use it
for a suspended user, or for a client application that must not come back. By default a block ends
after the longest time that the node allows (400 days).`,
		Example: `  revokd block --user mallory --reason user-suspended
  revokd block --issuer https://id.example --client web --ttl 30d`,
		Args: namedByFlag,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, who, err := match.parse(cmd)
			if err != nil {
				return err
			}
			if err := write.patience(c, cmd); err != nil {
				return err
			}
			until, err := expiry.proto(cmd)
			if err != nil {
				return err
			}
			svc, err := c.service()
			if err != nil {
				return err
			}
			req := &revokdv1.BlockRequest{Match: m, Who: who, ExpiresAt: until, Reason: write.reasonValue(), Comment: write.comment, Options: write.options()}
			if write.dryRun {
				return rehearse(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Block{Block: req}})
			}
			return sendWrite(cmd.Context(), c, orAsMatch(svc.Block, match.earlier, func(r *revokdv1.BlockRequest, m *revokdv1.Match) { r.Match, r.Who = m, nil }), req, req.Options)
		},
	}
	match.add(cmd)
	expiry.add(cmd, "when the block ends by itself (default: after 400 days, or the ceiling of the node)")
	write.add(cmd)
	c.clientFlags(cmd)
	return cmd
}

func (c *cli) unblockCommand() *cobra.Command {
	var match matchFlags
	var write writeFlags
	cmd := &cobra.Command{
		Use:   "unblock",
		Short: "Lift a block",
		Long: `Lift the block of exactly these claims. Other revocations stay: cutoffs and denied tokens cannot be
lifted. After a revocation, issue a new token. "revokd withdraw" takes back a --kid or a --below.`,
		Example: `  revokd unblock --user mallory --reason reinstated`,
		Args:    namedByFlag,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, who, err := match.parse(cmd)
			if err != nil {
				return err
			}
			if err := write.patience(c, cmd); err != nil {
				return err
			}
			svc, err := c.service()
			if err != nil {
				return err
			}
			req := &revokdv1.UnblockRequest{Match: m, Who: who, Reason: write.reasonValue(), Comment: write.comment, Options: write.options()}
			if write.dryRun {
				return rehearse(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Unblock{Unblock: req}})
			}
			return sendWrite(cmd.Context(), c, orAsMatch(svc.Unblock, match.earlier, func(r *revokdv1.UnblockRequest, m *revokdv1.Match) { r.Match, r.Who = m, nil }), req, req.Options)
		},
	}
	match.add(cmd)
	write.add(cmd)
	c.clientFlags(cmd)
	return cmd
}
