package edge_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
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
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/app/edge"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// published has a row for each limit in docs/operations/sizing.md: its text there, the value that the code has, the value that the text means, and the test that
// holds it at its edge.
func published(l server.Limits) []struct {
	what     string
	has, say any
	test     string // package and name
} {
	return []struct {
		what     string
		has, say any
		test     string
	}{
		{"connections", l.Connections, 10_000, "internal/app/edge TestConnectionLimit"},
		{"unauthenticated connections (the oldest is closed)", l.Untrusted, 1000, "internal/server TestListener"},
		{"of these, from one address or IPv6 /64, while over that limit", l.Share(), 100, "internal/server TestListener"},
		{"concurrent calls on a connection", server.HTTP2Streams, 250, "internal/app/edge TestStreamsOfAConnection"},
		{"revocation streams", l.Streams, 64, "internal/front/rpc TestStreamLimit"},
		{"headers", server.MaxHeaderBytes, 16 << 10, "internal/app/edge TestHeaderLimit"},
		{"headers of a gateway check", server.MaxProxyHeaders, 64 << 10, "internal/front/gateway TestGateway"},
		{"request body", l.Message, 1 << 20, "internal/app/edge/edgetest TestSizes"},
		{"batch or stream message", l.Batch, 8 << 20, "internal/app/edge/edgetest TestSizes"},
		{"all requests in flight", l.Total, int64(64 << 20), "internal/app/edge TestTotal"},
		{"items in a message", service.MaxWrites, 1000, "internal/front/rpc TestBatchLimit"},
		{"values in a request", server.ValuesOfOne, 4096, "internal/front/rpc TestParts"},
		{"values in a batch", server.ValuesOfMany, 100_000, "internal/front/rpc TestParts"},
		{"message nesting depth", server.MaxNesting, 128, "internal/front/rpc TestParts"},
		{"claims of a check", revocation.MaxPayloadBytes, 64 << 10, "revocation TestParseClaimsRefuses"},
		{"claim nesting depth, excluding `act`", revocation.MaxDepth, 8, "revocation TestParseClaimsRefuses"},
		{
			"actors in `act` (more give unknown)", revocation.MaxActors, 16,
			"revocation TestRevocationMatchesActorsInAct",
		},
		{"claim value", revocation.MaxValueBytes, 512, "revocation TestParseMatch"},
		{"live claim sets", revocation.MaxLiveShapes, 64, "internal/app/edge TestShapes"},
		{"of these, introduced by one writer", revocation.WriterShapes, 16, "internal/app/edge TestShapesOfWriters"},
		{"of these, reserved for admins", revocation.AdminShapes, 8, "internal/app/edge TestShapesOfWriters"},
		{"comment", service.MaxCommentBytes, 256, "internal/app/edge/edgetest TestScripts"},
		{"idempotency key", connectapi.MaxKey, 64, "internal/app/edge/edgetest TestScripts"},
		{"timeout for headers and the TLS handshake", l.Headers, 10 * time.Second, "internal/app/edge TestSilence"},
		{"timeout for reading a request or a stream's response", l.Read, 15 * time.Second, "internal/app/edge TestSlowBody"},
		{"call timeout", l.Deadline, 30 * time.Second, "internal/app/edge TestDeadline"},
		{"idle timeout of connections and streams", l.Idle, 2 * time.Minute, "internal/front/rpc TestStreamIdle"},
		{"failed authentications from one address", access.FailuresPerMinute, 10, "internal/app/edge TestFailuresOfAnAddress"},
		{"a writer's records, in calls", edge.DefaultWriterRate, 1000, "internal/app/edge TestBudgets"},
		{"a writer's records, in streams", edge.DefaultBulkRate, 50_000, "internal/app/edge TestBudgets"},
		{"an issuer's records", edge.DefaultIssuerRate, 50_000, "internal/app/edge TestBudgets"},
		{"quota of an issuer", new(node.Config).IssuerRecords, 0, "internal/app/edge TestQuotas"},
		{"quota of a grant", new(access.Caller).Records, 0, "internal/app/edge TestQuotas"},
		{"issuers and grants with separate quotas", admission.MaxAccounts, 1024, "internal/admission TestManyQuotas"},
		{"addresses, writers and issuers with separate rate limits", admission.MaxBuckets, 4096, "internal/admission TestRates"},
		{"confirmation code lifetime", admission.ConfirmTime, 2 * time.Minute, "internal/admission TestCodes"},
		{"bearer token length", []int{bearer.MinBytes, bearer.MaxBytes}, []int{22, 256}, "internal/shared/transport/bearer TestFormat"},
		{"credentials of each kind", access.MaxEntries, 1000, "internal/access TestRefused"},
		{"bearer token lifetime", access.MaxLifetime, 400 * 24 * time.Hour, "internal/access TestRefused"},
		{"issuers", token.MaxIssuers, 1000, "internal/app TestValidateManyIssuers"},
	}
}

