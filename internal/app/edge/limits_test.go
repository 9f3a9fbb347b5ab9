package edge_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"go/constant"
	gotoken "go/token"
	"go/types"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/reference"
	"github.com/revokd/revokd/internal/token"
)

// limit is a row of docs/operations/limits.md.
type limit struct {
	what      string
	has, want string // the value in the code, and the published one
	more      string // text after the value in the table
	test      string // package and name of the test for this limit
}

func limitsOfNode(l server.Limits) []limit {
	return []limit{
		{"connections", count(l.Connections), "10 000", "", "internal/app/edge TestConnectionBeyondLimitIsClosed"},
		{
			"unauthenticated connections (the oldest is closed)", count(l.Untrusted), "1000", "",
			"internal/server TestListenerEvictsFloodingNetworkFirst",
		},
		{
			"of these, from one address or IPv6 /64, while over that limit", count(l.Share()), "100", "",
			"internal/server TestListenerEvictsFloodingNetworkFirst",
		},
		{
			"concurrent calls on a connection", count(server.HTTP2Streams), "250", "",
			"internal/app/edge TestHTTP2StreamLimit",
		},
		{"bulk loads", count(l.Streams), "64", "", "internal/front/rpc TestStreamLimit"},
		{"headers", size(server.MaxHeaderBytes), "16 KiB", "", "internal/app/edge TestOversizedHeadersGet431"},
		{
			"headers of a gateway check", size(server.MaxProxyHeaders), "64 KiB", "",
			"internal/front/gateway TestGatewayAcceptsWhatProxiesForward",
		},
		{"request body", size(l.Message), "1 MiB", "", "internal/app/edge/edgetest TestRequestSizeLimitsAreExact"},
		{
			"batch or stream message", size(l.Batch), "8 MiB", "",
			"internal/app/edge/edgetest TestRequestSizeLimitsAreExact",
		},
		{
			"all requests in flight", size(l.Total), "64 MiB", "",
			"internal/app/edge TestBodyBeyondSharedBudgetIsRefused",
		},
		{"items in a message", count(service.MaxWrites), "1000", "", "internal/front/rpc TestBatchLimit"},
		{
			"values in a request", count(server.ValuesOfOne), "4096", "",
			"internal/front/rpc TestDecodingLimitsValuesAndDepth",
		},
		{
			"values in a batch", count(server.ValuesOfMany), "100 000", "",
			"internal/front/rpc TestDecodingLimitsValuesAndDepth",
		},
		{
			"message nesting depth", count(server.MaxNesting), "128", "",
			"internal/front/rpc TestDecodingLimitsValuesAndDepth",
		},
		{"token", size(token.MaxSize), "64 KiB", "", "internal/token TestVerifyAcceptsUpToMaxSize"},
		{
			"claims of a check", size(revocation.MaxPayloadBytes), "64 KiB", "",
			"internal/revocation TestParseClaimsRefuses",
		},
		{
			"claim nesting depth, excluding `act`", count(revocation.MaxDepth), "8", "",
			"internal/revocation TestParseClaimsRefuses",
		},
		{
			"actors in `act` (more give unknown)", count(revocation.MaxActors), "16", "",
			"internal/revocation TestRevocationMatchesActorsInAct",
		},
		{"claim value", size(revocation.MaxValueBytes), "512 bytes", "", "internal/revocation TestParseMatch"},
		{
			"live claim sets", count(revocation.MaxLiveShapes), "64", "",
			"internal/app/edge TestClaimCombinationsAreLimitedPerNode",
		},
		{
			"of these, introduced by one writer", count(revocation.WriterShapes), "16", "",
			"internal/app/edge TestClaimCombinationsAreLimitedPerWriter",
		},
		{
			"of these, reserved for admins", count(revocation.AdminShapes), "8", "",
			"internal/app/edge TestClaimCombinationsAreLimitedPerWriter",
		},
		{"comment", size(service.MaxCommentBytes), "256 bytes", "", "internal/app/edge/edgetest TestScripts"},
		{"idempotency key", size(connectapi.MaxKey), "64 bytes", "", "internal/app/edge/edgetest TestScripts"},
		{
			"timeout for headers and the TLS handshake", span(l.Headers), "10 s", "",
			"internal/app/edge TestStalledHandshakeOrHeadersTimeOut",
		},
		{
			"timeout for reading a request or a stream's response", span(l.Read), "15 s", "",
			"internal/app/edge TestStalledBodyTimesOut",
		},
		{"call timeout", span(l.Deadline), "30 s", "", "internal/app/edge TestServerDeadlineOverridesCallerTimeout"},
		{
			"idle timeout of connections and streams", span(l.Idle), "2 min", "",
			"internal/front/rpc TestIdleStreamTimesOut",
		},
		{
			"failed authentications from one address", count(access.FailuresPerMinute), "10", " a minute",
			"internal/app/edge TestFailedAuthenticationsAreLimited",
		},
		{
			"a writer's records, in calls", count(edge.DefaultWriterRate), "1000",
			" a second (`--writer-rate`, or `rate:` of a credential)",
			"internal/app/edge TestWriteRateIsLimitedPerWriterAndIssuer",
		},
		{
			"a writer's records, in bulk loads", count(edge.DefaultBulkRate), "50 000",
			" a second (`--bulk-rate`, or that `rate:`)", "internal/app/edge TestWriteRateIsLimitedPerWriterAndIssuer",
		},
		{
			"an issuer's records", count(edge.DefaultIssuerRate), "50 000", " a second (`--issuer-rate`)",
			"internal/app/edge TestWriteRateIsLimitedPerWriterAndIssuer",
		},
		{
			"quota of an issuer", count(new(node.Config).IssuerRecords), "none", " (`--issuer-records`)",
			"internal/app/edge TestQuotasLimitGrantsAndIssuers",
		},
		{
			"quota of a grant", count(new(access.Caller).Records), "none", " (a credential's `records:`)",
			"internal/app/edge TestQuotasLimitGrantsAndIssuers",
		},
		{
			"issuers and grants with separate quotas", count(admission.MaxAccounts), "1024", "; the rest share one",
			"internal/shared/admission TestQuotasBeyondMaxAccountsShareOne",
		},
		{
			"addresses, writers and issuers with separate rate limits", count(admission.MaxBuckets), "4096",
			" of each; the rest share one", "internal/shared/admission TestBucketsAreLimitedInNumber",
		},
		{
			"confirmation code lifetime", span(admission.ConfirmTime), "2 min", "",
			"internal/shared/admission TestConfirmationCodeIsBoundToCallerAndRequest",
		},
		{
			"bearer token length", count(bearer.MinBytes) + " to " + count(bearer.MaxBytes) + " characters",
			"22 to 256 characters", "", "internal/shared/transport/bearer TestNewMakesDistinctValidTokens",
		},
		{
			"credentials of each kind", count(access.MaxEntries), "1000", "",
			"internal/access TestParseRefusesInvalidFiles",
		},
		{
			"bearer token lifetime", span(access.MaxLifetime), "400 days", "",
			"internal/access TestParseRefusesInvalidFiles",
		},
		{
			"issuers", count(token.MaxIssuers), "1000",
			", within [the size of their file](../reference/node-details.md#key-files-and-the-issuers-file)",
			"internal/app TestValidateEnforcesIssuerLimits",
		},
	}
}

