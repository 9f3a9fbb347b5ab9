package node

import (
	"testing"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/testkit/fixedbytes"
)

// An origin is stored as other releases expect it, and read as they mean it. With a wrong flag or number, a node would
// claim records that it lacks.
func TestStoredOriginHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, "testdata/formats.txt")
	for name, want := range map[string]replication.Origin{
		"origin/sealed":  {ID: 0x0102030405060708, Sealed: 0x11121314, Expires: 0x21222324, Node: "n1"},
		"origin/partial": {ID: 2, Node: "n2", Partial: true},
		"origin/fenced":  {ID: 3, Node: "n3", Fenced: true},
	} {
		file.Check(t, name, appendOrigin(nil, want))
		if got, err := parseOrigin(file.Bytes(t, name)); err != nil || got != want {
			t.Errorf("parseOrigin(%s) = %+v, %v; want %+v", name, got, err, want)
		}
	}
}
