package tokencmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// blockKinds maps the values of --kind to kinds of rules.
var blockKinds = map[string]revokdv1.RuleKind{
	"": revokdv1.RuleKind_RULE_KIND_UNSPECIFIED, "block": revokdv1.RuleKind_RULE_KIND_BLOCK,
	"key": revokdv1.RuleKind_RULE_KIND_DENY, "below": revokdv1.RuleKind_RULE_KIND_BELOW,
}

func blocksCommand(c *cmdutil.Env) *cobra.Command {
	var kind string
	var most int
	cmd := &cobra.Command{
		Use:   "blocks",
		Short: "List the blocks, the revoked signing keys and the minimum versions",
		Long: `List the blocks, the revoked signing keys and the minimum versions, the newest first.

Logouts and revoked ids are not listed. If one rejects new logins, pass a rejected token to
"revokd explain".

Author, comment and name come from the audit logs of all nodes. Names need --audit-values.
A writer sees the revocations that have a name within its grants. An administrator sees all.

"revokd blocks lift" takes one back. The exit code is 1 if the node may lack changes.`,
		Example: `  revokd blocks
  revokd blocks --kind key --output json`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			only, ok := blockKinds[kind]
			if !ok {
				return cmdutil.Usagef("--kind: malformed: want block, key or below")
			} else if most < 1 {
				return cmdutil.Usagef("--most: out of range: want at least 1")
			}

			list, err := listBlocks(cmd.Context(), c, &revokdv1.BlocksRequest{Kind: only}, most)
			if err != nil {
				return err
			}
			err = c.Print(list, func(w io.Writer) { printBlocks(w, list) })
			if err == nil && list.GetStale() {
				err = cmdutil.ExitCode(cmdutil.ExitError)
			}
			return err
		},
	}

	cmd.Flags().StringVar(&kind, "kind", "", "only revocations of one kind: block, key or below")
	cmd.Flags().IntVar(&most, "most", 1000, "stop after about this many revocations")
	c.AddClientFlags(cmd)
	cmd.AddCommand(liftCommand(c))
	return cmd
}

// listBlocks fetches and concatenates pages of the block list. It stops at the end of the list, or when the number of
// entries reaches the parameter most.
func listBlocks(ctx context.Context, c *cmdutil.Env, m *revokdv1.BlocksRequest, most int) (*revokdv1.BlocksResponse, error) {
	svc, err := c.ClusterService()
	if err != nil {
		return nil, err
	}

	all := new(revokdv1.BlocksResponse)
	m.Most = int32(min(most, 1000))
	for {
		page, err := cmdutil.Call(ctx, c, svc.Blocks, m)
		if err != nil {
			return nil, err
		}

		all.Entries = append(all.Entries, page.GetEntries()...)
		all.Next = page.GetNext()
		all.Stale = all.GetStale() || page.GetStale()
		all.Unsearched = all.GetUnsearched() || page.GetUnsearched()
		if len(page.GetSilent()) > 0 {
			all.Silent = page.GetSilent()
		}
		if all.GetNext() == "" || len(all.GetEntries()) >= most {
			return all, nil
		}
		m.Before = all.GetNext()
	}
}

func printBlocks(w io.Writer, list *revokdv1.BlocksResponse) {
	rows := [][]string{{"ID", "RULE", "NAME", "SINCE", "UNTIL", "AUTHOR", "COMMENT"}}
	uncertain := false
	for _, e := range list.GetEntries() {
		name := ""
		since := "-"
		if m, err := wire.Match(e.GetMatch()); err == nil {
			b, _ := m.MarshalJSON() // the values of a match can always be encoded
			name = string(b)
		}
		if e.GetRule().GetSince() != nil {
			since = cmdutil.FormatTime(e.GetRule().GetSince())
		}
		until := cmdutil.FormatTime(e.GetRule().GetExpiresAt())
		if isEndless(e.GetRule()) {
			until = "no end"
		}
		rows = append(rows, []string{
			e.GetId(), ruleText(e.GetRule()), cmdutil.OrDash(name), since, until,
			cmdutil.OrDash(e.GetAuthor()), cmdutil.OrDash(e.GetComment()),
		})
		uncertain = uncertain || e.GetUncertain()
	}

	if len(rows) > 1 {
		cmdutil.Table(w, rows)
	} else {
		fmt.Fprintln(w, "no entries that this caller may see")
	}

	for _, n := range list.GetSilent() {
		fmt.Fprintf(w, "the audit log of %s is missing: %s\n", n.GetName(), cmdutil.OneLine(n.GetError()))
	}
	for _, note := range []struct {
		applies bool
		text    string
	}{
		{list.GetNext() != "", "there are older entries: raise --most"},
		{list.GetUnsearched(), "the search of the audits has run out of time, so names may be missing"},
		{uncertain, "the fingerprint key is being changed, so an entry without a name may have been lifted already"},
		{list.GetStale(), "the node is not ready or is partitioned, so it may lack changes"},
	} {
		if note.applies {
			fmt.Fprintln(w, note.text)
		}
	}
}

