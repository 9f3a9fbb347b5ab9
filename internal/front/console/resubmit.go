package console

import (
	"crypto/sha256"
	"maps"
	"net/url"
	"sync"
	"time"
)

// A browser sends a form again after a double click or a reload. This file makes sure that a confirmed action is then
// neither repeated nor reported as new, and that Back shows the page before although no page may be cached.

// submissions remembers the confirmed actions of this node for as long as a session can last. A form that is sent
// again to another node is a new action.
type submissions struct {
	mu     sync.Mutex
	byForm map[[sha256.Size]byte]*submission
}

// submission is one confirmed form.
type submission struct {
	began time.Time

	sync.Mutex             // held while the action runs, so that a second click waits for its result
	result     *resultPage // nil until the action has been carried out; never modified
}

// of returns the submission for a form, which is new unless exactly this form has been sent before.
func (all *submissions) of(form url.Values, now time.Time) *submission {
	all.mu.Lock()
	defer all.mu.Unlock()
	maps.DeleteFunc(all.byForm, func(_ [sha256.Size]byte, s *submission) bool {
		return now.Sub(s.began) > maxSessionAge
	})

	key := sha256.Sum256([]byte(form.Encode()))
	if all.byForm[key] == nil {
		all.byForm[key] = &submission{began: now}
	}
	return all.byForm[key]
}

// showAgainBy names the form that shows the current page again, and changes nothing. script.js keeps it in the
// browser's history in place of the form that was sent, and submits it after Back or a reload.
func (v *request) showAgainBy(path string, form url.Values) {
	v.again = Path + path + "?" + form.Encode()
}

// showEarlierResult shows the receipt of an action that was carried out before, with the subject's current state.
func (v *request) showEarlierResult(s *subject, d resultPage) error {
	d.Earlier = true
	v.lookUpAfterAction(s, &d)
	return v.showResult(s, d)
}

// showResult shows the receipt of an action.
func (v *request) showResult(s *subject, d resultPage) error {
	v.showAgainBy("/act", url.Values{
		"subject": {v.encrypt(v.inSession("subject"), *s)}, "result": {v.encrypt(v.inSession("result"), d)},
	})
	return v.show("done", d)
}
