package wire

import (
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// MatchMessage is the reverse of [Match].
func MatchMessage(m revocation.Match) *pb.Match {
	out := &pb.Match{Claims: map[string]string{}, Integers: map[string]int64{}, Booleans: map[string]bool{}}
	for _, name := range m.Names() {
		v, _ := m.Get(name)
		if text, ok := v.AsString(); ok {
			out.Claims[name] = text
		} else if n, ok := v.AsInt(); ok {
			out.Integers[name] = n
		} else {
			out.Booleans[name] = v == revocation.Bool(true)
		}
	}
	return out
}
