package token

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// Limits of reading key sets.
const (
	maxKeySetBytes = 1 << 20 // the largest key set, key file or discovery document
	fetchTimeout   = 10 * time.Second
	// minRefetchInterval is the minimum interval between unscheduled fetches of a key set. The limit is needed because
	// anybody can trigger such a fetch with a forged token.
	minRefetchInterval = 5 * time.Second
	// filePollInterval is the interval at which files are checked for changes.
	filePollInterval = 5 * time.Second
	firstRetryDelay  = time.Second // delay after the first failed fetch; it doubles up to the refresh interval
	maxRetryAfter    = 30          // seconds; the longest Retry-After that is honored
)

// issuer is an [Issuer] with its keys.
type issuer struct {
	Issuer
	client     *http.Client
	log        hclog.Logger
	resetCache func() // empties the verifier's cache; called after keys or discoveredName has changed

	// userClaim names the claim that holds the user's id. If it is empty, sub or a fallback such as user_id is used.
	userClaim string
	// aliasesKnown is true if UserPool or a built-in rule says which other issuers have the same users as this one.
	aliasesKnown bool

	acceptsAnyIss  bool                   // tokens with any iss are accepted
	keys           atomic.Pointer[[]key]  // the last good set, which is not empty; nil before the first one
	slashOptional  bool                   // Name may differ from the tokens' iss by a trailing slash
	discoveredName atomic.Pointer[string] // the issuer's name as its discovery document spells it; may be nil

	readSem          chan struct{} // semaphore held during a read of the key set; waiters share the result
	refetchLimiter   *rate.Limiter // limits unscheduled reads; call Allow only while holding readSem
	refetchRequests  chan struct{} // asks refreshLoop for an early read; capacity 1
	fileInfos        []os.FileInfo // state of the files at the last read; guarded by readSem
	lastWarning      string        // the last warning about the set; guarded by readSem
	lastComparedKeys *[]key        // the set that warnSameKeys has checked last; guarded by readSem

	lastReadErr    atomic.Pointer[string] // the error of the last read; nil or empty if there was none
	hasShortSecret atomic.Bool            // a secret is shorter than minSecretBytes
	// firstIssHost is the host in the iss of the first verified token that named one. It is set only if acceptsAnyIss
	// is true.
	firstIssHost    atomic.Pointer[string]
	sawSeveralHosts atomic.Bool            // verified tokens have named more than one host in their iss
	lastIss         atomic.Pointer[string] // the last iss that warnSeveralHosts has parsed

	lastReadCanceled atomic.Bool // the last read failed because its caller's context ended
	claimsProofID    string      // the id under which [proofSet] records that a token had the right audience and type
	unknownKeyTokens unknownKeyTokens
	saved            savedKeysState
}

func (v *Verifier) newIssuer(c Issuer) *issuer {
	i := &issuer{
		Issuer: c, client: v.client, log: v.log, resetCache: v.resetCache, userClaim: c.revocationSettings().UserClaim,
		readSem: make(chan struct{}, 1), refetchRequests: make(chan struct{}, 1),
		claimsProofID: proofID(c.Name, c.Audiences, c.Types),
	}

	every := minRefetchInterval
	if i.keySourceURL() == "" {
		every = time.Second // reading a file is cheap
	}
	i.refetchLimiter = rate.NewLimiter(rate.Every(every), 1)
	return i
}

// verifySignature returns the key that has signed the token, and records the outcome to detect misconfigured keys.
func (v *Verifier) verifySignature(ctx context.Context, i *issuer, p *parsedToken, o Options) (key, error) {
	keys := i.keys.Load()
	k, err := i.findSigningKeyWithRefetch(ctx, p, keys, o)
	if err != nil {
		if keys != nil && !o.Recheck {
			v.countRejection(i, *keys, p, err)
		}
		return k, err
	}

	v.proofs.add(k.proofID)
	// The Java library jjwt can decode a long secret into a short key. That key is loaded whether or not the
	// application uses jjwt, so warn about it only now that a token has been signed with it.
	if k.isShortJJWTKey && !i.hasShortSecret.Load() && !i.hasShortSecret.Swap(true) {
		i.log.Warn("tokens are signed with fewer than 32 bytes, because jjwt reads the secret as base64: "+
			"anybody who has a token can try to guess them, and could then forge tokens",
			"issuer", i.Name, "condition", health.ShortSecret.Name)
	}
	return k, nil
}