// The limits in the code have their published values, docs/operations/limits.md lists them, and each limit of a node
// names a test that exists.
func TestPublishedLimits(t *testing.T) {
	t.Parallel()
	tables := reference.Tables{}
	for _, l := range limitsOfNode(apitest.Start(t).Server.Limits) {
		if l.has != l.want {
			t.Errorf("%s: the code has %s, want %s", l.what, l.has, l.want)
		}
		dir, name, _ := strings.Cut(l.test, " ")
		sourceOf(t, dir, name) // fails if there is no such test
		tables.Add("Limits of a node", l.what, l.has+l.more)
	}

	// The manual's second table has the limits of single request fields.
	field := func(name, format string, values ...any) {
		tables.Add("Limits of fields", name, fmt.Sprintf(format, values...))
	}
	const request = "internal/server/connectapi/request.go"
	earliest := time.UnixMilli(constantInSource(t, "internal/revocation/plan.go", "earliestPlausibleTime")).UTC()
	field("match", "%d claims; names of %s without control characters; strings of %s",
		revocation.MaxMatchClaims, size(revocation.MaxNameBytes), size(revocation.MaxValueBytes))
	field("idempotency key", "remembered for %s",
		span(constantInSource(t, "internal/node/write_idempotency.go", "idempotencyTTL")))
	field("`issuedBefore`", "from the year %d to %s ahead of the node's clock",
		earliest.Year(), span(revocation.MaxAhead))
	field("`expiresAt`", "at most %s ahead (%d years with a "+
		"[long lifetime](../guide/unusual-tokens.md#tokens-that-never-expire)), "+
		"and not before the token's `exp` or a cutoff's natural expiry",
		span(revocation.MaxCeiling), revocation.Unlimited/revocation.Year)
	field("`keeps`", "%d sessions or tokens", revocation.MaxKeeps)
	field("`grace` of a rotation", "%s to %s", span(service.MinGrace), span(service.MaxGrace))
	field("`ackTimeout`", "above 0, at most %s", span(constantInSource(t, request, "maxAckTimeout")))
	field("`maxStaleness`", "%s", span(constantInSource(t, request, "maxMaxStaleness")))

	tables.Want(t, "../../../docs/operations/limits.md", *update, "What", "Limit")
}