// Every limit that is published is the one in the code, and a test holds it at its edge.
func TestPublishedLimits(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../docs/operations/sizing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, ok := strings.Cut(string(text), "\n## Limits of a node\n")
	if !ok {
		t.Fatal("docs/operations/sizing.md has no limits")
	}
	section, _, _ = strings.Cut(section, "\n## ")
	rows := map[string]bool{}
	for _, m := range regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \|`).FindAllStringSubmatch(section, -1) {
		if m[1] != "What" && !strings.HasPrefix(m[1], "---") {
			rows[m[1]] = true
		}
	}
	for _, p := range published(apitest.Start(t).Server.Limits) {
		if fmt.Sprint(p.has) != fmt.Sprint(p.say) {
			t.Errorf("%s: the code has %v, not %v", p.what, p.has, p.say)
		}
		if !rows[p.what] {
			t.Errorf("docs/operations/sizing.md does not know: %s", p.what)
		}
		delete(rows, p.what)
		dir, name, _ := strings.Cut(p.test, " ")
		sourceOf(t, dir, name)
	}
	for what := range rows {
		t.Errorf("no test holds what docs/operations/sizing.md says of: %s", what)
	}
}

// One connection carries 250 calls at once and no more; the others go on.
func TestStreamsOfAConnection(t *testing.T) {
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
	block := func() []byte {
		var b bytes.Buffer
		e := hpack.NewEncoder(&b)
		e.SetMaxDynamicTableSize(0)
		for _, h := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":authority", "localhost"}, {":path", apitest.CheckPath}, {"content-type", "application/json"}} {
			if err := e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}); err != nil {
				t.Fatal(err)
			}
		}
		return b.Bytes()
	}
	for i := range uint32(server.HTTP2Streams + 1) { // none of which ends
		if err := framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 2*i + 1, BlockFragment: block(), EndHeaders: true}); err != nil {
			t.Fatal(err)
		}
	}
	const last = 2*server.HTTP2Streams + 1
	told := uint32(0)
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			t.Fatalf("the connection ended: %v", err)
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if v, ok := frame.Value(http2.SettingMaxConcurrentStreams); ok {
				told = v
			}
			continue
		case *http2.RSTStreamFrame:
			if frame.StreamID != last || told != server.HTTP2Streams {
				t.Errorf("call %d was refused; the server says it takes %d", frame.StreamID/2+1, told)
			}
		default:
			continue
		}
		break
	}
	if res, _ := f.Get("/healthz"); res.StatusCode != http.StatusOK {
		t.Errorf("another connection: %d", res.StatusCode)
	}
}

// Who connects and says nothing, or half of it, is cut off: before the handshake, in it, and in the headers.
func TestSilence(t *testing.T) {
	t.Parallel()
	soon := func(c *apitest.Setup) { c.API.Limits.Headers = time.Second }
	plain, secure := apitest.Start(t, soon), apitest.StartTLS(t, soon)
	conns := map[string]net.Conn{} // all at once: each has to wait for the limit
	for name, c := range map[string]struct {
		at   *apitest.Fixture
		says string
		tls  bool
	}{
		"no handshake":       {secure.Fixture, "", false},
		"half a handshake":   {secure.Fixture, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", false},
		"no headers":         {plain, "", false},
		"half of a header":   {plain, "GET /healthz HTTP/1.1\r\nHost: local", false},
		"no headers, secure": {secure.Fixture, "", true},
	} {
		conn, err := net.Dial("tcp", strings.NewReplacer("http://", "", "https://", "").Replace(c.at.URL))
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
		if c.says != "" {
			if _, err := io.WriteString(conn, c.says); err != nil {
				t.Fatal(err)
			}
		}
		conns[name] = conn
	}
	for name, conn := range conns {
		_, err := io.Copy(io.Discard, conn)
		var timeout net.Error
		if errors.As(err, &timeout) && timeout.Timeout() {
			t.Errorf("%s: it is still connected", name)
		}
	}
}

// A call ends by its deadline, whatever the caller asks for.
func TestDeadline(t *testing.T) {
	t.Parallel()
	wait := func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-r.Context().Done():
			w.WriteHeader(http.StatusGatewayTimeout)
		case <-time.After(10 * time.Second): // far more than it has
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
		t.Errorf("%d", res.StatusCode)
	}
}
