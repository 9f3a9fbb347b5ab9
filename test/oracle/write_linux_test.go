//go:build long

package oracle_test

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/gomodule/redigo/redis"
	"google.golang.org/protobuf/types/known/timestamppb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/oracle"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/test/internal/harness"
)

// oracleWriting is one write to one node.
type oracleWriting struct {
	*oracleRun
	*oracle.Request
	step  *oracle.Step
	way   oracleWay
	node  *oracleNode
	grpc  bool
	event string // the signed message of a provider

	text string // for Revokd-After, if the front has told one
	err  error  // the refusal
}

// oracleWay is a front that takes some of the requests.
type oracleWay struct {
	name  string
	takes func(*oracleWriting) bool
	send  func(*oracleWriting) error
}

var oracleWays = []oracleWay{
	{"API", func(*oracleWriting) bool { return true }, (*oracleWriting).byAPI},
	{"RevokeBatch", (*oracleWriting).needsNoCode, (*oracleWriting).byBatch},
	{"RevokeStream", (*oracleWriting).needsNoCode, (*oracleWriting).byStream},
	{"Go client", (*oracleWriting).fitsClient, (*oracleWriting).byClient},
	{"REVOKD.REVOKE", (*oracleWriting).fitsRedis, (*oracleWriting).byRedis},
	{"SETEX", (*oracleWriting).fitsKey, (*oracleWriting).byKey},
	{
		"OAuth", func(w *oracleWriting) bool { return w.hasLiveToken() && w.Scope != oracle.User },
		(*oracleWriting).byOAuth,
	},
	{"console", (*oracleWriting).hasLiveToken, (*oracleWriting).byConsole},
}

var oracleProviderWays = []oracleWay{
	{"Shared Signals", func(*oracleWriting) bool { return true }, (*oracleWriting).bySignal},
	{"back-channel", func(w *oracleWriting) bool { return len(w.Who) > 0 }, (*oracleWriting).byBackChannel},
	{
		"Universal Logout", func(w *oracleWriting) bool { return w.Who[oracle.User] != "" && w.model.Issuers != nil },
		(*oracleWriting).byUniversal,
	},
}

var errOracleGrant = errors.New("outside of the grants")

// plain reports whether the request is a revocation without date, threshold or keeps.
func (w *oracleWriting) plain() bool {
	return w.Action == oracle.Revoke && w.Before == oracle.Span{} && w.Below == "" && w.Keeps == nil
}

// hasLiveToken reports whether the request is a plain revocation by a token that has not expired.
func (w *oracleWriting) hasLiveToken() bool { return w.plain() && w.Token != nil && !w.Token.Expired }

// matchesOnly reports whether the match has no other claims than these.
func (w *oracleWriting) matchesOnly(names ...string) bool {
	for name := range w.Match {
		if !slices.Contains(names, name) {
			return false
		}
	}
	return true
}

// needsNoCode reports whether the request is a revocation that needs no confirmation code.
func (w *oracleWriting) needsNoCode() bool {
	everybody := w.Token == nil && len(w.Who) == 0 && w.matchesOnly("iss")
	return w.Action == oracle.Revoke && w.Below == "" && w.Match[oracle.KeyClaim] == nil && !everybody
}

// target returns the match, or who with the rest of the match in it.
func (w *oracleWriting) target() (*revokdv1.Match, *revokdv1.Who) {
	match := &revokdv1.Match{Claims: map[string]string{}, Integers: map[string]int64{}}
	for name, value := range w.Match {
		if n, ok := value.(int64); ok {
			match.Integers[name] = n
		} else {
			match.Claims[name] = value.(string)
		}
	}
	if len(w.Who) == 0 {
		return match, nil
	}

	who := &revokdv1.Who{
		User: w.Who[oracle.User], Session: w.Who[oracle.Session], Client: w.Who[oracle.Client],
		Tenant: w.Who[oracle.Tenant],
	}
	if iss, ok := match.Claims["iss"]; ok {
		who.Issuer = &iss
		delete(match.Claims, "iss")
	}
	if !w.matchesOnly("iss") {
		who.Match = match
	}
	return nil, who
}

