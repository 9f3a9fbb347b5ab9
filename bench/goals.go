package main

import (
	"fmt"
	"strings"
)

// goal is a figure that the project wants to reach.
type goal struct {
	what    string
	figure  [3]string // table, subject, metric
	over    [3]string // if set, the figure is divided by this one
	unit    string    // ns, ms, s, B, x, /s, %, bytes; as the limit is meant
	limit   float64
	atLeast bool
	scale   float64 // of the figure as it was measured, to the unit; 0: 1
	hint    string  // of what is missed: where to look, and what would be needed
}

const (
	oneKey    = "revokd ttlstore, one key, hashed"
	batchKeys = "revokd ttlstore, batch of 128"
	redisTCP  = "Redis EXISTS, go-redis, TCP"

	mapLock      = "map + RWMutex"
	otterCache   = "otter"
	otterDefault = "otter, default clock"
	clientFull   = "revokd client.Check, Full"
)

// Hints name a profile that -profile writes, and what would have to change.
const (
	hintLookup  = "BenchmarkCheck and the instruction counts in profiles.txt: SipHash, then one line of the filter, which cannot be requested before the hash ends. The rows \"floor\" and \"one key, hashed\" show what these two cost alone. A cheaper hash is another format (ADR 3)"
	hintSitu    = "BenchmarkInSitu in profiles.txt: three SipHashes and six lines of the filter, with cold caches. A cheaper hash is another format (ADR 3)"
	hintChurn   = "`-scenario lookup -profile DIR`: reader, writer and a sweep that never pauses share the cores. The p99 above holds only for this rate"
	hintSpread  = "`-scenario everywhere,micro -profile DIR`, node-Propagation*.pprof: all nodes share the cores, so the p99 is waiting for a core. Needs less work for each record, or more cores"
	hintBulk    = "`-scenario micro -profile DIR`, node-Propagation*.pprof: the table's misses of the cache, five times for each record. Needs requests for a run of records before the first is merged (ADR 7)"
	hintCatchUp = "`-scenario micro -profile DIR`, node-Difference*.pprof: the scan and the merge of each record (ADR 7)"
	hintStart   = "node.BenchmarkStart with -cpuprofile: merging each record into the table"
	hintWrites  = "`-scenario writes -profile DIR`, writes.cpu.pprof: planning and hashing before the journal; the agent's share is in HTTP/2 and protobuf"
	hintRedis   = "`revokd agent --pprof-addr`, while `-scenario redis` runs: system calls and waiting for a core"
	hintGateway = "`revokd agent --pprof-addr`, while `-scenario gateway` runs: nearly all of it is system calls and waiting for a core"
	hintLogout  = "`revokd agent --pprof-addr`, while `-scenario logout` runs: verifying the token, the commit, and the answer of another node"
	hintMemory  = "`-scenario memory -profile DIR`: items of 40 bytes, slots and filter at the load that growth has left them"
)

