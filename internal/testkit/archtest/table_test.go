package archtest

// edge has the packages whose imports follow the rules of checkEdge. A name with a slash stands for all below it.
var edge = []string{
	"internal/front/", "internal/access", "internal/app", "internal/app/edge", "internal/server/connectapi", "internal/metrics",
	"internal/refusal", "internal/server", "internal/service",
}

// testSupport has the packages that count as tests, whatever their files are called.
var testSupport = []string{"test/", "internal/testkit/apitest"}

// imports has a row for each other package: what it may import of this module. Tests may import anything.
var imports = map[string]string{
	// Commands, and what the edge shares with them
	"cmd/revokd":              "internal/cli",
	"internal/cli":            "internal/cli/ internal/shared/version",
	"internal/cli/agentcmd":   "internal/app internal/app/edge internal/process internal/cli/cmdutil node",
	"internal/cli/bulk":       "internal/shared/ proto/ revocation",
	"internal/cli/clustercmd": "cluster internal/cli/cmdutil internal/shared/ proto/",
	"internal/cli/cmdutil":    "internal/shared/ internal/clustersecret proto/",
	"internal/cli/datacmd": "internal/app internal/shared/ internal/audit internal/cli/cmdutil node proto/ " +
		"internal/shared/lineage journal",
	"internal/cli/democmd": "client internal/app internal/process internal/cli/cmdutil internal/devissuer " +
		"internal/shared/ proto/ revocation token",
	"internal/cli/doctorcmd": "internal/cli/cmdutil proto/ revocation",
	"internal/cli/redisimport": "internal/server/connectapi internal/denylist internal/shared/textfile " +
		"proto/ revocation",
	"internal/cli/setupcmd": "internal/access internal/shared/admission internal/app internal/shared/ " +
		"internal/cli/agentcmd internal/cli/cmdutil internal/devissuer internal/clustersecret node revocation",
	"internal/cli/tokencmd": "internal/shared/ internal/cli/bulk internal/cli/cmdutil internal/cli/redisimport " +
		"internal/server/connectapi internal/denylist internal/devissuer proto/ revocation",

	"internal/denylist":                 "internal/shared/jwtpart revocation",
	"internal/shared/transport/rawsock": "",
	"internal/shared/bulkstream":        "internal/shared/wire proto/",
	"internal/shared/wire":              "proto/revokd/v1 revocation",
	"internal/devissuer":                "internal/shared/keyformat token revocation",
	"internal/shared/pki":               "internal/shared/atomicfile internal/shared/clock internal/shared/textfile",
	"internal/shared/transport/bearer":  "internal/shared/textfile",
	"internal/shared/transport/nodeurl": "internal/shared/transport/bearer internal/shared/textfile",
	"internal/shared/clientapi":         "internal/shared/clock proto/revokd/v1 revocation",
	"internal/shared/transport": "internal/shared/platform internal/shared/transport/rawsock " +
		"internal/shared/trust",
	"internal/shared/trust":              "",
	"internal/shared/transport/exchange": "cluster/replication internal/shared/wire proto/",

	"internal/clustersecret": "internal/shared/transport/bearer internal/shared/pki internal/shared/textfile",

	"internal/audit": "internal/shared/clock internal/shared/stall journal",

	"internal/meter":             "",
	"internal/process":           "internal/shared/clock internal/meter internal/shared/transport/bearer",
	"internal/shared/slogbridge": "",
	"internal/shared/version":    "",

	// In other programs
	"client": "bloom cluster/replication internal/shared/ proto/revokd/v1 proto/revokd/v1/revokdv1connect " +
		"revocation ttlstore",

	"client/revokdauth": "client internal/shared/clientapi revocation token",
	"client/revokdgrpc": "client client/revokdauth client/revokdhttp internal/shared/clientapi revocation",
	"client/revokdhttp": "client client/revokdauth internal/shared/setcookie revocation token",
	"client/revokdjwt": "client internal/shared/clientapi internal/shared/keyformat client/revokdjwt/internal/recent " +
		"revocation token",

	// A whole node in another program
	"embedded": "client internal/app internal/app/edge internal/meter internal/shared/slogbridge " +
		"internal/shared/clientapi internal/shared/platform internal/shared/version journal",
	"revokdtest": "client internal/app internal/app/edge internal/shared/clock internal/shared/clientapi node " +
		"internal/shared/memnet proto/ revocation ttlstore",

	// Process
	"node": "cluster cluster/replication cluster/voters internal/shared/admission internal/shared/atomicfile " +
		"internal/shared/clock internal/shared/settings internal/shared/view journal revocation " +
		"internal/shared/lineage internal/shared/health internal/shared/platform internal/shared/textfile " +
		"internal/shared/stall ttlstore",

	"internal/shared/admission": "revocation",
	"internal/shared/lineage":   "cluster/voters journal revocation",

	// Meaning: the only packages that know what a token is
	"revocation": "internal/shared/stepresult internal/shared/tagfilter ttlstore",
	"token": "internal/shared/atomicfile internal/shared/keyformat internal/shared/textfile revocation ttlstore " +
		"internal/shared/health internal/shared/nowait internal/shared/transport/bearer internal/shared/vouch " +
		"internal/shared/keyless",

	// Movement
	"journal": "internal/shared/atomicfile internal/shared/faults internal/shared/platform internal/shared/stall",
	"cluster": "internal/shared/health internal/shared/atomicfile internal/shared/clock internal/shared/platform",

	"cluster/replication":               "cluster/replication/internal/next",
	"cluster/replication/internal/next": "",
	"cluster/replication/internal/sim": "cluster/replication cluster/replication/internal/next cluster/voters " +
		"revocation",
	"cluster/replication/internal/simrun": "cluster/replication/internal/sim internal/testkit/history",
	"cluster/voters":                      "",

	// Mechanism: keys, bits, deadlines
	"ttlstore":                         "bloom",
	"bloom":                            "",
	"internal/shared/atomicfile":       "internal/shared/platform",
	"internal/shared/platform":         "",
	"internal/shared/nowait":           "",
	"internal/shared/vouch":            "",
	"internal/shared/keyless":          "",
	"internal/shared/jwtpart":          "",
	"internal/shared/setcookie":        "",
	"internal/shared/stepresult":       "",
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
	"internal/shared/settings":        "revocation",
	"internal/shared/view": "bloom cluster/replication internal/shared/clock internal/shared/health " +
		"revocation",
	"internal/shared/faults":          "",
	"internal/testkit/alloctest":      "",
	"internal/testkit/archtest":       "",
	"internal/testkit/agentproc":      "",
	"internal/testkit/history":        "internal/shared/clock revocation",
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
	"internal/testkit/tokenmix":       "revocation token",
	"internal/testkit/wait":           "",

	// Tests of the libraries in other languages
	"libraries/conformance": "internal/app/edge/edgetest internal/shared/clock/clocktest " +
		"internal/testkit/agentproc internal/testkit/oracle internal/testkit/tokenmix node revocation token",
	"libraries/logouts": "internal/testkit/agentproc",
	"internal/app/edge/edgetest": "internal/access internal/shared/clock internal/front/library internal/server " +
		"internal/shared/clock/clocktest internal/testkit/wait internal/service node revocation ttlstore",
}

