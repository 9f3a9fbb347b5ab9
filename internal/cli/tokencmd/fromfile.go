package tokencmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// bulkFlags are the flags of revoke --from-file.
type bulkFlags struct {
	file, errorsFile, resumeFile string
	as                           cmdutil.ChoiceFlag
	prefix                       string
	restart, wholeIDs            bool
}

func (f *bulkFlags) add(cmd *cobra.Command) {
	cmdutil.FileVar(cmd.Flags(), &f.file, "from-file", "",
		`revoke everything in a list, or in stdin with -. The list can be CSV or the table of a database, with a `+
			`header such as user, user,issued_before, jti,iss,exp or token; with --as it has one id or token per `+
			`line; or it has JSON, one object per line or an array: {"user":"..","issued_before":..}, `+
			`{"jti":"..","iss":"..","exp":..}, {"match":{..},"expires_at":..,"issued_before":..,"below":{..}} or `+
			`{"token":"..","scope":".."}, each with an optional "reason"`)
	f.as.Allowed = bulk.Roles
	cmdutil.ChoiceVar(cmd, &f.as, "as", "with --from-file: what each line of a plain list names")
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "with --as: the lines are keys, and this prefix precedes each id")
	cmd.Flags().BoolVar(&f.wholeIDs, "whole-ids", false, "with --as: accept odd ids, as with colons, spaces, | or #")
	cmdutil.FileVar(cmd.Flags(), &f.errorsFile, "errors", "",
		"with --from-file: append a JSON object for each refused line to this file")
	cmdutil.FileVar(cmd.Flags(), &f.resumeFile, "resume-file", "",
		"with --from-file: file for the progress (default: the name of the list + "+resumeSuffix+")")
	cmd.Flags().BoolVar(&f.restart, "restart", false, "with --from-file: begin again, although an earlier run has left a resume file")
}

const resumeSuffix = ".revokd-progress"

// allowedWithFromFile are the flags of revoke that may be combined with --from-file, in addition to connection flags
// such as --addr.
var allowedWithFromFile = map[string]bool{
	"from-file": true, "as": true, "prefix": true, "whole-ids": true,
	"errors": true, "resume-file": true, "restart": true,
	"reason": true, "comment": true, "ack": true, "ack-timeout": true, "verified": true,
}

// notInLines are the other flags of revoke that no line of a list can replace.
var notInLines = strings.Fields("dry-run confirm idempotency-key keep-token keep-session keep-jti everything")

// revokeFromFile implements revoke --from-file.
func revokeFromFile(c *cmdutil.Env, cmd *cobra.Command, f *revokeFlags) error {
	if err := checkFileFlags(cmd, f); err != nil {
		return err
	}
	svc, err := c.RevocationService()
	if err != nil {
		return err
	}
	src, err := openSource(c, &f.bulk, f.verified)
	if err != nil {
		return err
	}
	defer src.close()

	// Fail fast on a wrong address. bulk.Run would keep retrying it, as it does during an outage.
	if _, err := cmdutil.Call(cmd.Context(), c, svc.Status, &revokdv1.StatusRequest{}); err != nil {
		return err
	}

	// Detect the format from the first lines, then skip what an earlier run has done.
	input, form, err := bulk.Open(src.in,
		bulk.Plain{As: f.bulk.as.Value, Prefix: f.bulk.prefix, Whole: f.bulk.wholeIDs})
	if err == nil {
		_, err = io.CopyN(io.Discard, input, src.resumeFrom.Offset)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", src.name, err)
	}
	if note := form.Note(); note != "" {
		fmt.Fprintf(c.Stderr, "note: %s\n", note)
	}
	refusals, err := newRefusalReporter(c.Stderr, src.name, form.Entries(), f.bulk.errorsFile)
	if err != nil {
		return err
	}
	defer refusals.close()

	meter := cmdutil.NewMeter(c.Stderr, src.size, src.resumeFrom.Offset, time.Now())
	refusals.beforePrint = meter.Clear
	options := f.write.options()
	options.IdempotencyKey = "" // idempotency keys apply to unary calls, not to streams
	var receipt *revokdv1.Receipt
	var notes []*revokdv1.CountedNote
	done, err := bulk.Run(cmd.Context(), bulk.Config{
		Service: svc, FailOver: c.FailOver, Input: input, Form: form, Start: src.resumeFrom, Options: options,
		Default: &revokdv1.RevokeRequest{Reason: f.write.reasonValue(), Comment: f.write.comment, Verified: f.verified},
		Refused: refusals.add, Confirmed: func(r *revokdv1.Receipt) { receipt = r },
		Noted: func(of []*revokdv1.CountedNote) { notes = of },
		Ignored: func(columns []string) {
			meter.Clear()
			fmt.Fprintf(c.Stderr, "note: ignored columns: %s\n", strings.Join(columns, ", "))
		},
		Settled: func(p bulk.Progress) error {
			now := time.Now()
			meter.Update(p.Offset, p.Line, now)
			return src.maybeCheckpoint(p, now)
		},
	})
	meter.Clear()
	for _, n := range notes {
		fmt.Fprintf(c.Stderr, "%s (entries: %d)\n", noteText(n.GetNote()), n.GetItems())
	}

	// ErrUnconfirmed means that the node has stored all lines, but too few other nodes have confirmed them. There is
	// nothing to resume, so print the summary first and report that error afterwards.
	unconfirmed := errors.Is(err, bulk.ErrUnconfirmed) && cmd.Context().Err() == nil
	if err != nil && !unconfirmed {
		return checkpointAfterError(cmd.Context(), c, src, done, err)
	}
	if err := errors.Join(refusals.close(), src.removeCheckpoint()); err != nil {
		return err
	}
	if done.Revoked+done.Covered+done.AlreadyExpired+done.Refused == 0 {
		return fmt.Errorf("%s: missing: the list is empty, and nothing was revoked", src.name)
	}

	if unconfirmed {
		receipt = nil // printed with the error instead
	}
	if err := printSummary(c, done, receipt); err != nil {
		return err
	}
	if unconfirmed {
		return underReplicatedError(c, err)
	}
	if done.Refused > 0 {
		return cmdutil.ExitCode(cmdutil.ExitError)
	}
	return nil
}