// errNamedKeyMismatch means that the key set has a key with the token's kid, but the signature is not valid for that
// key. It matches [ErrSignature].
var errNamedKeyMismatch = fmt.Errorf("%w: not made with the key that the token names", ErrSignature)

// matchesKey reports whether k may have signed the token: it fits the algorithm, and has the token's key id or none.
func (p *parsedToken) matchesKey(k key) bool {
	return k.supportsAlg(p.alg) && (p.kid == "" || k.kid == "" || k.kid == p.kid)
}

// findSigningKey returns the key that has signed the token. It tries at most maxKeysTried keys.
func (p *parsedToken) findSigningKey(keys []key) (key, error) {
	err := ErrUnknownKey
	tried := 0
	for _, k := range keys {
		if !p.matchesKey(k) {
			continue
		}
		tried++
		if tried > maxKeysTried {
			break
		}

		if k.verifies(p) {
			return k, nil
		}
		if p.kid != "" && k.kid == p.kid {
			err = errNamedKeyMismatch
		} else if !errors.Is(err, errNamedKeyMismatch) {
			err = ErrSignature
		}
	}
	return key{}, err
}

// lastReadFailed reports whether the last attempt to read the set failed.
func (i *issuer) lastReadFailed() bool {
	err := i.lastReadErr.Load()
	return err != nil && *err != ""
}

// requestRefetch asks the issuer's background goroutine to read the key set soon. It does not block.
func (i *issuer) requestRefetch() {
	select {
	case i.refetchRequests <- struct{}{}:
	default:
	}
}

// keySourceURL returns the configured URL from which the keys are fetched or discovered, or "" if they need no network.
func (i *issuer) keySourceURL() string {
	if i.Discovery {
		return i.Name
	}
	return i.JWKSURL
}

// hasDirectKey reports whether the issuer's key was given directly, in Secret or PublicKey.
func (i *Issuer) hasDirectKey() bool { return i.Secret != nil || i.PublicKey != nil }

// hasFixedKeys reports whether the issuer's keys can never change.
func (i *Issuer) hasFixedKeys() bool { return i.hasDirectKey() || i.KeysJSON != nil }

// readLocalKeys reads keys that do not need the network.
func (i *issuer) readLocalKeys() error {
	if i.keySourceURL() != "" || i.NoKeys {
		return nil
	}
	return i.readKeys(context.Background())
}

// readKeys reads the key set from its source, and starts to use it if it is valid. It also records the outcome in
// i.lastReadErr, and saves or restores the copy in [Config.KeyDir].
func (i *issuer) readKeys(ctx context.Context) error {
	i.unknownKeyTokens.readStarted()
	err := i.updateKeys(ctx)

	// A read that its caller has canceled says nothing about the provider, so do not record it as a failure.
	i.lastReadCanceled.Store(err != nil && ctx.Err() != nil && i.keys.Load() != nil)
	if i.lastReadCanceled.Load() {
		return err
	}

	message := ""
	if err != nil {
		message = err.Error()
	} else {
		i.unknownKeyTokens.readSucceeded()
	}
	i.lastReadErr.Store(&message)
	i.saveOrRestoreKeys(err == nil)
	return err
}

var errSharedKeys = newFieldError("keys", "not_allowed", "keys of one issuer: the provider uses these for all its "+
	"customers, so configure the issuer, which is the iss of your tenant: with --issuer, or in the file of --issuers. "+
	"With Entra's iss, a user's id means the claim oid: to keep sub, add --user-claim sub, or user_claim in the file")

// updateKeys loads and validates the key set, and starts to use it if it differs from the current one.
func (i *issuer) updateKeys(ctx context.Context) error {
	set, changed, err := i.load(ctx)
	if err != nil || !changed {
		return err
	}

	i.logWarnings(&set)
	err = set.checkNotEmpty()
	if err == nil && set.multiTenant && i.acceptsAnyIss {
		err = errSharedKeys
	}
	if err != nil {
		i.fileInfos = nil // force a reread, so that the next attempt reports the same error
		return err
	}

	i.hasShortSecret.Store(set.hasShortSecret)
	if old := i.keys.Load(); old == nil || !slices.EqualFunc(*old, set.keys, key.equal) {
		i.setKeys(set.keys)
		// Do not log the first load of local keys, because the startup message lists them already.
		if old != nil || i.keySourceURL() != "" {
			i.log.Info("signing keys loaded", "issuer", i.Name, "keys", i.describeKeys())
		}
	}
	return nil
}

