package main

import "fmt"

// goals are those that somebody pursues. A figure whose goal is given up stays in its table.
func goals() []goalGroup {
	return []goalGroup{
		{"A request in Go", requestGoals()},
		{"Libraries", libraryGoals()},
		{"Checks over the network", networkGoals()},
		{"Replication", replicationGoals()},
		{"Writes and rotations", writeGoals()},
		{"The lookup alone", lookupGoals()},
		{"Memory, start and catching up", storeGoals()},
	}
}

// requestAt is a table of the scenario request.
func requestAt(n int, token, alg, use string) string {
	return fmt.Sprintf("request/%d/%s/%s/%s", n, token, alg, use)
}

func requestGoals() (list []goal) {
	const cost = "one core"
	for _, token := range []string{"small", "usual", "large"} {
		alone := func(alg, use string) goal {
			what := fmt.Sprintf("A %s token, %s, %s, 1 M, over golang-jwt alone", token, alg, use)
			return quotient(what, requestAt(1_000_000, token, alg, use), cost, requestRevokd, requestAlone)
		}
		list = append(list,
			alone("HS256", "new").atMost(1.1, 0.7),
			alone("HS256", "seen").atMost(0.08, 0.04),
			alone("ES256", "seen").atMost(0.01, 0.004),
		)
	}
	for _, rival := range []string{requestMap, requestOtter, requestRedis} {
		for _, n := range lookupSizes {
			for _, alg := range []string{"HS256", "ES256"} {
				beside := func(use string) goal {
					what := fmt.Sprintf("Over %s: %s, %s, %s", rival, size(n), alg, use)
					return quotient(what, requestAt(n, "usual", alg, use), cost, requestRevokd, rival)
				}
				list = append(list, beside("seen").atMost(1, 0), beside("new").aimsAtMost(1))
			}
		}
	}
	return list
}

func libraryGoals() (list []goal) {
	for _, l := range []struct {
		name, id      string
		required, aim float64
	}{{"Node.js", "node", 50, 100}, {"Python", "python", 15, 25}, {"Java", "java", 30, 60}} {
		const get, cost = "Redis GET", "processor time"
		check := "libraries/check/" + l.id
		list = append(list,
			quotient(l.name+": a Redis `GET` over a token seen before", check, cost, get, "a token seen before").
				atLeast(l.required, l.aim),
			quotient(l.name+": a new token over a Redis `GET`, processor time", check, cost, "a new token", get).
				atMost(2, 1.2),
			absolutely(l.name+": from the acknowledgement until 16 workers refuse, p99",
				"libraries/delay", "p99", l.name, "ms").atMost(20, 5),
			absolutely(l.name+": a node is killed, until checks are answered, p99",
				"libraries/failover", "p99", l.name, "ms").atMost(1000, 200),
			quotient(l.name+": requests/s of an application, over a Redis denylist",
				"libraries/request/"+l.id, "requests", "revokd", "Redis denylist").atLeast(1.1, 1.5),
		)
	}
	return list
}

func networkGoals() []goal {
	client := func(what, table, metric, command string) goal {
		return quotient("A client of Redis, over Redis: "+what, table, metric, ofRevokd+command, ofRedis+command)
	}
	return []goal{
		quotient("`Check` as JSON over Redis: calls/s of 64 callers", "remote/64", "keys", checkByJSON, redisTCP).
			atLeast(0.6, 0.9),
		quotient("The same: p50 of one caller", "remote/1", "p50", checkByJSON, redisTCP).atMost(2.5, 1.3),
		quotient("The same from fasthttp: calls/s of 64 callers", "remote/64", "keys", checkByFastJSON, redisTCP).
			atLeast(0.6, 0.9),
		quotient("The same: p50 of one caller", "remote/1", "p50", checkByFastJSON, redisTCP).atMost(2.5, 1.3),
		quotient("A library's question about a new token over `REVOKD.CHECK`: processor time of the node",
			"remote/cost", "cpu", syncNewToken, checkCommand).atMost(2, 1.2),
		client("`EXISTS`, p50 of one caller", redisAlone, "p50", "EXISTS").atMost(1.15, 0),
		client("`GET`, p50 of one caller", redisAlone, "p50", "GET").atMost(1.15, 0),
		client("`EXISTS`, calls/s of 64 callers", redisMany, "keys", "EXISTS").atLeast(0.9, 0),
		client("`GET`, calls/s of 64 callers", redisMany, "keys", "GET").atLeast(0.9, 0),
		client("keys/s in pipelines of 100", redisPiped, "keys", "EXISTS").atLeast(0.95, 0),
		client("`SET EX` on disk, calls/s of 64 callers", redisWrites, "keys", "SET EX").atLeast(0.7, 0),
		quotient("The gateway over an empty handler: requests/s, 64 connections",
			"gateway/64", "requests", gatewaySeen, emptyHandler).atLeast(0.95, 0),
		quotient("The same: p99, 1 000 connections", "gateway/1000", "p99", gatewaySeen, emptyHandler).atMost(1.2, 0),
		quotient("What the check adds to nginx, over a `GET` with redis-py: p50",
			"gateway/1", "p50", addedByCheck, redisPy).atMost(1.8, 0),
	}
}

