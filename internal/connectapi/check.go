package connectapi

import (
	"encoding/base64"
	"strconv"

	"github.com/revokd/revokd/internal/quickjson"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// protojson takes longer than a check. This file reads the usual question and writes the usual answer. For any other
// message the functions return false, and protojson takes over.

var checkMembers = []string{"token", "payload", "keyId", "key_id"}

// quickCheck reads a question about a token or a payload.
func quickCheck(b []byte, m *pb.CheckRequest) bool {
	var read pb.CheckRequest
	r, ok := quickjson.New(b), true
	r.Object(checkMembers, func(name string) {
		switch name {
		case "token":
			ok = ok && read.Subject == nil
			read.Subject = &pb.CheckRequest_Token{Token: r.Text()}
		case "payload":
			payload, err := base64.StdEncoding.AppendDecode([]byte{}, r.Bytes())
			ok = ok && read.Subject == nil && err == nil
			read.Subject = &pb.CheckRequest_Payload{Payload: payload}
		default:
			ok = ok && read.KeyId == nil
			read.KeyId = new(r.Text())
		}
	})
	if !ok || !r.Done() {
		return false
	}
	m.Reset()
	m.Subject, m.KeyId = read.Subject, read.KeyId
	return true
}

// quickActive writes the answer for an active token.
func quickActive(m *pb.CheckResponse) ([]byte, bool) {
	age := m.GetAge()
	if m.GetVerdict() != pb.Verdict_VERDICT_ACTIVE || m.GetRule() != nil || m.GetUnknownCause() != "" ||
		m.GetHint() != "" || !age.IsValid() || age.GetSeconds() < 0 || age.GetNanos() < 0 {
		return nil, false
	}
	b := append(make([]byte, 0, 64), `{"verdict":"VERDICT_ACTIVE","age":"`...)
	b = strconv.AppendInt(b, age.GetSeconds(), 10)
	if nanos := int64(age.GetNanos()); nanos > 0 {
		point := len(b)
		b = strconv.AppendInt(b, 1e9+nanos, 10) // the 1 keeps the zeros, and becomes the point
		for b[point] = '.'; string(b[len(b)-3:]) == "000"; {
			b = b[:len(b)-3]
		}
	}
	return append(b, `s"}`...), true
}
