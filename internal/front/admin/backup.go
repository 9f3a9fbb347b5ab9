package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/atomicfile"
)

// The response headers of a backup.
const (
	// headerKeyFile has the URL-escaped path of the node's fingerprint key. A backup stores claims only as hashes under
	// that key (fingerprints), so it is useless without the key.
	headerKeyFile = "Revokd-Key-File"
	// headerComplete is "true" if the backup has every acknowledged revocation. It is "false" if the caller has skipped
	// that guarantee with force=true.
	headerComplete = "Revokd-Complete"
)

// backup streams a backup, one at a time. It is plain HTTP instead of an RPC, so that curl and pipes can handle it.
//
// It takes two URL parameters. With force=true, even a node that may lack revocations sends a backup, which does not
// update f.lastBackupUnix. With confirm=true, f.lastBackupUnix is not updated until the caller has stored the file and
// calls POST /backup/stored.
func (f *Front) backup(w http.ResponseWriter, r *http.Request) {
	force := r.URL.Query().Get("force") == "true"
	confirm := r.URL.Query().Get("confirm") == "true"
	w.Header().Set(headerKeyFile, url.PathEscape(f.cfg.KeyFile))
	w.Header().Set(headerComplete, strconv.FormatBool(!force))

	server.SendFile(w, r, func(out io.Writer) error {
		err := f.runAudited(r.Context(), server.RequestOf(r.Context()), service.ClusterChange{Action: "backup"},
			func(ctx context.Context) error { return f.writeBackup(ctx, out, force) })
		// A failure to write the audit line does not spoil the backup. The audit log counts such failures itself.
		if err != nil && !errors.Is(err, refusal.ErrUnaudited) {
			return err
		}

		if !force && !confirm {
			f.recordBackupTime(w, r)
		}
		return nil
	})
}

// writeBackup writes a backup to out. Unless force is true, it refuses if acknowledged revocations might be missing.
func (f *Front) writeBackup(ctx context.Context, out io.Writer, force bool) error {
	if !f.Backups.Take() {
		return refusal.ErrBackups
	}
	defer f.Backups.Free()

	// After ReadNow, a quorum read, the node holds every write that has been acknowledged so far. Later writes do not
	// matter, because a backup is a snapshot. But the backup is read from the disk, so a node whose disk has failed
	// refuses too: some acknowledged writes may be only on the disks of other nodes.
	if !force && (f.node.ReadNow(ctx) != nil || f.node.DiskFailed() && !f.node.Alone()) {
		return refusal.ErrStaleBackup
	}

	info, err := f.node.Backup(ctx, out)
	if err != nil {
		f.cfg.Server.Logger.Warn("a backup was interrupted", "error", err)
		return err
	}
	f.cfg.Server.Logger.Info("backup", "records", info.Records, "bytes", info.Bytes, "forced", force)
	return nil
}

// recordBackupTime sets the time of the last good backup to now, in memory and in LastBackupFile. It is also the
// handler of POST /backup/stored.
func (f *Front) recordBackupTime(http.ResponseWriter, *http.Request) {
	f.lastBackupUnix.Store(time.Now().Unix())
	if f.cfg.LastBackupFile == "" {
		return
	}
	if err := atomicfile.Write(f.cfg.LastBackupFile, fmt.Appendln(nil, f.lastBackupUnix.Load())); err != nil {
		f.cfg.Server.Logger.Warn("the time of the last backup is lost at the next start", "error", err)
	}
}

// loadLastBackup reads the time of the last good backup. If the file is missing or damaged, the time is 0, so that
// monitoring reports an overdue backup.
func (f *Front) loadLastBackup() {
	text, _ := os.ReadFile(f.cfg.LastBackupFile)
	seconds, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	f.lastBackupUnix.Store(seconds)
}

// Collect implements [meter.Collector].
func (f *Front) Collect(p *meter.Page) {
	p.Gauge("revokd_backup_last_success_timestamp_seconds",
		"Time of this node's last good backup, also across restarts; 0 if none.",
		float64(f.lastBackupUnix.Load()))
}