func replicationGoals() (list []goal) {
	const cpu, paced = "CPU for each", "Propagation/10000"
	for _, g := range []struct {
		nodes, rate int
		metric, own string
		redis, nats [2]float64 // required and aim; 0: no goal
	}{
		{3, 1000, "p50", revokdSpread, [2]float64{1.3, 1.1}, [2]float64{1.2, 1}},
		{3, 10_000, "p50", revokdSpread, [2]float64{1.4, 1.1}, [2]float64{0.8, 0.6}},
		{5, 20, "p50", revokdSpread, [2]float64{1.4, 1.2}, [2]float64{1, 0.85}},
		{5, 20, cpu, revokdSpread, [2]float64{5.5, 4}, [2]float64{1.7, 1.2}},
		{5, 1000, "p50", revokdSpread, [2]float64{2, 1.4}, [2]float64{1.15, 0.8}},
		{5, 1000, "p99", revokdSpread, [2]float64{3, 1.5}, [2]float64{1.6, 1}},
		{5, 1000, cpu, revokdSpread, [2]float64{2, 1.7}, [2]float64{0.9, 0.75}},
		{5, 1000, "p50", revokdQuorum, [2]float64{3.2, 2.3}, [2]float64{1.9, 1.3}},
		{5, 10_000, "p50", revokdSpread, [2]float64{2.5, 1.2}, [2]float64{}},
		{9, 20, "p50", revokdSpread, [2]float64{1.8, 1.5}, [2]float64{1.2, 1}},
		{9, 1000, "p50", revokdSpread, [2]float64{3.6, 1.8}, [2]float64{2.2, 1.1}},
	} {
		table, ack := fmt.Sprintf("everywhere/%d/%d", g.nodes, g.rate), "local"
		if g.own == revokdQuorum {
			ack = "quorum"
		}
		what := fmt.Sprintf("%d nodes, %s/s, at `%s`: %s, over ", g.nodes, size(g.rate), ack, g.metric)
		list = append(list, quotient(what+"Redis", table, g.metric, g.own, redisSpread).atMost(g.redis[0], g.redis[1]))
		if g.nats[0] != 0 {
			list = append(list, quotient(what+"NATS", table, g.metric, g.own, natsSpread).atMost(g.nats[0], g.nats[1]))
		}
	}
	return append(list,
		absolutely("An idle node with a client: processor time in a second", "idle", "CPU a second", idleNode, "ms").
			atMost(15, 0),
		absolutely("Three regions, from a logout until all refuse: p50 over the one-way delay",
			"regions", "p50 over the delay", revokdQuorum, "x").aimsAtMost(1.2),
		absolutely("The same: p99", "regions", "p99 over the delay", revokdQuorum, "x").aimsAtMost(1.2),
		quotient("200 followers start at once: processor time of the node, over that for 200 lone ones",
			followersTable, nodeProcessor, followersTogether, followersAlone).atMost(1.0/3, 0.1),
		absolutely("The same: answers Unknown after `Ready`", followersTable, "Unknown after Ready", followersTogether, "").
			atMost(0, 0),
		absolutely("A logout at an identity provider until 3 nodes refuse: p99",
			logoutEverywhere, "p99", logoutTokens, "ms").atMost(25, 0),
		absolutely("5 nodes in one process without disk, 10 000/s: p50", microNode, "p50-ms", paced, "ms").atMost(0.25, 0),
		absolutely("The same: p99", microNode, "p99-ms", paced, "ms").atMost(1, 0),
		absolutely("1 000 simulated nodes, one link in ten dead: p99", "simulated", "p99", "1000 nodes", "ms").atMost(20, 0),
	)
}

func writeGoals() []goal {
	list := []goal{
		absolutely("Synced, 64 writers, in the process: p50", "writes/64", "p50", nodeWrite, "ms").atMost(1, 0),
		absolutely("The same: p99", "writes/64", "p99", nodeWrite, "ms").atMost(15, 0),
		absolutely("The same by gRPC: p99", "writes/64", "p99", agentRevoke, "ms").atMost(15, 0),
		absolutely("Synced, 1024 writers, in the process", "writes/1024", "revocations", nodeWrite, "/s").atLeast(150e3, 0),
		absolutely("Synced, 64 writers, batches of 100 by gRPC", "writes/64", "revocations", agentBatch, "/s").
			atLeast(150e3, 0),
	}
	for _, own := range []string{rotateFront, rotateBatch} {
		for _, other := range []string{rotatePostgres, rotateRedis} {
			what := "Rotations/s of 64 callers: " + own + ", over " + other
			list = append(list, quotient(what, rotateMany, "rotations", own, other).atLeast(1, 0))
		}
	}
	for _, metric := range []string{"table", "resident, started", "journal", "start"} {
		what := "100 k sessions that have renewed, over 100 k revocations: " + metric
		list = append(list, quotient(what, renewalsTable, metric, renewed, plainRecords).atMost(3, 0))
	}
	return list
}

