package datacmd

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/revokd/revokd/internal/app"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/textfile"
)

func journalCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "journal",
		Short: "Inspect and repair the data that a node has on disk",
		Long: `Inspect and repair the data that a node has on disk. These commands read files and do not talk to a
node.

verify, stat and dump change nothing and take no lock. The node may be running, and the directory
may be read-only. For repair the node must be stopped.

Name the directory with --data-dir and --node-name, with the same environment variables as for the
agent, or as an argument. If there is the data of only one node, you can leave it out.`,
		Args: cmdutil.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(journalVerifyCommand(c), journalStatCommand(c), journalRepairCommand(c), journalDumpCommand(c))
	return cmd
}

// addDataFlags adds --data-dir and --node-name. The returned function locates the node's data from these flags, the
// environment, or a directory in args.
func addDataFlags(c *cmdutil.Env, cmd *cobra.Command) func(args []string) (app.Data, error) {
	var d app.Data
	cmd.Flags().SortFlags = false
	cmdutil.FileVar(cmd.Flags(), &d.DataDir, "data-dir", "",
		"directory with the data of the nodes, in which each has a subdirectory "+cmdutil.DataDirHelp)
	cmd.Flags().StringVar(&d.NodeName, "node-name", "", "name of the node (default: the only one that has data there)")

	return func(args []string) (app.Data, error) {
		both := cmdutil.Settings{Flags: []*pflag.Flag{cmd.Flag("data-dir"), cmd.Flag("node-name")}}
		if err := both.FromEnv(c.Environ); err != nil { // ignores other REVOKD_ variables, which may be the agent's
			return d, err
		}

		if len(args) > 0 {
			for _, name := range []string{"data-dir", "node-name"} {
				if cmd.Flags().Changed(name) {
					return d, cmdutil.Usagef("--%s: conflict: the directory is an argument already", name)
				}
			}
			if args[0] == "" {
				return d, cmdutil.Usagef("the directory is empty")
			}
			d.Path = args[0]
			return d, nil
		}

		var err error
		if d.DataDir == "" {
			d.DataDir, err = cmdutil.DefaultDataDir(c.Getenv)
		}
		return d, err
	}
}

// damageJSON is a damaged part of a file, as JSON.
type damageJSON struct {
	File    string `json:"file"`
	Offset  int64  `json:"offset"`
	Bytes   int64  `json:"bytes"`
	Records int64  `json:"records"` // estimated number of lost records
	Reason  string `json:"reason"`
}

// journalReport is the output of verify and stat.
type journalReport struct {
	Dir         string       `json:"dir"`
	Whole       bool         `json:"whole"`
	KeyID       string       `json:"keyId"`
	Incarnation string       `json:"incarnation"`
	Files       int          `json:"files"`
	Bytes       int64        `json:"bytes"`
	Torn        int64        `json:"tornBytes"`
	Records     int64        `json:"records"`
	Live        int64        `json:"live"`
	Expired     int64        `json:"expired"`
	Unusable    int64        `json:"unusable"`
	Shapes      int          `json:"shapes"`
	Oldest      *time.Time   `json:"oldest,omitempty"`
	Newest      *time.Time   `json:"newest,omitempty"`
	Earliest    *time.Time   `json:"expiresFirst,omitempty"`
	Latest      *time.Time   `json:"expiresLast,omitempty"`
	Damage      []damageJSON `json:"damage"`
}

func newJournalReport(r *node.JournalReport) journalReport {
	return journalReport{
		Dir: r.Dir, Whole: r.Whole(), KeyID: r.KeyID.String(), Incarnation: r.Incarnation, Files: r.Files, Bytes: r.Bytes, Torn: r.Torn,
		Records: r.Records, Live: r.Live, Expired: r.Expired, Unusable: r.Unusable, Shapes: r.Shapes,
		Oldest: timeOrNil(r.Oldest), Newest: timeOrNil(r.Newest),
		Earliest: timeOrNil(r.Earliest), Latest: timeOrNil(r.Latest), Damage: damageToJSON(r.Damage),
	}
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}

func damageToJSON(list []node.Damage) []damageJSON {
	out := make([]damageJSON, len(list))
	for i, d := range list {
		out[i] = damageJSON{d.File, d.Offset, d.Bytes, d.Records, d.Reason}
	}
	return out
}