// load reads the set from its source. changed is false if its files are the same as before.
func (i *issuer) load(ctx context.Context) (set keyring, changed bool, err error) {
	switch {
	case i.KeysFile != "" || len(i.SecretFiles) > 0:
		return i.loadFiles()
	case i.hasDirectKey():
		set, err = directKeys(i.Secret, i.PublicKey)
		if i.KeyID != "" && len(set.keys) > 1 {
			return set, false,
				newFieldError("key_id", "conflict", "the id of one key: for several keys with ids, use a key set")
		}
		if len(set.keys) == 1 {
			set.keys[0].kid = i.KeyID
		}
		return set, true, err
	case i.KeysJSON != nil:
		set, err = parseKeySet(i.KeysJSON)
		return set, true, err
	}

	set, err = i.fetch(ctx)
	// A certificate map from any host under googleapis.com is taken to be Firebase's, whose keys sign the tokens of all
	// Firebase projects.
	set.multiTenant = set.multiTenant ||
		set.isCertMap && strings.Contains(strings.ToLower(i.JWKSURL), ".googleapis.com")
	return set, true, err
}

// loadFiles is like load, for KeysFile or SecretFiles.
func (i *issuer) loadFiles() (set keyring, changed bool, err error) {
	files := i.SecretFiles
	parse := parseSecret
	what := "secret file"
	read := textfile.ReadBytes // a secret may contain any bytes
	if i.KeysFile != "" {
		files = []string{i.KeysFile}
		parse = parseKeySet
		what = "keys file"
		if i.ReadKeysFile != nil {
			read = i.ReadKeysFile
		}
	}

	// Skip the read if no file has changed.
	infos := make([]os.FileInfo, len(files))
	for n, path := range files {
		if infos[n], err = os.Stat(path); err != nil {
			if len(files) > 1 {
				what += " " + strconv.Itoa(n+1)
			}
			return set, false, fmt.Errorf("%s: %w", what, textfile.HideName(err))
		}
	}
	if i.keys.Load() != nil && slices.EqualFunc(infos, i.fileInfos, func(a, b os.FileInfo) bool {
		return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
	}) {
		return set, false, nil
	}

	for _, path := range files {
		b, err := read(path, maxKeySetBytes)
		if errors.Is(err, textfile.ErrTooLarge) {
			err = fmt.Errorf("%s: %w", path, newFieldError("keys_file", "too_large", "at most 1 MiB"))
		}
		if err != nil {
			return set, false, fmt.Errorf("%s: %w", what, err)
		}
		one, err := parse(b)
		if err != nil {
			return set, false, fmt.Errorf("%s: %s: %w", what, path, err)
		}
		set.keys = append(set.keys, one.keys...)
		set.skipReasons = append(set.skipReasons, one.skipReasons...)
		set.hasShortSecret = set.hasShortSecret || one.hasShortSecret
		set.multiTenant = set.multiTenant || one.multiTenant
	}

	i.fileInfos = infos
	return set, true, nil
}

// logWarnings logs the warnings about a key set, each only once.
func (i *issuer) logWarnings(set *keyring) {
	noted := strings.Join(set.skipReasons, "; ")
	if noted != "" && noted != i.lastWarning {
		i.log.Warn("some keys of the set cannot be used", "issuer", i.Name, "skipped", noted)
	}
	i.lastWarning = noted
	if set.hasShortSecret && !i.hasShortSecret.Load() {
		i.log.Warn("a secret is shorter than 32 bytes: "+
			"anybody who has a token can try to guess it, and could then forge tokens",
			"issuer", i.Name, "condition", health.ShortSecret.Name)
	}
}

// publicKey returns the public half of a private key, and any other value unchanged.
func publicKey(k any) any {
	switch k := k.(type) {
	case *rsa.PrivateKey:
		return &k.PublicKey
	case *ecdsa.PrivateKey:
		return &k.PublicKey
	case ed25519.PrivateKey:
		return k.Public()
	}
	return k
}

