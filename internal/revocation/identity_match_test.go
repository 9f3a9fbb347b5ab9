package revocation

import "testing"

// Policy.Single is true only for a match that names one user, session or token. What a claim names depends on the
// issuer: "member" is the user of issuer a, and "id" is its tenant but the user of issuer b.
func TestSingleIsTrueForOneUserSessionOrToken(t *testing.T) {
	p := Policy{Issuers: map[string]Settings{"a": {UserClaim: "member", TenantClaim: "id"}, "b": {}}}
	table, err := NewTable(TableConfig{Policy: p, Key: Key{1}})
	if err != nil {
		t.Fatalf("NewTable: %v", err)
	}
	defer table.Close()

	for text, want := range map[string]bool{
		// The standard claims for a user, a session and a token.
		"iss=a,sub=ann": true, "sid=1": true, "jti=1": true,
		// A claim that names the user of the given issuer or, without iss, of some issuer.
		"iss=b,id=7": true, "iss=a,member=7": true, "member=7": true,
		// A claim that means nothing to the given issuer, or that may name a tenant.
		"iss=b,member=7": false, "iss=a,id=7": false, "id=7": false,
		// An issuer, a tenant, a client, a key or an audience has many users.
		"iss=a": false, "tid=7": false, "azp=web": false, "header.kid=k": false,
		"aud=api,tenant_id=7": false,
	} {
		m, err := ParseMatch(text)
		if got := table.Policy().Single(m); err != nil || got != want {
			t.Errorf("Single(%s) = %v (ParseMatch: %v), want %v", text, got, err, want)
		}
	}
}
