package lineage_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/lineage"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// backUp runs a single node on dir, logs the users out, and returns the name of a backup.
func backUp(t *testing.T, dir string, key byte, users ...string) string {
	t.Helper()
	n, err := node.New(node.Config{Name: "n1", Dir: dir, Key: revocation.Key{key}})
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	wait.ForSuccess(t, time.Minute, "the node is ready", func() error {
		if reasons := n.Ready(); len(reasons) > 0 {
			return fmt.Errorf("Ready() = %v, want no reason to wait", reasons)
		}
		return nil
	})

	for _, user := range users {
		match, _ := revocation.ParseMatch("iss=i,sub=" + user)
		results, _, err := n.Write(ctx, []revocation.Request{{Match: match}}, node.WriteOptions{})
		if err != nil || results[0].Err != nil {
			t.Errorf("Write = %+v, %v; want success", results, err)
		}
	}

	var b bytes.Buffer
	_, err = n.Backup(ctx, &b)
	stop()
	path := filepath.Join(t.TempDir(), "backup")
	if err := errors.Join(err, <-ended, n.Close(), os.WriteFile(path, b.Bytes(), 0o600)); err != nil {
		t.Fatalf("Backup: %v", err)
	}
	return path
}

// Compare says that two backups of one node are from the Same cluster across restarts, but not after the node has
// started with a new disk. An unrelated backup is Other if it has unexpired revocations, and Expired if it has none. It
// is OtherKey if its claims are hashed with another key.
func TestCompareTellsClustersApart(t *testing.T) {
	const key, otherKey = 1, 2
	dir := t.TempDir()
	firstRun := backUp(t, dir, key)
	withLogout := backUp(t, dir, key, "ann")
	newDisk := backUp(t, t.TempDir(), key)
	newDiskWithLogout := backUp(t, t.TempDir(), key, "ann")

	for _, c := range []struct {
		name, newer, older string
		after              time.Duration
		want               lineage.Relation
	}{
		{name: "an earlier run", newer: withLogout, older: firstRun, want: lineage.Same},
		{name: "a new disk", newer: newDisk, older: withLogout, want: lineage.Other},
		{name: "a new disk with the same logout", newer: newDiskWithLogout, older: withLogout, want: lineage.Other},
		{
			name: "a new disk, a year later", newer: newDisk, older: withLogout, after: 365 * 24 * time.Hour,
			want: lineage.Expired,
		},
		{name: "an unrelated backup without records", newer: withLogout, older: newDisk, want: lineage.Expired},
		{name: "another key", newer: withLogout, older: backUp(t, t.TempDir(), otherKey), want: lineage.OtherKey},
	} {
		cluster, err := lineage.Of(c.newer)
		if err != nil {
			t.Fatalf("%s: Of: %v", c.name, err)
		}
		if got, err := cluster.Compare(c.older, time.Now().Add(c.after)); got != c.want || err != nil {
			t.Errorf("%s: Compare = %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}
