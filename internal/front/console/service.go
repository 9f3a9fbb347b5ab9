package console

import (
	"net/http"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// auditMethods maps the paths of the forms that sign in or write to their method names in the audit log.
var auditMethods = map[string]string{Path + signInPath: "sign-in", Path + "/act": Path + "/act"}

// authenticate authenticates the request's credential and returns its owner. The error is safe to show to the visitor.
func (v *request) authenticate() (Caller, error) {
	ctx := v.r.Context()
	s := v.cfg.Server
	req := server.RequestOf(ctx)
	sender := server.WithSecret(req.Sender, v.r.Header["Authorization"])
	caller, err := s.Guard.IdentifyPerson(sender)
	if err != nil && !sender.HasSecret {
		return Caller{}, err // the person has not signed in yet
	} else if err != nil {
		if method := auditMethods[v.r.URL.Path]; method != "" && v.r.Method == http.MethodPost {
			v.cfg.Writer.AuditRefusal(ctx, service.Call{From: req.From, Method: method}, err)
		}
		return Caller{}, s.Error(err, Path, "")
	}

	server.MarkCaller(ctx, caller)
	person := Caller{Writes: caller.Has(access.Writers), Audits: caller.Has(access.AdminsAndNodes)}
	person.Admin = caller.Has(access.Admins)
	v.credential = caller
	if caller != nil {
		person.Name = caller.Name
		person.Role = string(caller.Role)
	}
	return person, nil
}

// signOutMethod is the method name of a sign-out in the audit log.
const signOutMethod = "sign-out"

// revokeSession revokes the console session on all nodes. If that fails or is not confirmed, it returns a message for
// the person.
func (v *request) revokeSession() (problem string) {
	ctx := v.r.Context()
	by := service.Call{Caller: v.credential, From: server.RequestOf(ctx).From, Method: signOutMethod}
	left := time.Unix(v.cookieSession.Began, 0).Add(maxSessionAge + time.Second).Sub(v.cfg.Now())
	receipt, err := v.cfg.Writer.SignOut(ctx, by, v.cookieSession.ID, left)
	switch {
	case err == nil:
		return ""
	case connectapi.Unconfirmed(err):
		return "You are signed out. That is not confirmed yet by " + joinWithAnd(receipt.Unconfirmed) + "."
	}
	why, _ := messageAndStatus(v.cfg.Server.Error(err, Path, ""))
	return "This browser is signed out, but a copy of its cookie would still work for up to 10 hours. " + why
}

// explainNewToken simulates a token that the subject would get now, and returns the node's explanations of its
// verdict: one for each claim that may hold the subject's id.
func (v *request) explainNewToken(s subject) ([]explanation, error) {
	ids := &service.IDs{JTI: "a-new-token"}
	if who := s.who(); who != nil {
		ids = &service.IDs{Roles: wire.RolesOf(who)}
	}
	ids.Issuer = s.Issuer
	with, err := s.extraClaims()
	if err != nil {
		return nil, err
	}
	return v.explain(service.CheckRequest{IDs: ids, ExtraClaims: with})
}

// explain returns the node's explanations for the simulated tokens of req, as far as the person may see them.
func (v *request) explain(req service.CheckRequest) (answers []explanation, _ error) {
	found, err := v.cfg.Checker.Explain(v.r.Context(), req)
	if err != nil {
		return nil, v.cfg.Server.Error(err, Path, "")
	}

	for i := range found {
		claims := found[i].Claims()
		if !v.maySee(claims, req.IDs == nil) { // other claims come from a token that lookUpToken has let pass
			continue
		}
		answers = append(answers, explanation{
			ExplainResponse: connectapi.Explanation(v.cfg.Checker, &found[i]),
			claimRoles:      v.claimRoles(claims.Issuer()),
			claims:          claims,
		})
	}
	if answers == nil {
		return nil, outsideGrants(v.grants())
	}
	return answers, nil
}

// receiptFor says which nodes hold an earlier write. It returns nil if the write has not arrived at this node.
func (v *request) receiptFor(positions []*revokdv1.Position) (*revokdv1.Receipt, error) {
	receipt, err := v.cfg.Writer.Holders(v.r.Context(), connectapi.Positions(positions))
	switch {
	case err != nil:
		return nil, v.cfg.Server.Error(err, Path, "")
	case receipt == nil:
		return nil, nil
	}
	return connectapi.Receipt(receipt), nil
}
