package console

import (
	"net/http"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// audited has the names in the audit of the forms that sign in or change something.
var audited = map[string]string{Path + signInPath: "sign-in", Path + "/act": Path + "/act"}

// person returns the sender of the request. The text of an error is shown.
func (v *visit) person() (Caller, error) {
	ctx, s := v.r.Context(), v.cfg.Server
	var caller *access.Caller
	if req := server.RequestOf(ctx); !s.Guard.Open() {
		sender := server.WithSecret(req.Sender, v.r.Header["Authorization"])
		var err error
		if caller, err = s.Guard.Identify(sender); err != nil && !sender.HasSecret {
			return Caller{}, err // the person has not signed in yet
		} else if err != nil {
			if method := audited[v.r.URL.Path]; method != "" && v.r.Method == http.MethodPost {
				v.cfg.Writer.Refused(ctx, service.Call{From: req.From, Method: method}, err)
			}
			return Caller{}, s.Error(err, Path, "")
		}
	}
	server.MarkAuthenticated(ctx)
	person := Caller{Writes: caller.Has(access.Writers), Audits: caller.Has(access.AdminsAndNodes)}
	if caller != nil {
		person.Name, person.Role = caller.Name, string(caller.Role)
	}
	return person, nil
}

// about explains the tokens that somebody would get now. There is an answer for each claim that may hold the id.
func (v *visit) about(who *revokdv1.Who) (answers []*revokdv1.ExplainResponse, err error) {
	found, err := v.cfg.Checker.Explain(v.r.Context(), service.Question{IDs: &service.IDs{Roles: wire.RolesOf(who)}})
	if err != nil {
		return nil, v.cfg.Server.Error(err, Path, "")
	}
	for i := range found {
		answers = append(answers, connectapi.Explanation(v.cfg.Checker, &found[i]))
	}
	return answers, nil
}

// confirmed says which nodes hold an earlier write. It returns nil if the write has not arrived at this node.
func (v *visit) confirmed(positions []*revokdv1.Position) (*revokdv1.Receipt, error) {
	receipt, err := v.cfg.Writer.Holders(v.r.Context(), connectapi.Positions(positions))
	switch {
	case err != nil:
		return nil, v.cfg.Server.Error(err, Path, "")
	case receipt == nil:
		return nil, nil
	}
	return connectapi.Receipt(receipt), nil
}
