package oracle

import (
	"reflect"
	"testing"
	"time"
)

var noon = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// For one token and various sequences of writes, the model allows exactly the verdicts that the manual states.
func TestModelFollowsManual(t *testing.T) {
	token := &Token{Text: "a.b.c", Issued: At(noon), Claims: Claims{
		"iss": "a", "user_id": int64(7), "sid": "s", "jti": "j", "tenant_id": "acme", "ver": int64(3),
		"groups": []string{"x", "y"}, KeyClaim: "k",
	}}

	later, user := At(noon.Add(time.Minute)), map[Role]string{User: "7"}
	logout := func(before Span, keeps ...Keep) *Request {
		return &Request{Action: Revoke, Who: user, Before: before, Keeps: keeps}
	}
	below := func(action Action, version int64) *Request {
		return &Request{Action: action, Who: user, Below: "ver", Version: version}
	}
	block, unblock := &Request{Action: Block, Who: user}, &Request{Action: Unblock, Who: user}
	key := &Request{Action: Revoke, Match: Claims{"iss": "a", KeyClaim: "k"}, Made: later}
	everyKey := &Request{Action: Revoke, Match: Claims{KeyClaim: "k"}, Made: later}
	limited := &Request{Action: Revoke, Token: token, Grant: Claims{"iss": "a", "tenant_id": "acme"}}
	byID := Question{IDs: &IDs{JTI: true, Issued: later}}

	for name, c := range map[string]struct {
		requests []*Request
		question Question
		want     string
	}{
		"a cutoff":                  {[]*Request{logout(later)}, Question{}, "revoked"},
		"a cutoff at iat":           {[]*Request{logout(At(noon))}, Question{}, "active"},
		"a keep":                    {[]*Request{logout(later, Keep{Token: token})}, Question{}, "active"},
		"a keep of another request": {[]*Request{logout(later), logout(later, Keep{JTI: "j"})}, Question{}, "revoked"},
		"a member of a list":        {[]*Request{{Action: Block, Match: Claims{"groups": "y"}}}, Question{}, "revoked"},
		"a lifted block":            {[]*Request{block, unblock}, Question{}, "active"},
		"a block after that":        {[]*Request{block, unblock, block}, Question{}, "revoked"},
		"an unblock of a cutoff":    {[]*Request{logout(later), unblock}, Question{}, "revoked"},
		"a lowered threshold":       {[]*Request{below(Revoke, 9), below(Withdraw, 3)}, Question{}, "active"},
		"a threshold that remains":  {[]*Request{below(Revoke, 9), below(Withdraw, 4)}, Question{}, "revoked"},
		"a key, without its id":     {[]*Request{key}, Question{NoText: true, NoKey: true}, "revoked or unknown"},
		"a key of all issuers":      {[]*Request{everyKey}, Question{NoText: true, NoKey: true}, "active"},
		"an id is one token":        {[]*Request{logout(later)}, byID, "active"},
		"a limited writer":          {[]*Request{limited}, byID, "revoked or unknown"},
	} {
		c.question.Token = token
		if got := (&Model{Issuers: []string{"a", "b"}, Requests: c.requests}).Ask(c.question); got.String() != c.want {
			t.Errorf("%s: Ask = %v, want %s", name, got, c.want)
		}
	}
}

// The same seed generates the same history, so that a failure can be reproduced. Another seed generates another.
func TestSeedRepeatsHistory(t *testing.T) {
	steps := func(seed uint64) (all []string) {
		h := NewHistory(seed, 10)
		for n := range 10 {
			for _, step := range h.Story(n, noon).Steps {
				if step.Login != nil {
					all = append(all, step.Login(noon).Text)
				} else {
					all = append(all, step.Request.String())
				}
			}
		}
		return all
	}

	if !reflect.DeepEqual(steps(1), steps(1)) {
		t.Error("two calls of NewHistory with the seed 1 give different steps, want the same")
	}
	if reflect.DeepEqual(steps(1), steps(3)) {
		t.Error("NewHistory gives the same steps for the seeds 1 and 3, want different ones")
	}
}
