package denylist

import (
	"bytes"
	"strings"
)

// tieBreakerKey is the key that StackExchange.Redis reads at each connect, to choose among several primaries.
const tieBreakerKey = "__Booksleeve_TieBreak"

// crossSlotScript is the script that Redisson runs at each start, to learn whether the server is part of a cluster.
const crossSlotScript = "redis.call('get', KEYS[1]) redis.call('get', KEYS[2])"

// IsProbe reports whether client libraries and tools send this command on their own, to learn what kind of server they
// are connected to. They tolerate an error reply, so a refused probe is not reported to the operator.
func IsProbe(args [][]byte) bool {
	switch strings.ToUpper(string(args[0])) {
	case "SENTINEL", "ROLE", "MODULE", "ACL", "ASKING", "LATENCY", "MEMORY", "SLOWLOG", "PUBSUB", "UNSUBSCRIBE",
		"PUNSUBSCRIBE", "SUNSUBSCRIBE", "DBSIZE":
		return true
	case "GET":
		return len(args) == 2 && string(args[1]) == tieBreakerKey
	case "EVAL":
		return len(args) > 1 && string(args[1]) == crossSlotScript
	case "SUBSCRIBE": // failover notifications; the application may have configured a prefix for its channels
		return len(args) == 2 &&
			(bytes.HasSuffix(args[1], []byte("__Booksleeve_MasterChanged")) || string(args[1]) == "AzureRedisEvents")
	}
	return false
}