func (w *oracleWriting) revocation() *revokdv1.RevokeRequest {
	m := new(revokdv1.RevokeRequest)
	switch match, who := w.target(); {
	case w.Token != nil:
		m.Target = &revokdv1.RevokeRequest_Token{Token: w.Token.Text}
		m.Scope = map[oracle.Role]revokdv1.Scope{
			oracle.Session: revokdv1.Scope_SCOPE_SESSION, oracle.User: revokdv1.Scope_SCOPE_SUBJECT,
		}[w.Scope]
	case who != nil:
		m.Target = &revokdv1.RevokeRequest_Who{Who: who}
	default:
		m.Target = &revokdv1.RevokeRequest_Match{Match: match}
	}

	if w.Before != (oracle.Span{}) {
		m.IssuedBefore = timestamppb.New(w.Before.From)
	}
	if w.Below != "" {
		m.Below = &revokdv1.Below{Claim: w.Below, Value: w.Version}
	}
	for _, k := range w.Keeps {
		keep := &revokdv1.Keep{Kept: &revokdv1.Keep_Jti{Jti: k.JTI}}
		if k.Token != nil {
			keep.Kept = &revokdv1.Keep_Token{Token: k.Token.Text}
		} else if k.Session != "" {
			keep.Kept = &revokdv1.Keep_Session{Session: k.Session}
		}
		m.Keeps = append(m.Keeps, keep)
	}
	return m
}

// oracleRefusal turns an error of the API into errOracleGrant if it means that.
func oracleRefusal(err error) error {
	if harness.ErrorKind(err) == "grant" {
		return errOracleGrant
	}
	return err
}

// confirmationCode returns the confirmation code in an API error, or "".
func confirmationCode(err error) string {
	if coded, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range coded.Details() {
			m, _ := d.Value()
			if confirmation, ok := m.(*revokdv1.Confirmation); ok {
				return confirmation.GetCode()
			}
		}
	}
	return ""
}

func (w *oracleWriting) byAPI() error {
	err := w.call(nil)
	if code := confirmationCode(err); code != "" {
		err = w.call(&revokdv1.WriteOptions{Confirmation: code})
	}
	return err
}

func (w *oracleWriting) call(o *revokdv1.WriteOptions) (err error) {
	api, ctx := w.api(w.node, w.step.Writer.Name, w.grpc), w.t.Context()
	var res *connect.Response[revokdv1.RevokeResponse]
	switch match, who := w.target(); w.Action {
	case oracle.Block:
		res, err = api.Block(ctx, connect.NewRequest(&revokdv1.BlockRequest{Match: match, Who: who, Options: o}))
	case oracle.Unblock:
		res, err = api.Unblock(ctx, connect.NewRequest(&revokdv1.UnblockRequest{Match: match, Who: who, Options: o}))
	case oracle.Withdraw:
		m := &revokdv1.WithdrawRequest{Match: match, Who: who, Options: o}
		if w.Version != 0 {
			m.Remains = &revokdv1.WithdrawRequest_Below{Below: &revokdv1.Below{Claim: w.Below, Value: w.Version}}
		} else if w.Below != "" {
			m.Remains = &revokdv1.WithdrawRequest_NoThreshold{NoThreshold: w.Below}
		}
		res, err = api.Withdraw(ctx, connect.NewRequest(m))
	default:
		m := w.revocation()
		m.Options = o
		res, err = api.Revoke(ctx, connect.NewRequest(m))
	}
	if err != nil {
		return oracleRefusal(err)
	}
	w.text = res.Header().Get(replica.HeaderAfter)
	return nil
}

func oracleItemError(e *revokdv1.ItemError) error {
	switch {
	case e == nil:
		return nil
	case e.GetDetail().GetKind() == "grant":
		return errOracleGrant
	}
	return errors.New(e.GetCode() + ": " + e.GetMessage())
}

func (w *oracleWriting) byBatch() error {
	m := &revokdv1.RevokeBatchRequest{Items: []*revokdv1.RevokeRequest{w.revocation()}}
	res, err := w.api(w.node, w.step.Writer.Name, w.grpc).RevokeBatch(w.t.Context(), connect.NewRequest(m))
	if err != nil {
		return err
	}
	w.text = res.Header().Get(replica.HeaderAfter)
	return oracleItemError(res.Msg.GetResults()[0].GetError())
}