// wordless packages are mechanism: they could be used elsewhere, and the word token does not occur in them.
var wordless = []string{"bloom", "ttlstore", "journal", "cluster", "cluster/voters"}

// clockReaders read the clock of the system, each for a reason. Everybody else is given the time.
var clockReaders = map[string]string{
	"internal/shared/clock":     "the seam itself",
	"internal/shared/faults":    "looks at its control file at most every 10 ms, in test builds",
	"internal/server":           "deadlines of connections and durations in metrics, which no verdict depends on",
	"internal/shared/transport": "deadlines of writes",
	"internal/service":          "deadlines of calls and times of spans; verdicts get the time from the replica",
	"client/revokdauth":         "exp and nbf follow the wall clock, as in other verifiers",
	"token": "the age of a saved key set; tokens are checked at the time that the " +
		"caller gives",
	"client/revokdhttp":                   "the age of a revocation, which decides only whether a cookie is cleared",
	"client/revokdjwt":                    "the default of Config.Now, as in golang-jwt",
	"revokdtest":                          "tokens and clocks of a test follow package time, which synctest replaces",
	"internal/front/rpc":                  "deadlines of streams",
	"internal/front/peer":                 "the same",
	"internal/front/gateway":              "durations in metrics",
	"internal/front/library":              "how long followers wait and pause",
	"internal/front/admin":                "the periods of the load",
	"journal":                             "how long an fsync took, and when to try a full disk again; no record depends on it",
	"cluster/replication/internal/simrun": "how long a simulation takes",
	"libraries/conformance":               "deadlines, measurements, and the times of tokens for real nodes",
	"internal/testkit/wait":               "timeouts of tests",
	"libraries/logouts":                   "the times of tokens for a real node",
	"internal/cli/":                       "turns the durations that a user types into instants, and shows progress",
}

