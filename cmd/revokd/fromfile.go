package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/cmd/revokd/internal/bulk"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// bulkFlags are the flags of revoke --from-file.
type bulkFlags struct {
	file, errors, resume string
	as                   choice
	prefix               string
	restart, whole       bool
}

func (f *bulkFlags) add(cmd *cobra.Command) {
	fileVar(cmd.Flags(), &f.file, "from-file", "",
		`revoke all entries of a list, or of stdin with -. The list can be CSV or the table of a database, with a header such as user, jti,iss,exp or token; with --as it has one id or token per line; or it has JSON, one object per line or an array: {"user":".."}, `+
			`{"jti":"..","iss":"..","exp":..}, {"match":{..},"expires_at":..,"issued_before":..,"below":{..}} or {"token":"..","scope":".."}, each with an optional "reason"`)
	f.as.allowed = bulk.Roles
	choiceFlag(cmd, &f.as, "as", "with --from-file: what each line of a plain list names")
	cmd.Flags().StringVar(&f.prefix, "prefix", "", "with --as: the lines are keys, and this text stands before each id")
	cmd.Flags().BoolVar(&f.whole, "whole-ids", false, "with --as: colons, blanks, | and # belong to the ids")
	fileVar(cmd.Flags(), &f.errors, "errors", "", "with --from-file: append a JSON object for each refused line to this file")
	fileVar(cmd.Flags(), &f.resume, "resume-file", "", "with --from-file: file for the progress (default: the name of the list + "+resumeSuffix+")")
	cmd.Flags().BoolVar(&f.restart, "restart", false, "with --from-file: begin again, although an earlier run has left a resume file")
}

const resumeSuffix = ".revokd-progress"

// perLine are the flags of revoke that can be combined with --from-file. The content of other flags belongs into the lines.
var perLine = map[string]bool{
	"from-file": true, "as": true, "prefix": true, "whole-ids": true,
	"errors": true, "resume-file": true, "restart": true,
	"reason": true, "comment": true, "ack": true, "ack-timeout": true, "addr": true, "timeout": true, "output": true,
}

// revokeFile revokes the entries of a file.
func (c *cli) revokeFile(cmd *cobra.Command, f *revokeFlags) error {
	if err := checkFileFlags(cmd, f); err != nil {
		return err
	}
	svc, err := c.service()
	if err != nil {
		return err
	}
	src, err := c.openSource(&f.bulk)
	if err != nil {
		return err
	}
	defer src.close()
	// This finds a wrong address at once. The import itself waits patiently for a node that has gone away.
	if _, err := call(cmd.Context(), c, svc.Status, &revokdv1.StatusRequest{}); err != nil {
		return err
	}
	input, form, err := bulk.Open(src.in, bulk.Plain{As: f.bulk.as.value, Prefix: f.bulk.prefix, Whole: f.bulk.whole})
	if err == nil {
		_, err = io.CopyN(io.Discard, input, src.start.Offset)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", src.name, err)
	}
	if note := form.Note(); note != "" {
		fmt.Fprintf(c.stderr, "note: %s\n", note)
	}
	refusals, err := openRefusals(c.stderr, src.name, form.Entries(), f.bulk.errors)
	if err != nil {
		return err
	}
	defer refusals.close()

	meter := newMeter(c.stderr, src.size, src.start.Offset, time.Now())
	refusals.before = meter.clear
	options := f.write.options()
	options.IdempotencyKey = "" // it belongs to a single call
	var receipt *revokdv1.Receipt
	var notes []*revokdv1.CountedNote // from each stream
	done, err := bulk.Run(cmd.Context(), bulk.Config{
		Service: svc, Input: input, Form: form, Start: src.start, Options: options,
		Default: &revokdv1.RevokeRequest{Reason: f.write.reasonValue(), Comment: f.write.comment},
		Refused: refusals.add, Confirmed: func(r *revokdv1.Receipt) { receipt = r },
		Noted: func(of []*revokdv1.CountedNote) { notes = append(notes, of...) },
		Settled: func(p bulk.Progress) error {
			now := time.Now()
			meter.update(p, now)
			return src.save(p, now)
		},
	})
	meter.clear()
	for _, n := range notes {
		fmt.Fprintf(c.stderr, "note: %s (entries: %d)\n", n.GetNote().GetMessage(), n.GetItems())
	}
	unconfirmed := errors.Is(err, bulk.ErrUnconfirmed) && cmd.Context().Err() == nil
	if err != nil && !unconfirmed {
		return c.interrupted(cmd.Context(), src, done, err)
	}
	if err := errors.Join(refusals.close(), src.remove()); err != nil {
		return err
	}
	if done.Revoked+done.Covered+done.AlreadyExpired+done.Refused == 0 {
		return fmt.Errorf("%s: missing: the list is empty, and nothing was revoked", src.name)
	}
	if unconfirmed {
		receipt = nil // the error contains it
	}
	if err := c.printSummary(done, receipt); err != nil {
		return err
	}
	if unconfirmed {
		return c.tooFew(err)
	}
	if done.Refused > 0 {
		return exitCode(exitError)
	}
	return nil
}

