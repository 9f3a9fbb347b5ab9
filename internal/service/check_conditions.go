package service

import "github.com/revokd/revokd/internal/shared/health"

// Conditions is a [health.Source] for the issuers' keys, and for what checks have found in the application's tokens.
func (c *Checker) Conditions(l *health.List) {
	l.AddIf(!c.verifier.Ready(), health.NoKeys.New())
	c.lateTokens.AddRecent(l, c.replica.Now())

	for _, k := range c.verifier.Keys() {
		of := ""
		if k.Issuer != "" {
			of = " of " + k.Issuer
		}
		add := func(applies bool, kind *health.Kind, what, problem string) {
			if applies {
				l.Add(kind.New().About(k.Issuer, "%s%s %s", what, of, problem))
			}
		}

		add(k.Err != "" && k.Keys == 0, health.KeysUnavailable,
			"the keys", "cannot be read, so tokens cannot be verified: "+k.Err)
		add(k.Err != "" && k.Keys > 0, health.KeysUnavailable,
			"the keys", "cannot be read again, so the last good ones are in use: "+k.Err)
		add(k.NoneVerified, health.WrongKeys, "the signing keys", "have rejected many tokens and verified none")
		add(k.NoneMatched, health.UnusedKeys,
			"the keys", "have not been used yet, and many tokens name other keys or algorithms")
		add(k.ShortSecret, health.ShortSecret, "a secret",
			"is shorter than 32 bytes: anybody who has a token can try to guess it, and could then forge tokens")
		add(k.WithoutTLS, health.KeysWithoutTLS,
			"the keys", "are fetched without TLS: anybody who can change traffic in this network can forge tokens")
		if k.SeveralHosts {
			l.Add(health.SeveralHosts.New())
		}
	}
}