func goals() []goal {
	lookup := func(n int) string { return fmt.Sprintf("lookup/%d/0", n) }
	const m = 1_000_000
	list := []goal{
		{what: "one key, hashed, nothing found, 1 M: p50", figure: [3]string{lookup(m), oneKey, "p50"}, unit: "ns", limit: 50, hint: hintLookup},
		{what: "the same, 10 M: p50", figure: [3]string{lookup(10 * m), oneKey, "p50"}, unit: "ns", limit: 170, hint: hintLookup},
		{what: "the same, 10 M: p99 over p50", figure: [3]string{lookup(10 * m), oneKey, "p99"}, over: [3]string{lookup(10 * m), oneKey, "p50"}, unit: "x", limit: 3, hint: hintLookup},
		{what: "the same, 1 M: allocations", figure: [3]string{lookup(m), oneKey, "allocs"}, limit: 0, hint: hintLookup},
		{what: "whole check, one shape, 1 M: allocations", figure: [3]string{lookup(m), tableCheck, "allocs"}, limit: 0, hint: hintLookup},
	}
	for i, n := range []int{10_000, m, 10 * m} {
		hit := fmt.Sprintf("lookup/%d/100", n)
		for _, g := range []struct {
			what         string
			table        string
			figure, over string
			metric       string
			limits       [3]float64
			atLeast      bool
		}{
			{"a whole check over a map + RWMutex", lookup(n), tableCheck, mapLock, "p50", [3]float64{2.2, 0.75, 0.45}, false},
			{"a whole check over otter", lookup(n), tableCheck, otterCache, "p50", [3]float64{1.1, 0.9, 0.7}, false},
			{"a whole check over otter with its default clock", lookup(n), tableCheck, otterDefault, "p50", [3]float64{1.1, 0.9, 0.7}, false},
			{"six shapes over six maps", lookup(n), tableSix, sixMaps, "p50", [3]float64{2.4, 0.85, 0.65}, false},
			{"a hit over a map + RWMutex", hit, tableCheck, mapLock, "p50", [3]float64{2, 1, 1}, false},
			{"client.Check over the table's", lookup(n), clientFull, tableCheck, "p50", [3]float64{1.6, 1.3, 1.2}, false},
			{"back to back on all cores, over otter", lookup(n), tableCheck, otterCache, "all cores", [3]float64{0.4, 1.2, 1.3}, true},
			{"the same over otter with its default clock", lookup(n), tableCheck, otterDefault, "all cores", [3]float64{0.4, 1.2, 1.3}, true},
		} {
			list = append(list, goal{
				what: g.what + ", " + size(n), figure: [3]string{g.table, g.figure, g.metric}, over: [3]string{g.table, g.over, g.metric},
				unit: "x", limit: g.limits[i], atLeast: g.atLeast, hint: hintLookup,
			})
		}
	}
	for i, n := range []int{m, 10 * m} {
		list = append(list, goal{
			what: "Redis EXISTS over a whole check, " + size(n), figure: [3]string{lookup(n), redisTCP, "p50"}, over: [3]string{lookup(n), tableCheck, "p50"},
			unit: "x", limit: [2]float64{300, 150}[i], atLeast: true, hint: hintLookup,
		})
	}
	situ := "insitu/1000000"
	five := "everywhere/5/10000"
	return append(append(list, rotationGoals()...),
		goal{what: "batch of 128 keys, 1 M, for each key", figure: [3]string{lookup(m), batchKeys, "p50"}, unit: "ns", limit: 65, hint: hintLookup},
		goal{what: "the same, 10 M", figure: [3]string{lookup(10 * m), batchKeys, "p50"}, unit: "ns", limit: 75, hint: hintLookup},
		goal{what: "six shapes, 1 M, straight after ES256: p50", figure: [3]string{situ, "check after the verification", "p50"}, unit: "ns", limit: 450, hint: hintSitu},
		goal{what: "the same begun before: what is left after it", figure: [3]string{situ, "begun before it: what is left after", "p50"}, unit: "ns", limit: 50, hint: hintSitu},
		goal{what: "the same: share of the verification", figure: [3]string{situ, "check after the verification", "% of ES256"}, unit: "%", limit: 1, hint: hintSitu},
		goal{what: "a Redis client asks one key after the other, over Redis: EXISTS, p50", figure: [3]string{redisAlone, ofRevokd + "EXISTS", "p50"}, over: [3]string{redisAlone, ofRedis + "EXISTS", "p50"}, unit: "x", limit: 1.15, hint: hintRedis},
		goal{what: "the same: GET, p50", figure: [3]string{redisAlone, ofRevokd + "GET", "p50"}, over: [3]string{redisAlone, ofRedis + "GET", "p50"}, unit: "x", limit: 1.15, hint: hintRedis},
		goal{what: "the same, 64 callers: EXISTS, calls/s", figure: [3]string{redisMany, ofRevokd + "EXISTS", "keys"}, over: [3]string{redisMany, ofRedis + "EXISTS", "keys"}, unit: "x", limit: 0.9, atLeast: true, hint: hintRedis},
		goal{what: "the same: GET, calls/s", figure: [3]string{redisMany, ofRevokd + "GET", "keys"}, over: [3]string{redisMany, ofRedis + "GET", "keys"}, unit: "x", limit: 0.9, atLeast: true, hint: hintRedis},
		goal{what: "pipelines of 100, over Redis: keys/s", figure: [3]string{redisPiped, ofRevokd + "EXISTS", "keys"}, over: [3]string{redisPiped, ofRedis + "EXISTS", "keys"}, unit: "x", limit: 0.95, atLeast: true, hint: hintRedis},
		goal{what: "SET EX on disk, 64 callers, over Redis: calls/s", figure: [3]string{redisWrites, ofRevokd + "SET EX", "keys"}, over: [3]string{redisWrites, ofRedis + "SET EX", "keys"}, unit: "x", limit: 0.7, atLeast: true, hint: hintRedis},
		goal{what: "gateway: requests/s over those of an empty handler, 64 connections", figure: [3]string{"gateway/64", gatewaySeen, "requests"}, over: [3]string{"gateway/64", emptyHandler, "requests"}, unit: "x", limit: 0.95, atLeast: true, hint: hintGateway},
		goal{what: "gateway: p99 over that of an empty handler, 1 000 connections", figure: [3]string{"gateway/1000", gatewaySeen, "p99"}, over: [3]string{"gateway/1000", emptyHandler, "p99"}, unit: "x", limit: 1.2, hint: hintGateway},
		goal{what: "gateway: what the check adds to nginx over a Redis GET with redis-py, p50", figure: [3]string{"gateway/1", addedByCheck, "p50"}, over: [3]string{"gateway/1", redisPy, "p50"}, unit: "x", limit: 1.8, hint: hintGateway},
		goal{what: "a logout at an identity provider, refused on all 3 nodes: p99", figure: [3]string{logoutEverywhere, logoutTokens, "p99"}, unit: "ms", limit: 25, hint: hintLogout},
		goal{what: "memory for a record: what lookups touch, 10 M", figure: [3]string{"memory/10000000", "revokd table", "touched by lookups"}, unit: "B", limit: 16, hint: hintMemory},
		goal{what: "memory for a record, all in, resident slope", figure: [3]string{"memory/slope", "revokd table", "resident"}, unit: "B", limit: 60, hint: hintMemory},
		goal{what: "the same by the table's own count", figure: [3]string{"memory/slope", "revokd table", "by its own count"}, unit: "B", limit: 60, hint: hintMemory},
		goal{what: "a collection with 10 M records", figure: [3]string{"memory/10000000", "revokd table", "collection"}, unit: "ms", limit: 5, hint: hintMemory},
		goal{what: "p99 of checks under 100 k writes/s over the quiet one, 1 M", figure: [3]string{"lookup-writes/1000000", tableCheck, "p99"}, over: [3]string{"lookup-writes/1000000", tableCheck, "quiet p99"}, unit: "x", limit: 1.5, hint: hintLookup},
		goal{what: "the same, 10 M", figure: [3]string{"lookup-writes/10000000", tableCheck, "p99"}, over: [3]string{"lookup-writes/10000000", tableCheck, "quiet p99"}, unit: "x", limit: 1.5, hint: hintLookup},
		goal{what: "the writes that were made meanwhile, 10 M", figure: [3]string{"lookup-writes/10000000", tableCheck, "writes"}, unit: "/s", limit: 95_000, atLeast: true, hint: hintChurn},
		goal{what: "fsynced, 64 writers, in process: p50", figure: [3]string{"writes/64", "revokd node.Write, in process", "p50"}, unit: "ms", limit: 1, hint: hintWrites},
		goal{what: "the same: p99", figure: [3]string{"writes/64", "revokd node.Write, in process", "p99"}, unit: "ms", limit: 15, hint: hintWrites},
		goal{what: "fsynced, 64 writers, over gRPC: p50", figure: [3]string{"writes/64", agentRevoke, "p50"}, unit: "ms", limit: 1, hint: hintWrites},
		goal{what: "the same: p99", figure: [3]string{"writes/64", agentRevoke, "p99"}, unit: "ms", limit: 15, hint: hintWrites},
		goal{what: "fsynced, 1024 writers, in process", figure: [3]string{"writes/1024", "revokd node.Write, in process", "revocations"}, unit: "/s", limit: 150_000, atLeast: true, hint: hintWrites},
		goal{what: "fsynced, batches of 100, 64 writers, over gRPC", figure: [3]string{"writes/64", "revokd RevokeBatch of 100, gRPC", "revocations"}, unit: "/s", limit: 150_000, atLeast: true, hint: hintWrites},
		goal{what: "visible on 5 fsyncing nodes at 10 000/s, after the local ack: p50", figure: [3]string{five, revokdSpread, "after ack p50"}, unit: "ms", limit: 1, hint: hintSpread},
		goal{what: "the same: p99", figure: [3]string{five, revokdSpread, "after ack p99"}, unit: "ms", limit: 5, hint: hintSpread},
		goal{what: "in one process without disk, 10 000/s: p50", figure: [3]string{"micro/node", "Propagation/10000", "p50-ms"}, unit: "ms", limit: 0.25, hint: hintSpread},
		goal{what: "the same: p99", figure: [3]string{"micro/node", "Propagation/10000", "p99-ms"}, unit: "ms", limit: 1, hint: hintSpread},
		goal{what: "1 M by claims in one stream, on all 5", figure: [3]string{"mass", "revokd, one stream", "everywhere"}, unit: "s", limit: 5, hint: hintBulk},
		goal{what: "single ones beside it: p99 after the ack", figure: [3]string{"mass", "revokd, one stream", "beside after ack p99"}, unit: "ms", limit: 10, hint: hintBulk},
		goal{what: "1 M in one process without disk", figure: [3]string{"micro/node", "Bulk/beside=false", "s-everywhere"}, unit: "s", limit: 1.5, hint: hintBulk},
		goal{what: "missed 100 of 10 M, from the log: bytes", figure: [3]string{"micro/node", "Difference/missing=100/log", "bytes"}, unit: "bytes", limit: 8192, hint: "both peers push what is new, so that half of it may come twice (ADR 5)"},
		goal{what: "the same: time", figure: [3]string{"micro/node", "Difference/missing=100/log", "ms-level"}, unit: "ms", limit: 150, hint: hintCatchUp},
		goal{what: "missed 100 of 10 M, by scan: bytes", figure: [3]string{"micro/node", "Difference/missing=100/scan", "bytes"}, unit: "bytes", limit: 8192, hint: hintCatchUp},
		goal{what: "the same: time", figure: [3]string{"micro/node", "Difference/missing=100/scan", "ms-level"}, unit: "ms", limit: 150, hint: hintCatchUp},
		goal{what: "missed 1 M of 10 M, from the log: bytes over theirs", figure: [3]string{"micro/node", "Difference/missing=1000000/log", "bytes/size"}, unit: "x", limit: 1.05, hint: hintCatchUp},
		goal{what: "the same: time", figure: [3]string{"micro/node", "Difference/missing=1000000/log", "ms-level"}, unit: "s", scale: 1e-3, limit: 2, hint: hintCatchUp},
		goal{what: "the same by scan: time", figure: [3]string{"micro/node", "Difference/missing=1000000/scan", "ms-level"}, unit: "s", scale: 1e-3, limit: 2, hint: hintCatchUp},
		goal{what: "bootstrap of 10 M over TLS", figure: [3]string{"micro/node", "Bootstrap", "s-level"}, unit: "s", limit: 3, hint: hintCatchUp},
		goal{what: "restart to ready, 10 M, warm", figure: [3]string{"restart/start", "revokd, warm", "10 M"}, unit: "s", limit: 5, hint: hintStart},
		goal{what: "the same, cold", figure: [3]string{"restart/start", "revokd, cold", "10 M"}, unit: "s", limit: 10, hint: hintStart},
		goal{what: "1 000 simulated nodes, one link in ten dead: p99, simulated", figure: [3]string{"simulated", "1000 nodes", "p99"}, unit: "ms", limit: 20, hint: "cluster/replication/internal/simrun"},
	)
}

