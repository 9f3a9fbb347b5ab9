package lineage_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/lineage"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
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
	wait.For(t, time.Minute, "the node is ready", func() bool { return len(n.Ready()) == 0 })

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

// A single node stays the same cluster over restarts, with or without records, and becomes another with a new disk.
func TestCompareTellsClustersApart(t *testing.T) {
	dir := t.TempDir()
	idle, busy := backUp(t, dir, 1), backUp(t, dir, 1, "ann")
	empty := backUp(t, t.TempDir(), 1)

	for _, c := range []struct {
		name, newer, older string
		after              time.Duration
		want               lineage.Relation
	}{
		{"an earlier run", busy, idle, 0, lineage.Same},
		{"a new disk", empty, busy, 0, lineage.Other},
		{"a new disk with the same revocation", backUp(t, t.TempDir(), 1, "ann"), busy, 0, lineage.Other},
		{"a new disk, a year later", empty, busy, 365 * 24 * time.Hour, lineage.Expired},
		{"the backup of a new disk", busy, empty, 0, lineage.Expired},
		{"another key", busy, backUp(t, t.TempDir(), 2), 0, lineage.OtherKey},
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
