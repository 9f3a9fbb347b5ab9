package token

// KeyIDs returns the ids of an issuer's keys. issuer is a configured name or pattern. complete is false if a valid
// token could have another key id: the issuer has no keys here, its set cannot be read at the moment, or one of its
// keys has no id.
func (v *Verifier) KeyIDs(issuer string) (ids []string, complete bool) {
	i := v.issuers.Load().byName[issuer]
	if i == nil || i.lastReadFailed() {
		return nil, false
	}
	keys := i.keys.Load()
	if keys == nil {
		return nil, false
	}

	complete = len(*keys) > 0
	for _, k := range *keys {
		ids = append(ids, k.kid)
		complete = complete && k.kid != ""
	}
	return ids, complete
}