func rotationGoals() (list []goal) {
	for _, own := range []string{rotateFront, rotateBatch} {
		for _, other := range []string{rotatePostgres, rotateRedis} {
			list = append(list, goal{
				what: "rotations/s of 64 callers: " + own + ", over " + other, unit: "x", limit: 1, atLeast: true,
				figure: [3]string{rotateMany, own, "rotations"}, over: [3]string{rotateMany, other, "rotations"},
				hint: "`revokd agent --pprof-addr`, while `-scenario rotate` runs",
			})
		}
	}
	for _, metric := range []string{"table", "resident, started", "journal", "start"} {
		list = append(list, goal{
			what: "100 k sessions after 100 renewals, over 100 k revocations: " + metric, unit: "x", limit: 3,
			figure: [3]string{renewalsTable, renewed, metric}, over: [3]string{renewalsTable, plainRecords, metric},
			hint: "`revokd journal stat` after `-scenario renewals`: marks that were replaced and are still on disk",
		})
	}
	return list
}

// value of a goal, and whether it was measured.
func (g *goal) value(all []*Result) (v float64, unsure, ok bool) {
	f := find(all, g.figure[0], g.figure[1], g.figure[2])
	if f == nil {
		return 0, false, false
	}
	v, unsure = f.Median(), f.Unstable()
	if g.scale != 0 {
		v *= g.scale
	}
	if g.over[0] == "" {
		return v, unsure, true
	}
	d := find(all, g.over[0], g.over[1], g.over[2])
	if d == nil || d.Median() == 0 {
		return 0, false, false
	}
	return v / d.Median(), unsure || d.Unstable(), true
}

