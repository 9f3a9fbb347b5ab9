package datacmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/textfile"
)

const keepKeyHelp = "A backup is useless without the fingerprint key, which it does not contain. Keep both, in " +
	"different places. The command prints the path of the key on the node."

// backupNameLayout is the time layout for the names of backups in a directory. The names sort by age.
const backupNameLayout = "revokd-20060102T150405Z.backup"

// staleNameLayout names a backup that --force took from a node without a quorum, and that may lack revocations. The
// name does not match backupNameLayout, so --keep and restore skip the file when they scan a directory.
const staleNameLayout = "revokd-20060102T150405Z.stale.backup"

// backupResult is the output of backup and restore.
type backupResult struct {
	File    string `json:"file"`
	Dir     string `json:"dir,omitempty"`
	Records int64  `json:"records"`
	Shapes  int    `json:"shapes"`
	Bytes   int64  `json:"bytes"`
	KeyID   string `json:"keyId"`
	KeyFile string `json:"keyFile,omitempty"` // path of the fingerprint key on the node
	Stale   bool   `json:"stale,omitempty"`   // the backup was forced, and may lack revocations
}

func backupCommand(c *cmdutil.Env) *cobra.Command {
	var keep int
	cmd := &cobra.Command{
		Use:   "backup FILE|DIR",
		Short: "Back up a running node to a file",
		Long: `Write all data of a running node to a new file: every revocation that a quorum had acknowledged
before the command began, and the information that is needed to understand them. Checks and writes
go on meanwhile. The command verifies the backup, and the file appears only when it is complete. If
the argument is a directory, the name of the file contains the time.

A node that reaches no quorum may lack revocations, and refuses. The command then tries the other
nodes that it knows. If all refuse, --force takes what one of them has. In a directory that file
ends in .stale.backup: --keep neither counts nor removes it, and "revokd restore" takes it only by
its name.

Nodes that have lost all disks form another cluster. --keep neither counts nor removes a backup with
unexpired revocations of another cluster, and warns of it. A restored cluster counts as the same.

The command needs the cluster secret or an admin's credential. It also needs room for one more file,
because --keep removes the oldest only afterwards. For the alert RevokdBackupOld, the command has
succeeded once its file is on disk, and a plain POST /backup once the response has been sent. The
alert ignores a backup that was forced from a stale node.

` + keepKeyHelp + ` The file contains no names.`,
		Example: `  revokd backup /backup/n1-$(date +%F)
  revokd backup /backup --keep 7
  revokd backup n1.backup --addr http://127.0.0.1:7950 --output json`,
		Args:              cmdutil.Arguments(1, 1, "a file or a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}
	c.AddClientFlags(cmd)
	cmd.Flags().Lookup("timeout").Usage = "longest pause in the answer of the node"
	cmd.Flags().IntVar(&keep, "keep", 0, "number of backups to keep in the directory; the oldest are removed when the new one is complete (default all)")
	force := cmd.Flags().Bool("force", false, "if all nodes are stale, back up one of them anyway")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file := args[0]
		dir := ""
		// Check the destination before the download, which may be large.
		switch st, err := os.Stat(file); {
		case err == nil && st.IsDir():
			dir, file = file, filepath.Join(file, time.Now().UTC().Format(backupNameLayout))
		case err == nil:
			return fmt.Errorf("%s exists: a backup overwrites nothing", file)
		}
		switch {
		case keep < 0:
			return cmdutil.Usagef("--keep: out of range: 1 or more")
		case keep > 0 && dir == "":
			return cmdutil.Usagef("--keep: conflict: %s is not a directory", file)
		case c.Timeout <= 0:
			return cmdutil.Usagef("--timeout: out of range: more than 0")
		}

		client, _, err := c.HTTPClient()
		if err != nil {
			return err
		}
		defer client.CloseIdleConnections()
		b := backupDownload{env: c, client: client, backupResult: backupResult{File: file}}
		err = b.save(cmd.Context())
		if *force && errors.Is(err, errUnavailable) {
			if dir != "" {
				b.File = filepath.Join(dir, time.Now().UTC().Format(staleNameLayout))
			}
			b.Stale = true
			err = b.save(cmd.Context())
		}
		if errors.Is(err, os.ErrExist) {
			return fmt.Errorf("%s exists: a backup overwrites nothing", b.File)
		}
		if err != nil {
			return err
		}

		if b.Stale {
			fmt.Fprintf(c.Stderr, "warning: %s is from a stale node and may lack revocations\n", b.File)
		} else if keep > 0 {
			if err := pruneBackups(c.Stderr, file, keep); err != nil {
				return fmt.Errorf("%s is complete, but older backups could not be removed: %w", file, err)
			}
		}
		return c.PrintValue(b.backupResult, func(w io.Writer) {
			where := ""
			if b.KeyFile != "" {
				where = fmt.Sprintf(", %s on the node, in another place", cmdutil.OneLine(b.KeyFile))
			}
			fmt.Fprintf(w, "backed up  %s, %s, %s to %s\nkey id %s: keep that key%s: without it the backup is useless\n",
				cmdutil.Count(b.Records, "record"), cmdutil.Count(b.Shapes, "claim set"),
				textfile.FormatSize(b.Bytes), b.File, b.KeyID, where)
		})
	}
	return cmd
}

func restoreCommand(c *cmdutil.Env) *cobra.Command {
	var keyFile string
	cmd := &cobra.Command{
		Use:   "restore FILE|BACKUPS [DIR]",
		Short: "Restore the data of a node from a backup",
		Long: `Make the journal of a stopped node from a backup file, or from the newest file in a directory of
"revokd backup DIR". The node must not have a journal yet. Move a damaged one away first. The
command refuses a backup that is damaged, incomplete, or made with another fingerprint key, and then
leaves nothing behind. Pass the --data-dir that the node is started with.

If an older file has unexpired revocations of another cluster with the same fingerprint key, as
after the loss of all disks, the command refuses to choose. Name the file then.

The fingerprint key comes from --key-file, from --cluster-secret-file, or from the directory of the
node, which must then contain fingerprint.key, or identity.json for a dev node. Any secret that the
cluster has ever had will do. If you have rotated the fingerprint key, first put fingerprint.ring
back into the directory of the node.

Revocations that were made after the backup are missing. Tokens that only they reject are active
again. The journal gets a new incarnation, so a cluster does not count the node's vote until the
node has caught up.

The backup also has the token lifetime. If that was a year, for example, nodes that now start
without --token-lifetime use a year and not the shorter default.

Run as root, restore gives the files to the owner of the data directory, so the service can open
them.`,
		Example: `  revokd restore n1.backup --node-name n1 --data-dir /var/lib/revokd \
    --cluster-secret-file cluster.secret
  revokd restore /backup --node-name n1 --data-dir /var/lib/revokd --key-file fingerprint.key
  revokd restore dev.backup ~/.local/state/revokd/dev`,
		Args:              cmdutil.Arguments(1, 2, "a file, and perhaps a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}

	data := addDataFlags(c, cmd)
	cmdutil.FileVar(cmd.Flags(), &keyFile, "key-file", "", "file with the fingerprint key: 16 random bytes as 32 hex digits")
	c.AddSecretFlag(cmd, "file with the cluster secret, which contains the fingerprint key")

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := data(args[1:])
		if err != nil {
			return err
		}
		d.KeyFile = keyFile
		d.SecretFile = c.SecretFile()

		// Guard against restoring into the default directory by mistake: a node that uses another one would start
		// empty.
		if !cmd.Flags().Changed("data-dir") && c.Getenv("REVOKD_DATA_DIR") == "" &&
			d.Path == "" && d.NodeName != "" && !d.Exists() {
			return fmt.Errorf("--data-dir: missing: node %s has no directory in %s, the default: "+
				"name the one that the node is started with", d.NodeName, d.DataDir)
		}

		file := args[0]
		if st, err := os.Stat(file); err == nil && st.IsDir() {
			if file, err = newestBackup(c.Stderr, file); err != nil {
				return err
			}
		}
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()

		dir, info, err := d.Restore(cmd.Context(), f)
		if err != nil {
			return err
		}
		result := backupResult{file, dir, info.Records, info.Shapes, info.Bytes, info.KeyID.String(), "", false}
		return c.PrintValue(result, func(w io.Writer) {
			fmt.Fprintf(w, "restored  %s, %s from %s to %s\n",
				cmdutil.Count(info.Records, "record"), cmdutil.Count(info.Shapes, "claim set"), file, dir)
			if keyFile != "" {
				fmt.Fprintf(w, "the node needs the same key: start it with --key-file %s\n", keyFile)
			}
		})
	}

	c.AddOutputFlag(cmd)
	return cmd
}