func printDamage(w io.Writer, list []node.Damage) {
	for _, d := range list {
		fmt.Fprintf(w, "lost  %s\n", cmdutil.OneLine(d.String()))
	}
}

func journalVerifyCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [DIR]",
		Short: "Read a whole journal and report damage",
		Long: `Read all valid parts of a journal and report what cannot be read: the file, the offset, and the
approximate number of lost records. Nothing is changed. The exit code is 0 if a node can start with
the journal, and 1 if not.

If a node was stopped during a write, the journal ends with torn bytes. They are not damage: the
write was never acknowledged, and the next start removes them.`,
		Example: `  revokd journal verify
  revokd journal verify --data-dir /var/lib/revokd --node-name n1
  revokd journal verify /mnt/snapshot/n1 --output json`,
		Args:              cmdutil.Arguments(0, 1, "a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return describeJournal(c, cmd, args, data, func(w io.Writer, r *node.JournalReport) {
			printDamage(w, r.Damage)
			if r.Unusable > 0 {
				fmt.Fprintf(w, "lost  %s that can be read but not understood\n", cmdutil.Count(r.Unusable, "record"))
			}

			word := "whole"
			if !r.Whole() {
				word = "damaged"
			}
			fmt.Fprintf(w, "%s  %s in %s, %s\n",
				word, cmdutil.Count(r.Records, "record"), cmdutil.Count(r.Files, "file"), textfile.FormatSize(r.Bytes))
			if !r.Whole() {
				fmt.Fprintf(w, "restore the files or a backup (revokd restore), or keep the readable records with: revokd journal repair %s\n", r.Dir)
			}
		})
	}

	c.AddOutputFlag(cmd)
	return cmd
}

// describeJournal reads a journal and prints its report. It returns exit code 1 if the journal is damaged.
func describeJournal(c *cmdutil.Env, cmd *cobra.Command, args []string, data func([]string) (app.Data, error), text func(io.Writer, *node.JournalReport)) error {
	d, err := data(args)
	if err != nil {
		return err
	}
	r, err := d.Describe(cmd.Context(), time.Now(), nil)
	if err != nil {
		return err
	}

	if err := c.PrintValue(newJournalReport(&r), func(w io.Writer) { text(w, &r) }); err != nil {
		return err
	}
	if !r.Whole() {
		return cmdutil.ExitCode(cmdutil.ExitError)
	}
	return nil
}

func journalStatCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stat [DIR]",
		Short: "Count the records in a journal",
		Long: `Count the live and the expired records in a journal, and its size. The command also prints when the
oldest and the newest live record were made, and when the first and the last of them expire.

A record is expired when its deadline and the slack have passed by the clock of this machine.
Expired records are removed in large groups. A block, unblock, withdrawal or repeated revocation
counts twice until the older record is removed. The exit code is 1 if there is damage.`,
		Example: `  revokd journal stat
  revokd journal stat --node-name n1 --output json`,
		Args:              cmdutil.Arguments(0, 1, "a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return describeJournal(c, cmd, args, data, printJournalStats)
	}
	c.AddOutputFlag(cmd)
	return cmd
}

func printJournalStats(w io.Writer, r *node.JournalReport) {
	instant := func(t time.Time) string {
		if t.IsZero() {
			return "-"
		}
		return t.Format("2006-01-02T15:04:05.999Z07:00")
	}

	cmdutil.Table(w, [][]string{
		{"journal", r.Dir},
		{"key id", r.KeyID.String()},
		{"incarnation", r.Incarnation},
		{"live", fmt.Sprint(r.Live)},
		{"expired", fmt.Sprint(r.Expired)},
		{"bytes", fmt.Sprintf("%d in %s", r.Bytes, cmdutil.Count(r.Files, "file"))},
		{"claim sets", fmt.Sprint(r.Shapes)},
		{"oldest", instant(r.Oldest)},
		{"newest", instant(r.Newest)},
		{"first expires", instant(r.Earliest)},
		{"last expires", instant(r.Latest)},
	})
	printDamage(w, r.Damage)
}

func journalRepairCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "repair [DIR]",
		Short: "Keep the readable records of a damaged journal and report the rest",
		Long: `Repair a damaged journal, so that a node can start with it. The command writes all readable records
to new files, reports the lost ones, and moves the damaged files to quarantine/ in the journal. It
does not touch a journal without damage. Stop the node first. The disk needs space for a second copy
of the readable records.

If a node has lost its whole journal, the command accepts that, so that the node can start empty.

Tokens that only lost revocations reject are active afterwards. If there is a backup that has those
revocations, restore it instead. The journal gets a new incarnation, so a cluster does not count the
node's vote until the node has caught up.`,
		Example: `  revokd journal verify && echo nothing to repair
  revokd journal repair --node-name n1`,
		Args:              cmdutil.Arguments(0, 1, "a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := data(args)
		if err != nil {
			return err
		}
		r, err := d.Repair(cmd.Context(), time.Now())
		if err != nil {
			return err
		}

		out := struct {
			Dir         string       `json:"dir"`
			Repaired    bool         `json:"repaired"`
			Kept        int64        `json:"kept"`
			Unusable    int64        `json:"unusable"`
			Incarnation string       `json:"incarnation"`
			Quarantined []string     `json:"quarantined"`
			Damage      []damageJSON `json:"damage"`
		}{
			r.Dir, r.Repaired, r.Kept, r.Unusable, r.Incarnation,
			append([]string{}, r.Quarantined...), damageToJSON(r.Damage),
		}

		return c.PrintValue(out, func(w io.Writer) {
			if !out.Repaired {
				fmt.Fprintf(w, "nothing to repair in %s: %s\n", r.Dir, cmdutil.Count(r.Kept, "record"))
				return
			}
			printDamage(w, r.Damage)
			if r.Unusable > 0 {
				fmt.Fprintf(w, "lost  %s that could be read, with the meaning in a damaged part\n", cmdutil.Count(r.Unusable, "record"))
			}
			for _, name := range r.Quarantined {
				fmt.Fprintf(w, "moved to %s\n", name)
			}
			incarnation := cmp.Or(r.Incarnation, "unknown")
			fmt.Fprintf(w, "repaired  kept %s, incarnation %s\n", cmdutil.Count(r.Kept, "record"), incarnation)
		})
	}

	c.AddOutputFlag(cmd)
	return cmd
}

func journalDumpCommand(c *cmdutil.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dump [DIR]",
		Short: "Print every record: only fingerprints and times",
		Long: `Print every readable record on a line of its own: fingerprint, kind, time of creation and expiry. A
journal contains no names, and a fingerprint says nothing without the key. The records are in no
particular order, and some may appear twice. If there is damage, it is reported on stderr and the
exit code is 1.`,
		Example: `  revokd journal dump
  revokd journal dump --output json | jq -r .rule | sort | uniq -c`,
		Args:              cmdutil.Arguments(0, 1, "a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := data(args)
		if err != nil {
			return err
		}

		w := bufio.NewWriterSize(c.Stdout, 64<<10)
		encode := json.NewEncoder(w)
		r, err := d.Describe(cmd.Context(), time.Now(), func(rec node.JournalRecord) error {
			if c.Output == "json" {
				return encode.Encode(struct {
					Fingerprint string     `json:"fingerprint"`
					Rule        string     `json:"rule"`
					Since       *time.Time `json:"since,omitempty"`
					ExpiresAt   time.Time  `json:"expiresAt"`
				}{rec.Fingerprint, rec.Rule, timeOrNil(rec.Since), rec.ExpiresAt})
			}

			since := "-"
			if !rec.Since.IsZero() {
				since = rec.Since.Format(time.RFC3339)
			}
			_, err := fmt.Fprintf(w, "%s  %-13s  since %-20s  expires %s\n", rec.Fingerprint, rec.Rule, since, rec.ExpiresAt.Format(time.RFC3339))
			return err
		})
		if err == nil {
			err = w.Flush()
		}
		if err != nil {
			return err
		}

		printDamage(c.Stderr, r.Damage)
		if !r.Whole() {
			return cmdutil.ExitCode(cmdutil.ExitError)
		}
		return nil
	}

	c.AddOutputFlag(cmd)
	return cmd
}
