package node

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/revokd/revokd/cluster"
)

// hostsFile resolves host names without DNS. It has no SRV records.
type hostsFile struct {
	cluster.Resolver
	addrs map[string]string // by host name: addresses, separated by spaces
}

func (h hostsFile) LookupNetIP(_ context.Context, _, host string) (addrs []netip.Addr, err error) {
	for addr := range strings.FieldsSeq(h.addrs[host]) {
		addrs = append(addrs, netip.MustParseAddr(addr))
	}
	if addrs == nil {
		err = errors.New("no such host")
	}
	return addrs, err
}

// A seed names a first voter only if it matches exactly one live member that no earlier seed has matched. It matches by
// gossip address, by the host of the API, or by any local address if this node listens on all interfaces.
func TestEachSeedMustMatchExactlyOneMember(t *testing.T) {
	hosts := hostsFile{addrs: map[string]string{
		"a": "203.0.113.1", "b": "::ffff:203.0.113.2", "c": "203.0.113.3",
		"alias": "203.0.113.2", "dead": "203.0.113.5",
		"several": "203.0.113.2 203.0.113.3", "own": "127.0.1.1",
	}}
	member := func(name, gossip, api string, s cluster.Status) cluster.Member {
		return cluster.Member{
			Name: name, Addr: netip.MustParseAddrPort(gossip), Meta: cluster.Meta{APIAddr: api}, Status: s,
		}
	}
	members := []cluster.Member{
		member("n1", "203.0.113.1:7956", "203.0.113.1:7950", cluster.Alive),
		member("n2", "203.0.113.2:7956", "203.0.113.2:7950", cluster.Suspect),
		member("n3", "203.0.113.3:7956", "203.0.113.3:7950", cluster.Alive),
		member("n4", "203.0.113.4:7956", "D.example:7950", cluster.Alive),
		member("n5", "203.0.113.5:7956", "203.0.113.5:7950", cluster.Dead),
	}

	for _, c := range []struct {
		seeds string
		self  string // this node, if it listens on all interfaces
		want  string // the names found, and the unmatched seeds
	}{
		// Each seed resolves to the gossip address of one member.
		{seeds: "a:7956 b:7956 c:7956", want: "[n1 n2 n3] []"},
		// d.example does not resolve, but it is the host of the API of n4.
		{seeds: "a:7956 b:7956 d.example:7956", want: "[n1 n2 n4] []"},
		// own is a loopback address. It matches this node if that listens on all interfaces.
		{seeds: "own:7956 b:7956 c:7956", self: "n1", want: "[n1 n2 n3] []"},
		// Otherwise it matches nobody.
		{seeds: "own:7956 b:7956 c:7956", want: "[n2 n3] [own:7956]"},
		// A seed with another port matches nobody.
		{seeds: "a:7956 b:7956 c:7957", want: "[n1 n2] [c:7957]"},
		// alias stays unmatched, because b has matched n2 already.
		{seeds: "a:7956 b:7956 alias:7956", want: "[n1 n2] [alias:7956]"},
		// Seeds stay unmatched if they resolve to two members, to a dead one, or not at all.
		{seeds: "a:7956 several:7956 dead:7956 unknown:7956", want: "[n1] [several:7956 dead:7956 unknown:7956]"},
	} {
		var seeds []seed
		for text := range strings.FieldsSeq(c.seeds) {
			seeds = append(seeds, resolveSeed(t.Context(), hosts, text))
		}
		if got := fmt.Sprint(namesAtSeeds(seeds, members, c.self)); got != c.want {
			t.Errorf("namesAtSeeds(%s, self %q) = %s, want %s", c.seeds, c.self, got, c.want)
		}
	}
}