// constantInSource evaluates a constant in a file's source. Exporting it from a public package would freeze it.
func constantInSource(t *testing.T, file, name string) int64 {
	t.Helper()
	source, err := os.ReadFile("../../../" + file)
	m := regexp.MustCompile(`\b` + name + ` += (.*)`).FindSubmatch(source)
	if m == nil {
		t.Fatalf("%s has no constant %s: %v", file, name, err)
	}

	units := strings.NewReplacer("time.Second", "1e9", "time.Minute", "60e9", "time.Hour", "3600e9")
	v, err := types.Eval(gotoken.NewFileSet(), nil, gotoken.NoPos, units.Replace(string(m[1])))
	if err != nil {
		t.Fatalf("%s in %s: %v", name, file, err)
	}
	n, _ := constant.Int64Val(constant.ToInt(v.Value))
	return n
}

// count, size and span write a value as the manual does. They never round, so equal texts mean equal values.
func count(n int) string {
	switch {
	case n == 0:
		return "none"
	case n >= 10_000:
		return fmt.Sprintf("%d %03d", n/1000, n%1000)
	}
	return fmt.Sprint(n)
}

func size[T int | int64](n T) string {
	return inLargestUnit(int64(n), map[int64]string{1: "bytes", 1 << 10: "KiB", 1 << 20: "MiB"})
}

func span[T ~int64](d T) string {
	return inLargestUnit(int64(d), map[int64]string{1: "ns", 1e9: "s", 60e9: "min", 3600e9: "h", 86400e9: "days"})
}

func inLargestUnit(n int64, names map[int64]string) string {
	largest := int64(1)
	for unit := range names {
		if n%unit == 0 {
			largest = max(largest, unit)
		}
	}
	return fmt.Sprint(n/largest, " ", names[largest])
}

