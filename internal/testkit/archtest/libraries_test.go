package archtest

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
			"internal/shared/bulkstream internal/nodepool internal/replica",
	},
	{"connectrpc.com/grpchealth", "Apache-2.0", "the health service that gRPC clients ask", "internal/front/rpc"},
	{"connectrpc.com/grpcreflect", "Apache-2.0", "lets grpcurl list the API", "internal/front/rpc"},
	{"github.com/MicahParks/jwkset", "Apache-2.0", "JSON web keys", "internal/token internal/devissuer"},
	{"github.com/anishathalye/porcupine", "MIT", "judges histories of real nodes in tests", ""},
	{"github.com/bits-and-blooms/bloom/v3", "BSD-2-Clause", "the filter that nodes build for clients", "bloom"},
	{"github.com/dchest/siphash", "CC0-1.0", "SipHash-128, against which tests hold our own", ""},
	{
		"github.com/golang-jwt/jwt/v5", "MIT", "parses and verifies tokens",
		"client/revokdjwt internal/token internal/devissuer revokdtest libraries/logouts",
	},
	{"github.com/gomodule/redigo", "Apache-2.0", "reads a denylist in Redis, to take it over", "internal/cli/redisimport"},
	{
		"github.com/hashicorp/go-hclog", "MIT", "logs",
		"client client/revokdauth internal/cli internal/cli/ internal/app internal/audit " +
			"internal/shared/pki internal/token internal/node internal/journal cluster internal/app/edge " +
			"internal/app/edge/edgetest internal/server internal/service internal/front/ embedded internal/process " +
			"internal/shared/slogbridge internal/shared/health internal/nodepool internal/replica",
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
	{"github.com/tailscale/hujson", "BSD-3-Clause", "comments in the issuers file and its key sets", "internal/app"},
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
		"internal/audit internal/node internal/app internal/token internal/cli/ cluster revokdtest",
	},
	{
		"golang.org/x/sys", "BSD-3-Clause", "CLOCK_BOOTTIME, memory outside the heap, AVX2, TCP_INQ, statx, and Windows",
		"internal/shared/clock internal/journal internal/revocation ttlstore internal/shared/platform " +
			"internal/shared/transport/rawsock",
	},
	{
		"golang.org/x/text", "BSD-3-Clause", "accents in one piece and in two, and files in UTF-16",
		"internal/revocation internal/shared/textfile",
	},
	{
		"golang.org/x/time", "BSD-3-Clause",
		"how often an issuer is asked for its keys, what one writer may write, and how many strangers are recorded",
		"internal/token internal/shared/admission internal/service internal/front/",
	},
	{"google.golang.org/genproto/googleapis/rpc", "Apache-2.0", "details of gRPC errors", "client/revokdgrpc"},
	{"google.golang.org/grpc", "Apache-2.0", "interceptors for the servers that most programs use; in tests the client", "client/revokdgrpc"},
	{
		"google.golang.org/protobuf", "BSD-3-Clause", "messages of the API",
		"client client/revokdgrpc internal/app internal/cli internal/cli/ proto/revokd/v1 " +
			"proto/revokd/envoy/v1 internal/server/connectapi internal/shared/transport/exchange internal/server " +
			"internal/front/ internal/shared/bulkstream internal/shared/wire internal/nodepool internal/replica",
	},
	{"pgregory.net/rapid", "MPL-2.0", "property tests", ""},
}