// panics may stop the process or a request, each for a reason. In commands and tests anything may.
var panics = map[string]string{
	"internal/shared/faults/on.go":           "a test whose fault is not there would prove nothing; test builds only",
	"internal/shared/clock/system_faults.go": "the same",
	"internal/server/refuse.go":              "passes on http.ErrAbortHandler, which net/http wants",
	"internal/server/serve.go":               "http.ErrAbortHandler closes a connection without an answer",
	"internal/server/body.go":                "the same: the part of a file that was sent cannot be taken back",
	"revokdtest/revokdtest.go":               "a node from Start has no test that it could fail",
	"journal/layout.go":                      "the end of a table whose last row takes all",
	"cluster/replication/durable.go":         "numbers that do not follow each other are a bug of the host, and going on would lose records",
}

// library is a module that this one imports by name.
type library struct {
	path    string
	licence string
	why     string
	users   string // packages that may import it, or with a slash all below; tests may import any
}

// libraries are the direct dependencies. An entry is a decision: its code runs in front of a login.
var libraries = []library{
	{"github.com/go-logr/stdr", "Apache-2.0", "puts OpenTelemetry's own messages into the log", "internal/process"},
	{
		"connectrpc.com/connect", "Apache-2.0", "the API as gRPC and JSON on one port",
		"client internal/shared/wire internal/app internal/cli internal/cli/ proto/revokd/v1/revokdv1connect " +
			"internal/server/connectapi internal/shared/transport/exchange internal/server internal/front/ " +
			"internal/shared/bulkstream",
	},
	{"connectrpc.com/grpchealth", "Apache-2.0", "the health service that gRPC clients ask", "internal/front/rpc"},
	{"connectrpc.com/grpcreflect", "Apache-2.0", "lets grpcurl list the API", "internal/front/rpc"},
	{"github.com/MicahParks/jwkset", "Apache-2.0", "JSON web keys", "token internal/devissuer"},
	{"github.com/anishathalye/porcupine", "MIT", "judges histories of real nodes in tests", ""},
	{"github.com/bits-and-blooms/bloom/v3", "BSD-2-Clause", "the filter that nodes build for clients", "bloom"},
	{"github.com/dchest/siphash", "CC0-1.0", "SipHash-128, against which tests hold our own", ""},
	{
		"github.com/golang-jwt/jwt/v5", "MIT", "parses and verifies tokens",
		"client/revokdjwt token internal/devissuer revokdtest libraries/logouts",
	},
	{"github.com/gomodule/redigo", "Apache-2.0", "reads a denylist in Redis, to take it over", "internal/cli/redisimport"},
	{
		"github.com/hashicorp/go-hclog", "MIT", "logs",
		"client internal/shared/clientapi internal/cli internal/cli/ internal/app internal/audit internal/shared/pki token node " +
			"journal cluster internal/app/edge internal/app/edge/edgetest internal/server internal/service " +
			"internal/front/ embedded internal/process internal/shared/slogbridge internal/shared/health",
	},
	{"github.com/hashicorp/go-msgpack/v2", "MIT", "decodes memberlist's messages as memberlist does, to see what may pass", "cluster"},
	{"github.com/hashicorp/memberlist", "MPL-2.0", "membership and failure detection", "cluster"},
	{"github.com/mattn/go-isatty", "MIT", "whether a person or a program reads the output", "internal/cli internal/cli/"},
	{"github.com/prometheus/client_golang", "Apache-2.0", "metrics of the process and the runtime", "internal/process"},
	{"github.com/prometheus/client_model", "Apache-2.0", "the data model of metrics", "embedded internal/meter"},
	{"github.com/prometheus/common", "Apache-2.0", "the formats of /metrics", "internal/metrics"},
	{"github.com/rogpeppe/go-internal", "BSD-3-Clause", "command-line scripts in tests", ""},
	{"github.com/spf13/cobra", "Apache-2.0", "commands, help and shell completion", "internal/cli internal/cli/"},
	{"github.com/spf13/pflag", "BSD-3-Clause", "flags of cobra", "internal/cli internal/cli/ internal/app/edge internal/front/"},
	{
		"go.opentelemetry.io/otel", "Apache-2.0",
		"attributes of spans, and the trace that a caller's request belongs to; writes only, off by default",
		"internal/process internal/service",
	},
	{
		"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp", "Apache-2.0",
		"sends spans, as the standard variables say; brings a part of grpc, of which nothing runs", "internal/process",
	},
	{"go.opentelemetry.io/otel/sdk", "Apache-2.0", "samples spans and queues them, within limits", "internal/process"},
	{
		"go.opentelemetry.io/otel/trace", "Apache-2.0", "draws spans",
		"internal/app internal/app/edge internal/service internal/process",
	},
	{"go.opentelemetry.io/proto/otlp", "Apache-2.0", "reads in tests what was sent", ""},
	{"go.uber.org/goleak", "MIT", "finds goroutines without an owner in tests", "internal/testkit/leaktest"},
	{"go.yaml.in/yaml/v3", "MIT", "the configuration file and the credentials, with the line of each mistake", "internal/cli internal/cli/ internal/access"},
	{"golang.org/x/crypto/x509roots/fallback", "BSD-3-Clause", "certificate authorities where the system has none, as in an image from scratch", "internal/cli internal/cli/"},
	{"golang.org/x/net", "BSD-3-Clause", "frames of HTTP/2 that no client sends, in tests", ""},
	{
		"golang.org/x/sync", "BSD-3-Clause", "errgroup: Run returns when all it started has ended",
		"internal/audit node internal/app token internal/cli/ cluster revokdtest",
	},
	{
		"golang.org/x/sys", "BSD-3-Clause", "CLOCK_BOOTTIME, memory outside the heap, AVX2, TCP_INQ, statx, and Windows",
		"internal/shared/clock journal revocation ttlstore internal/shared/platform internal/shared/transport/rawsock",
	},
	{"golang.org/x/text", "BSD-3-Clause", "accents in one piece and in two", "revocation"},
	{
		"golang.org/x/time", "BSD-3-Clause",
		"how often an issuer is asked for its keys, what one writer may write, and how many strangers are recorded",
		"token internal/shared/admission internal/service internal/front/",
	},
	{"google.golang.org/genproto/googleapis/rpc", "Apache-2.0", "details of gRPC errors", "client/revokdgrpc"},
	{"google.golang.org/grpc", "Apache-2.0", "interceptors for the servers that most programs use; in tests the client", "client/revokdgrpc"},
	{
		"google.golang.org/protobuf", "BSD-3-Clause", "messages of the API",
		"client client/revokdgrpc internal/app internal/cli internal/cli/ proto/revokd/v1 " +
			"proto/revokd/envoy/v1 internal/server/connectapi internal/shared/transport/exchange internal/server " +
			"internal/front/ internal/shared/bulkstream internal/shared/wire",
	},
	{"pgregory.net/rapid", "MPL-2.0", "property tests", ""},
}