func liftCommand(c *cmdutil.Env) *cobra.Command {
	var write writeFlags
	var remains string
	cmd := &cobra.Command{
		Use:   "lift ID",
		Short: "Take back a revocation from the list of blocks",
		Long: `Lift the block, or withdraw the key or the minimum version, that has this id in "revokd blocks".

Only an administrator withdraws, or lifts a block without a name. A withdrawal has the two steps of
"revokd withdraw". Other revocations can still reject the same tokens: "revokd explain" shows them.`,
		Example: `  revokd blocks lift 5c4f0d9a2b7e556c1f0c0d9a2b7e5510 --comment "wrong user"
  revokd blocks lift 9b1d0d9a2b7e556c1f0c0d9a2b7e5577 --remains 7    # a minimum version`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cmdutil.Usagef("want one id, as \"revokd blocks\" prints it")
			} else if _, err := revocation.ParseFingerprint(args[0]); err != nil {
				return cmdutil.Usagef("%v", err)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if err := write.extendTimeout(c, cmd); err != nil {
				return err
			}

			list, err := listBlocks(ctx, c, &revokdv1.BlocksRequest{Id: args[0]}, 1)
			if err != nil {
				return err
			} else if len(list.GetEntries()) == 0 {
				return errors.New("no entry that is in force, and that this caller may see, has this id")
			}
			req, err := undoRequest(list.GetEntries()[0], strings.TrimSpace(remains), &write)
			if err != nil {
				return err
			}

			svc, err := c.RevocationService()
			switch {
			case err != nil:
				return err
			case write.dryRun:
				return dryRun(ctx, c, svc, req)
			case req.GetUnblock() != nil:
				if err := sendWrite(ctx, c, svc.Unblock, req.GetUnblock(), req.GetUnblock().GetOptions()); err != nil {
					return err
				}
				return checkLifted(ctx, c, list.GetEntries()[0])
			}
			return sendWrite(ctx, c, svc.Withdraw, req.GetWithdraw(), req.GetWithdraw().GetOptions())
		},
	}

	cmd.Flags().StringVar(&remains, "remains", "", "for a minimum version: the one that remains, or none")
	write.add(cmd)
	c.AddClientFlags(cmd)
	return cmd
}

// checkLifted returns an error if a part of block e is still in force after the unblock. "block --user" stores one
// record for each claim that can hold a user id (sub, user_id and others), and the unblock may have missed some.
func checkLifted(ctx context.Context, c *cmdutil.Env, e *revokdv1.BlockEntry) error {
	for _, id := range e.GetRecords() {
		left, err := listBlocks(ctx, c, &revokdv1.BlocksRequest{Id: id}, 1)
		if err != nil {
			return err
		} else if len(left.GetEntries()) > 0 {
			return fmt.Errorf("a part of the block is still in force: an administrator lifts it by the id %s", id)
		}
	}
	return nil
}

// undoRequest returns the request that undoes an entry: an unblock for a block, and otherwise a withdrawal.
func undoRequest(e *revokdv1.BlockEntry, remains string, write *writeFlags) (*revokdv1.RehearseRequest, error) {
	// Nodes store only hashes, so an entry's claim values are known only if an audit log has them. Without them,
	// identify the entry by the ids of its records.
	var records []string
	if e.GetMatch() == nil {
		records = e.GetRecords()
	}
	kind := e.GetRule().GetKind()
	claim := e.GetRule().GetCompared()
	if (kind == revokdv1.RuleKind_RULE_KIND_BELOW) != (remains != "") {
		return nil, cmdutil.Usagef("--remains: a minimum version needs it, and no other revocation takes it")
	}

	if kind == revokdv1.RuleKind_RULE_KIND_BLOCK {
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Unblock{Unblock: &revokdv1.UnblockRequest{
			Match: e.GetMatch(), Records: records, Comment: write.comment, Options: write.options(),
			Reason: cmp.Or(write.reasonValue(), revokdv1.Reason_REASON_REINSTATED),
		}}}, nil
	}

	m := &revokdv1.WithdrawRequest{Match: e.GetMatch(), Records: records, Comment: write.comment, Options: write.options()}
	if n, err := strconv.ParseInt(remains, 10, 64); err == nil {
		m.Remains = &revokdv1.WithdrawRequest_Below{Below: &revokdv1.Below{Claim: claim, Value: n}}
	} else if remains == "none" {
		m.Remains = &revokdv1.WithdrawRequest_NoThreshold{NoThreshold: claim}
	} else if remains != "" {
		return nil, cmdutil.Usagef("--remains: malformed: want a whole number, or none")
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Withdraw{Withdraw: m}}, nil
}
