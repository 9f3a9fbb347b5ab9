package archtest

// edge has the packages whose imports follow the rules of checkEdge. A name with a slash stands for all below it.
var edge = []string{
	"internal/front/", "internal/access", "internal/app", "internal/app/edge", "internal/server/connectapi", "internal/metrics",
	"internal/refusal", "internal/server", "internal/service",
}

// testSupport has the packages that count as tests, whatever their files are called.
var testSupport = []string{"test/", "internal/testkit/apitest", "internal/testkit/rig"}

// imports has a row for each other package: what it may import of this module. Tests may import anything.
var imports = map[string]string{
	// Commands, and what the edge shares with them
	"cmd/revokd":              "internal/cli",
	"internal/cli":            "internal/cli/ internal/shared/version",
	"internal/cli/agentcmd":   "internal/app internal/app/edge internal/process internal/cli/cmdutil internal/node",
	"internal/cli/bulk":       "internal/shared/ proto/ internal/revocation internal/token",
	"internal/cli/clustercmd": "cluster internal/cli/cmdutil internal/shared/ proto/",
	"internal/cli/cmdutil":    "internal/shared/ internal/clustersecret proto/ internal/token",
	"internal/cli/datacmd": "internal/app internal/shared/ internal/audit internal/cli/cmdutil internal/node proto/ " +
		"internal/shared/lineage internal/journal",
	"internal/cli/democmd": "client internal/replica internal/app internal/process internal/cli/cmdutil " +
		"internal/devissuer internal/shared/ proto/ internal/revocation internal/token",
	"internal/cli/doctorcmd": "internal/cli/cmdutil proto/ internal/revocation",
	"internal/cli/redisimport": "internal/server/connectapi internal/denylist internal/shared/textfile " +
		"proto/ internal/revocation",
	"internal/cli/setupcmd": "internal/access internal/shared/admission internal/app internal/shared/ " +
		"internal/cli/agentcmd internal/cli/cmdutil internal/devissuer internal/clustersecret internal/node " +
		"internal/revocation",
	"internal/cli/tokencmd": "internal/shared/ internal/cli/bulk internal/cli/cmdutil internal/cli/redisimport " +
		"internal/server/connectapi internal/denylist internal/devissuer proto/ internal/revocation internal/token",

	"internal/denylist":                 "internal/shared/jwtpart internal/revocation",
	"internal/shared/transport/rawsock": "",
	"internal/shared/bulkstream":        "internal/shared/wire proto/",
	"internal/shared/followers":         "proto/revokd/v1",
	"internal/shared/wire":              "proto/revokd/v1 internal/revocation",
	"internal/devissuer":                "internal/shared/keyformat internal/token internal/revocation",
	"internal/shared/pki":               "internal/shared/atomicfile internal/shared/clock internal/shared/textfile",
	"internal/shared/transport/bearer":  "internal/shared/textfile",
	"internal/shared/transport/nodeurl": "internal/shared/transport/bearer internal/shared/textfile",
	"internal/shared/clientapi":         "",
	"internal/shared/wake":              "",
	"internal/shared/transport": "internal/shared/platform internal/shared/transport/rawsock " +
		"internal/shared/trust internal/shared/backoff",
	"internal/shared/trust":              "",
	"internal/shared/transport/exchange": "cluster/replication internal/shared/wire proto/",

	"internal/clustersecret": "internal/shared/transport/bearer internal/shared/pki internal/shared/textfile",

	"internal/audit": "internal/shared/clock internal/shared/stall internal/journal",

	"internal/meter":             "",
	"internal/process":           "internal/shared/clock internal/meter internal/shared/transport/bearer",
	"internal/shared/slogbridge": "",
	"internal/shared/version":    "",

	// In other programs
	"client": "cluster/replication internal/follow internal/nodepool internal/replica internal/shared/ proto/ " +
		"internal/revocation revocation ttlstore",
	"internal/replica": "bloom cluster/replication internal/follow internal/nodepool internal/shared/ proto/ " +
		"internal/revocation ttlstore",
	"internal/nodepool": "internal/shared/ proto/revokd/v1",
	"internal/follow":   "internal/shared/backoff",

	"client/revokdauth": "client internal/replica internal/shared/clientapi internal/shared/view " +
		"internal/revocation internal/token revocation",
	"client/revokdgrpc": "client client/revokdauth client/revokdhttp internal/shared/clientapi revocation",
	"client/revokdhttp": "client client/revokdauth internal/replica internal/shared/setcookie " +
		"internal/revocation revocation token",
	"client/revokdjwt": "client internal/shared/clientapi internal/shared/keyformat client/revokdjwt/internal/recent " +
		"internal/revocation internal/token revocation",

	// A whole node in another program
	"embedded": "client internal/app internal/app/edge internal/meter internal/shared/slogbridge " +
		"internal/shared/clientapi internal/shared/platform internal/shared/version internal/journal internal/replica",
	"revokdtest": "client internal/app internal/app/edge internal/shared/clock internal/replica " +
		"internal/node internal/shared/memnet proto/ internal/revocation ttlstore",

	// Process
	"internal/node": "cluster cluster/replication cluster/voters internal/shared/admission " +
		"internal/shared/atomicfile internal/shared/clock internal/shared/settings internal/shared/view " +
		"internal/journal internal/revocation internal/shared/lineage internal/shared/health " +
		"internal/shared/platform internal/shared/textfile internal/shared/stall internal/shared/backoff ttlstore",

	"internal/shared/admission": "internal/revocation",
	"internal/shared/lineage":   "cluster/voters internal/journal internal/revocation",

	"revocation": "internal/revocation",
	"token":      "internal/token revocation",

	// Meaning: the only packages that know what a token is
	"internal/revocation": "internal/shared/tagfilter ttlstore",
	"internal/token": "internal/shared/atomicfile internal/shared/keyformat internal/shared/textfile " +
		"internal/revocation ttlstore internal/shared/health internal/shared/transport/bearer internal/shared/backoff",

	// Movement
	"internal/journal": "internal/shared/atomicfile internal/shared/faults internal/shared/platform " +
		"internal/shared/stall",
	"cluster": "internal/shared/health internal/shared/atomicfile internal/shared/clock " +
		"internal/shared/platform internal/shared/backoff",

	"cluster/replication":               "cluster/replication/internal/next",
	"cluster/replication/internal/next": "",
	"cluster/replication/internal/sim": "cluster/replication cluster/replication/internal/next cluster/voters " +
		"internal/revocation",
	"cluster/replication/internal/simrun": "cluster/replication/internal/sim internal/testkit/history",
	"cluster/voters":                      "",

	// Mechanism: keys, bits, deadlines
	"ttlstore":                         "bloom",
	"bloom":                            "",
	"internal/shared/atomicfile":       "internal/shared/platform",
	"internal/shared/backoff":          "",
	"internal/shared/platform":         "",
	"internal/shared/keyless":          "",
	"internal/shared/jwtpart":          "",
	"internal/shared/setcookie":        "",
	"internal/shared/tagfilter":        "",
	"internal/shared/textfile":         "",
	"internal/shared/stall":            "",
	"internal/shared/keyformat":        "internal/shared/textfile",
	"internal/server/quickjson":        "",
	"client/revokdjwt/internal/recent": "",

	// The public API, generated
	"proto":                           "",
	"proto/revokd/v1":                 "",
	"proto/revokd/envoy/v1":           "",
	"proto/revokd/v1/revokdv1connect": "proto/revokd/v1",

	// Seams for tests
	"internal/shared/clock":           "internal/shared/faults",
	"internal/shared/clock/clocktest": "internal/shared/clock",
	"internal/shared/memnet":          "",
	"internal/shared/health":          "",
	"internal/shared/settings":        "internal/revocation",
	"internal/shared/view": "bloom cluster/replication internal/shared/clock internal/shared/health " +
		"internal/revocation",
	"internal/shared/faults":          "",
	"internal/testkit/alloctest":      "",
	"internal/testkit/archtest":       "",
	"internal/testkit/agentproc":      "",
	"internal/testkit/history":        "internal/shared/clock internal/revocation",
	"internal/testkit/history/totals": "internal/testkit/history",
	"internal/testkit/fixedbytes":     "",
	"internal/testkit/gobuild":        "",
	"internal/testkit/leaktest":       "",
	"internal/testkit/logtest":        "",
	"internal/testkit/modetest":       "",
	"internal/testkit/mutant":         "",
	"internal/testkit/oracle":         "", // it must not share the ideas of the code
	"internal/testkit/reference":      "",
	"internal/testkit/sweep":          "",
	"internal/testkit/tokenmix":       "internal/revocation internal/token",
	"internal/testkit/wait":           "",

	// Tests of the libraries in other languages
	"libraries/conformance": "internal/app/edge/edgetest internal/shared/clock/clocktest " +
		"internal/testkit/agentproc internal/testkit/oracle internal/testkit/tokenmix internal/node " +
		"internal/revocation internal/token internal/shared/tagfilter",
	"libraries/logouts": "internal/testkit/agentproc",
	"internal/app/edge/edgetest": "internal/access internal/shared/clock internal/front/library " +
		"internal/server internal/shared/clock/clocktest internal/testkit/wait internal/service internal/node " +
		"internal/revocation ttlstore",
}

