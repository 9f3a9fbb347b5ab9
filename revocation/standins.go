package revocation

import "slices"

// xmlClaims is the prefix of claim names in ASP.NET.
const xmlClaims = "http://schemas.xmlsoap.org/ws/2005/05/identity/claims/"

// standIns lists for each place the claims that can stand in for it. The first that a token has is used.
//
// Records do not say which claim was meant, so the order never changes, and a new name goes to the end of late.
// Otherwise a token would get another user, and the revocations that are stored would miss it.
var standIns = [placeTenant + 1]struct {
	early []string // replicas of commit 68432e6 know only these
	late  []string
}{
	placeUser: {
		early: []string{
			"user_id", "userId", "uid", "_id", "id", "/user/id", "/user/_id", "nameid", xmlClaims + "nameidentifier",
			"username", "unique_name", xmlClaims + "name", "email",
		},
		late: []string{
			"userID", "UserId", "UserID", "userid", "/data/user/id", "/https:~1~1hasura.io~1jwt~1claims/x-hasura-user-id",
			"user_name", "userName", "Username",
		},
	},
	placeSession: {
		early: []string{"session_id", "session_state", "origin_jti"},
		late:  []string{"sessionId", "sessionID", "SessionId", "sessionid", "sessionHandle"},
	},
	placeClient: {
		early: []string{"azp", "appid", "cid"},
		late:  []string{"clientId", "clientID", "ClientId"},
	},
	placeTenant: {
		early: []string{"tid", "org_id", "/o/id", "/firebase/tenant", "urn:zitadel:iam:user:resourceowner:id"},
		late: []string{
			"tenantId", "tenantID", "TenantId", "tenantid", "tId", "http://schemas.microsoft.com/identity/claims/tenantid",
			"tenant", "orgId", "orgID", "OrgID", "orgid", "org_code", "organization_id", "organizationId",
		},
	},
}

type rankedName struct {
	name        string
	place, rank uint8
}

// standInsByLength is the index of standIns. The parser asks for each claim of each token, and a map would be slower.
var standInsByLength = func() (index [MaxNameBytes][]rankedName) {
	for place, s := range standIns {
		for i, name := range slices.Concat(s.early, s.late) {
			index[len(name)] = append(index[len(name)], rankedName{name, uint8(place), uint8(i + 1)})
		}
	}
	return index
}()

// standIn returns the place that a claim can stand in for, and its rank. The claim with the lowest rank is used.
// Rank 0 means that it stands in for none.
func standIn(name string) (place int, rank uint8) {
	if len(name) < len(standInsByLength) {
		for _, s := range standInsByLength[len(name)] {
			if s.name[0] == name[0] && s.name == name {
				return int(s.place), s.rank
			}
		}
	}
	return 0, 0
}

// late reports whether replicas of commit 68432e6 do not know the stand-in of this rank.
func late(place int, rank uint8) bool { return int(rank) > len(standIns[place].early) }

// namedBy returns the claim whose value is in the place of a role.
func (c *Claims) namedBy(place int) string {
	s, rank := &standIns[place], int(c.ranks[place])
	switch {
	case rank == 0:
		return knownClaims[place]
	case rank <= len(s.early):
		return s.early[rank-1]
	}
	return s.late[rank-1-len(s.early)]
}

// namesEarly reports whether a role is named by a claim that replicas of commit 68432e6 know.
func (c *Claims) namesEarly(place int) bool {
	return c.known[place].names() && !late(place, c.ranks[place])
}

// literal adds a copy of each revocation in a plan that depends on a late stand-in. The copy has the claim under the
// name that the tokens have, so replicas of commit 68432e6 find it.
//
// Only rules that are never lifted are copied. The node that lifts a rule may have seen other tokens, and would leave
// the copy in force.
func (s *Seen) literal(p *Policy, plan *Plan) {
	main := plan.Main()
	if _, key := main.Match.Get(HeaderKID); key || main.Class != ClassDeny && main.Class != ClassIssuedBefore {
		return
	}
	names := s.lateNames(p, main.Match)
	if names == nil {
		return
	}
	var copies []Revocation
	for _, r := range plan.Revocations {
		own := r.Shape.Names
		if r.Shape.Keep { // the kept token or session stays as it is
			own = r.Shape.KeepOf
		}
		renamed := slices.Clone(own)
		values := map[string]Value{}
		for _, c := range r.Match.claims {
			if i := slices.Index(own, c.name); i >= 0 && names[c.name] != "" {
				c.name = names[c.name]
				renamed[i] = c.name
			}
			values[c.name] = c.value
		}
		if slices.Equal(renamed, own) || len(values) < len(r.Match.claims) {
			continue
		}
		r.Match = Match{}
		for name, v := range values {
			r.Match = r.Match.with(Match{claims: []claim{{name, v}}})
		}
		if r.Shape.Names = r.Match.Names(); r.Shape.Keep {
			r.Shape.KeepOf = slices.Sorted(slices.Values(renamed))
		}
		copies = append(copies, r)
	}
	plan.Revocations = slices.Insert(plan.Revocations, 0, copies...)
}

// lateNames maps places to the late stand-ins by which the tokens of a match were seen to name them. It returns nil
// if there are none. A place gets one name, because each name costs a shape. A claim that was also seen beside
// another one is left out: its copy would hit tokens of which the role is somebody else.
func (s *Seen) lateNames(p *Policy, m Match) (names map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.of(p, m) {
		for role, place := range rolePlaces {
			for _, name := range t.Roles[role].Used {
				_, rank := standIn(name)
				_, held := standIn(names[knownClaims[place]])
				if late(place, rank) && (held == 0 || rank < held) && !slices.Contains(t.Roles[role].Beside, name) {
					if names == nil {
						names = map[string]string{}
					}
					names[knownClaims[place]] = name
				}
			}
		}
	}
	return names
}
