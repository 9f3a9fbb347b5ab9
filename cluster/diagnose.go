package cluster

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/platform"
)

// errNotGossip means that the peer answered in HTTP or TLS instead of gossip.
var errNotGossip = errors.New("cluster: the address speaks HTTP or TLS")

// explainJoinError tells an operator why joining the address failed. It matches error strings, because memberlist does
// not wrap errors.
func (m *Members) explainJoinError(at netip.AddrPort, err error) health.Condition {
	text := strings.TrimSpace(err.Error())
	endsWith := func(what ...error) bool {
		return slices.ContainsFunc(what, func(w error) bool { return strings.HasSuffix(text, w.Error()) })
	}
	host := strings.TrimSuffix(at.String(), fmt.Sprint(":", at.Port())) // keeps the brackets of IPv6
	hungUp, timedOut := endsWith(io.EOF, platform.ErrConnReset), endsWith(os.ErrDeadlineExceeded)

	switch {
	case endsWith(platform.ErrConnRefused):
		return health.NoGossip.New(at).For(host)
	case endsWith(errNotGossip), (hungUp || timedOut) && m.speaksHTTP(at):
		return health.APIAddress.New(at).For(host)
	case hungUp, endsWith(errWrongKey):
		// A peer that cannot decrypt the request closes the connection without an answer.
		return health.GossipKey.New(at)
	case timedOut:
		return health.NotReady.New(fmt.Sprintf("%s does not answer", at))
	}
	return health.NotReady.New(fmt.Sprintf("%s: %s", at, text))
}

// httpProbe is the request that speaksHTTP sends after a join got no answer. The address may be a real gossip port, so
// the gossip transport recognizes this request and ignores it.
const httpProbe = "GET /healthz HTTP/1.0\r\n\r\n"

// speaksHTTP reports whether an HTTP server listens at the address. That would explain a join without an answer: the
// server takes the gossip bytes for an unfinished request line and waits for the rest, or hangs up if it expects TLS.
func (m *Members) speaksHTTP(at netip.AddrPort) bool {
	conn, err := m.transport.Transport.DialTimeout(at.String(), time.Second)
	if err != nil {
		return false
	}
	defer conn.Close()

	answer := make([]byte, 5)
	_ = conn.SetDeadline(m.cfg.Clock.Now().Add(time.Second))
	_, err = io.WriteString(conn, httpProbe)
	if err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	return err == nil && string(answer) == "HTTP/"
}

// maxJoinFailuresShown is the most reasons that [Members.Conditions] returns.
const maxJoinFailuresShown = 3

// Conditions returns the reasons why this node has not joined any other. It returns nil if it has joined one or has not
// tried yet.
func (m *Members) Conditions() health.List {
	if t := m.joinFailures.Load(); t != nil {
		return *t
	}
	return nil
}

// refusal describes a node that was not admitted.
type refusal struct {
	why health.Condition
	at  time.Duration // on the monotonic clock; 0 if no node was refused yet
}

// recordRefusal counts a node that was not admitted, and keeps the reason for [Members.Conditions].
func (t *memberTable) recordRefusal(n *memberlist.Node, err error) {
	t.refused.Add(1)

	at, _ := addrPort(n.Addr, n.Port)
	name := "a node"
	kind := health.NotReady
	if errors.Is(err, errOtherCluster) {
		kind = health.FingerprintKey
	}
	if validName(n.Name) { // an invalid name may be unsafe to print
		name = n.Name
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.refusal = refusal{
		why: kind.New(fmt.Sprintf("%s at %s is not admitted: %s", name, at, err)),
		at:  max(t.clock.Mono(), 1),
	}
}

func (t *memberTable) lastRefusal() refusal {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.refusal
}
