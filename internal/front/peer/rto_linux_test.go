package peer_test

import (
	"context"
	"net"
	"net/http"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/internal/front/peer"
	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/testkit/apitest"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// minRTO returns TCP_RTO_MIN_US of this process's socket between two addresses, or 0 if the kernel lacks the option.
func minRTO(t *testing.T, local, remote net.Addr) int {
	t.Helper()
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	same := func(got unix.Sockaddr, want net.Addr) bool {
		in, ok := got.(*unix.SockaddrInet4)
		return ok && in.Port == want.(*net.TCPAddr).Port
	}
	for _, file := range files {
		fd, _ := strconv.Atoi(file.Name())
		own, _ := unix.Getsockname(fd)
		other, _ := unix.Getpeername(fd)
		if same(own, local) && same(other, remote) {
			us, _ := unix.GetsockoptInt(fd, unix.SOL_TCP, unix.TCP_RTO_MIN_US)
			return us
		}
	}
	t.Fatalf("/proc/self/fd has no socket from %s to %s, want one", local, remote)
	return 0
}

// Both ends of a replication stream have the same minimum TCP retransmission timeout (RTO). Between nodes it is at most
// 20 ms. A client dials with the kernel's default, so equality shows that the server has not lowered it.
func TestRTOIsLoweredOnlyForNodes(t *testing.T) {
	t.Parallel()
	f := apitest.StartTLS(t)
	type opener func(context.Context, *http.Client, string, http.Header) (exchange.Stream, *pb.ExchangeMessage, error)
	for name, open := range map[string]opener{"upgrade": exchange.Dial, "grpc": exchange.DialGRPC} {
		for _, header := range []string{peer.HeaderNode, peer.HeaderClient} {
			t.Run(name+"/"+header, func(t *testing.T) {
				dial := new(net.Dialer).DialContext
				if header == peer.HeaderNode {
					dial = transport.DialPeer
				}

				// Open the stream, and keep its connection to find both sockets.
				var c net.Conn
				keep := func(ctx context.Context, network, addr string) (_ net.Conn, err error) {
					c, err = dial(ctx, network, addr)
					return c, err
				}
				tr := transport.New(f.Source(t, pki.RoleNode, name+header).ClientConfig("n1"), keep)
				defer tr.Close()
				_, _, err := open(t.Context(), &http.Client{Transport: tr}, f.URL, http.Header{header: {name + header}})
				if err != nil {
					t.Fatal(err)
				}

				dialing, accepting := minRTO(t, c.LocalAddr(), c.RemoteAddr()), minRTO(t, c.RemoteAddr(), c.LocalAddr())

				const maxNodeRTOMicros = 20_000
				tooHighForNode := header == peer.HeaderNode && dialing > maxNodeRTOMicros
				if dialing != accepting || tooHighForNode {
					t.Errorf("minRTO = %d µs (dialer) and %d µs (server), want them equal, and <= 20 ms for nodes",
						dialing, accepting)
				}
			})
		}
	}
}
