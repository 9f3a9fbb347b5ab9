package connectapi

import (
	"encoding/base64"
	"strconv"

	"github.com/revokd/revokd/internal/server/quickjson"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// Decoding with protojson costs more than the check itself. This file has fast paths for the common JSON request and
// response of Check. For any other message they return false, and the caller falls back to protojson.

var fastCheckJSONKeys = []string{"token", "payload", "keyId", "key_id"}

// fastDecodeCheck decodes a CheckRequest that has only a token or a payload, and perhaps a key id.
func fastDecodeCheck(b []byte, m *pb.CheckRequest) bool {
	var read pb.CheckRequest
	r := quickjson.New(b)
	ok := true
	r.Object(fastCheckJSONKeys, func(name string) {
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
	m.Subject = read.Subject
	m.KeyId = read.KeyId
	return true
}

// fastEncodeActive encodes the response for an active token.
func fastEncodeActive(m *pb.CheckResponse) ([]byte, bool) {
	age := m.GetAge()
	if m.GetVerdict() != pb.Verdict_VERDICT_ACTIVE || m.GetRule() != nil || m.GetUnknownCause() != "" ||
		m.GetHint() != "" || !age.IsValid() || age.GetSeconds() < 0 || age.GetNanos() < 0 {
		return nil, false
	}

	b := append(make([]byte, 0, 64), `{"verdict":"VERDICT_ACTIVE","age":"`...)
	b = strconv.AppendInt(b, age.GetSeconds(), 10)

	// Like protojson, write a fraction of 3, 6 or 9 digits.
	if nanos := int64(age.GetNanos()); nanos > 0 {
		point := len(b)
		b = strconv.AppendInt(b, 1e9+nanos, 10) // adding 1e9 pads with zeros; the leading 1 then becomes the '.'
		b[point] = '.'
		for string(b[len(b)-3:]) == "000" {
			b = b[:len(b)-3]
		}
	}
	return append(b, `s"}`...), true
}
