package tokencmd

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

type revokeFlags struct {
	match  matchFlags
	write  writeFlags
	expiry expiryFlags
	bulk   bulkFlags

	token, keepSession, keepJTI, below string
	keepTokens                         []string
	verified                           bool

	scope        cmdutil.ChoiceFlag
	issuedBefore cmdutil.TimeFlag
}

func revokeCommand(c *cmdutil.Env) *cobra.Command {
	f := &revokeFlags{scope: cmdutil.ChoiceFlag{Allowed: enumNames(revokdv1.Scope_name, "SCOPE_"), Synonyms: map[string]string{"user": "subject"}}, issuedBefore: cmdutil.TimeFlag{Now: time.Now}}
	cmd := &cobra.Command{
		Use:   "revoke [TOKEN]",
		Short: "Revoke a token, a session, or every token that matches",
		Long: `Revoke one token (--token), its session or all tokens of its user (--scope), or every token with
certain claims. To log a user out, prefer "revokd logout", which waits until a new login works.

If the claims name a token, a session or a signing key, later tokens are rejected too. Anything wider
revokes the tokens that were issued before now, or before --issued-before, or whose integer claim is
--below a value. The answer says what a later login needs to be accepted.

The command asks before it revokes every token, or every token of an issuer. At a terminal it waits
for "yes". Elsewhere it ends with exit code 1 and prints a code. Repeat it within two minutes with
--confirm CODE.

When the command returns, the revocation has the durability that it prints. In a cluster it also
lists the nodes that hold the revocation. If there are fewer than --ack asks for, the exit code is
1. The revocation is then durable and in force on the node that was asked, and reaches the others as
soon as possible. It is also stored, with exit code 1, if tokens are dated too far ahead for it.

Lists of ids (--from-file with --as):

A wrong id would silently revoke nothing, so ambiguous lines are refused, such as blacklist:a1 or
"a1 # text". Use --prefix, --whole-ids or quotes. A prefix such as shop- is not refused, and neither
are the values in HGETALL output, so use HKEYS.

The node compares the ids with the tokens that it has seen. It adds a note if yours look different,
such as numbers where tokens have UUIDs. Before any traffic it says that it had nothing to compare
with. In any case check one id: "revokd check" must call a token that has it revoked.

Tables (--from-file):

A table with a header can be CSV, JSON, or the output of mysql, psql or sqlite3. The columns are
user, session, client, tenant, jti, token, iss, exp, issued_before, scope and reason, or usual names
such as user_id. Without jti or token, any other column is an error, because ignoring it could
revoke too much.

issued_before beside a user, client or tenant revokes only the tokens issued before that time, to
replay missed logouts. Names such as time, revoked_at and password_changed_at work too. Give Unix
seconds or milliseconds, or a time with its zone, such as "2026-01-31 12:00:00+01".

A table with jti or token may have extra columns. They are ignored, so every row is revoked,
whatever a column such as is_active or status says. A row is skipped only if its revoked is false.
Without that column, a row with an empty revoked_at or blacklisted_at is refused: its token stays
valid, the other rows are revoked, and the exit code is 1. exp is in Unix seconds or a date, which
without a zone counts as UTC-12, the latest possible. A note at the end names the ignored columns.
To see it before your cluster stores anything, send the file to a node with --dev first.

scope and reason are not extra columns. scope is token, session or subject, and needs token. reason
is one of revokd's reasons, such as logout. Another value, such as "read write", gets its row
refused, so remove or rename the column. Only in a table with extra columns is an unknown reason
ignored.`,
		Example: `  # one token, its session, or all tokens of a user; see also "revokd logout"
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
  revokd revoke --from-file users.txt --as user
  revokd revoke --from-file tokens.txt --as token --verified   # authentic tokens, at a node without a key`,
		Args: tokenArg,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.write.extendTimeout(c, cmd); err != nil {
				return err
			}
			if f.bulk.file != "" {
				return revokeFromFile(c, cmd, f)
			}

			req, err := f.request(c, cmd)
			if err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}

			if f.write.dryRun {
				write := &revokdv1.RehearseRequest_Revoke{Revoke: req}
				return dryRun(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: write})
			}
			return sendWrite(cmd.Context(), c, svc.Revoke, req, req.Options)
		},
	}

	cmd.Flags().StringVar(&f.token, "token", "", "a signed token, which the node verifies; @file reads it from a file, - from stdin")
	addVerifiedFlag(cmd, &f.verified)
	cmdutil.ChoiceVar(cmd, &f.scope, "scope",
		"with --token: revoke the token, its session, or all tokens of its subject (default token)")
	f.match.add(cmd)
	cmd.Flags().StringVar(&f.below, "below", "",
		"revoke matching tokens whose claim is less than a value, missing or not a whole number: token_version=7")
	cmd.Flags().Var(&f.issuedBefore, "issued-before", "revoke matching tokens that were issued before this time: "+
		"RFC 3339, Unix milliseconds, or relative to now such as -10m")
	f.expiry.add(cmd, "when the node may evict the revocation (default: when all tokens that it names have expired)")
	cmd.Flags().StringArrayVar(&f.keepTokens, "keep-token", nil, "exempt the session of this token, or the token itself if it has none; @file reads it from a file, - from stdin; repeat the flag for a refresh token")
	cmd.Flags().StringVar(&f.keepSession, "keep-session", "", "exempt this session")
	cmd.Flags().StringVar(&f.keepJTI, "keep-jti", "", "exempt the token with this jti")
	f.write.add(cmd)
	f.bulk.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