func (w *oracleWriting) byStream() (refusal error) {
	stream := w.api(w.node, w.step.Writer.Name, true).RevokeStream(w.t.Context())
	defer stream.CloseResponse()
	_ = stream.Send(&revokdv1.RevokeStreamRequest{Items: []*revokdv1.RevokeRequest{w.revocation()}}) // Receive tells
	_ = stream.CloseRequest()
	for {
		m, err := stream.Receive()
		if errors.Is(err, io.EOF) {
			return refusal
		} else if err != nil {
			return err
		}
		w.text = m.GetReceipt().GetAfter()
		for _, e := range m.GetErrors() {
			refusal = oracleItemError(e.GetError())
		}
	}
}

// fitsClient reports whether the client can say the request with a Who. Its credential is like the application's.
func (w *oracleWriting) fitsClient() bool {
	return w.step.Writer.Name == oracle.Application.Name && len(w.Who) > 0 && w.matchesOnly("iss") && w.Below == "" &&
		!slices.ContainsFunc(w.Keeps, func(k oracle.Keep) bool { return k.Token == nil })
}

func (w *oracleWriting) byClient() error {
	_, m := w.target()
	who := replica.Who{User: m.GetUser(), Session: m.GetSession(), Client: m.GetClient(), Tenant: m.GetTenant()}
	if m.Issuer != nil {
		who.Issuer = cmp.Or(m.GetIssuer(), replica.NoIssuer)
	}

	options := []replica.Option{replica.Confirm(func(replica.Confirmation) bool { return true })}
	if w.Before != (oracle.Span{}) {
		options = append(options, replica.IssuedBefore(w.Before.From))
	}
	if w.Keeps != nil {
		var kept []string
		for _, k := range w.Keeps {
			kept = append(kept, k.Token.Text)
		}
		options = append(options, replica.Keep(kept...))
	}

	write := w.full.RevokeWho
	switch w.Action {
	case oracle.Block:
		write = w.full.BlockWho
	case oracle.Unblock:
		write = w.full.UnblockWho
	}
	receipt, err := write(w.t.Context(), who, options...)
	w.text = receipt.After
	return err
}

// redis sends a command on a connection of its own, because writes may be sent at the same time.
func (w *oracleWriting) redis(name string, args ...any) (any, error) {
	conn, err := w.node.dial(w.step.Writer.Name)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	reply, err := conn.Do(name, args...)
	if err != nil && strings.HasPrefix(err.Error(), "NOPERM") {
		err = errOracleGrant
	}
	return reply, err
}

// fitsRedis reports whether REVOKD.REVOKE can say the request. With several issuers, it needs one.
func (w *oracleWriting) fitsRedis() bool {
	iss, named := w.Match["iss"]
	return w.plain() && w.matchesOnly("iss", "jti") && iss != "" && (named || w.Token != nil || w.model.Issuers == nil)
}

func (w *oracleWriting) byRedis() error {
	var args []any
	if w.Token != nil {
		args = []any{"TOKEN", w.Token.Text, "SCOPE", strings.ToUpper(cmp.Or(string(w.Scope), "token"))}
	}
	for role, id := range w.Who {
		args = append(args, strings.ToUpper(string(role)), id)
	}
	for name, value := range w.Match {
		args = append(args, map[string]string{"iss": "ISSUER", "jti": "ID"}[name], value)
	}
	values, err := redis.Values(w.redis("REVOKD.REVOKE", args...))
	for i := 0; i+1 < len(values); i += 2 {
		if fmt.Sprintf("%s", values[i]) == "after" {
			w.text = fmt.Sprintf("%s", values[i+1])
		}
	}
	return err
}

// fitsKey reports whether a key says the request: it has a token, or a jti whose issuer is all that the grant names.
func (w *oracleWriting) fitsKey() bool {
	if w.Token != nil || !w.plain() {
		return w.hasLiveToken() && w.Scope == ""
	}
	return w.Match["jti"] != nil && w.Match["iss"] == w.Grant["iss"] && w.model.Granted(w.Request) &&
		(len(w.Grant) == 1 || w.Grant == nil && w.model.Issuers == nil)
}

