package app

import (
	"fmt"
	"strings"
	"testing"
)

// The flags and the issuers file say the same about audiences, and contradictions are refused.
func TestAudienceSettings(t *testing.T) {
	const id = "https://id.example"
	for members, d := range map[string]DomainConfig{
		`"any_audience":true`: {Issuer: id, AnyAudience: true},
		`"audiences":"api","logout_audiences":"web"`: {
			Issuer: id, Audiences: []string{"api"}, LogoutAudiences: []string{"web"},
		},
	} {
		list, err := parseIssuers([]byte(`{"issuers":[{"issuer":"`+id+`","discovery":true,`+members+`}]}`), "f")
		if err != nil {
			t.Fatalf("parseIssuers(%s): %v", members, err)
		}
		want := fmt.Sprint(d.Audiences, d.LogoutAudiences, d.AnyAudience)
		byFlags, _ := d.issuer()
		for _, i := range append(list, byFlags) {
			if got := fmt.Sprint(i.Audiences, i.LogoutAudiences, i.AnyAudience); got != want {
				t.Errorf("the issuer for %s has the audiences %s, want %s", members, got, want)
			}
		}
	}

	for _, d := range []DomainConfig{
		{Issuer: id, Audiences: []string{"api"}, AnyAudience: true},
		{NoIssuer: true, Audiences: []string{"api"}},
	} {
		if err := d.validate("", false); err == nil || !strings.Contains(err.Error(), "--audience") {
			t.Errorf("validate(%+v) = %v, want a conflict of --audience", d, err)
		}
	}
}
