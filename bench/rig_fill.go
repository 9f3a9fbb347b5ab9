package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// filledNode starts a single node with count revocations of so many shapes.
func (r *rig) filledNode(ctx context.Context, count, kinds int, flags ...string) (*node, error) {
	return r.nodeFilledWith(ctx, count, firstShapes(kinds), flags...)
}

// nodeFilledWith is filledNode for the shapes in cycle in turn.
func (r *rig) nodeFilledWith(ctx context.Context, count int, cycle []int, flags ...string) (*node, error) {
	n, err := r.startNode(ctx, flags...)
	if err != nil {
		return nil, err
	}
	if err := r.fillAndStop(ctx, n, count, cycle); err != nil {
		return nil, err
	}
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	return n, n.holds(count, cycle)
}

// filledCluster lets further nodes join a filled one, and returns when all are voters and have its revocations.
func (r *rig) filledCluster(ctx context.Context, voters, count, kinds int) ([]*node, error) {
	first, err := r.filledNode(ctx, count, kinds)
	if err != nil {
		return nil, err
	}
	nodes, err := r.growCluster(ctx, []*node{first}, voters)
	for i := 0; i < len(nodes) && err == nil; i++ {
		err = until(ctx, func() error { return nodes[i].holds(count, firstShapes(kinds)) })
	}
	return nodes, err
}

// recordsOf is how many records of a logout outlast the token that it was given, by shape.
var recordsOf = [...]int{tokenShape: 1, sessionShape: 1, userShape: 4}

// holds returns an error unless the node has the records of count revocations, of the shapes in cycle in turn.
func (n *node) holds(count int, cycle []int) error {
	want := 0
	for i, shape := range cycle {
		want += (count + len(cycle) - 1 - i) / len(cycle) * recordsOf[shape]
	}

	var status struct {
		Records int `json:"records,string"`
	}
	if err := n.call("RevocationService/Status", struct{}{}, &status); err != nil {
		return err
	}
	if status.Records < want {
		return fmt.Errorf("the node holds %d records of %d", status.Records, want)
	}
	return nil
}

// fillAndStop stores count revocations, of the shapes in cycle in turn. The first of each goes through the API, which
// defines the shape. The others are planned here and appended to the journal, because the API would take minutes.
func (r *rig) fillAndStop(ctx context.Context, n *node, count int, cycle []int) error {
	err := r.scope(func(r *rig) error {
		c, err := r.openClient(ctx, n)
		for i := 0; i < len(cycle) && err == nil; i++ {
			var options []client.Option
			if cycle[i] == userShape {
				options = append(options, client.IssuedBefore(cutoff))
			}
			_, err = c.Revoke(ctx, client.Match{"iss": issuer, shapes[cycle[i]]: id(i)}, options...)
			if err == nil && cycle[i] == sessionShape {
				// A logout with a token adds a shape for lookups by jti. Few records have it at a time.
				_, err = c.Logout(ctx, login{newID(), id(i), newID()}.token())
			}
		}
		return err
	})
	if err != nil {
		return err
	}

	key, err := n.fingerprintKey()
	if err != nil {
		return err
	}
	if err := n.stop(ctx); err != nil {
		return err
	}
	return n.fillJournal(ctx, key, count, cycle)
}

// journalEntry is the size of a record with its sequence number.
const journalEntry = revocation.RecordSize + 8

// vectorKey is where a journal has the version vector's entry for an origin. A node takes records beyond that entry for
// the remains of a crash, and would rewrite them all while it is measured.
func vectorKey(dot replication.Dot) string { return fmt.Sprint("vector/", dot.Index()) }

// fingerprintKey asks a running node for its key.
func (n *node) fingerprintKey() (key revocation.Key, err error) {
	var identity struct{ FingerprintKey []byte }
	err = n.call("ClusterService/Identity", struct{}{}, &identity)
	copy(key[:], identity.FingerprintKey)
	return key, err
}

// openJournal opens the journal of a stopped node, and shows each of its entries to visit.
func (n *node) openJournal(ctx context.Context, key revocation.Key, visit func([]byte)) (*journal.Journal, error) {
	dir := filepath.Join(n.dir, n.name, "journal")
	j, err := journal.Open(journal.Config{Dir: dir, RecordSize: journalEntry, KeyID: uint64(key.ID())})
	if err != nil {
		return nil, err
	}
	if _, err := j.Replay(ctx, func(entries []byte) error {
		for e := range slices.Chunk(entries, journalEntry) {
			visit(e)
		}
		return nil
	}, nil); err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return j, nil
}

// fillJournal appends all revocations but the first of each shape.
func (n *node) fillJournal(ctx context.Context, key revocation.Key, count int, cycle []int) (err error) {
	planner, err := revocation.NewTable(revocation.TableConfig{Key: key})
	if err != nil {
		return err
	}
	defer planner.Close()

	var last uint64
	j, err := n.openJournal(ctx, key, func(entry []byte) {
		last = max(last, binary.BigEndian.Uint64(entry[revocation.RecordSize:]))
	})
	if err != nil {
		return err
	}
	defer j.Close()
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	defer func() { cancel(); err = errors.Join(err, <-done) }()

	makers := [...]recordMaker{
		tokenShape: denies(key, tokenShape), sessionShape: denies(key, sessionShape), userShape: cutoffs(planner),
	}
	const batchBytes = 10_000 * journalEntry
	var entries []byte
	for i := len(cycle); i < count; i++ {
		records, err := makers[cycle[i%len(cycle)]](id(i))
		if err != nil {
			return err
		}
		for _, record := range records {
			if entries, err = record.AppendBinary(entries); err != nil {
				return err
			}
			last++
			entries = binary.BigEndian.AppendUint64(entries, last)
		}

		if len(entries) >= batchBytes || i == count-1 {
			b, dot := &journal.Batch{Records: entries}, replication.Dot(last)
			b.Put(vectorKey(dot), binary.BigEndian.AppendUint64(nil, dot.Number()))
			if err := j.Append(ctx, b); err != nil {
				return err
			}
			entries = nil
		}
	}
	return nil
}
