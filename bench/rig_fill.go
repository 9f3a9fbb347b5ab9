package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// filledNode starts a single node with count revocations of so many shapes.
func (r *rig) filledNode(ctx context.Context, count, kinds int) (*node, error) {
	n, err := r.startNode(ctx)
	if err != nil {
		return nil, err
	}
	if err := r.fillAndStop(ctx, n, count, kinds); err != nil {
		return nil, err
	}
	if err := n.start(ctx); err != nil {
		return nil, err
	}
	return n, n.holds(count)
}

// filledCluster lets further nodes join a filled one, and returns when all are voters and have its revocations.
func (r *rig) filledCluster(ctx context.Context, voters, count, kinds int) ([]*node, error) {
	first, err := r.filledNode(ctx, count, kinds)
	if err != nil {
		return nil, err
	}
	nodes, err := r.growCluster(ctx, []*node{first}, voters)
	for i := 0; i < len(nodes) && err == nil; i++ {
		err = until(ctx, func() error { return nodes[i].holds(count) })
	}
	return nodes, err
}

func (n *node) holds(count int) error {
	var status struct {
		Records int `json:"records,string"`
	}
	if err := n.call("RevocationService/Status", struct{}{}, &status); err != nil {
		return err
	}
	if status.Records < count {
		return fmt.Errorf("the node holds %d records of %d", status.Records, count)
	}
	return nil
}

// fillAndStop writes the first revocation of each shape through the API, which defines the shape. It appends the
// others to the journal, because the API would take minutes for ten million.
func (r *rig) fillAndStop(ctx context.Context, n *node, count, kinds int) error {
	err := r.scope(func(r *rig) error {
		c, err := r.openClient(ctx, n)
		for i := 0; i < kinds && err == nil; i++ {
			var options []client.Option
			if i == userShape {
				options = append(options, client.IssuedBefore(cutoff))
			}
			_, err = c.Revoke(ctx, client.Match{"iss": issuer, shapes[i]: id(i)}, options...)
		}
		return err
	})
	if err != nil {
		return err
	}
	var identity struct{ FingerprintKey []byte }
	if err := n.call("ClusterService/Identity", struct{}{}, &identity); err != nil {
		return err
	}
	if err := n.stop(ctx); err != nil {
		return err
	}
	dir := filepath.Join(n.dir, n.name, "journal")
	return fillJournal(ctx, dir, revocation.Key(identity.FingerprintKey), count, kinds)
}

func fillJournal(ctx context.Context, dir string, key revocation.Key, count, kinds int) (err error) {
	const entry, batch = revocation.RecordSize + 8, 10_000 // each record is followed by its sequence number
	j, err := journal.Open(journal.Config{Dir: dir, RecordSize: entry, KeyID: uint64(key.ID())})
	if err != nil {
		return err
	}
	defer j.Close()
	var last uint64
	if _, err := j.Replay(ctx, func(entries []byte) error {
		for e := range slices.Chunk(entries, entry) {
			last = max(last, binary.BigEndian.Uint64(e[revocation.RecordSize:]))
		}
		return nil
	}, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- j.Run(ctx) }()
	defer func() { cancel(); err = errors.Join(err, <-done) }()
	var makers []func(string) (revocation.Record, error)
	for _, claim := range shapes[:kinds] {
		makers = append(makers, recordMaker(key, claim))
	}
	for first := kinds; first < count; first += batch {
		entries := make([]byte, 0, batch*entry)
		for i := first; i < min(first+batch, count); i++ {
			record, err := makers[i%kinds](id(i))
			if err != nil {
				return err
			}
			if entries, err = record.AppendBinary(entries); err != nil {
				return err
			}
			last++
			entries = binary.BigEndian.AppendUint64(entries, last)
		}
		if err := j.Append(ctx, &journal.Batch{Records: entries}); err != nil {
			return err
		}
	}
	return nil
}

// recordMaker returns a function that revokes a value of a claim as a node does: a cutoff for a user, else a deny.
func recordMaker(key revocation.Key, claim string) func(value string) (revocation.Record, error) {
	shape, class := revocation.Shape{Names: []string{"iss", claim}}, revocation.ClassDeny
	if claim == shapes[userShape] {
		shape.Compared, class = revocation.IAT, revocation.ClassIssuedBefore
	}
	names, _ := revocation.NewRing(key).Names(shape, 0) // the ring has the key
	record := revocation.Record{
		Shape: shape.ID(), Class: class, Value: cutoff.UnixMilli(), ExpiresAt: uint32(started.Add(lifetime).Unix()),
	}
	tweak := shape.Tweak(class)
	var claims revocation.Claims
	var bases []revocation.Fingerprint
	return func(value string) (revocation.Record, error) {
		err := errors.Join(claims.Set("iss", revocation.String(issuer)), claims.Set(claim, revocation.String(value)))
		if err != nil {
			return record, err
		}
		bases = names.AppendBases(bases[:0], &claims)
		record.Fingerprint = bases[0].Xor(tweak)
		return record, nil
	}
}