// underReplicatedError returns the error of a bulk write that too few nodes have confirmed. If the node sent no
// receipt, it adds the connection error as the cause.
func underReplicatedError(c *cmdutil.Env, err error) error {
	if wire.Detail[revokdv1.Receipt](err) != nil {
		return err
	}
	_, cause, _ := cmdutil.Describe(c.ExplainFailure(err))
	return fmt.Errorf("%w: %s", bulk.ErrUnconfirmed, cause)
}

// checkFileFlags rejects flags that cannot be combined with --from-file, or with each other.
func checkFileFlags(cmd *cobra.Command, f *revokeFlags) error {
	var err error
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		switch {
		case err != nil, allowedWithFromFile[flag.Name], cmdutil.IsClientFlag(flag.Name):
		case slices.Contains(notInLines, flag.Name):
			err = cmdutil.Usagef("--%s: conflict: it is for one revocation, not for --from-file", flag.Name)
		default:
			err = cmdutil.Usagef("--%s: conflict: with --from-file, put it into the lines", flag.Name)
		}
	})

	if err == nil && f.bulk.as.Value == "" && (f.bulk.prefix != "" || f.bulk.wholeIDs) {
		err = cmdutil.Usagef("--as: missing: --prefix and --whole-ids need it to know what the ids name")
	}
	if err == nil && f.bulk.file == "-" && (f.bulk.resumeFile != "" || f.bulk.restart) {
		err = cmdutil.Usagef("--from-file: conflict: stdin cannot be resumed: use a file")
	}
	return err
}

// checkpointAfterError saves a checkpoint after a run has stopped early, and returns an error that tells the user how
// to resume.
func checkpointAfterError(ctx context.Context, c *cmdutil.Env, src *listSource, done bulk.Progress, err error) error {
	advice := "run the same command again to continue"
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case errors.Is(err, bulk.ErrInput):
		if !errors.As(err, new(*fs.PathError)) { // the content is at fault, not the disk
			advice = "correct the list, and run it with --restart"
		}
		err = fmt.Errorf("%s: %w", src.name, err)
	default:
		err = c.ExplainFailure(err)
	}

	if src.resumePath == "" {
		return fmt.Errorf("%w; done: %s of stdin", err, cmdutil.Count(done.Line, "line"))
	}
	if saveErr := src.writeCheckpoint(done); saveErr != nil {
		return errors.Join(err, saveErr)
	}
	return fmt.Errorf("%w; done: %s; %s", err, cmdutil.Count(done.Line, "line"), advice)
}

// printSummary prints the counts of revoked, covered, expired and rejected lines and, in a cluster, the receipt.
func printSummary(c *cmdutil.Env, p bulk.Progress, receipt *revokdv1.Receipt) error {
	receiptJSON, err := clusterReceiptJSON(receipt)
	if err != nil {
		return err
	}

	out := struct {
		Lines          int64           `json:"lines"`
		Revoked        int64           `json:"revoked"`
		Covered        int64           `json:"covered"`
		AlreadyExpired int64           `json:"already_expired"`
		Refused        int64           `json:"refused"`
		Receipt        json.RawMessage `json:"receipt,omitempty"`
	}{p.Line, p.Revoked, p.Covered, p.AlreadyExpired, p.Refused, receiptJSON}
	return c.PrintValue(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %d revoked, %d covered, %d already expired, %d refused\n", cmdutil.Count(p.Line, "line"), p.Revoked, p.Covered, p.AlreadyExpired, p.Refused)
		if receiptJSON != nil {
			fmt.Fprintln(w, cmdutil.ReceiptText(receipt))
		}
	})
}

// clusterReceiptJSON encodes a receipt. It returns nil for a single node, whose receipt is not worth printing.
func clusterReceiptJSON(r *revokdv1.Receipt) (json.RawMessage, error) {
	if len(r.GetConfirmed())+len(r.GetUnconfirmed()) < 2 {
		return nil, nil
	}
	return cmdutil.CompactJSON(r)
}
