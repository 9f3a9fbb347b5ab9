package admin

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// headerKeyFile is the response header with the escaped path of the node's fingerprint key. A backup is useless without
// that key.
const headerKeyFile = "Revokd-Key-File"

// backup streams a backup, one at a time. It is plain HTTP instead of an RPC, so that curl and pipes can handle it.
func (f *Front) backup(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(headerKeyFile, url.PathEscape(f.cfg.KeyFile))
	server.SendFile(w, r, func(out io.Writer) error {
		err := f.change(r.Context(), server.RequestOf(r.Context()), service.Change{What: "backup"},
			func(ctx context.Context) error { return f.writeBackup(ctx, out) })
		if errors.Is(err, refusal.ErrUnaudited) {
			return nil // the backup was sent; the audit log counts the line that it failed to write
		}
		return err
	})
}

func (f *Front) writeBackup(ctx context.Context, out io.Writer) error {
	if !f.Backups.Take() {
		return refusal.ErrBackups
	}
	defer f.Backups.Free()
	info, err := f.node.Backup(ctx, out)
	if err != nil {
		f.cfg.Server.Logger.Warn("a backup was interrupted", "error", err)
		return err
	}
	f.cfg.Server.Logger.Info("backup", "records", info.Records, "bytes", info.Bytes)
	return nil
}
