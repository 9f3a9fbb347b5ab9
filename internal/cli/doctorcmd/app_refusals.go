package doctorcmd

import (
	"context"
	"slices"
	"time"
)

// expectRefusal is like [appTest.expect], and remembers a refusal for [appTest.repeatRefusals].
func (a *appTest) expectRefusal(got response, e expectation) bool {
	if got.result == refused {
		a.refusals = append(a.refusals, e)
	}
	return a.expect(refused, got, e.route, e.whom, e.kind, e.fix)
}

// repeatRefusals looks for an instance that accepts what another has refused. It removes a route from
// a.refusingRoutes if it finds one, or a rate limit ends the search too early.
func (a *appTest) repeatRefusals(ctx context.Context, logoutAt time.Time) {
	for _, e := range a.refusals {
		if !slices.Contains(a.refusingRoutes, e.route) {
			continue
		}
		other := a.repeat(ctx, e.route, e.tokens, response{result: refused}, requiredRefusals)
		if other.result == refused {
			continue
		}

		got := a.awaitRefusal(ctx, e.route, e.tokens, other, logoutAt)
		a.addStep(e.route, "repeated requests", got, got.at.Sub(logoutAt))
		if a.expect(refused, got, e.route, e.whom, e.kind, e.fix) {
			a.checkRefusedAtOnce(e.route, other, got)
		} else {
			a.refusingRoutes = slices.DeleteFunc(a.refusingRoutes, func(u *route) bool { return u == e.route })
		}
	}
}

// repeat calls u until it has refused l this many times, beginning with got, and returns the last response. It stops at
// any other result. At the refresh route, a rate limit after fewestRenewalRefusals does not count.
func (a *appTest) repeat(ctx context.Context, u *route, l sessionTokens, got response, times int) response {
	for n := 1; n < times && got.result == refused; n++ {
		next := a.call(ctx, u, l)
		if next.rateLimited() && u == a.refreshRoute && n >= fewestRenewalRefusals {
			break
		}
		got = next
	}
	return got
}

// awaitRefusal returns got, the response that the caller already has, if that is a refusal. Otherwise it calls u until
// it refuses l requiredRefusals times in a row, and returns the first of these refusals. After the timeout it returns
// the last response. It backs off to keep the number of attempts small: behind a load balancer, each attempt could by
// chance avoid the one instance that still accepts the token.
func (a *appTest) awaitRefusal(
	ctx context.Context, u *route, l sessionTokens, got response, logoutAt time.Time,
) response {
	if got.rateLimited() {
		got = a.call(ctx, u, l)
	}
	for got.result != refused {
		waited := time.Since(logoutAt)
		if waited >= a.env.Timeout || ctx.Err() != nil {
			break
		}
		pause(ctx, min(max(waited/2, 10*time.Millisecond), a.env.Timeout-waited))

		first := a.call(ctx, u, l)
		last := a.repeat(ctx, u, l, first, requiredRefusals)
		switch {
		case last.result == refused:
			return first
		case last.rateLimited():
			return last
		}
		got = last
	}
	return got
}

// checkRefusedAtOnce reports a route that has begun to refuse the token only after its first response. That is a
// problem for the second instance, and a note for the others, which may have been given a cache on purpose.
func (a *appTest) checkRefusedAtOnce(u *route, first, refusal response) {
	const fix = "wait for revokd's logout before the logout route responds, use a current client or library without " +
		"max_lag, and cache no verdict"
	late := problem{"accepted_late", u.name + " rejects the token only some time after the logout has returned", fix}
	switch {
	case refusal == first, first.rateLimited() && u != a.secondRoute:
	case u != a.secondRoute:
		a.report.Notes = append(a.report.Notes, late)
	case first.result == unclear:
		a.expect(refused, first, u, "the revoked token", late.Kind, fix)
	default:
		a.report.addProblem(late.Kind, late.Message, fix)
	}
}
