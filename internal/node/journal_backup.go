package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// ErrNoJournal is returned by [Node.Backup] if the node stores nothing on disk.
var ErrNoJournal = errors.New("the node has no journal: durability memory")

// BackupInfo describes a backup.
type BackupInfo struct {
	KeyID   revocation.KeyID // the id of the cluster's first fingerprint key
	Records int64            // the number of records, of which some may be expired or occur twice
	Shapes  int              // the number of [revocation.Shape] definitions
	Bytes   int64            // the size of the backup
}

// Backup writes all durable data to w: the records and the metadata that they need, such as the policy. Checks and
// writes go on meanwhile. Errors match [ErrNoJournal] or [ErrNotReady], or are those of w, of ctx and of the journal.
// After an error the backup is incomplete, and [CheckBackup] refuses it.
//
// In a cluster, call [Node.ReadNow] first, or the backup may lack revocations that other nodes have acknowledged. It
// may also lack them while the node's disk refuses writes.
func (n *Node) Backup(ctx context.Context, w io.Writer) (BackupInfo, error) {
	switch {
	case n.journal == nil:
		return BackupInfo{}, ErrNoJournal
	case !n.caughtUp.Load():
		return BackupInfo{}, ErrNotReady
	case n.members != nil && !n.DiskFailed():
		if err := n.replicator.persistAll(ctx); err != nil {
			return BackupInfo{}, fmt.Errorf("%w: %v", cmp.Or(ctx.Err(), ErrNotReady), err)
		}
	}

	info, err := n.journal.Backup(ctx, w)
	if errors.Is(err, journal.ErrClosed) {
		err = fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	return backupInfo(info), err
}

// persistAll waits until all records that the version vector covers now are on disk. A backup needs that, because the
// records of peers are in force before they are durable.
func (r *replicator) persistAll(ctx context.Context) error {
	var w pendingWrite
	r.mu.Lock()
	for _, v := range r.core.Vector() {
		w.progress.awaited = append(w.progress.awaited, replication.MakeDot(v.Index, v.Number))
	}
	r.mu.Unlock()
	return r.commit(ctx, &w)
}

// CheckBackup reads and verifies a whole backup. Errors match [journal.ErrBackup] and other errors of
// [journal.ReadBackup].
func CheckBackup(r io.Reader) (BackupInfo, error) {
	checkRecordSize := func(info journal.BackupInfo, _ []journal.Meta) error {
		if info.RecordSize != entrySize {
			return fmt.Errorf("%w: %d bytes, expected %d", journal.ErrRecordSize, info.RecordSize, entrySize)
		}
		return nil
	}
	info, err := journal.ReadBackup(r, journal.BackupReader{Begin: checkRecordSize})
	return backupInfo(info), err
}

// RestoreJournal makes the journal of a node from a backup. The directory must be empty or not exist. ring has the
// node's fingerprint keys. If the backup has records with another key, the error matches [revocation.ErrKey]. Other
// errors are those of [journal.RestoreBackup].
func RestoreJournal(ctx context.Context, dir string, ring revocation.Ring, r io.Reader) (BackupInfo, error) {
	info, err := journal.RestoreBackup(ctx, journal.RestoreConfig{
		Dir: dir, RecordSize: entrySize, KeyID: uint64(ring.Name()),
		Check: func(meta []journal.Meta) error {
			for _, m := range meta {
				if err := checkKeyEntry(m.Key, ring); err != nil {
					return err
				}
			}
			return nil
		},
	}, r)
	return backupInfo(info), err
}

// backupInfo converts the journal's description of a backup, and counts the shapes in its metadata.
func backupInfo(b journal.BackupInfo) BackupInfo {
	info := BackupInfo{KeyID: revocation.KeyID(b.KeyID), Records: b.Records, Bytes: b.Bytes}
	for _, key := range b.Keys {
		if strings.HasPrefix(key, metaShapePrefix) {
			info.Shapes++
		}
	}
	return info
}