// wordless packages are mechanism: they could be used elsewhere, and the word token does not occur in them.
var wordless = []string{"bloom", "ttlstore", "internal/journal", "cluster", "cluster/voters"}

// clockReaders read the clock of the system, each for a reason. Everybody else is given the time.
var clockReaders = map[string]string{
	"internal/shared/clock":     "the seam itself",
	"internal/shared/faults":    "looks at its control file at most every 10 ms, in test builds",
	"internal/server":           "deadlines of connections and durations in metrics, which no verdict depends on",
	"internal/shared/transport": "deadlines of writes",
	"internal/service":          "deadlines of calls and times of spans; verdicts get the time from the replica",
	"client/revokdauth":         "exp and nbf follow the wall clock, as in other verifiers",
	"internal/token": "the age of a saved key set; tokens are checked at the time that the " +
		"caller gives",
	"client/revokdhttp":                   "the age of a revocation, which decides only whether a cookie is cleared",
	"client/revokdjwt":                    "the default of Config.Now, as in golang-jwt",
	"revokdtest":                          "tokens and clocks of a test follow package time, which synctest replaces",
	"internal/front/rpc":                  "deadlines of streams",
	"internal/front/peer":                 "the same",
	"internal/front/gateway":              "durations in metrics",
	"internal/front/library":              "how long followers wait and pause",
	"internal/front/admin":                "the periods of the load",
	"internal/journal":                    "durations of fsyncs and retries of a full disk; no record depends on them",
	"cluster/replication/internal/simrun": "how long a simulation takes",
	"libraries/conformance":               "deadlines, measurements, and the times of tokens for real nodes",
	"internal/testkit/wait":               "timeouts of tests",
	"libraries/logouts":                   "the times of tokens for a real node",
	"internal/cli/":                       "turns the durations that a user types into instants, and shows progress",
}

// panics may stop the process or a request, each for a reason. In commands and tests anything may.
var panics = map[string]string{
	"internal/shared/view/standing.go":       "passes the panic of a concurrent check on to its caller",
	"internal/shared/faults/on.go":           "a test whose fault is not there would prove nothing; test builds only",
	"internal/shared/clock/system_faults.go": "the same",
	"internal/server/refuse.go":              "passes on http.ErrAbortHandler, which net/http wants",
	"internal/server/serve.go":               "http.ErrAbortHandler closes a connection without an answer",
	"internal/server/body.go":                "the same: the part of a file that was sent cannot be taken back",
	"revokdtest/revokdtest.go":               "a node from Start has no test that it could fail",
	"internal/journal/layout.go":             "the end of a table whose last row takes all",
	"cluster/replication/durable.go":         "numbers that do not follow each other are a bug of the host, and going on would lose records",
}