// fetch gets the key set over the network in one attempt.
func (i *issuer) fetch(ctx context.Context) (set keyring, err error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()

	from := i.JWKSURL
	if i.Discovery {
		document := strings.TrimSuffix(i.Name, "/") + "/.well-known/openid-configuration"
		if from, err = i.discoverJWKSURL(ctx, document); err != nil {
			return set, fmt.Errorf("discovery: %s: %w", redactURL(document), err)
		}
	}

	b, err := i.httpGet(ctx, from)
	if err == nil {
		set, err = parseKeySet(b)
	}
	if err = cmp.Or(err, set.checkNotEmpty()); err != nil {
		return set, fmt.Errorf("fetch the key set: %s: %w", redactURL(from), err)
	}
	return set, nil
}

// httpGet fetches a document over HTTP, and truncates it at maxKeySetBytes. Its errors omit the requested URL, which
// may contain secrets.
func (i *issuer) httpGet(ctx context.Context, from string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return nil, err
	}
	resp, err := i.client.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok { // Do returns no other type of error
		return nil, failed.Err
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusOK {
		return io.ReadAll(io.LimitReader(resp.Body, maxKeySetBytes))
	}

	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // a date in place of seconds is ignored
	status := &statusError{resp.StatusCode, time.Duration(min(max(seconds, 0), maxRetryAfter)) * time.Second}
	if to, err := req.URL.Parse(resp.Header.Get("Location")); err == nil && resp.StatusCode/100 == 3 {
		return nil, fmt.Errorf("%w, a redirect to %s, which is not followed", status, redactURL(to.String()))
	}
	return nil, status
}

// statusError is an HTTP response with a status other than 200.
type statusError struct {
	code       int
	retryAfter time.Duration // from Retry-After
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d", e.code) }

// discoverJWKSURL asks the issuer for the URL of its key set (OpenID Connect Discovery 1.0, section 4).
func (i *issuer) discoverJWKSURL(ctx context.Context, document string) (string, error) {
	b, err := i.httpGet(ctx, document)
	if err != nil {
		return "", err
	}
	var doc struct {
		Issuer  string `json:"issuer"`
		JWKSURI string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(b, &doc); err != nil {
		return "", errors.New("the document is not JSON or is too large")
	}

	if doc.Issuer != i.Name &&
		(!i.slashOptional || strings.TrimSuffix(doc.Issuer, "/") != strings.TrimSuffix(i.Name, "/")) {
		return "", fmt.Errorf("the document belongs to another issuer, %.200q: use that name if it is the iss of the tokens", doc.Issuer)
	}
	if old := i.discoveredName.Swap(&doc.Issuer); old == nil || *old != doc.Issuer {
		i.resetCache()
	}

	// Allow no downgrade to plain HTTP, unless the issuer itself uses it.
	if isPlaintextURL(doc.JWKSURI) && !isPlaintextURL(i.Name) {
		return "", newFieldError("jwks_uri", "not_allowed", "https, or http on loopback")
	}
	return doc.JWKSURI, validateURL("jwks_uri", doc.JWKSURI)
}

// newNoRedirectClient returns a client that follows no redirects.
func newNoRedirectClient(given *http.Client) *http.Client {
	transport := http.DefaultTransport
	if given != nil && given.Transport != nil {
		transport = given.Transport
	}
	return &http.Client{
		Transport:     transport,
		Timeout:       fetchTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Fetch fetches each key set that comes from a URL once, and returns the errors. A program that calls it before
// [Verifier.Run] learns of a wrong URL at its start, and has the keys for its first request.
func (v *Verifier) Fetch(ctx context.Context) (err error) {
	for _, i := range v.issuers.Load().byName {
		if i.keySourceURL() != "" {
			i.readSem <- struct{}{} // waits at most as long as a fetch takes
			err = errors.Join(err, i.readKeys(ctx))
			<-i.readSem
		}
	}
	return err
}

// errIssuersReplaced cancels the goroutines that refresh the key sets of former issuers.
var errIssuersReplaced = errors.New("the issuers were replaced")

// Run fetches key sets and refreshes them until ctx ends. It retries a failed fetch after a second, and then at most
// every 5 s, with exponential backoff once the verifier is ready.
func (v *Verifier) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		g, inner := errgroup.WithContext(ctx)
		for _, i := range v.issuers.Load().byName {
			if !i.hasFixedKeys() {
				g.Go(func() error { v.refreshLoop(inner, i); return nil })
			}
		}

		g.Go(func() error {
			for {
				select {
				case id := <-v.proofs.unsavedIDs:
					v.proofs.save(id)
					continue
				case <-ctx.Done():
				case <-v.issuersReplaced:
				}
				return errIssuersReplaced // ends the other goroutines too
			}
		})
		_ = g.Wait() // the error is always errIssuersReplaced
	}
	return nil
}

// refreshLoop reads the key set of i regularly, on request, and after failures, until ctx ends.
func (v *Verifier) refreshLoop(ctx context.Context, i *issuer) {
	every := refreshInterval
	if i.keySourceURL() == "" {
		every = min(every, filePollInterval)
	}

	// Each round first sleeps for pause, which cannot be cut short. It then sleeps for wait, unless
	// [issuer.requestRefetch] wakes it.
	var pause, wait time.Duration
	var due time.Time // the earliest time of the next regular read
	retries := 0
	failing := false
	for sleep(ctx, pause, nil) && sleep(ctx, wait, i.refetchRequests) {
		i.readSem <- struct{}{} // waits at most as long as a fetch takes
		allowed := !time.Now().Before(due) || i.refetchLimiter.Allow()
		if !allowed {
			<-i.readSem
			pause, wait = i.refetchDelay(), 0
			continue
		}

		select {
		case <-i.refetchRequests: // this read serves the pending request
		default:
		}
		err := i.readKeys(ctx)
		v.warnSameKeys(i)
		<-i.readSem

		// Schedule the next read.
		due = time.Now().Add(every - every/5)
		switch {
		case err == nil:
			if failing {
				v.log.Info("key set is available again", "issuer", i.Name)
			}
			pause = 0
			wait = every
			retries = 0
			failing = false
		case ctx.Err() != nil:
			return
		default:
			switch {
			case failing: // already logged
			case i.keys.Load() == nil:
				v.log.Warn("key set is not available, so tokens cannot be verified",
					"issuer", i.Name, "error", err, "condition", health.KeysUnavailable.Name)
			default:
				v.log.Warn("key set is not available; the last good one stays in use",
					"issuer", i.Name, "error", err, "condition", health.KeysUnavailable.Name)
			}
			pause = firstRetryDelay
			wait = backoff.Exponential{Min: firstRetryDelay, Max: every}.Limit(retries) - firstRetryDelay
			failing = true
			if status, ok := errors.AsType[*statusError](err); ok {
				pause = max(pause, status.retryAfter)
			}
			// Back off only if the verifier is ready, because incoming tokens then trigger an earlier read. A verifier
			// that is not ready gets no traffic, so only this loop can notice that the provider is back.
			if v.Ready() {
				retries++
			}
		}
		wait -= rand.N(wait/5 + 1) // subtract up to 20% as jitter; due allows for that
	}
}

// sleep waits for d, or for a signal on wake. It returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-wake:
	case <-t.C:
	}
	return true
}

