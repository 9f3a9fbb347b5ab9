//go:build unix

package e2e_test

import (
	"fmt"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// write is a write about a login, and the verdict on its token from then on.
type write struct {
	name string
	do   func(login) error
	want string
}

// story is a sequence of writes about one login.
type story []write

// storiesOf returns the writes that a process takes. The first is a logout.
func (s *site) storiesOf(p *instance) []story {
	if p.isApplication {
		call := func(path, want string) write {
			return write{path + " of " + p.name, func(l login) error {
				_, _, err := s.get(p, path, l)
				return err
			}, want}
		}
		return []story{
			{call("/logout", "revoked")},
			{call("/revoke", "revoked")},
			{call("/block", "revoked"), call("/unblock", "active")},
		}
	}
	if !p.hasAPI {
		return nil
	}

	ctx, api := s.t.Context(), s.api(p)
	revoke := func(scope revokdv1.Scope) write {
		return write{fmt.Sprint("Revoke of ", scope, " at ", p.name), func(l login) error {
			req := &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Token{Token: l.token}, Scope: scope}
			_, err := api.Revoke(ctx, connect.NewRequest(req))
			return err
		}, "revoked"}
	}
	block := write{"Block at " + p.name, func(l login) error {
		_, err := api.Block(ctx, connect.NewRequest(&revokdv1.BlockRequest{Who: &revokdv1.Who{User: l.user}}))
		return err
	}, "revoked"}
	unblock := write{"Unblock at a node", func(l login) error { // a sidecar takes none
		req := &revokdv1.UnblockRequest{Who: &revokdv1.Who{User: l.user}}
		_, err := s.api(s.nodes[0]).Unblock(ctx, connect.NewRequest(req))
		return err
	}, "active"}
	setex := write{"SETEX at " + p.name, func(l login) error {
		_, err := p.command("SETEX", "blacklist:of-"+l.user, 3600, 1)
		return err
	}, "revoked"}
	return []story{
		{revoke(revokdv1.Scope_SCOPE_SESSION)},
		{revoke(revokdv1.Scope_SCOPE_TOKEN)},
		{revoke(revokdv1.Scope_SCOPE_SUBJECT)},
		{block, unblock},
		{setex},
	}
}

var confirmFlag = regexp.MustCompile(`--confirm \S+`)

// commandsAt returns the writes of the revokd command at a node.
func (s *site) commandsAt(node *instance) []story {
	run := func(line, want string) write {
		return write{"revokd " + line, func(l login) error {
			args := strings.Fields(strings.NewReplacer("TOKEN", l.token, "USER", l.user).Replace(line))
			args = append(args, "--addr", node.addr)
			code, out := s.cli.Try(s.t, args...)
			if flag := confirmFlag.FindString(out); code != 0 && flag != "" {
				code, out = s.cli.Try(s.t, append(args, strings.Fields(flag)...)...)
			}
			if code != 0 {
				return fmt.Errorf("exit code %d: %s", code, out)
			}
			return nil
		}, want}
	}
	return []story{
		{run("logout TOKEN", "revoked")},
		{run("block --user USER", "revoked"), run("unblock --user USER", "active")},
		{run("revoke --user USER --below ver=7000", "revoked"), run("withdraw --user USER --below ver=7", "active")},
	}
}

// tell makes the writes of each story, and checks the token right after each. The check before them fills the caches.
func (s *site) tell(when string, stories []story, at []*instance) {
	s.t.Helper()
	for _, writes := range stories {
		l := newLogin()
		s.expect(when+", before "+writes[0].name, l, "active", at)
		for _, w := range writes {
			if err := w.do(l); err != nil {
				s.t.Fatalf("%s: %s: %v", when, w.name, err)
			}
			s.expect(when+", after "+w.name, l, w.want, at)
		}
	}
}
