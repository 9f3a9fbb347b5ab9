package main

import (
	"errors"
	"time"

	"github.com/revokd/revokd/internal/testkit/oracle"
)

// write sends a request of the model to a node, and repeats it with the confirmation code if the node asks for one.
func (c *cluster) write(n *node, as oracle.Writer, r *oracle.Request) (after string, err error) {
	methods := map[oracle.Action]string{
		oracle.Revoke: "Revoke", oracle.Block: "Block", oracle.Unblock: "Unblock", oracle.Withdraw: "Withdraw",
	}
	method, body := "RevocationService/"+methods[r.Action], bodyOf(r)
	options := object{"ackTimeout": "30s"} // for a slow machine
	body["options"] = options

	after, err = c.call(n, as, method, "", body, new(object))
	if refused, ok := errors.AsType[*refusal](err); ok && len(refused.Details) > 1 && refused.Details[1].Debug.Code != "" {
		options["confirmation"] = refused.Details[1].Debug.Code
		return c.call(n, as, method, "", body, new(object))
	}
	return after, err
}

// bodyOf translates a request of the model into the JSON body of the API.
func bodyOf(r *oracle.Request) object {
	body, claims, integers := object{}, object{}, object{}
	for name, value := range r.Match {
		if _, ok := value.(int64); ok {
			integers[name] = value
		} else {
			claims[name] = value
		}
	}
	match := object{"claims": claims, "integers": integers}

	// The target is a token, the ids of roles such as the user, or a plain match.
	switch {
	case r.Token != nil:
		scopes := map[oracle.Role]string{"": "SCOPE_TOKEN", oracle.Session: "SCOPE_SESSION", oracle.User: "SCOPE_SUBJECT"}
		body["token"], body["scope"] = r.Token.Text, scopes[r.Scope]
	case len(r.Who) > 0:
		who := object{}
		for role, id := range r.Who {
			who[string(role)] = id
		}
		if iss, ok := claims["iss"]; ok {
			who["issuer"] = iss
			delete(claims, "iss")
		}
		if len(claims)+len(integers) > 0 {
			who["match"] = match
		}
		body["who"] = who
	default:
		body["match"] = match
	}

	if r.Before != (oracle.Span{}) {
		body["issuedBefore"] = r.Before.From.UTC().Format(time.RFC3339Nano)
	}
	if r.Below != "" && r.Action == oracle.Withdraw && r.Version == 0 {
		body["noThreshold"] = r.Below
	} else if r.Below != "" {
		body["below"] = object{"claim": r.Below, "value": r.Version}
	}

	var keeps []object
	for _, k := range r.Keeps {
		switch {
		case k.Token != nil:
			keeps = append(keeps, object{"token": k.Token.Text})
		case k.Session != "":
			keeps = append(keeps, object{"session": k.Session})
		default:
			keeps = append(keeps, object{"jti": k.JTI})
		}
	}
	if keeps != nil {
		body["keeps"] = keeps
	}
	return body
}

// ownWrite is a write command for the test service, with the equivalent request of the model.
type ownWrite struct {
	command object
	request *oracle.Request
}

// ownWrites returns a user's tokens, and one write of each kind that a library has. Each changes a verdict.
func (c *cluster) ownWrites(user string) ([]*oracle.Token, []ownWrite) {
	var tokens []*oracle.Token
	for _, session := range []string{"a", "a", "b", "c", "d"} {
		tokens = append(tokens, c.newToken(user, user+session))
	}

	about := func(kind string, action oracle.Action, role oracle.Role, id string) ownWrite {
		r := &oracle.Request{Action: action, Who: map[oracle.Role]string{role: id}}
		w := ownWrite{object{"kind": kind, string(role): id}, r}
		if c.model.Issuers != nil {
			w.command["issuer"], r.Match = c.issuer(), oracle.Claims{"iss": c.issuer()}
		}
		return w
	}

	// This write logs out the other devices: it exempts the session of the last token.
	others := about("user", oracle.Revoke, oracle.User, user)
	others.command["keep"] = []string{tokens[4].Text}
	others.request.Keeps = []oracle.Keep{{Token: tokens[4]}}
	return tokens, []ownWrite{
		{object{"kind": "token", "token": tokens[0].Text}, &oracle.Request{Action: oracle.Revoke, Token: tokens[0]}},
		about("session", oracle.Revoke, oracle.Session, user+"b"),
		about("block", oracle.Block, oracle.User, user),
		about("unblock", oracle.Unblock, oracle.User, user),
		others,
		about("user", oracle.Revoke, oracle.User, user),
	}
}