func (w *oracleWriting) byKey() error {
	id := w.Match["jti"]
	if w.Token != nil {
		id = w.Token.Text
	}
	_, err := w.redis("SETEX", fmt.Sprint("blacklist:", id), int(oracle.Lifetime.Seconds()), "1")
	return err
}

// post sends a request to the node, with a bearer token unless that is empty.
func (w *oracleWriting) post(path, contentType, body, secret string) error {
	if secret != "" {
		secret = "Bearer " + secret
	}
	res, answer, err := w.request(w.node.proc.URL+path, body, "Content-Type", contentType, "Authorization", secret)
	switch {
	case err != nil:
		return err
	case w.Grant != nil && (res.StatusCode == 403 || strings.Contains(answer, "unauthorized_client")):
		return errOracleGrant
	case res.StatusCode == 400 && strings.Contains(answer, "the logout is stored anyway"):
		// The node has seen no token with such a name. The model still demands that the logout counts.
	case res.StatusCode/100 != 2 && res.StatusCode != 422: // with 422 a Universal Logout is stored anyway
		return fmt.Errorf("%s: %.300s", res.Status, answer)
	}
	w.text = res.Header.Get(replica.HeaderAfter)
	return nil
}

// byOAuth shows the credential of a limited writer. Other callers need none.
func (w *oracleWriting) byOAuth() error {
	form, secret := url.Values{"token": {w.Token.Text}}, ""
	if w.Scope == oracle.Session {
		form.Set("token_type_hint", "refresh_token")
	}
	if w.Grant != nil {
		secret = oracleSecret(w.step.Writer.Name)
	}
	return w.post("/oauth2/revoke", harness.FormType, form.Encode(), secret)
}

func (w *oracleWriting) byConsole() error {
	act := map[oracle.Role]string{"": "token", oracle.Session: "session", oracle.User: "all"}[w.Scope]
	form := url.Values{"text": {w.Token.Text}, "act": {act}, "once": {rand.Text()}}
	return w.post("/console/act", harness.FormType, form.Encode(), oracleSecret(w.step.Writer.Name))
}

// signed returns the provider's message, which is the same when it is sent again. It has the date of the event.
func (w *oracleWriting) signed(typ string, claims oracle.Claims) string {
	if w.event == "" {
		at := cmp.Or(w.Before, w.Made).From
		claims["iss"], claims["jti"] = w.step.Provider, rand.Text()
		claims["iat"], claims["exp"] = at.Unix(), at.Add(oracle.Lifetime).Unix()
		w.event = oracle.Sign(typ, claims)
	}
	return w.event
}

func (w *oracleWriting) subject() oracle.Claims {
	switch {
	case w.Match["jti"] != nil:
		return oracle.Claims{"format": "jwt_id", "iss": w.step.Provider, "jti": w.Match["jti"]}
	case w.Who[oracle.Session] != "":
		return oracle.Claims{"format": "opaque", "id": w.Who[oracle.Session]}
	}
	return oracle.Claims{"format": "iss_sub", "iss": w.step.Provider, "sub": w.Who[oracle.User]}
}

func (w *oracleWriting) bySignal() error {
	kind := "caep/event-type/session-revoked"
	if w.Who[oracle.User] != "" && w.grpc {
		kind = "risc/event-type/credential-compromise"
	}
	return w.post("/ssf/push", "application/secevent+jwt", w.signed("secevent+jwt", oracle.Claims{
		"aud": "shop", "sub_id": w.subject(),
		"events": oracle.Claims{"https://schemas.openid.net/secevent/" + kind: oracle.Claims{}},
	}), "")
}

func (w *oracleWriting) byBackChannel() error {
	claims := oracle.Claims{
		"aud": "shop", "events": oracle.Claims{"http://schemas.openid.net/event/backchannel-logout": oracle.Claims{}},
	}
	for role, id := range w.Who {
		claims[map[oracle.Role]string{oracle.User: "sub", oracle.Session: "sid"}[role]] = id
	}
	return w.post("/logout/backchannel", harness.FormType, "logout_token="+w.signed("logout+jwt", claims), "")
}

func (w *oracleWriting) byUniversal() error {
	return w.post("/global-token-revocation", "application/json", oracleJSON(oracle.Claims{"sub_id": w.subject()}),
		w.signed("global-token-revocation+jwt", oracle.Claims{"aud": harness.LogoutAddress}))
}
