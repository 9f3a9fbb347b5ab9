package cluster

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// readPeers ignores malformed and duplicate lines, and returns at most maxRememberedPeers peers.
func TestReadPeersSkipsInvalidAndExcessLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "peers")
	var content strings.Builder
	content.WriteString("127.0.0.1:1\n" + // valid, without a name
		"nonsense\n" +
		"[fe80::1%eth0]:2 b\n" + // valid
		"127.0.0.1:0\n" + // no port
		"10.0.0.1:9 b\n" + // duplicate name
		"127.0.0.1:1 again\n" + // duplicate address
		"10.0.0.1:8 a/b\n10.0.0.1:8 a b\n10.0.0.1:8 \x1b\n") // invalid names
	for i := range 100_000 {
		fmt.Fprintf(&content, "10.1.%d.%d:7 n%d\n", i/250, i%250, i)
	}
	if err := os.WriteFile(path, []byte(content.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	peers, err := readPeers(path, new(keyring))
	if err != nil || len(peers) != maxRememberedPeers {
		t.Fatalf("readPeers() = %d peers, %v; want %d, nil", len(peers), err, maxRememberedPeers)
	}
	want := []peer{
		{"", netip.MustParseAddrPort("127.0.0.1:1")},
		{"b", netip.MustParseAddrPort("[fe80::1%eth0]:2")},
		{"n0", netip.MustParseAddrPort("10.1.0.0:7")},
	}
	if !slices.Equal(peers[:3], want) {
		t.Errorf("readPeers() begins with %v, want %v", peers[:3], want)
	}
}

// At its first start a node has no peers file, which is not an error.
func TestMissingPeersFileMeansNoPeers(t *testing.T) {
	if peers, err := readPeers(filepath.Join(t.TempDir(), "peers"), new(keyring)); err != nil || peers != nil {
		t.Errorf("readPeers() = %v, %v; want nil, nil", peers, err)
	}
}

// mergePeers keeps the latest address of each name and the latest name at each address, with the current peers first.
func TestMergePeersKeepsTheLatestEntries(t *testing.T) {
	// list parses peers such as "a@1", which is the node a at 10.0.0.1.
	list := func(text string) (peers []peer) {
		for _, field := range strings.Fields(text) {
			name, at, _ := strings.Cut(field, "@")
			peers = append(peers, peer{name, netip.MustParseAddrPort("10.0.0." + at + ":1")})
		}
		return peers
	}

	for name, test := range map[string]struct{ current, remembered, left, want string }{
		"nothing is remembered":               {current: "a@1 b@2", want: "a@1 b@2"},
		"dead peers follow the live ones":     {current: "c@3", remembered: "a@1 b@2 c@3", want: "c@3 a@1 b@2"},
		"a peer has a new address":            {current: "b@7", remembered: "a@1 b@2", want: "b@7 a@1"},
		"an address has a new peer":           {current: "b@1", remembered: "a@1 c@3", want: "b@1 c@3"},
		"a peer has left":                     {remembered: "a@1 b@2", left: "a@1", want: "b@2"},
		"a departed peer's address is reused": {remembered: "b@1", left: "a@1", want: "b@1"},
		"peers without a name":                {current: "a@1", remembered: "@1 @2 @2 @3", want: "a@1 @2 @3"},
	} {
		got := mergePeers(list(test.current), list(test.remembered), list(test.left))
		if !slices.Equal(got, list(test.want)) {
			t.Errorf("%s: mergePeers() = %v, want %v", name, got, test.want)
		}
	}
}
