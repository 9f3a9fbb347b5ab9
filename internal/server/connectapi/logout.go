package connectapi

import (
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// LogoutOf converts a logout request from protobuf, except for its statements that tokens are verified. If m is
// invalid, the result has Err set.
func LogoutOf(m *pb.LogoutRequest) service.LogoutRequest {
	l := service.LogoutRequest{
		Token: m.GetToken(), RefreshToken: m.GetRefreshToken(), Reason: wire.UnknownReason, Comment: m.GetComment(),
		UserClaim: m.GetUserClaim(), NoWait: m.GetNoWait(),
	}
	if _, ok := pb.Reason_name[int32(m.GetReason())]; ok {
		l.Reason = revocation.Reason(m.GetReason())
	}

	switch m.GetTarget().(type) {
	case *pb.LogoutRequest_Who:
		who, err := wire.Who(m.GetWho())
		l.Who, l.Err = &who, err
	case nil:
		l.Err = refusal.Bad("token", "missing", "", "a token, or who")
	}

	switch m.GetScope() {
	case pb.LogoutScope_LOGOUT_SCOPE_UNSPECIFIED, pb.LogoutScope_LOGOUT_SCOPE_SESSION:
	case pb.LogoutScope_LOGOUT_SCOPE_EVERYWHERE:
		l.Scope = service.LogoutEverywhere
	case pb.LogoutScope_LOGOUT_SCOPE_OTHER_DEVICES:
		l.Scope = service.LogoutOtherDevices
	default:
		l.Err = refusal.Bad("scope", "out_of_range", "integer",
			"LOGOUT_SCOPE_SESSION, LOGOUT_SCOPE_EVERYWHERE or LOGOUT_SCOPE_OTHER_DEVICES")
	}
	return l
}
