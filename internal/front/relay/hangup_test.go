package relay_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/front/oauth"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

const methods = "/revokd.v1.RevocationService/"

func rawHTTP1Request(path, kind, body string) string {
	const format = "POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s"
	return fmt.Sprintf(format, path, kind, len(body), body)
}

// cancelledGRPC returns the frames of a whole call and of its cancellation.
func cancelledGRPC(t *testing.T, method, body string) string {
	var out, head bytes.Buffer
	fields, frames := hpack.NewEncoder(&head), http2.NewFramer(&out, nil)
	for _, f := range [][2]string{
		{":method", "POST"},
		{":scheme", "http"},
		{":authority", "localhost"},
		{":path", methods + method},
		{"content-type", "application/grpc"},
	} {
		_ = fields.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // writing to a buffer cannot fail
	}
	m, _ := proto.Marshal(apitest.Request(t, method, body))
	_ = frames.WriteSettings()
	_ = frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: head.Bytes(), EndHeaders: true})
	_ = frames.WriteData(1, true, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(m))), m...))
	_ = frames.WriteRSTStream(1, http2.ErrCodeCancel)
	return http2.ClientPreface + out.String()
}

// sendAndHangUp sends the raw request, and closes its side of the connection without waiting for the response.
func sendAndHangUp(t *testing.T, url, request string) {
	t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := io.WriteString(c, request); err != nil {
		t.Fatal(err)
	}
	_ = c.(*net.TCPConn).CloseWrite() // after Close, the kernel might drop what the server has not read yet
	_, _ = io.Copy(io.Discard, c)
}

// A node and a sidecar carry out a revocation whose caller hangs up at once, in each protocol.
func TestRevocationSurvivesCallerHangingUp(t *testing.T) {
	t.Parallel()
	node, s := apitest.Start(t, apitest.OnDisk(t.TempDir())), startSidecar(t, "writer")
	for name, at := range map[string]struct {
		url, redis string
		node       *apitest.Fixture
	}{"node": {node.URL, node.ServeRedis(), node}, "sidecar": {s.URL, s.redis, s.node}} {
		// try fills in $token and $user in body, encodes it with request, sends it and hangs up.
		try := func(what, url, body string, request func(body string) string) {
			t.Run(name+" "+what, func(t *testing.T) {
				t.Parallel()

				// The hang-up races with the handler, so try several times.
				for i := range 5 {
					user := fmt.Sprint(what, i)
					raw := at.node.Mint(devissuer.Params{Sub: user})
					sendAndHangUp(t, url, request(strings.NewReplacer("$token", raw, "$user", user).Replace(body)))
					apitest.Eventually(t, "the token is revoked", func() bool {
						return at.node.Post("Check", `{"token":"`+raw+`"}`).Field("verdict") == "VERDICT_REVOKED"
					})
				}
			})
		}

		for method, body := range map[string]string{
			"Logout": `{"token":"$token"}`, "Revoke": `{"token":"$token"}`,
			"RevokeBatch": `{"items":[{"token":"$token"}]}`, "Block": `{"who":{"user":"$user"}}`,
		} {
			plain := func(body string) string { return rawHTTP1Request(methods+method, "application/json", body) }
			try(method, at.url, body, plain)
			try(method+"-fast-path", at.url, body, func(body string) string {
				// The checks before the write move the connection to the server's HTTP/1.1 fast path.
				return strings.Repeat(rawHTTP1Request(apitest.CheckPath, "application/json", "{}"), 3) + plain(body)
			})
			try(method+"-gRPC", at.url, body, func(body string) string { return cancelledGRPC(t, method, body) })
		}
		try("OAuth", at.url, "token=$token", func(body string) string {
			return rawHTTP1Request(oauth.RevokePath, apitest.FormType, body)
		})
		try("Redis", at.redis, "REVOKD.REVOKE TOKEN $token LOGOUT SESSION\r\n", strings.Clone)
	}
}