func (f *revokeFlags) request(c *cmdutil.Env, cmd *cobra.Command) (*revokdv1.RevokeRequest, error) {
	for _, name := range []string{"errors", "resume-file", "restart", "prefix", "whole-ids"} {
		if cmd.Flags().Changed(name) {
			return nil, cmdutil.Usagef("--%s: only with --from-file", name)
		}
	}
	if err := errors.Join(cmdutil.Exclusive(cmd, "keep-token", "keep-session", "keep-jti"), cmdutil.Exclusive(cmd, "below", "issued-before")); err != nil {
		return nil, err
	}

	req := &revokdv1.RevokeRequest{
		Reason: f.write.reasonValue(), Comment: f.write.comment, IssuedBefore: f.issuedBefore.Proto(), Options: f.write.options(),
	}
	if err := f.setTarget(c, cmd, req); err != nil {
		return nil, err
	}
	var err error
	if req.ExpiresAt, err = f.expiry.expiresAt(cmd); err != nil {
		return nil, err
	}
	if cmd.Flags().Changed("below") {
		if req.Below, err = parseBelow(f.below); err != nil {
			return nil, err
		}
	}

	req.Keeps, err = f.exemptions(c, cmd)
	return req, err
}

// setTarget sets what req revokes: the token of --token, or the tokens that the match flags select.
func (f *revokeFlags) setTarget(c *cmdutil.Env, cmd *cobra.Command, req *revokdv1.RevokeRequest) error {
	if !cmd.Flags().Changed("token") {
		if f.scope.Value != "" {
			return cmdutil.Usagef("--scope: only with --token")
		}
		if !f.match.given(cmd) {
			return cmdutil.Usagef("nothing to revoke: name a token with --token, tokens with --user, --session, --match and so on, or --everything")
		}
		m, who, err := f.match.parse(cmd)
		req.Target = &revokdv1.RevokeRequest_Match{Match: m}
		if who != nil {
			req.Target = &revokdv1.RevokeRequest_Who{Who: who}
		}
		return err
	}

	if f.match.given(cmd) {
		return cmdutil.Usagef("--token: conflict: either a token or claims")
	}
	token, err := readToken(c, "token", f.token)
	req.Target = &revokdv1.RevokeRequest_Token{Token: token}
	req.Verified = f.verified
	req.Scope = revokdv1.Scope(revokdv1.Scope_value["SCOPE_"+strings.ToUpper(f.scope.Value)])
	return err
}

func parseBelow(s string) (*revokdv1.Below, error) {
	claim, text, ok := strings.Cut(s, "=")
	n, err := strconv.ParseInt(text, 10, 64)
	if !ok || claim == "" || err != nil {
		return nil, cmdutil.Usagef("--below: malformed: want a claim and an integer such as token_version=7")
	}
	return &revokdv1.Below{Claim: claim, Value: n}, nil
}

