// Package lineage tells whether two backups are from the same cluster.
//
// Comparing their fingerprint keys (the secret with which revoked claims are hashed) is not enough: nodes that have
// lost all disks form a new, empty cluster with the same key. Instead, two backups count as from the same cluster if
// their metadata has one of these random ids in common:
//
//   - The id of an origin, which is one run of a node that has written records. Every node keeps it, also after a
//     restore, until those records have expired.
//   - The incarnation id of a voting node. It identifies a cluster that has no records.
//   - The id of the journal. It identifies a single node that has no records, and a restore keeps it.
//
// Unlike a dedicated cluster id, these ids need no agreement among the nodes, and backups from releases before 0.7
// already have the first two.
package lineage

import (
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// The keys under which package node stores the ids of origins, voters and the journal in a journal's metadata.
const (
	OriginPrefix = "origin/" // the value begins with the id, 8 bytes
	VotersKey    = "voters"
	IDKey        = "id"
)

// Cluster identifies the cluster that a backup is from.
type Cluster struct {
	keyID uint64
	ids   map[string]bool
}

// Relation says whether another backup belongs to a [Cluster].
type Relation int

// The relations.
const (
	Same Relation = iota
	// Expired means that the backup shares no id with the cluster, and has no unexpired revocation. Ids are dropped
	// when their records expire, so it may be from this cluster or from another.
	Expired
	Other    // has unexpired revocations of another cluster with the same fingerprint key
	OtherKey // is from a cluster with another fingerprint key
)

// errStop ends the reading of a backup as soon as the answer is known.
var errStop = errors.New("enough")

// Of returns the cluster of a backup file. It reads only the beginning.
func Of(path string) (Cluster, error) {
	c := Cluster{ids: map[string]bool{}}
	err := readBackup(path, journal.BackupReader{Begin: func(info journal.BackupInfo, meta []journal.Meta) error {
		c.keyID = info.KeyID
		for _, m := range meta {
			c.addIDs(m)
		}
		return errStop
	}})
	return c, err
}

func (c Cluster) addIDs(m journal.Meta) {
	switch {
	case len(m.Value) >= 8 && (m.Key == IDKey || strings.HasPrefix(m.Key, OriginPrefix)):
		c.ids[string(m.Value[:8])] = true
	case m.Key == VotersKey:
		// Decode the saved list of voters. voters.Open takes state that was saved under another node name for a
		// restored backup, and exposes its voters in Status.Before. So pass "?", which is no node's name.
		if machine, err := voters.Open(voters.Voter{Name: "?"}, m.Value, nil, 0); err == nil {
			for _, v := range machine.Status().Before.Voters {
				c.ids[string(v.Incarnation[:])] = true
			}
		}
	}
}

// Compare returns the relation of a backup file to c. Errors are those of the file system and of [journal.ReadBackup].
func (c Cluster) Compare(path string, now time.Time) (Relation, error) {
	theirs, err := Of(path)
	if err != nil || theirs.keyID != c.keyID {
		return OtherKey, err
	}
	for id := range theirs.ids {
		if c.ids[id] {
			return Same, nil
		}
	}

	// No id is shared. Look for a live record, which proves that the backup is from another cluster.
	relation := Expired
	entrySize := 0
	err = readBackup(path, journal.BackupReader{
		Begin: func(info journal.BackupInfo, _ []journal.Meta) error {
			entrySize = info.RecordSize
			return nil
		},
		Records: func(entries []byte) error {
			for entry := range slices.Chunk(entries, entrySize) {
				if r, err := revocation.ParseRecord(entry); err != nil || int64(r.RetainUntil()) >= now.Unix() {
					relation = Other
					return errStop
				}
			}
			return nil
		},
	})
	return relation, err
}

func readBackup(path string, to journal.BackupReader) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := journal.ReadBackup(f, to); !errors.Is(err, errStop) {
		return err
	}
	return nil
}
