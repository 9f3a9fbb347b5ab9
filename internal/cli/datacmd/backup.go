package datacmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/node"
)

const keepTheKey = "A backup is useless without the fingerprint key, which it does not contain. Keep both, in different places. The command prints the path of the key on the node."

// backupName is the time layout for the names of backups in a directory. The names sort by age.
const backupName = "revokd-20060102T150405Z.backup"

// backupResult is the output of backup and restore.
type backupResult struct {
	File    string `json:"file"`
	Dir     string `json:"dir,omitempty"`
	Records int64  `json:"records"`
	Shapes  int    `json:"shapes"`
	Bytes   int64  `json:"bytes"`
	KeyID   string `json:"keyId"`
	KeyFile string `json:"keyFile,omitempty"` // path of the fingerprint key on the node
}

func backupCommand(c *cmdutil.Env) *cobra.Command {
	var keep int
	cmd := &cobra.Command{
		Use:   "backup FILE|DIR",
		Short: "Back up a running node to a file",
		Long: `Write all data of a running node to a new file: every revocation that was acknowledged before the
command began, and the information that is needed to understand them. Checks and writes go on
meanwhile. The command verifies the backup, and the file appears only when it is complete. If the
argument is a directory, the name of the file contains the time.

` + keepTheKey + ` The file contains no names.`,
		Example: `  revokd backup /backup/n1-$(date +%F)
  revokd backup /backup --keep 7
  revokd backup n1.backup --addr http://127.0.0.1:7950 --output json`,
		Args:              cmdutil.Arguments(1, 1, "a file or a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
		RunE: func(cmd *cobra.Command, args []string) error {
			var info node.BackupInfo
			var keyFile string
			file, dir := args[0], ""
			// Check the destination before the download, which may be large.
			switch st, err := os.Stat(file); {
			case err == nil && st.IsDir():
				dir, file = file, filepath.Join(file, time.Now().UTC().Format(backupName))
			case err == nil:
				return fmt.Errorf("%s exists: a backup overwrites nothing", file)
			}
			switch {
			case keep < 0:
				return cmdutil.Usagef("--keep: out of range: 1 or more")
			case keep > 0 && dir == "":
				return cmdutil.Usagef("--keep: conflict: %s is not a directory", file)
			}
			err := atomicfile.CreateFrom(file, func(w io.Writer) (err error) {
				info, keyFile, err = fetchBackup(cmd.Context(), c, w)
				return err
			})
			if errors.Is(err, os.ErrExist) {
				return fmt.Errorf("%s exists: a backup overwrites nothing", file)
			}
			if err != nil {
				return err
			}
			if keep > 0 {
				if err := keepBackups(dir, keep); err != nil {
					return fmt.Errorf("%s is complete, but older backups could not be removed: %w", file, err)
				}
			}
			return c.PrintValue(backupResult{file, "", info.Records, info.Shapes, info.Bytes, info.KeyID.String(), keyFile}, func(w io.Writer) {
				where := ""
				if keyFile != "" {
					where = fmt.Sprintf(", %s on the node, in another place", cmdutil.OneLine(keyFile))
				}
				fmt.Fprintf(w, "backed up  %s, %s, %s to %s\nkey id %s: keep that key%s: without it the backup is useless\n",
					cmdutil.Count(info.Records, "record"), cmdutil.Count(info.Shapes, "claim set"),
					textfile.FormatSize(info.Bytes), file, info.KeyID, where)
			})
		},
	}
	c.AddClientFlags(cmd)
	cmd.Flags().Lookup("timeout").Usage = "longest pause in the answer of the node"
	cmd.Flags().IntVar(&keep, "keep", 0, "number of backups to keep in the directory; the oldest are removed when the new one is complete (default all)")
	return cmd
}

// backupsIn returns the files in dir whose names match backupName, oldest first.
func backupsIn(dir string) (files []string, err error) {
	entries, err := os.ReadDir(dir) // sorted by name, and so by age
	for _, e := range entries {
		if _, err := time.Parse(backupName, e.Name()); err == nil {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files, err
}

// keepBackups removes the oldest backups from a directory until n are left.
func keepBackups(dir string, n int) error {
	files, err := backupsIn(dir)
	if err != nil {
		return err
	}
	for _, file := range files[:max(len(files)-n, 0)] {
		if err := os.Remove(file); err != nil {
			return err
		}
	}
	return nil
}

// fetchBackup streams a backup from the node to w and verifies it on the way. keyFile is the path of the fingerprint
// key on the node, or empty if the node's release does not send it.
func fetchBackup(ctx context.Context, c *cmdutil.Env, w io.Writer) (info node.BackupInfo, keyFile string, err error) {
	if c.Timeout <= 0 {
		return info, "", cmdutil.Usagef("--timeout: out of range: more than 0")
	}
	client, base, err := c.HTTPClient()
	if err != nil {
		return info, "", err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := fmt.Errorf("no answer from %s for %s (--timeout)", base, c.Timeout)
	timer := time.AfterFunc(c.Timeout, func() { cancel(silence) })
	defer timer.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+"/backup", nil)
	if err != nil {
		return info, "", err
	}
	defer client.CloseIdleConnections()
	res, err := client.Do(req)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return info, "", cause
		}
		return info, "", c.ExplainFailure(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return info, "", refusedBackup(base, res)
	}
	keyFile, _ = url.PathUnescape(res.Header.Get("Revokd-Key-File"))
	info, err = node.CheckBackup(io.TeeReader(&idleTimeoutReader{res.Body, timer, c.Timeout}, w))
	if cause := context.Cause(ctx); err != nil && cause != nil {
		err = cause
	}
	return info, keyFile, err
}

// idleTimeoutReader resets timer after every read, so that the timer fires only if the download stalls.
type idleTimeoutReader struct {
	io.Reader
	timer *time.Timer
	after time.Duration
}

func (r *idleTimeoutReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.timer.Reset(r.after)
	return n, err
}

// refusedBackup converts a response other than 200 to an error, with the node's message if there is one.
func refusedBackup(base string, res *http.Response) error {
	var refusal struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	b, err := io.ReadAll(io.LimitReader(res.Body, 64<<10))
	if err == nil && json.Unmarshal(b, &refusal) == nil && refusal.Message != "" {
		return fmt.Errorf("%s: %s", base, cmdutil.OneLine(refusal.Message))
	}
	if res.StatusCode == http.StatusForbidden || res.StatusCode == http.StatusUnauthorized {
		return fmt.Errorf("%s: %s", base, cmdutil.OneLine(strings.TrimSpace(string(b))))
	}
	return fmt.Errorf("%s/backup: unexpected answer %s: is this a revokd node of this version?", base, res.Status)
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

The fingerprint key comes from --key-file, from --cluster-secret-file, or from the directory of the
node, which must then contain fingerprint.key, or identity.json for a dev node. Any secret that the
cluster has ever had will do.

Revocations that were made after the backup are missing. Tokens that only they deny are active
again. The journal gets a new incarnation, so a cluster does not count the node's vote until the
node has caught up.`,
		Example: `  revokd restore n1.backup --node-name n1 --data-dir /var/lib/revokd \
    --cluster-secret-file cluster.secret
  revokd restore /backup --node-name n1 --data-dir /var/lib/revokd --key-file fingerprint.key
  revokd restore dev.backup ~/.local/state/revokd/dev`,
		Args:              cmdutil.Arguments(1, 2, "a file, and perhaps a directory"),
		ValidArgsFunction: cmdutil.CompleteFiles,
	}
	data := dataFlags(c, cmd)
	cmdutil.FileVar(cmd.Flags(), &keyFile, "key-file", "", "file with the fingerprint key: 16 random bytes as 32 hex digits")
	c.AddSecretFlag(cmd, "file with the cluster secret, which contains the fingerprint key")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		d, err := data(args[1:])
		if err != nil {
			return err
		}
		d.KeyFile, d.SecretFile = keyFile, c.SecretFile()
		// A node that uses another directory would start empty. With --key-file, scripts rely on the default.
		if !cmd.Flags().Changed("data-dir") && c.Getenv("REVOKD_DATA_DIR") == "" &&
			d.Path == "" && d.NodeName != "" && !d.Exists() {
			if keyFile == "" {
				return fmt.Errorf("--data-dir: missing: node %s has no directory in %s, the default: "+
					"name the one that the node is started with", d.NodeName, d.DataDir)
			}
			fmt.Fprintf(c.Stderr, "warning: node %s has no directory in %s, the default. If it is started with "+
				"--data-dir, restore with that too, or it will accept revoked tokens\n", d.NodeName, d.DataDir)
		}
		file := args[0]
		if st, err := os.Stat(file); err == nil && st.IsDir() {
			files, err := backupsIn(file)
			if err != nil {
				return err
			}
			if len(files) == 0 {
				return fmt.Errorf("%s: no backup is there with a name such as %s", file, backupName)
			}
			file = files[len(files)-1]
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
		return c.PrintValue(backupResult{file, dir, info.Records, info.Shapes, info.Bytes, info.KeyID.String(), ""}, func(w io.Writer) {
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
