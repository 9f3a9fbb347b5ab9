package connectapi

import (
	"github.com/revokd/revokd/internal/revocation"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// AttachmentOf converts an attachment from protobuf, and returns nil if m is nil. An attachment is the value that a
// Redis client has stored together with a revocation.
func AttachmentOf(m *pb.Attachment) (*revocation.Attachment, error) {
	if m == nil {
		return nil, nil
	}
	until, err := Millis("attachment.until", m.GetUntil())
	return &revocation.Attachment{
		Name: string(m.GetName()), Value: string(m.GetValue()), Group: string(m.GetGroup()), Usual: string(m.GetUsual()),
		Extend: m.GetExtend(), Until: until, Provisional: m.GetProvisional(),
	}, err
}

// Attachment converts an attachment to its protobuf message. It returns nil if a is nil.
func Attachment(a *revocation.Attachment) *pb.Attachment {
	if a == nil {
		return nil
	}
	m := &pb.Attachment{
		Name: []byte(a.Name), Value: []byte(a.Value), Group: []byte(a.Group), Usual: []byte(a.Usual), Extend: a.Extend,
		Provisional: a.Provisional,
	}
	if a.Until != 0 {
		m.Until = timestamp(a.Until)
	}
	return m
}
