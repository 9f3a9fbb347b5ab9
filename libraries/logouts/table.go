package main

import (
	"fmt"
	"slices"
	"strings"
)

// Where an application keeps its login.
const (
	inHeader  = "header"
	inCookies = "cookies"
)

// state is what has happened to a token before the request.
type state string

const (
	absent  state = "absent" // it is valid, but the request lacks it
	fresh   state = "fresh"
	expired state = "expired" // an hour ago, so that the node also treats it as expired
	spent   state = "spent"   // a renewal has replaced it
	revoked state = "revoked" // only this token, not its session
)

var (
	states = []state{absent, fresh, expired, spent, revoked}

	// sampled are the states of the access token and the refresh token under -sample.
	sampled = [][2]state{
		{fresh, fresh}, {absent, fresh}, {fresh, spent}, {revoked, absent}, {revoked, fresh}, {expired, absent},
	}
)

// request is one test case: a call of a route with tokens in certain states.
type request struct {
	application, route, place string
	sid, gateway              bool // the tokens have a session id; the request also has a gateway's token
	access, refresh           state
}

func (r request) String() string {
	return fmt.Sprintf("%s /%s %s sid=%t gateway=%t access=%s refresh=%s",
		r.application, r.route, r.place, r.sid, r.gateway, r.access, r.refresh)
}

func (r request) isLogout() bool { return strings.HasPrefix(r.route, "logout") }

// table returns the requests for an application.
func table(app *application) (all []request) {
	for _, route := range app.Routes {
		for _, sid := range []bool{false, true} {
			for _, access := range states {
				for _, refresh := range states {
					r := request{app.Name, route, app.place, sid, false, access, refresh}
					all = append(all, r)
					if app.Gateway && r.isLogout() {
						r.gateway = true
						all = append(all, r)
					}
				}
			}
		}
	}

	return slices.DeleteFunc(all, func(r request) bool {
		inSample := !r.sid && slices.Contains(sampled, [2]state{r.access, r.refresh})
		return *sample && !inSample || !strings.Contains(r.String(), *only)
	})
}
