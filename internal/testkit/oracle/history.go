package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// Writer is a credential that may write. With a Grant it is scoped to the tokens that have those claims.
type Writer struct {
	Name  string
	Grant Claims
}

// The writers whose credentials are not scoped.
var (
	Admin       = Writer{Name: "admin"}
	Application = Writer{Name: "application"}
)

// Step is a write or a login.
type Step struct {
	Request  *Request
	Writer   Writer
	Provider string // if set, this issuer sends the request as an event, instead of Writer
	Repeats  *Step  // the event that is sent again
	AtOnce   bool   // the next step does not wait for this one

	Login func(now time.Time) *Token
}

// Story is a part of a history that has its own users. In one long story nearly every token would soon be revoked.
type Story struct {
	Tokens []*Token // the tokens that exist before the first step
	Steps  []*Step
}

// History is a sequence of stories on one cluster. The seed determines everything except the times.
type History struct {
	Model   *Model // without requests: the driver adds those that the nodes acknowledge
	Writers []Writer
	stories []*story
}

// NewHistory returns the history of a seed. The nodes of an odd seed have an issuers file, and those of an even seed
// have one secret.
func NewHistory(seed uint64, stories int) *History {
	h := &History{Model: &Model{}, Writers: []Writer{Admin, Application}}
	if seed%2 == 1 {
		h.Model.UserClaims = map[string]string{entra: "oid"}
		for _, f := range frameworks {
			if !slices.Contains(h.Model.Issuers, f.issuer) {
				h.Model.Issuers = append(h.Model.Issuers, f.issuer)
			}
		}
	}

	for n := range stories {
		s := &story{Rand: rand.New(rand.NewPCG(seed, uint64(n))), model: h.Model, number: n, remaining: stories - n - 1}
		s.frameworks = []framework{pick(s, multiTenant...), pick(s, frameworks...)}
		iss := s.frameworks[0].issuer
		s.scopedWriters = []Writer{
			{s.uniqueName("tenant"), Claims{"iss": iss, "tenant_id": s.uniqueName("acme")}},
			{s.uniqueName("issuer"), Claims{"iss": iss}},
		}
		h.Writers = append(h.Writers, s.scopedWriters...)
		h.stories = append(h.stories, s)
	}
	return h
}

// Len returns the number of stories.
func (h *History) Len() int { return len(h.stories) }

// Story returns story number n, which begins now.
func (h *History) Story(n int, now time.Time) Story {
	s := h.stories[n]
	s.begin = now.Truncate(time.Second)
	s.addUsers()
	kinds := s.stepKinds()
	for range 6 + s.IntN(6) {
		s.addStep(kinds)
	}

	for i, step := range s.Steps[1:] {
		// Only revocations commute, so only they may run concurrently.
		if before := s.Steps[i]; before.revokes() && step.revokes() && step.Repeats == nil {
			before.AtOnce = s.oneIn(4)
		}
	}
	return s.Story
}

func (s *Step) revokes() bool { return s.Request != nil && s.Request.Action == Revoke }

// story generates a [Story].
type story struct {
	Story
	*rand.Rand
	model             *Model
	number, remaining int // how many stories come before and after this one
	begin             time.Time
	frameworks        []framework
	scopedWriters     []Writer // one writer that is scoped to a tenant, and one that is scoped to an issuer
	devices           []device
	tokenCount        int // number of tokens generated
}

// device is one login session of a user, with its tokens.
type device struct {
	framework
	claims Claims
	tokens []*Token
}

func pick[T any](s *story, from ...T) T { return from[s.IntN(len(from))] }

func (s *story) oneIn(n int) bool { return s.IntN(n) == 0 }

// uniqueName returns a name that no other story has.
func (s *story) uniqueName(name string) string { return fmt.Sprintf("%s-%d", name, s.number) }

func (s *story) uuid() string {
	return fmt.Sprintf("%08x-%04x-4%03x-a%03x-%012x",
		s.Uint32(), s.IntN(1<<16), s.IntN(1<<12), s.IntN(1<<12), s.Int64N(1<<48))
}

// recentTime returns one of a few times in the last three minutes, so that a token's iat often equals a cutoff.
func (s *story) recentTime() time.Time {
	return s.begin.Add(time.Duration(-30*(1+s.IntN(5))+pick(s, 0, 0, 0, 1, -1)) * time.Second)
}
