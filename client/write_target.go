package client

import (
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Match names zero to four claims with their values, which are of any string, integer or bool type. An empty Match
// matches every token.
type Match map[string]any

// proto converts the match to the message that is sent. It fails for a value of an unsupported type.
func (m Match) proto() (*revokdv1.Match, error) {
	out := &revokdv1.Match{Claims: map[string]string{}, Integers: map[string]int64{}, Booleans: map[string]bool{}}
	for name, value := range m {
		plain, err := scalar(value)
		if err != nil {
			return nil, err
		}
		switch v := plain.(type) {
		case string:
			out.Claims[name] = v
		case int64:
			out.Integers[name] = v
		case bool:
			out.Booleans[name] = v
		}
	}
	return out, nil
}

// Who names the owner of tokens by role: user, session, client or tenant. The node knows which claim holds each role.
// The user, for example, is in sub for most tokens, and in user_id, id or email for others. A token must match all
// fields that are not empty. [User] and [ID] convert ids that are integers.
type Who struct {
	// Issuer of the tokens. [NoIssuer] stands for tokens without iss. Empty means the only issuer that the node knows,
	// or all issuers if the node treats them as one.
	Issuer                        string
	User, Session, Client, Tenant string
}

// NoIssuer is the issuer of tokens without iss.
const NoIssuer = "\x00"

func (w Who) proto() *revokdv1.Who {
	m := &revokdv1.Who{User: w.User, Session: w.Session, Client: w.Client, Tenant: w.Tenant}
	if w.Issuer != "" {
		issuer := w.Issuer
		if issuer == NoIssuer {
			issuer = ""
		}
		m.Issuer = &issuer
	}
	return m
}
