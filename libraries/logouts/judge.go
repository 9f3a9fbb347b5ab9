package main

import (
	_ "embed"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

//go:embed permitted.txt
var permittedText string

// permit is a line of permitted.txt.
type permit struct {
	application, finding *regexp.Regexp // the line's first word, and the whole line
	used                 bool           // a finding has matched
}

// judge collects the findings that no permit covers.
type judge struct {
	permits             []*permit
	applications        []string // the names of those that got requests
	findings            []string
	requests, permitted int // how many requests were compared, and how many findings had a permit
}

func newJudge() *judge {
	j := &judge{}
	for line := range strings.SplitSeq(permittedText, "\n") {
		if name, _, ok := strings.Cut(line, " "); ok && !strings.HasPrefix(name, "#") {
			j.permits = append(j.permits, &permit{
				application: regexp.MustCompile("^" + name + "$"), finding: regexp.MustCompile("^" + line + "$"),
			})
		}
	}
	return j
}

// compare judges today's outcomes, by themselves and beside those of the last release.
func (j *judge) compare(released, today outcomes) {
	for r, now := range today {
		j.requests++
		if !slices.Contains(j.applications, r.application) {
			j.applications = append(j.applications, r.application)
		}

		j.findFalseSuccess(r, now)
		j.findFailedRenewal(r, now)
		if r.gateway && !now.works[gatewayToken] {
			j.find(r, "%s is revoked", gatewayToken)
		}
		if then, ok := released[r]; ok {
			j.findWeaker(r, now, then)
			j.findLockouts(r, now, then)
		} else if !now.succeeded() || !now.works[otherDevice] { // only today's library can serve this route
			j.find(r, "status %d, and %s works: %t", now.status, otherDevice, now.works[otherDevice])
		}
	}
}

func (o outcome) succeeded() bool { return o.status < http.StatusBadRequest }

// findFalseSuccess reports a logout that has succeeded although one of its tokens still works.
func (j *judge) findFalseSuccess(r request, now outcome) {
	for _, token := range []string{accessToken, refreshToken} {
		if r.isLogout() && now.succeeded() && now.works[token] {
			j.find(r, "%s survives a success", token)
		}
	}
}

// findFailedRenewal reports a renewal that fails although it has a good refresh token, and whatever else it needs.
// findLockouts would miss it if the release had that fault too.
func (j *judge) findFailedRenewal(r request, now outcome) {
	if r.route == "renew-both" && r.access != absent && r.refresh == fresh && !now.succeeded() {
		j.find(r, "status %d beside a good refresh token", now.status)
	}
}

// findWeaker reports a request or token that the release rejected, and that today's library does not.
func (j *judge) findWeaker(r request, now, then outcome) {
	if then.status == http.StatusUnauthorized && now.status != then.status {
		j.find(r, "status %d, but 401 before", now.status)
	}
	for token, works := range now.works {
		if works && !then.works[token] {
			j.find(r, "%s works, but not before", token)
		}
	}
}

// findLockouts reports a request or token that fails today, but worked with the release.
func (j *judge) findLockouts(r request, now, then outcome) {
	if !now.succeeded() && then.succeeded() {
		j.find(r, "status %d, but a success before", now.status)
	}
	for token, works := range now.works {
		if !works && then.works[token] {
			j.find(r, "%s is newly revoked", token)
		}
	}
}

// findStalePermits reports the permits for these applications that no finding has needed.
func (j *judge) findStalePermits() {
	for _, p := range j.permits {
		if !p.used && slices.ContainsFunc(j.applications, p.application.MatchString) {
			j.findings = append(j.findings, fmt.Sprint("permitted.txt has a line that nothing needs: ", p.finding))
		}
	}
}

// find records a finding about r, unless a permit covers it.
func (j *judge) find(r request, format string, args ...any) {
	finding := r.String() + ": " + fmt.Sprintf(format, args...)
	for _, p := range j.permits {
		if p.finding.MatchString(finding) {
			p.used = true
			j.permitted++
			return
		}
	}
	j.findings = append(j.findings, finding)
}