// tooFew returns the error of many revocations that too few nodes have confirmed, with the cause if no receipt tells it.
func (c *cli) tooFew(err error) error {
	if receiptOf(err) != nil {
		return err
	}
	_, cause, _ := describe(c.explainFailure(err))
	return fmt.Errorf("%w: %s", bulk.ErrUnconfirmed, cause)
}

func checkFileFlags(cmd *cobra.Command, f *revokeFlags) error {
	var err error
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if err == nil && !perLine[flag.Name] {
			err = usagef("--%s: conflict: with --from-file, put it into the lines", flag.Name)
		}
	})
	if err == nil && f.bulk.as.value == "" && (f.bulk.prefix != "" || f.bulk.whole) {
		err = usagef("--as: missing: --prefix and --whole-ids need it to know what the ids name")
	}
	if err == nil && f.bulk.file == "-" && (f.bulk.resume != "" || f.bulk.restart) {
		err = usagef("--from-file: conflict: stdin cannot be resumed: use a file")
	}
	return err
}

// interrupted saves the progress and says how to continue.
func (c *cli) interrupted(ctx context.Context, src *source, done bulk.Progress, err error) error {
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case errors.Is(err, bulk.ErrInput):
		err = fmt.Errorf("%s: %w", src.name, err)
	default:
		err = c.explainFailure(err)
	}
	if src.resume == "" {
		return fmt.Errorf("%w; done: %s of stdin", err, amount(done.Line, "line"))
	}
	if saveErr := src.write(done); saveErr != nil {
		return errors.Join(err, saveErr)
	}
	return fmt.Errorf("%w; done: %s; run the same command again to continue", err, amount(done.Line, "line"))
}

// printSummary prints how many lines had which result, and in a cluster who holds the revocations.
func (c *cli) printSummary(p bulk.Progress, receipt *revokdv1.Receipt) error {
	shared, err := ofCluster(receipt)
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
	}{p.Line, p.Revoked, p.Covered, p.AlreadyExpired, p.Refused, shared}
	return c.printValue(out, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %d revoked, %d covered, %d already expired, %d refused\n", amount(p.Line, "line"), p.Revoked, p.Covered, p.AlreadyExpired, p.Refused)
		if shared != nil {
			fmt.Fprintln(w, receiptText(receipt))
		}
	})
}

// ofCluster returns a receipt as JSON. It returns nil if there is only one node, which a receipt says nothing new about.
func ofCluster(r *revokdv1.Receipt) (json.RawMessage, error) {
	if len(r.GetConfirmed())+len(r.GetUnconfirmed()) < 2 {
		return nil, nil
	}
	return compactJSON(r)
}
