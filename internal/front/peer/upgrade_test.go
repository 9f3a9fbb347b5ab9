package peer_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/testkit/apitest"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// dial opens an Exchange stream to the URL base. It sends name in header, which is HeaderNode or HeaderClient.
func dial(t *testing.T, conn *transport.Transport, base, header, name string) (exchange.Stream, error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(func() {
		cancel()
		_ = conn.Close()
	})
	stream, _, err := exchange.Dial(ctx, &http.Client{Transport: conn}, base, http.Header{header: {name}})
	return stream, err
}

// awaitHello reads the first frames of a session. A node that ends a stream while it is writing them sends no reason,
// as TestCloseDuringWriteSendsNoReason shows.
func awaitHello(t *testing.T, s exchange.Stream) {
	t.Helper()
	if hello, err := s.Receive(); len(hello.GetFrames()) == 0 {
		t.Fatalf("Receive = %v, %v, want the first frames", hello, err)
	}
}

// finalError returns the error with which a stream ends.
func finalError(s exchange.Stream) (err error) {
	for err == nil {
		_, err = s.Receive()
	}
	return err
}

// A caller may open the replication stream by an HTTP/1.1 upgrade as a node under the name in its certificate, or as a
// subscriber under any name. The other callers get the same error code as over gRPC.
func TestUpgradeChecksRoleAndNameOfCaller(t *testing.T) {
	t.Parallel()
	f := apitest.StartTLS(t)
	for _, test := range []struct {
		role         pki.Role
		cert         string       // the name in the caller's certificate
		header, name string       // whether the caller claims to be a node or a client, and under which name
		want         connect.Code // the expected error code, or 0 if the upgrade must succeed
	}{
		{role: pki.RoleNode, cert: "n2", header: peer.HeaderNode, name: "n2", want: 0},
		{role: pki.RoleSubscriber, cert: "shop", header: peer.HeaderClient, name: "any", want: 0},
		{
			role: pki.RoleNode, cert: "n3", header: peer.HeaderNode, name: "n2",
			want: connect.CodePermissionDenied,
		},
		{
			role: pki.RoleSubscriber, cert: "n4", header: peer.HeaderNode, name: "n4",
			want: connect.CodePermissionDenied,
		},
		{
			role: pki.RoleReader, cert: "till", header: peer.HeaderClient, name: "till",
			want: connect.CodePermissionDenied,
		},
		{role: pki.RoleNode, cert: "n5", header: peer.HeaderNode, want: connect.CodeInvalidArgument},
	} {
		conn := transport.New(f.Source(t, test.role, test.cert).ClientConfig("n1"), nil)
		stream, err := dial(t, conn, f.URL, test.header, test.name)
		_, upgraded := stream.(*exchange.Framed)
		wantUpgrade := test.want == 0
		wrongCode := !wantUpgrade && connect.CodeOf(err) != test.want
		if upgraded != wantUpgrade || wrongCode {
			t.Errorf("Dial(%+v): upgraded = %t, error = %v, want the code %d (0: an upgrade)",
				test, upgraded, err, test.want)
		}

		header := http.Header{test.header: {test.name}}
		_, _, err = exchange.DialGRPC(t.Context(), &http.Client{Transport: conn}, f.URL, header)
		if (err == nil) != wantUpgrade || err != nil && connect.CodeOf(err) != test.want {
			t.Errorf("DialGRPC(%+v) = %v, want the same result as an upgrade", test, err)
		}
	}
}

// An upgraded stream ends cleanly: without an error in the log if the client leaves, and with a reason for the client
// if the node ends it.
func TestUpgradedStreamClosesCleanlyFromEitherSide(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	open := func(name string) (exchange.Stream, *transport.Transport) {
		conn := transport.New(nil, nil)
		stream, err := dial(t, conn, f.URL, peer.HeaderClient, name)
		if err != nil {
			t.Fatal(err)
		}
		awaitHello(t, stream)
		return stream, conn
	}
	awaitFollowers := func(n int) {
		apitest.Eventually(t, "the node lists its replicas", func() bool { return len(f.Node.Followers()) == n })
	}

	// One of two clients closes its connection.
	stays, _ := open("stays")
	_, leaves := open("leaves")
	awaitFollowers(2)
	_ = leaves.Close()
	awaitFollowers(1)
	if log := f.Logs.String(); strings.Contains(log, "request failed") {
		t.Errorf("log after a replica has left = %s, want no failed request", log)
	}

	// A third client sends a malformed message.
	broken, _ := open("broken")
	if err := broken.Send(&pb.ExchangeMessage{Frames: []byte{0xff}}); err != nil {
		t.Fatal(err)
	}
	if err := finalError(broken); !connect.IsWireError(err) {
		t.Errorf("Receive after a malformed message = %v, want an error from the node", err)
	}

	// The node shuts down while the first client is still connected.
	if err := f.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := finalError(stays); connect.CodeOf(err) != connect.CodeUnavailable ||
		!strings.Contains(err.Error(), "stopping") {
		t.Errorf("Receive after Stop = %v, want unavailable: stopping", err)
	}
}

