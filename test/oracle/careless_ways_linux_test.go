//go:build long

package oracle_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/encoding/protojson"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/oracle"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// carelessWay is an interface that takes logouts.
type carelessWay struct {
	name string
	send func(*carelessLogout) error
	mute bool // the caller gets no notes, and does not wait for the next login
}

var carelessWays = []carelessWay{
	{name: "JSON", send: func(l *carelessLogout) error { return l.byAPI(l.api(l.node, oracleService, false)) }},
	{name: "gRPC", send: func(l *carelessLogout) error { return l.byAPI(l.api(l.node, oracleService, true)) }},
	{name: "sidecar", send: func(l *carelessLogout) error {
		return l.byAPI(revokdv1connect.NewRevocationServiceClient(l.web, l.sidecar.URL))
	}},
	{name: "Go client", send: func(l *carelessLogout) error { return l.byClient(l.t.Context(), l.full) }},
	{name: "Go filter", send: func(l *carelessLogout) error { return l.byClient(l.t.Context(), l.filter) }},
	{name: "Redis", send: (*carelessLogout).byRedis},
}

// carelessHangUps are ways whose caller disconnects before the response.
var carelessHangUps = []carelessWay{
	{"JSON", func(l *carelessLogout) error { return l.hangUpHTTP(l.node.api, l.tls) }, true},
	{"sidecar", func(l *carelessLogout) error {
		return l.hangUpHTTP(strings.TrimPrefix(l.sidecar.URL, "http://"), nil)
	}, true},
	{"Redis", func(l *carelessLogout) error {
		command := fmt.Sprintf("AUTH %s\nREVOKD.REVOKE %s", oracleSecret(oracleService), fmt.Sprintln(l.redisArgs()...))
		return l.hangUp(l.node.redis, l.tls, strings.ReplaceAll(command, "\n", "\r\n"))
	}, true},
	{"Go client", func(l *carelessLogout) error {
		ctx, cancel := context.WithCancel(l.t.Context())
		cancel()
		_ = l.byClient(ctx, l.full) // a caller that has gone ignores the result
		return l.awaitEffect()
	}, true},
}

var carelessScopes = map[oracle.LogoutKind]revokdv1.LogoutScope{
	oracle.LogoutSession:      revokdv1.LogoutScope_LOGOUT_SCOPE_SESSION,
	oracle.LogoutEverywhere:   revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE,
	oracle.LogoutOtherDevices: revokdv1.LogoutScope_LOGOUT_SCOPE_OTHER_DEVICES,
	oracle.LogoutUser:         revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE,
}

func (l *carelessLogout) message() *revokdv1.LogoutRequest {
	who := &revokdv1.Who{User: l.ID, Issuer: new(oracle.ShopIssuer)}
	m := &revokdv1.LogoutRequest{Scope: carelessScopes[l.Kind], Target: &revokdv1.LogoutRequest_Who{Who: who}}
	if l.model.Issuers == nil {
		who.Issuer = nil
	}
	if l.Access != nil {
		m.Target = &revokdv1.LogoutRequest_Token{Token: l.Access.Text}
	}
	if l.Refresh != nil {
		m.RefreshToken = l.Refresh.Text
	}
	return m
}

func (l *carelessLogout) byAPI(api revokdv1connect.RevocationServiceClient) error {
	res, err := api.Logout(l.t.Context(), connect.NewRequest(l.message()))
	if err != nil {
		return err
	}
	for _, n := range res.Msg.GetNotes() {
		l.notes = append(l.notes, replica.Note{Kind: n.GetKind(), Message: n.GetMessage()})
	}
	return nil
}

func (l *carelessLogout) byClient(ctx context.Context, c *replica.Client) (err error) {
	var receipt replica.Receipt
	m := l.message()
	switch refresh := replica.RefreshToken(m.GetRefreshToken()); l.Kind {
	case oracle.LogoutSession:
		receipt, err = c.Logout(ctx, m.GetToken(), refresh)
	case oracle.LogoutEverywhere:
		receipt, err = c.LogoutEverywhere(ctx, m.GetToken(), refresh)
	case oracle.LogoutOtherDevices:
		receipt, err = c.LogoutOtherDevices(ctx, m.GetToken(), refresh)
	default:
		receipt, err = c.LogoutUser(ctx, replica.Who{User: l.ID, Issuer: m.GetWho().GetIssuer()})
	}
	l.notes = receipt.Notes
	return err
}

func (l *carelessLogout) redisArgs() (args []any) {
	m := l.message()
	for _, pair := range [][2]string{
		{"TOKEN", m.GetToken()},
		{"USER", m.GetWho().GetUser()},
		{"ISSUER", m.GetWho().GetIssuer()},
		{"LOGOUT", strings.TrimPrefix(m.GetScope().String(), "LOGOUT_SCOPE_")},
		{"REFRESH", m.GetRefreshToken()},
	} {
		if pair[1] != "" {
			args = append(args, pair[0], pair[1])
		}
	}
	return args
}

func (l *carelessLogout) writing() *oracleWriting {
	return &oracleWriting{
		oracleRun: l.oracleRun, node: l.node, step: &oracle.Step{Writer: oracle.Application},
		Request: new(oracle.Request),
	}
}

func (l *carelessLogout) byRedis() error {
	values, err := redis.Values(l.writing().redis("REVOKD.REVOKE", l.redisArgs()...))
	if err != nil {
		return err
	}
	notes, err := redis.Strings(values[7], nil)
	for _, n := range notes {
		kind, message, _ := strings.Cut(n, ": ")
		l.notes = append(l.notes, replica.Note{Kind: kind, Message: message})
	}
	return err
}

// byOAuth sends no hint: the token says that it is a refresh token.
func (l *carelessLogout) byOAuth() error {
	return l.writing().post("/oauth2/revoke", harness.FormType, url.Values{"token": {l.Refresh.Text}}.Encode(), "")
}

func (l *carelessLogout) hangUpHTTP(addr string, trust *tls.Config) error {
	body := protojson.Format(l.message())
	return l.hangUp(addr, trust, fmt.Sprintf("POST %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer %s\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		revokdv1connect.RevocationServiceLogoutProcedure, addr, oracleSecret(oracleService), len(body), body))
}

// hangUp sends a request with the end of the stream right behind it. It closes only its own half of the connection,
// because a reset could discard the request before the server has read it.
func (l *carelessLogout) hangUp(addr string, trust *tls.Config, request string) error {
	dial := new(net.Dialer).DialContext
	if trust != nil {
		dial = (&tls.Dialer{Config: &tls.Config{RootCAs: trust.RootCAs}}).DialContext // without HTTP/2
	}
	conn, err := dial(l.t.Context(), "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = io.WriteString(conn, request)
	return errors.Join(err, conn.(interface{ CloseWrite() error }).CloseWrite(), l.awaitEffect())
}

// awaitEffect waits until a logout whose answer nobody reads has revoked a token.
func (l *carelessLogout) awaitEffect() error {
	i := slices.IndexFunc(l.Tokens, func(t *oracle.Issued) bool { return l.Demand(t) == oracle.MustEnd })
	a := &oracleAsking{oracleRun: l.oracleRun, node: l.node, Question: oracle.Question{Token: &l.Tokens[i].Token}}
	return wait.Poll(harness.Patience, 20*time.Millisecond, func() error {
		if a.check(a.byToken(), true) != "revoked" {
			return errors.New("the caller has hung up, and the logout was not carried out")
		}
		return nil
	})
}
