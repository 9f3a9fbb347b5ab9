package sim

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// Seeded derives the unset options from seed: the numbers of nodes and clients, the duration, and the sizes of logs,
// windows and intervals.
func Seeded(seed uint64, o Options) Options {
	rng := rand.New(rand.NewPCG(seed, 3))
	o.Seed = seed
	// Only odd seeds use gossip, because it could hide a bug by delivering records that a session has missed.
	o.Gossip = o.Gossip || seed%2 == 1

	nodes := 3 + rng.IntN(3) + rng.IntN(2)*rng.IntN(5)
	clients := rng.IntN(3)
	span := time.Duration(500+rng.IntN(2000)) * time.Millisecond
	logBytes := []int{600, 2_000, 20_000, 1 << 20}[rng.IntN(4)]
	window := []int{3, 50, 16384}[rng.IntN(3)]
	piece := []int{1, 5, 4096}[rng.IntN(3)]
	scans := 1 + rng.IntN(4)
	compareEvery := []time.Duration{-1, -1, 200 * time.Millisecond}[rng.IntN(3)]
	if o.Rogue { // only anti-entropy repairs the effects of a rogue's lies
		compareEvery = 200 * time.Millisecond
	}
	if seed%8 == 0 && !o.Rogue { // test a single node too, which has no peer to restore lost records
		nodes = 1
		clients = max(1, clients)
	}

	if o.Nodes == 0 {
		o.Nodes = min(nodes, 9)
	}
	if o.Clients < 0 {
		o.Clients = clients
	}
	if o.For == 0 {
		o.For = span
	}

	earlier := o.Config
	o.Config = func(c *replication.Config) {
		c.LogBytes = logBytes
		c.Window = window
		c.Scans = scans
		c.ScanPiece = piece
		c.AuditEvery = compareEvery
		if earlier != nil {
			earlier(c)
		}
	}
	return o
}

// Add adds the counts of another run.
func (r *Result) Add(o *Result) {
	r.Trace = mix(r.Trace, o.Trace)
	r.Events += o.Events
	r.Virtual += o.Virtual
	r.Messages += o.Messages
	r.Bytes += o.Bytes
	r.Writes += o.Writes
	r.Quorum += o.Quorum

	r.Crashes += o.Crashes
	r.Wipes += o.Wipes
	r.Rolls += o.Rolls
	r.Cuts += o.Cuts
	r.Pauses += o.Pauses
	r.Steps += o.Steps
	r.Refusals += o.Refusals
	r.Hangs += o.Hangs
	r.Refused += o.Refused
	r.Unsynced += o.Unsynced
	r.InPull += o.InPull
	r.InScan += o.InScan
	r.Upgraded += o.Upgraded
	r.Retries += o.Retries
	r.Breaks += o.Breaks

	r.Scans += o.Scans
	r.Pulls += o.Pulls
	r.Reissued += o.Reissued
	r.Repaired += o.Repaired
	r.Gossiped += o.Gossiped
	r.Forged += o.Forged
	r.Checked += o.Checked

	r.Approved += o.Approved
	r.Delayed += o.Delayed
	r.Short += o.Short
	r.Withheld += o.Withheld
	r.Current += o.Current
	r.Reads += o.Reads
	r.Resigns += o.Resigns
	r.Changes += o.Changes
}

func (r Result) String() string {
	return fmt.Sprintf("trace %016x, %d events, %v virtual, %d messages, %d bytes, %d writes (%d at quorum), "+
		"%d crashes, %d wipes, %d changes of version, %d cuts, %d pauses, %d clock steps, "+
		"%d refusals of a disk, %d sessions ended, %d scans, %d pulls, %d reissued, %d repaired, "+
		"%d looked up in fresh views",
		r.Trace, r.Events, r.Virtual.Round(time.Millisecond), r.Messages, r.Bytes, r.Writes, r.Quorum, r.Crashes,
		r.Wipes, r.Rolls, r.Cuts, r.Pauses, r.Steps, r.Refusals, r.Breaks, r.Scans, r.Pulls, r.Reissued, r.Repaired,
		r.Checked) +
		fmt.Sprintf(", %d gossiped, %d forged datagrams", r.Gossiped, r.Forged) +
		fmt.Sprintf(", %d hung disks, %d writes refused, %d origins upgraded", r.Hangs, r.Refused, r.Upgraded) +
		fmt.Sprintf(", %d crashes before an fsync, %d in a pull of own records", r.Unsynced, r.InPull) +
		fmt.Sprintf(", %d in a scan, %d retries", r.InScan, r.Retries) +
		fmt.Sprintf(", %d approved (%d late), %d looked up under leases", r.Approved, r.Delayed, r.Current) +
		fmt.Sprintf(", %d short and %d withheld leases", r.Short, r.Withheld) +
		fmt.Sprintf(", %d quorum reads, %d graceful stops, %d changes of voters", r.Reads, r.Resigns, r.Changes)
}