// Dial first tries to upgrade an HTTP/1.1 connection, which gives an exchange.Framed stream. If a proxy does not
// forward the upgrade, Dial falls back to a working gRPC stream.
func TestDialFallsBackToGRPCWithoutUpgrade(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	target, err := url.Parse(f.URL)
	if err != nil {
		t.Fatal(err)
	}

	for name, http1 := range map[string]bool{"drops the upgrade": true, "speaks only HTTP/2": false} {
		proxy := &httputil.ReverseProxy{Transport: f.H2C().Transport, FlushInterval: -1}
		proxy.Rewrite = func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Header.Del("Upgrade")
			r.Out.Header.Del("Connection")
		}
		s := httptest.NewUnstartedServer(proxy)
		s.Config.Protocols = new(http.Protocols)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Config.Protocols.SetHTTP1(http1)
		s.Start()
		t.Cleanup(s.Close)

		stream, err := dial(t, transport.New(nil, nil), s.URL, peer.HeaderClient, "shop")
		if _, upgraded := stream.(*exchange.Framed); err != nil || upgraded {
			t.Fatalf("Dial through a proxy that %s: upgraded = %t, error = %v, want a gRPC stream", name, upgraded, err)
		}
		if hello, err := stream.Receive(); len(hello.GetFrames()) == 0 {
			t.Errorf("Receive through a proxy that %s = %v, %v, want the first frames", name, hello, err)
		}
	}
}

// A stream is upgraded only if the proxy speaks HTTP/1.1 to the node. A proxy that speaks HTTP/2 must see no failure,
// because Caddy would then mark the node as down.
func TestUpgradeOnlyOverHTTP1(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	target, err := url.Parse(f.URL)
	if err != nil {
		t.Fatal(err)
	}

	upstreams := map[string]http.RoundTripper{"HTTP/2": f.H2C().Transport, "HTTP/1.1": f.HTTP.Transport}
	for name, upstream := range upstreams {
		proxy := &httputil.ReverseProxy{
			Transport: upstream, FlushInterval: -1, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) },
			ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
				t.Errorf("%s: the proxy got the error %v, want none", name, err)
				w.WriteHeader(http.StatusBadGateway)
			},
			ModifyResponse: func(res *http.Response) error {
				if res.StatusCode >= 500 {
					t.Errorf("%s: the proxy got %s, want a status below 500", name, res.Status)
				}
				return nil
			},
		}
		s := httptest.NewUnstartedServer(proxy)
		s.Config.Protocols = new(http.Protocols)
		s.Config.Protocols.SetUnencryptedHTTP2(true)
		s.Config.Protocols.SetHTTP1(true)
		s.Start()
		t.Cleanup(s.Close)

		stream, err := dial(t, transport.New(nil, nil), s.URL, peer.HeaderClient, "shop")
		if _, upgraded := stream.(*exchange.Framed); err != nil || upgraded != (name == "HTTP/1.1") {
			t.Errorf("Dial over %s: upgraded = %t, error = %v, want an upgrade exactly over HTTP/1.1",
				name, upgraded, err)
		}
	}
}

// A lagging node calls Server.Shed to make its callers move to another node. That closes the streams of clients. Other
// nodes keep theirs, because the lagging node needs them to catch up.
func TestShedEndsStreamsOfClients(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	other, err := dial(t, transport.New(nil, nil), f.URL, peer.HeaderNode, "n2")
	if err != nil {
		t.Fatal(err)
	}
	client, err := dial(t, transport.New(nil, nil), f.URL, peer.HeaderClient, "shop")
	if err != nil {
		t.Fatal(err)
	}
	awaitHello(t, other)
	awaitHello(t, client)

	f.Server.Shed()
	if err := finalError(client); connect.CodeOf(err) != connect.CodeUnavailable ||
		!strings.Contains(err.Error(), "lags") {
		t.Errorf("a client's Receive after Shed = %v, want unavailable: the node lags", err)
	}

	// The other node's stream lasts until the server stops.
	if err := f.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := finalError(other); !strings.Contains(err.Error(), "stopping") {
		t.Errorf("a node's Receive after Shed and Stop = %v, want stopping", err)
	}
}