// The server announces and enforces a limit of 250 concurrent calls on one HTTP/2 connection. Other connections are not
// affected.
func TestHTTP2StreamLimit(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	c := dialAPI(f)
	if _, err := io.WriteString(c, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	framer := http2.NewFramer(c, c)
	if err := errors.Join(framer.WriteSettings(), framer.WriteSettingsAck()); err != nil {
		t.Fatal(err)
	}

	// Open one stream more than the limit.
	headerBlock := func() []byte {
		var b bytes.Buffer
		e := hpack.NewEncoder(&b)
		e.SetMaxDynamicTableSize(0)
		for _, h := range [][2]string{
			{":method", "POST"},
			{":scheme", "http"},
			{":authority", "localhost"},
			{":path", apitest.CheckPath},
			{"content-type", "application/json"},
		} {
			if err := e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}); err != nil {
				t.Fatal(err)
			}
		}
		return b.Bytes()
	}
	for i := range uint32(server.HTTP2Streams + 1) { // no body follows, so the calls stay open
		if err := framer.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 2*i + 1, BlockFragment: headerBlock(),
			EndHeaders: true,
		}); err != nil {
			t.Fatal(err)
		}
	}

	// Read up to the first reset, which must be for the last stream.
	// A client's streams have the odd ids 1, 3, 5, ...
	const lastStreamID = 2*server.HTTP2Streams + 1
	announcedLimit := uint32(0)
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			t.Fatalf("ReadFrame() = %v, want a reset of the last stream", err)
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if v, ok := frame.Value(http2.SettingMaxConcurrentStreams); ok {
				announcedLimit = v
			}
			continue
		case *http2.RSTStreamFrame:
			if frame.StreamID != lastStreamID || announcedLimit != server.HTTP2Streams {
				t.Errorf("call %d was refused and the announced limit is %d, want 251 and 250",
					frame.StreamID/2+1, announcedLimit)
			}
		default:
			continue
		}
		break
	}

	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Errorf("GET /healthz on another connection = %d, want 200", res.StatusCode)
	}
}

// The server closes a connection that stalls before or during the TLS handshake or the request headers.
func TestStalledHandshakeOrHeadersTimeOut(t *testing.T) {
	t.Parallel()
	shortTimeout := func(c *apitest.Setup) { c.API.Limits.Headers = time.Second }
	plain, secure := apitest.Start(t, shortTimeout), apitest.StartTLS(t, shortTimeout)

	conns := map[string]net.Conn{} // opened first, so that their timeouts overlap
	for name, c := range map[string]struct {
		node *apitest.Fixture
		send string
		tls  bool
	}{
		"no handshake":       {node: secure.Fixture},
		"half a handshake":   {node: secure.Fixture, send: "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"},
		"no headers":         {node: plain},
		"half of a header":   {node: plain, send: "GET /healthz HTTP/1.1\r\nHost: local"},
		"no headers, secure": {node: secure.Fixture, tls: true},
	} {
		conn, err := net.Dial("tcp", strings.NewReplacer("http://", "", "https://", "").Replace(c.node.URL))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(25 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if c.tls {
			secured := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1"}})
			if err := secured.HandshakeContext(t.Context()); err != nil {
				t.Fatal(err)
			}
			conn = secured
		}
		if c.send != "" {
			if _, err := io.WriteString(conn, c.send); err != nil {
				t.Fatal(err)
			}
		}
		conns[name] = conn
	}

	for name, conn := range conns {
		_, err := io.Copy(io.Discard, conn)
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("%s: the connection is still open after 25 s, want it closed", name)
		}
	}
}

// A call ends at Limits.Deadline, even if the caller asks for a longer timeout.
func TestServerDeadlineOverridesCallerTimeout(t *testing.T) {
	t.Parallel()
	wait := func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
			w.WriteHeader(http.StatusGatewayTimeout)
		case <-time.After(10 * time.Second): // far beyond the deadline
		}
	}
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Limits.Deadline = 100 * time.Millisecond
		c.Routes = func(*server.Server) []server.Route {
			return []server.Route{{Path: "/revokd.v1.Test/Wait", Roles: access.Readers, MaxBody: 1, Handler: wait}}
		}
	})

	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, f.URL+"/revokd.v1.Test/Wait", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Connect-Timeout-Ms", "60000")
	if res, _ := f.Do(req); res.StatusCode != http.StatusGatewayTimeout {
		t.Errorf("POST to a handler that blocks = %d, want 504", res.StatusCode)
	}
}
