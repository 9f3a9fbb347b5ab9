package main

const syncedRedis = "Redis with `appendfsync always`"

// goRequest is a whole request in a Go service with a million revocations, from the token's text to the decision.
func goRequest(alg, use, rival string) comparison {
	token := map[string]string{"seen": "1 000 tokens in use", "new": "a new token"}[use]
	return versus("A request in Go: "+token+", "+alg, rival, requestAt(1_000_000, "usual", alg, use), "one core",
		requestRevokd, rival)
}

// firstPage is what users pay for. The front forms of the scenarios measure these figures.
func firstPage() []comparison {
	app := func(what, language string) comparison {
		return versus(what+": requests", "a denylist in Redis", "libraries/request/"+language,
			"requests", "revokd", "Redis denylist")
	}
	const logout = "A logout until 5 nodes have it, 1 000/s, `quorum`"
	return []comparison{
		goRequest("HS256", "seen", requestAlone),
		goRequest("HS256", "new", requestAlone),
		app("Node.js, Express", "node"),
		app("Python, FastAPI", "python"),
		app("Java, Spring", "java"),
		versus("nginx asks about each request", "Redis by Lua, which verifies no token",
			"gateway/64", "requests", nginxChecks, nginxLua),
		versus("A check as JSON, one caller", "Redis `EXISTS`", "remote/1", "p50", checkByJSON, redisTCP),
		versus("A check as JSON, 64 callers", "Redis `EXISTS`", "remote/64", "keys", checkByJSON, redisTCP),
		versus(logout, syncedRedis, "everywhere/5/1000", "p50", revokdQuorum, redisSpread),
		versus(logout, "NATS, which does not sync", "everywhere/5/1000", "p50", revokdQuorum, natsSpread),
		versus("Rotations of refresh tokens, one node", "a Lua script in Redis",
			rotateMany, "rotations", rotateFront, rotateRedis),
		versus("Rotations of refresh tokens, one node", "a transaction in PostgreSQL",
			rotateMany, "rotations", rotateFront, rotatePostgres),
		versus("Memory of a node with 1 M revocations", "Redis", "memory/1000000", "resident", wholeNode, redisKeys),
		versus("A restart with 1 M revocations", "Redis with a snapshot", restartTable, "1 M", warmStart, redisSnapshot),
	}
}

// readmePage has the rows of the README. They are of one run, so that a reader who divides the two figures of a row
// gets its ratio.
func readmePage() []comparison {
	const lookup = "Lookup latency of the Go client, p50, 1 M revocations"
	table := lookupTable(1_000_000, 0)
	return []comparison{
		versus(lookup, "Redis `EXISTS` on loopback", table, "p50", clientFull, redisTCP),
		versus(lookup, "otter, an in-process cache", table, "p50", clientFull, otterCache),
		versus("Throughput of a FastAPI application", "a denylist in Redis", "libraries/request/python",
			"requests", "revokd", "Redis denylist"),
		versus("A check over HTTP, p50", "Redis `EXISTS`", "remote/1", "p50", checkByJSON, redisTCP),
		versus("Propagation to 5 nodes, p50, 1 000/s", syncedRedis, "everywhere/5/1000", "p50",
			revokdQuorum, redisSpread),
		versus("Memory of a node, 1 M revocations", "Redis", "memory/1000000", "resident", wholeNode, redisKeys),
	}
}

// secondPage has comparisons of the whole scenarios. Each known loss stands here, also where no goal is left.
func secondPage() []comparison {
	list := []comparison{
		goRequest("ES256", "seen", requestAlone),
		goRequest("ES256", "new", requestAlone),
		goRequest("HS256", "new", requestMap),
		goRequest("HS256", "new", requestRedis),
	}
	for _, l := range [][2]string{{"Node.js", "node"}, {"Python", "python"}, {"Java", "java"}} {
		for _, token := range []string{"a token seen before", "a new token"} {
			list = append(list, versus(l[0]+": processor time for "+token, "Redis `GET`",
				"libraries/check/"+l[1], "processor time", token, "Redis GET"))
		}
	}
	for _, n := range lookupSizes {
		what, table := "The lookup alone in Go, "+size(n)+" revocations", lookupTable(n, 0)
		list = append(list,
			versus(what, "a map with an RWMutex", table, "p50", clientFull, mapLock),
			versus(what, "otter", table, "p50", clientFull, otterCache),
			versus(what+", in a loop on all cores", "otter", table, "all cores", clientFull, otterCache),
		)
	}
	return append(list,
		versus("The lookup alone in Go, 1 M revocations", "Redis `EXISTS`",
			lookupTable(1_000_000, 0), "p50", clientFull, redisTCP),
		versus("A gateway's question: a token seen before, ES256", "a Go service that verifies and asks Redis",
			"gateway/64", "requests", gatewaySeen, ownService),
		versus("A check as JSON from fasthttp, one caller", "Redis `EXISTS`", "remote/1", "p50", checkByFastJSON, redisTCP),
		versus("A check as JSON from fasthttp, 64 callers", "Redis `EXISTS`", "remote/64", "keys", checkByFastJSON, redisTCP),
		versus("A check by gRPC, 64 callers", "Redis `EXISTS`", "remote/64", "keys", checkByGRPC, redisTCP),
		versus("A logout until 5 nodes have it, 1 000/s, `local`", syncedRedis,
			"everywhere/5/1000", "p50", revokdSpread, redisSpread),
		versus("`EXISTS` from a client of Redis, 64 callers", "Redis",
			redisMany, "keys", ofRevokd+"EXISTS", ofRedis+"EXISTS"),
		versus("`SET EX` from a client of Redis, 64 callers", syncedRedis,
			redisWrites, "keys", ofRevokd+"SET EX", ofRedis+"SET EX"),
		versus("`Revoke` by gRPC, 64 callers", syncedRedis, "writes/64", "revocations", agentRevoke, redisSet),
		versus("`RevokeBatch` of 100 by gRPC, 64 callers", syncedRedis+", pipelines",
			"writes/64", "revocations", agentBatch, redisSetPiped),
		versus("1 M revocations until 5 nodes have them", syncedRedis, "mass", "everywhere", massStream, massSynced),
		versus("1 M revocations until 5 nodes have them", "Redis without a disk",
			"mass", "everywhere", massStream, massUnsynced),
		versus("Rotations by gRPC, three nodes", "one PostgreSQL",
			rotateMany, "rotations", "revokd, 3 nodes, Rotate, gRPC", rotatePostgres),
	)
}
