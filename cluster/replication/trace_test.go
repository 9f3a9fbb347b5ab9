package replication

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/diff"
)

var update = flag.Bool("update", false, "rewrite the output in testdata/traces")

// TestMessagesMatchRecordedTraces runs the files in testdata/traces. Each has commands at the margin, and below each
// command, indented, the messages and fsyncs that it causes. The commands are:
//
//	cluster NODE... [+gossip] [+anti-entropy]   start voters and connect them, without output
//	write NODE KEY    store a record on the node's disk, and await a majority
//	run DURATION      let time pass; a message takes no time
//	lose NODE NODE    drop all messages of their session from now on, but no datagrams
//	stop NODE         end its process
//	start NODE        start it from its disk, and connect it
//	damage NODE KEY   delete a record without the replica's knowledge
//	show              print each node's records and version vector
//
// "a1:2" is record 2 of the origin a1, the first run of node a. See describe for the frames that are left out.
func TestMessagesMatchRecordedTraces(t *testing.T) {
	files, err := filepath.Glob("testdata/traces/*.txt")
	if len(files) == 0 {
		t.Fatalf("Glob() = %v, %v; want some trace files", files, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			want := strings.ReplaceAll(string(b), "\r\n", "\n")

			// Run the commands, and regenerate the indented output below them.
			c := &traceCluster{t: t, now: Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}}
			for line := range strings.Lines(want) {
				if line[0] == ' ' {
					continue
				}
				c.out.WriteString(line)
				if words := strings.Fields(line); len(words) > 0 && line[0] != '#' {
					c.do(words[0], words[1:])
				}
			}

			if *update {
				c.must(os.WriteFile(file, c.out.Bytes(), 0o644))
			} else if d := diff.Diff("want", []byte(want), "got", c.out.Bytes()); d != nil {
				t.Errorf("the trace differs (-want +got):\n%s\nIf intended, run with -update and check the comments.",
					d)
			}
		})
	}
}

// do executes one command of a trace.
func (c *traceCluster) do(command string, args []string) {
	switch command {
	case "cluster":
		defer c.out.Truncate(c.out.Len())
		c.gossip, c.antiEntropy = slices.Contains(args, "+gossip"), slices.Contains(args, "+anti-entropy")
		c.voters = slices.DeleteFunc(args, func(arg string) bool { return arg[0] == '+' })
		for _, name := range c.voters {
			c.nodes = append(c.nodes, &traceNode{name: name, store: newMapStore()})
			c.start(c.node(name))
		}
		c.run(100 * time.Millisecond)
	case "write":
		c.write(c.node(args[0]), namedRecord(args[1]))
	case "run":
		d, err := time.ParseDuration(args[0])
		c.must(err)
		c.run(d)
	case "lose":
		for _, l := range c.links {
			l.lossy = l.lossy || slices.Contains(args, l.from.name) && slices.Contains(args, l.to.name)
		}
	case "stop":
		c.stop(c.node(args[0]))
	case "start":
		c.start(c.node(args[0]))
	case "damage":
		r := namedRecord(args[1])
		delete(c.node(args[0]).store.records, r.Key())
	case "show":
		for _, n := range c.nodes {
			var records, vector []string
			for r := range maps.Values(n.store.records) {
				records = append(records, recordNames(r[:], RecordSize)...)
			}
			for _, e := range n.replica.Vector() {
				vector = append(vector, n.dot(uint64(e.Index), e.Number))
			}
			slices.Sort(records)
			slices.Sort(vector)
			c.printf("%s: records %v, vector %v", n.name, records, vector)
		}
	default:
		c.t.Fatalf("unknown command %q", command)
	}
}

// namedRecord returns a record whose key is a readable name.
func namedRecord(name string) (r Record) {
	copy(r[:16], name)
	return r
}

// recordNames returns the names of the records in b, which begin size bytes apart.
func recordNames(b []byte, size int) (names []string) {
	for r := range slices.Chunk(b, size) {
		names = append(names, strings.TrimRight(string(r[:16]), "\x00"))
	}
	return names
}

func (n *traceNode) dot(index, number uint64) string {
	return fmt.Sprintf("%s:%d", originName(n.replica.OriginOf(MakeDot(uint32(index), 0))), number)
}

// describe returns a frame that n has sent, or "" for one that says nothing about records: session setup after the
// hello, flow control, and the probes that measure staleness and renew leases.
func (n *traceNode) describe(t frameType, f *reader) string {
	switch t {
	case frameOrigin, frameVoters, framePace, frameSigner, frameWindow, frameProbe, frameAnswer, frameWantLease,
		frameLease:
		return ""
	case frameHello:
		return "hello"
	case frameVector:
		var entries []string
		for range f.count(3) {
			if index, applied, durable := f.uint(), f.uint(), f.uint(); applied > 0 {
				entries = append(entries, fmt.Sprintf("%s (durable %d)", n.dot(index, applied), durable))
			}
		}
		return fmt.Sprint("vector ", entries)
	case frameRecords:
		first := n.dot(f.uint(), f.uint())
		return fmt.Sprintf("records %s %v", first, recordNames(f.b, RecordSize))
	case frameAwait:
		if index, number := f.uint(), f.uint(); number > 0 {
			return "await " + n.dot(index, number)
		}
		return "want vector"
	case framePull:
		return "pull " + n.dot(f.uint(), f.uint())
	case frameLogFloor:
		return fmt.Sprintf("log begins after %s:%d", originName(OriginID(f.fixed64())), f.uint())
	case frameScan:
		return "scan"
	case frameScanBegin:
		return "scan begins"
	case frameScanned:
		f.uint() // scan id
		return fmt.Sprint("scanned ", recordNames(f.scannedRecords(nil), entrySize))
	case frameScanEnd:
		return "scan ends"
	case frameCompare:
		return "compare"
	case frameHashes:
		if _, branch := f.uint(), f.uint(); branch > 0 {
			return fmt.Sprint("hashes of branch ", branch-1)
		}
		return "hashes of the top level"
	case frameLeaf:
		_, leaf, _ := f.uint(), f.uint(), f.flag()
		return fmt.Sprintf("leaf %d %v", leaf, recordNames(f.b, entrySize))
	case frameCompareEnd:
		return "compare ends"
	}
	return fmt.Sprint("frame ", t)
}