// goalTable says which goals were reached.
func goalTable(all []*Result) string {
	var b, hints strings.Builder
	b.WriteString("| Goal | limit | measured | |\n|---|--:|--:|---|\n")
	reached, missed, unmeasured := 0, 0, 0
	hinted := map[string]int{}
	for _, g := range goals() {
		bound := "≤ "
		if g.atLeast {
			bound = "≥ "
		}
		v, unsure, ok := g.value(all)
		verdict, shown := "not measured", ""
		switch {
		case !ok:
			unmeasured++
		case g.atLeast && v >= g.limit, !g.atLeast && v <= g.limit:
			reached++
			verdict = "reached"
		default:
			missed++
			if hinted[g.hint] == 0 {
				hinted[g.hint] = len(hinted) + 1
				fmt.Fprintf(&hints, "%d. %s.\n", hinted[g.hint], g.hint)
			}
			verdict = fmt.Sprintf("**missed** (%d)", hinted[g.hint])
		}
		if ok {
			shown = number(v, g.unit)
			if unsure {
				shown += " !"
			}
		}
		fmt.Fprintf(&b, "| %s | %s%s | %s | %s |\n", g.what, bound, number(g.limit, g.unit), shown, verdict)
	}
	fmt.Fprintf(&b, "\n%d reached, %d missed, %d not measured. Not measured here: whole nodes with 100 M records (the growth curve predicts), rejoining after partitions (`make partitions`).\n", reached, missed, unmeasured)
	if missed > 0 {
		b.WriteString("\nWhere the missed ones are to be looked for (the tops of some such profiles are in [profiles.txt](profiles.txt), if they have been kept):\n\n" + hints.String())
	}
	return b.String()
}
