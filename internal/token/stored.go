package token

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
)

const (
	storedSetVersion = 1
	// maxStoredAge is the age, counted from its fetch, above which a saved key set is no longer restored.
	maxStoredAge = 24 * time.Hour
	// storeInterval is the interval at which an unchanged set is written again, to renew its date.
	storeInterval = time.Hour
)

// storedSet is the file in [Config.KeyDir] with the last key set that was fetched from a URL.
type storedSet struct {
	Version int         `json:"version"`
	Issuer  *string     `json:"issuer,omitempty"` // the exact name, from the discovery document
	Fetched time.Time   `json:"fetched"`
	Keys    []storedKey `json:"keys"`
}

type storedKey struct {
	KID  string `json:"kid"`
	Alg  string `json:"alg"`
	PKIX []byte `json:"pkix"`
}

// savedKeysState records where and when an issuer's key set was last saved. It is guarded by issuer.readSem.
type savedKeysState struct {
	dir     string
	keys    *[]key // the set that was last written
	written time.Time
}

// storedPath returns the name of the file with the saved keys. It depends on the keys' URL, so that keys of a former
// configuration are never used.
func (i *issuer) storedPath() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %t", i.Name, i.keySourceURL(), i.Discovery))
	return filepath.Join(i.saved.dir, fmt.Sprintf("%x.keys.json", sum[:16]))
}

// saveOrRestoreKeys is called after each read of the key set; fetched says whether the read succeeded. After a success
// it saves the keys. After a failure it restores the saved keys, but only if the issuer has no keys in memory. So saved
// keys, which may be outdated, are never preferred to fetched ones.
func (i *issuer) saveOrRestoreKeys(fetched bool) {
	keys := i.keys.Load()
	switch {
	case i.saved.dir == "" || i.keySourceURL() == "":
	case !fetched && keys == nil:
		i.restoreKeys()
	case fetched && (keys != i.saved.keys || time.Since(i.saved.written) >= storeInterval):
		i.saved.keys = keys
		i.saved.written = time.Now()
		if err := i.saveKeys(*keys); err != nil {
			_ = os.Remove(i.storedPath()) // the old file may hold a key that the provider has removed
			i.log.Warn("the key set cannot be saved, so a restart needs the provider", "issuer", i.Name, "error", err)
		}
	}
}

func (i *issuer) saveKeys(keys []key) error {
	set := storedSet{Version: storedSetVersion, Issuer: i.discoveredName.Load(), Fetched: i.saved.written.UTC()}
	for _, k := range keys {
		if der, err := x509.MarshalPKIXPublicKey(k.key); err == nil { // fails for secrets, which must not be saved
			set.Keys = append(set.Keys, storedKey{k.kid, k.alg, der})
		}
	}
	b, err := json.Marshal(set)
	if err != nil {
		return err
	}

	if err := atomicfile.MkdirAll(i.saved.dir); err != nil {
		return err
	}
	return atomicfile.Write(i.storedPath(), b)
}

// restoreKeys makes the saved keys the issuer's current set. It ignores a file that is missing, damaged, too old or of
// another version.
func (i *issuer) restoreKeys() {
	var set storedSet
	b, err := textfile.ReadBytes(i.storedPath(), maxKeySetBytes)
	if err != nil || json.Unmarshal(b, &set) != nil || set.Version != storedSetVersion ||
		time.Since(set.Fetched).Abs() > maxStoredAge || i.Discovery && set.Issuer == nil {
		return
	}

	var ring keyring
	for _, k := range set.Keys {
		public, failed := x509.ParsePKIXPublicKey(k.PKIX)
		err = errors.Join(err, failed)
		ring.add(key{kid: k.KID, alg: k.Alg, key: public})
	}
	if err != nil || ring.checkNotEmpty() != nil {
		return
	}

	i.discoveredName.CompareAndSwap(nil, set.Issuer)
	i.setKeys(ring.keys)
	i.log.Warn("the key set cannot be fetched, so the saved one is in use", "issuer", i.Name, "fetched", set.Fetched)
}

// Ready reports whether any issuer has keys, or none needs any. Once it is true it stays true, whatever happens to the
// providers and the configuration: an outage of a provider must not take all its verifiers out of service.
func (v *Verifier) Ready() bool {
	if v.ready.Load() {
		return true
	}

	all := v.issuers.Load().byName
	ready := len(all) == 0
	for _, i := range all {
		ready = ready || i.keys.Load() != nil
	}
	if ready {
		v.ready.Store(true)
	}
	return ready
}

// Refetch makes [Verifier.Run] read the key set of an issuer as soon as the rate limit allows. It does not block.
func (v *Verifier) Refetch(issuer string) {
	if i := v.issuers.Load().byName[issuer]; i != nil {
		i.requestRefetch()
	}
}
