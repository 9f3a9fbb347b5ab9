//go:build long && nightly

package providers_test

// checkUnsavedLogin revokes the refresh token of a session's last saved client, in two sessions. One has an exchanged
// token, which must end. The other has a client whose login is not saved, which only spare_unsaved_logins spares.
func checkUnsavedLogin(r *keycloakRealm) {
	const urn = "urn:ietf:params:oauth:"
	r.admin("PUT", "", `{"sslRequired":"none"}`)
	r.addClient("other", false)
	r.addSubForms()
	s, browser := &scene{keycloakRealm: r}, r.newBrowser()

	unsaved := s.exchange("pairwise", s.login(browser, s.authorize("pairwise"), "bob"))
	r.admin("DELETE", "/events", "")
	r.readingAgent()
	r.awaitEvents() // The node has seen the saved types before the next logins.

	beside := s.exchange("usual", s.login(browser, s.authorize("usual"), "bob"))
	alone := r.password("usual", "bob", "")
	exchanged := r.grant("named", "grant_type", urn+"grant-type:token-exchange", "subject_token", alone.Access,
		"subject_token_type", urn+"token-type:access_token")
	if beside.claims().Sid != unsaved.claims().Sid || !r.accepts(exchanged) || !r.accepts(unsaved) {
		r.Fatal("want one session for both logins of the browser, and valid tokens")
	}

	r.form("revoke", "usual", "token", beside.Refresh)
	r.form("revoke", "usual", "token", alone.Refresh)
	r.until("the exchanged token is rejected", func() bool { return !r.accepts(exchanged) })
	r.awaitEvents()
	if r.active(exchanged) || !r.active(unsaved) {
		r.Error("Keycloak must reject the exchanged token, and accept that of the unsaved login")
	}
	if got := r.accepts(unsaved); got != r.sparing {
		r.Errorf("the token of the unsaved login is accepted: %t, want %t", got, r.sparing)
	}

	r.until("the client of the unsaved login gets in by a refresh", func() bool {
		unsaved = r.grant("pairwise", "grant_type", "refresh_token", "refresh_token", unsaved.Refresh)
		return r.accepts(unsaved)
	})
}