// warnSeveralHosts warns once if an issuer that accepts any iss has verified tokens from several hosts. Different users
// may then have the same id, and a revocation could not tell them apart.
func (i *issuer) warnSeveralHosts(iss string) {
	if !i.acceptsAnyIss || iss == "" || i.sawSeveralHosts.Load() {
		return
	}
	if last := i.lastIss.Load(); last != nil && *last == iss { // parsing a URL is slow
		return
	}

	iss = strings.Clone(iss) // the token's memory may be reused
	i.lastIss.Store(new(iss))
	u, err := url.Parse(iss)
	if err != nil || u.Host == "" {
		return
	}

	if host := strings.ToLower(u.Host); !i.firstIssHost.CompareAndSwap(nil, &host) && *i.firstIssHost.Load() != host &&
		i.sawSeveralHosts.CompareAndSwap(false, true) {
		health.SeveralHosts.New().Log(i.log, hclog.Warn)
	}
}

func (v *Verifier) keyState(i *issuer) KeyState {
	s := KeyState{Issuer: i.Name, WithoutTLS: isPlaintextURL(i.keySourceURL())}
	s.Verified = v.hasVerifiedToken(i)
	s.Accepted = v.proofs.has(i.claimsProofID)
	if keys := i.keys.Load(); keys != nil {
		u := (*keys)[0].rejections
		s.Keys = len(*keys)
		s.NoneVerified = v.keysLookWrong(i, u)
		s.NoneMatched = !s.Verified && !s.NoneVerified && u.total.Load() >= rejectionThreshold
	}
	if err := i.lastReadErr.Load(); err != nil {
		s.Err = *err
	}
	s.ShortSecret = i.hasShortSecret.Load()
	s.SeveralHosts = i.sawSeveralHosts.Load()
	return s
}