func lookupGoals() []goal {
	const m = 1_000_000
	mid, large := lookupTable(m, 0), lookupTable(10*m, 0)
	list := []goal{
		absolutely("Allocations of one key, 1 M", mid, "allocs", oneKey, "").atMost(0, 0),
		absolutely("Allocations of a whole check, 1 M", mid, "allocs", tableCheck, "").atMost(0, 0),
		{
			what: "One key, 10 M: p99 over p50", unit: "x", required: 3,
			figure: address{large, oneKey, "p99"}, over: address{large, oneKey, "p50"},
		},
		absolutely("A key in a batch of 128, 1 M", mid, "p50", batchKeys, "ns").atMost(65, 0),
		absolutely("The same, 10 M", large, "p50", batchKeys, "ns").atMost(75, 0),
		quotient("Redis `EXISTS` over a whole check, 10 M", large, "p50", redisTCP, tableCheck).atLeast(150, 0),
		absolutely("Six shapes, 1 M, as a share of the ES256 verification before",
			"insitu/1000000", "% of ES256", "check after the verification", "%").atMost(1, 0),
	}
	for _, g := range []struct {
		what, own, rival, metric string
		hits                     float64
		limits                   [3]float64 // for each of lookupSizes; 0: only a cheaper hash would reach one
	}{
		{"A whole check over a map", tableCheck, mapLock, "p50", 0, [3]float64{2.2, 0.75, 0}},
		{"A hit over a map", tableCheck, mapLock, "p50", 1, [3]float64{2, 1, 1}},
		{"Six shapes over six maps", tableSix, sixMaps, "p50", 0, [3]float64{2.4, 0.85, 0.65}},
		{"A whole check over otter", tableCheck, otterCache, "p50", 0, [3]float64{0, 0.9, 0.7}},
		{"The same with otter's default clock", tableCheck, otterDefault, "p50", 0, [3]float64{1.1, 0.9, 0.7}},
		{"The same, checks/s on all cores", tableCheck, otterDefault, "all cores", 0, [3]float64{0.4, 1.2, 1.3}},
		{"The client's check over the table's", clientFull, tableCheck, "p50", 0, [3]float64{1.6, 1.3, 1.2}},
	} {
		for i, n := range lookupSizes {
			one := quotient(g.what+", "+size(n), lookupTable(n, g.hits), g.metric, g.own, g.rival)
			one.required, one.higher = g.limits[i], g.metric == "all cores"
			if one.required != 0 {
				list = append(list, one)
			}
		}
	}
	for _, n := range lookupSizes[1:] {
		table := fmt.Sprintf("lookup-writes/%d", n)
		list = append(list, goal{
			what: "p99 under writes over the quiet one, " + size(n), unit: "x", required: 1.5,
			figure: address{table, tableCheck, "p99"}, over: address{table, tableCheck, "quiet p99"},
		})
	}
	return list
}

func storeGoals() []goal {
	const table, large = "revokd table", "memory/10000000"
	list := []goal{
		absolutely("What lookups touch of a record, 10 M", large, "touched by lookups", table, "B").atMost(16, 0),
		absolutely("Resident memory for each further record", "memory/slope", "resident", table, "B").atMost(60, 0),
		absolutely("The same by the table's own count", "memory/slope", "by its own count", table, "B").atMost(60, 0),
		absolutely("A garbage collection with 10 M records", large, "collection", table, "ms").atMost(5, 0),
		absolutely("A restart with 10 M records, warm", restartTable, "10 M", warmStart, "s").atMost(5, 0),
		absolutely("The same, cold", restartTable, "10 M", coldStart, "s").atMost(10, 0),
	}
	for _, way := range []string{"log", "scan"} {
		few, many := "Difference/missing=100/"+way, "Difference/missing=1000000/"+way
		list = append(list,
			absolutely("Missed 100 of 10 M, by "+way+": bytes", microNode, "bytes", few, "B").atMost(8192, 0),
			absolutely("The same: time", microNode, "ms-level", few, "ms").atMost(150, 0),
			absolutely("Missed 1 M of 10 M, by "+way+": bytes over theirs", microNode, "bytes/size", many, "x").
				atMost(1.05, 0),
			absolutely("The same: time", microNode, "ms-level", many, "ms").atMost(2000, 0),
		)
	}
	return list
}