// exemptions returns the sessions or tokens that the --keep-* flags exclude from the revocation.
func (f *revokeFlags) exemptions(c *cmdutil.Env, cmd *cobra.Command) ([]*revokdv1.Keep, error) {
	switch flags := cmd.Flags(); {
	case flags.Changed("keep-token"):
		var keeps []*revokdv1.Keep
		for _, text := range f.keepTokens {
			token, err := readToken(c, "keep-token", text)
			if err != nil {
				return nil, err
			}
			keeps = append(keeps, &revokdv1.Keep{Kept: &revokdv1.Keep_Token{Token: token}, Verified: f.verified})
		}
		return keeps, nil
	case flags.Changed("keep-session"):
		if f.keepSession == "" {
			return nil, cmdutil.Usagef("--keep-session: empty")
		}
		return []*revokdv1.Keep{{Kept: &revokdv1.Keep_Session{Session: f.keepSession}}}, nil
	case flags.Changed("keep-jti"):
		if f.keepJTI == "" {
			return nil, cmdutil.Usagef("--keep-jti: empty")
		}
		return []*revokdv1.Keep{{Kept: &revokdv1.Keep_Jti{Jti: f.keepJTI}}}, nil
	}
	return nil, nil
}

func blockCommand(c *cmdutil.Env) *cobra.Command {
	var match matchFlags
	var write writeFlags
	var expiry expiryFlags
	cmd := &cobra.Command{
		Use:   "block",
		Short: "Reject every matching token, old or new, until the block is lifted or expires",
		Long: `Reject every matching token, whenever it was issued, until "revokd unblock" or the deadline. Use it
for a suspended user, or for a client application that must not come back. A block never shortens an
earlier one: unblock first.

With the reason credential-stolen, token-reused, password-changed or user-deleted, it also logs the
matching tokens out, so that they stay revoked after the block.

The exit code is 1 if the block matches no token, or leaves the user's refresh tokens valid. It is
stored all the same, and the message names the cure. An id that all users share is refused.`,
		Example: `  revokd block --user mallory --reason user-suspended
  revokd block --issuer https://id.example --client web --ttl 30d`,
		Args: rejectBareID,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, who, err := match.parse(cmd)
			if err != nil {
				return err
			}
			if err := write.extendTimeout(c, cmd); err != nil {
				return err
			}
			until, err := expiry.expiresAt(cmd)
			if err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}

			req := &revokdv1.BlockRequest{Match: m, Who: who, ExpiresAt: until, Reason: write.reasonValue(), Comment: write.comment, Options: write.options()}
			if write.dryRun {
				write := &revokdv1.RehearseRequest_Block{Block: req}
				return dryRun(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: write})
			}
			return sendWrite(cmd.Context(), c, svc.Block, req, req.Options)
		},
	}

	match.add(cmd)
	expiry.add(cmd, "when the block expires (default: never)")
	write.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

func unblockCommand(c *cmdutil.Env) *cobra.Command {
	var match matchFlags
	var write writeFlags
	cmd := &cobra.Command{
		Use:   "unblock",
		Short: "Lift a block",
		Long: `Lift the block that has the same flags. Other revocations stay: cutoffs and revoked tokens cannot be
lifted. After a revocation, issue a new token. "revokd withdraw" takes back other revocations that
reject new logins. The exit code is 1 if there was no such block, and the id matches no token.`,
		Example: `  revokd unblock --user mallory --reason reinstated`,
		Args:    rejectBareID,
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, who, err := match.parse(cmd)
			if err != nil {
				return err
			}
			if err := write.extendTimeout(c, cmd); err != nil {
				return err
			}
			svc, err := c.RevocationService()
			if err != nil {
				return err
			}

			req := &revokdv1.UnblockRequest{Match: m, Who: who, Reason: write.reasonValue(), Comment: write.comment, Options: write.options()}
			if write.dryRun {
				write := &revokdv1.RehearseRequest_Unblock{Unblock: req}
				return dryRun(cmd.Context(), c, svc, &revokdv1.RehearseRequest{Request: write})
			}
			return sendWrite(cmd.Context(), c, svc.Unblock, req, req.Options)
		},
	}

	match.add(cmd)
	write.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}
