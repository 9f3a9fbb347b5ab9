package redis

import (
	"context"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// Client is the access of one connection to the node. Only the goroutine of the connection uses it. All errors are a [*Refusal].
type Client interface {
	// Known reports whether the client needs no token.
	Known() bool
	// Login identifies the client by a bearer token of the node. After an error the client stays who it was. The error has KindOpen if no token is needed.
	Login(token string) error
	// Logout forgets the token.
	Logout()
	// Allow returns nil if the client may read, or also write.
	Allow(write bool) error

	// CheckID judges a token of which only the jti is known. It does not keep the text.
	CheckID(jti string) (revocation.Verdict, error)
	// CheckPast judges the id of the last CheckID again, without the revocations of that id that have ended by now, in Unix milliseconds.
	CheckPast(now int64) revocation.Verdict
	// CheckToken verifies and judges a JWT.
	CheckToken(ctx context.Context, jwt string) (revocation.Verdict, error)
	// CheckClaims judges a token that has these claims.
	CheckClaims(Subject) (revocation.Verdict, error)

	// Holds reports whether the node has the write that a text in the answer to a revocation stands for. It waits a moment for it.
	Holds(ctx context.Context, after string) bool

	// Revoke carries out revocations in one durable write for each [node.MaxBatch]. Each has its own result. After an error nothing is acknowledged.
	Revoke(ctx context.Context, list []Revocation) ([]node.Result, node.Receipt, error)
	// RevokeID is Revoke for one jti, and may return before the write has ended. It calls done once, from any goroutine. done must not wait. The Client must not
	// be used in between.
	RevokeID(ctx context.Context, jti string, until int64, done func(*node.Receipt, error))
}

// Subject names tokens by the people and programs they belong to. Empty parts are not compared.
type Subject struct {
	JTI, User, Session, Client, Tenant string

	Issuer *string // "" means tokens without iss
	Issued int64   // Unix milliseconds; 0: this moment. Only for checks
}

// Revocation is what a command asks for. It has either a JWT or a subject.
type Revocation struct {
	JWT   string
	Scope Scope // of the JWT
	Subject

	Until  int64 // Unix milliseconds; 0: as long as such a token can live
	Reason revocation.Reason
	Told   bool // the answer has the result and the receipt

	After string // only for checks: an earlier write that must not be missed
}

// OnlyID reports whether a revocation names nothing but the jti of a token, as that of SET does.
func (r *Revocation) OnlyID() bool {
	return *r == Revocation{Subject: Subject{JTI: r.JTI}, Until: r.Until}
}

// Scope says which tokens a revocation by JWT means.
type Scope uint8

// The scopes.
const (
	ScopeToken Scope = iota
	ScopeSession
	ScopeUser
)

// Info is what INFO and similar commands tell about the node.
type Info struct {
	Node, Version string
	Ready         bool
	Records       int
	Uptime        int64 // seconds
}
