package datacmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/textfile"
)

func auditCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "Verify the audit log: who changed what",
		Long: `A node records every change that a caller requests, whether it is accepted or refused. The audit log
has one JSON object per line: who, when, from where, what, why, and the result. Its files are in
DATA/NAME/audit. Each line has a hash of itself and of the line before.

The fields are:

  n, hash: line number; SHA-256 (HMAC with a key) of the previous hash's 32 bytes and this line up
      to ,"hash".
  event: write, receipt (end of a bulk load), rehearsal, cluster, access (refused early, as for a bad
      credential), unchanged, begin of a file, torn bytes or lost lines.
  method, request, item: the method or path; the X-Request-Id; the position in a batch, from 1.
  who, role, from: the certificate's URI, token:NAME/ID, issuer:NAME, network:ADDRESS or
      local:NAME, but none for root and the node's account; its role; the remote address.
  match, also, about: hashes of the revoked claims, by which the console searches.
  claims, compared, values: claim names; values only with --audit-values.
  target, change, name, rule, expires, reason, comment: as requested. Keep personal data out of
      comments.
  outcome: as in the response, or refused (nothing changed), failed (a fault has stopped it) or
      unconfirmed (perhaps in force, but not acknowledged, as after an error of the disk).
  error, field; durability, ack, confirmed: the error's kind and field; the receipt.
  count: how many requests or lines this line stands for.

To prevent flooding, unauthenticated requests that change nothing share one unchanged line a minute,
and refusals beyond 10 a second are only counted.

A file is called audit-N.jsonl, where N is the number of its first line. The node logs the last hash
every hour, for "revokd audit verify --head". A power cut can lose the log's last second, but no
revocation. If the log becomes unwritable while a write is in progress, the write is applied but
returns an error. Retry it.

"revokd audit verify" does not cover lines before the oldest file that is left, or a directory that
was deleted and made anew. Changes that bypass the API are not logged: direct edits of the journal,
and records that someone with a node's certificate replicates.`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(auditVerifyCommand(c))
	return cmd
}

func auditVerifyCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [PATH...]",
		Short: "Check that no line of an audit log was changed, removed or added",
		Long: `Read the files of an audit log in order and check the chain of hashes. PATH is a directory or a
file. The default is the audit log of the node that --data-dir and --node-name name. The files may
be copies, and the node may be running. The exit code is 0 if the chain is intact. Otherwise it is
1, and the command names the first line that does not fit.

The command cannot check what came before the first line of the oldest file. The files alone also do
not show whether the log was truncated at the end, or whether the chain was rewritten from some line
on. To detect that, store the head, which this command and the log of the node print, in another
place, and pass it with --head. If the agent has --audit-key-file, only the owners of the key can
rewrite a chain, and this command needs --key-file.`,
		Example: `  revokd audit verify
  revokd audit verify /var/lib/revokd/n1/audit --output json
  revokd audit verify copies/ --key-file audit.key --head 1042:5f2c...`,
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	var keyFiles []string
	var head string
	cmd.Flags().Var(&cmdutil.ListFlag{To: &keyFiles, Files: true}, "key-file", "file with a key of the chain; may be repeated")
	cmd.Flags().StringVar(&head, "head", "", "number and hash of a line that must be in the files, such as 1042:5f2c...")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var d app.Data
		var err error
		if len(args) == 0 {
			if d, err = data(nil); err != nil {
				return err
			}
		}
		var anchor *audit.Head
		if head != "" {
			h, err := audit.ParseHead(head)
			if err != nil {
				return cmdutil.Usagef("--head: %w", err)
			}
			anchor = &h
		}

		files, err := d.AuditFiles(args)
		if err != nil {
			return err
		}
		keys, err := app.AuditKeys(keyFiles)
		if err != nil {
			return fmt.Errorf("--key-file: %w", err)
		}

		r, err := audit.Verify(cmd.Context(), files, keys, anchor)
		if err != nil {
			return err
		}
		if err := c.PrintValue(r.JSON(), func(w io.Writer) { printAuditReport(w, &r) }); err != nil {
			return err
		}
		if !r.Whole() {
			return cmdutil.ExitCode(cmdutil.ExitError)
		}
		return nil
	}

	c.AddOutputFlag(cmd)
	return cmd
}

func printAuditReport(w io.Writer, r *audit.Report) {
	for _, t := range r.Torn {
		fmt.Fprintf(w, "torn    %s\n", cmdutil.OneLine(t.String()))
	}
	if r.Lost > 0 {
		fmt.Fprintf(w, "lost    %s that could not be written, as the log itself says\n", cmdutil.Count(r.Lost, "line"))
	}
	if r.Open > 0 {
		fmt.Fprintf(w, "open    %s at the end, not a whole line: a write is under way, or a crash has interrupted it\n", cmdutil.Count(r.Open, "byte"))
	}
	if r.Lines > 0 {
		fmt.Fprintf(w, "lines   %d to %d, in %s, %s\nhead    %s\n",
			r.First.N, r.Last.N, cmdutil.Count(r.Files, "file"), textfile.FormatSize(r.Bytes), r.Last)
	}

	switch {
	case r.Break != nil:
		fmt.Fprintf(w, "broken  %s\n", cmdutil.OneLine(r.Break.String()))
	case r.Missing != nil:
		fmt.Fprintf(w, "broken  no line is %s: the log was truncated or rewritten\n", r.Missing)
	default:
		fmt.Fprintln(w, "whole")
	}
}
