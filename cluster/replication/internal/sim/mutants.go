package sim

// Mutants maps the names that [Options].Mutant accepts to the bug that each plants. Most disable a rule of package
// replication, where the known bug replication-rules must have planted a switch for it. The others are in the
// simulator's host, disk and store. TestMutants of package replication has the rules that the simulator cannot reach.
var Mutants = map[string]string{
	// Replication
	"skip-record":      "one record in twenty is not merged",
	"raise-at-begin":   "the vector rises when a scan begins",
	"scan-vector-late": "a scan raises the vector to what its server held at the end",
	"scan-upper-bound": "a scan leaves out what is newer than its vector",
	"scan-max":         "parts of a scan raise the vector to the best of their servers",
	"floor-kept":       "the log is served over the hole that a scan has left",
	"no-pull":          "nobody asks for what he lacks",
	"gossip-unsigned":  "a datagram is merged without a valid signature",
	// Merging records, and assigning their dots
	"min-for-max":        "the lesser of two thresholds wins",
	"one-of-two-dots":    "content that came of a join keeps one of the names",
	"reuse-epoch":        "a node that lost its disk numbers from 1 under its old name",
	"ignore-fence":       "a clone goes on under the name of the other",
	"fence-forgotten":    "the next start believes the names that somebody else has used",
	"fenced-vector-kept": "the next start believes its vector for names that somebody else has used",
	"loose-dots-kept":    "the next start believes the names of its own records above the vector",
	// Limits on misbehaving nodes
	"no-meter":  "a node may write as much as it likes",
	"no-bounds": "nobody looks at the times of records",
	// Durability
	"durable-early":         "records are called durable before they are on disk",
	"durable-when-sent":     "a node calls its own records durable when it sends them",
	"local-before-fsync":    "a write is answered before its record, or the one that covers it, is on disk",
	"own-origin-whole":      "the next start takes the last of a node's own records on disk for all up to it",
	"unblock-before-fsync":  "a block or unblock is sent before it is on disk",
	"covered-above-a-gap":   "a write waits for a record that covers it, although no vector may ever reach that",
	"barrier-kept":          "a write waits for records that a voter had before it crashed",
	"vector-not-journaled":  "what is covered is called durable, and the vector on disk does not have it",
	"lost-origin-whole":     "what a node that lost its disk copies of its own earlier records counts as all up to the last of them at the next start",
	"loose-not-kept":        "what only a join covers is not written to disk",
	"vector-before-records": "the vector is on disk before its records",
	"vector-over-refused":   "the vector on disk rises over what the disk has refused",
	"ack-applied":           "what a voter has in memory counts as acknowledged",
	"compare-level":         "sums are compared with who holds just the same only",
	"compare-horizon":       "sums are compared with who has the same horizon only",
	"repair-unsaid":         "clients do not get what a comparison has repaired",
	"no-compare":            "nobody compares sums",
	// Voting and freshness
	"silent-votes":         "a voter that lost its disk goes on voting",
	"incarnation-kept":     "a lost data directory is not noticed",
	"view-at-answer":       "a view is as old as the answer, not as the question",
	"view-without-holding": "a view counts before what it names is here",
	"read-joined-late":     "a quorum read shares a probe that was sent before it began",
	// Holding a lease
	"lease-from-answer":         "a lease counts from the answer, not from the question",
	"library-lease-from-answer": "a library's lease does so",
	"lease-without-records":     "a lease counts before what its answer names is here",
	"lease-of-one":              "a node takes the grant of one voter for a lease",
	"lease-by-hearsay":          "a node takes a voter's view of another for that one's grant",
	"lease-after-release":       "an answer renews a lease that has been released",
	"release-before-holders":    "a lease is released while those that rest on it are in force",
	"no-release":                "a holder that stops or moves does not release its lease",
	// Granting one
	"lease-without-margin": "a granter waits no longer than the lease lasts",
	"grant-by-wall-clock":  "a jump of the granter's wall clock ends a lease",
	"lease-uncapped":       "a lease outlasts that of its granter",
	"close-ends-lease":     "a closed connection ends a lease",
	"lease-outlives-run":   "a node's new run confirms for the former one",
	// Waiting for its holder
	"confirm-without-holders": "a holder confirms before those below it",
	"confirm-after-nodes":     "a confirmation waits for those of other nodes",
	"wait-for-renewals":       "a write waits for leases that were granted after it",
	"approve-before-fsync":    "a voter approves what is not on its disk",
	"approve-without-clients": "a voter approves without its own clients and libraries",
	"approve-without-nodes":   "a voter approves without the nodes that hold its lease",
	"approve-unlisted":        "a writer takes a voter's confirmation for its approval",
	"approve-at-start":        "a voter approves although it has forgotten its grants",
	"approve-after-change":    "a voter approves while leases of the former voters are in force",
	"approval-of-quiet-voter": "a writer infers the approval of a voter that has just started",
	"covered-unapproved":      "a covered write does not wait for the approval of what covers it",
	"only-voter-unapproved":   "a write at the only voter does not wait for its approval",
}
