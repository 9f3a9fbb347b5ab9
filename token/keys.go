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

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// Limits of reading key sets.
const (
	maxKeySet    = 1 << 20 // bytes
	fetchTimeout = 10 * time.Second
	// refetchEvery is the minimum interval between fetches other than the regular ones, because anybody can cause
	// them with a forged token.
	refetchEvery = 5 * time.Second
	// fileEvery is the interval at which files are checked for changes.
	fileEvery     = 5 * time.Second
	firstRetry    = time.Second // delay after the first failed fetch; it doubles up to the refresh interval
	maxRetryAfter = 30          // seconds; the longest Retry-After that is honored
)

// issuer is an [Issuer] with its keys.
type issuer struct {
	Issuer
	client *http.Client
	log    hclog.Logger
	forget func() // empties the verifier's cache; called after the keys or the exact name have changed

	userClaim  string // from the settings; empty: sub
	namesKnown bool   // the settings say which other issuers have the same users: see [revocation.Policy.NamesKnown]

	any      bool                   // tokens with any iss are accepted
	keys     atomic.Pointer[[]key]  // the last good set, which is not empty; nil before the first one
	anySlash bool                   // Name may differ from the tokens' iss by a trailing slash
	named    atomic.Pointer[string] // the exact name, from the discovery document

	reading  chan struct{} // semaphore held during a read of the key set; waiters share the result
	renewal  *rate.Limiter // limits the reads outside the regular refresh; call Allow only while holding reading
	wanted   chan struct{} // asks keepFresh for an early read; capacity 1
	seen     []os.FileInfo // state of the files at the last read; guarded by reading
	noted    string        // the last warning about the set; guarded by reading
	compared *[]key        // the set that warnSameKeys has checked last; guarded by reading

	err     atomic.Pointer[string] // the error of the last read; nil or empty if there was none
	short   atomic.Bool            // a secret is shorter than minSecret
	host    atomic.Pointer[string] // host of the first iss that was a URL, if any iss is accepted
	hosts   atomic.Bool            // verified tokens have named more than one host in their iss
	lastIss atomic.Pointer[string] // the last iss that seeHost has parsed

	abandoned        atomic.Bool // the last read failed because its caller's context ended
	claimsProof      string      // the id under which [proofs] records that a token had the right audience and type
	unknownKeyTokens unknownKeyTokens
	stored           keyFile
}

func (v *Verifier) newIssuer(c Issuer) *issuer {
	i := &issuer{
		Issuer: c, client: v.client, log: v.log, forget: v.forget, userClaim: c.settings().UserClaim,
		reading: make(chan struct{}, 1), wanted: make(chan struct{}, 1),
		claimsProof: proofID(c.Name, c.Audiences, c.Types),
	}

	every := refetchEvery
	if i.url() == "" {
		every = time.Second // reading a file is cheap
	}
	i.renewal = rate.NewLimiter(rate.Every(every), 1)
	return i
}

// signer calls [issuer.findSigner] and records the outcome, to detect misconfigured keys (see usage.go). report says
// that the token is a [Report]. A rejected report is not counted, because anybody can post one, and it may be tried on
// several issuers.
func (v *Verifier) signer(ctx context.Context, i *issuer, p *parsed, report bool) (key, error) {
	keys := i.keys.Load()
	k, err := i.findSigner(ctx, p, keys, report)
	if err != nil {
		if keys != nil && !report {
			v.reject(i, *keys, p, err)
		}
		return k, err
	}

	v.proofs.add(k.proof)
	// Warn here and not when the key is loaded: only a token signed with it shows that the application uses jjwt.
	if k.cut && !i.short.Load() && !i.short.Swap(true) {
		i.log.Warn("tokens are signed with fewer than 32 bytes, because jjwt reads the secret as base64: "+
			"anybody who has a token can try to guess them, and could then forge tokens",
			"issuer", i.Name, "condition", health.ShortSecret.Name)
	}
	return k, nil
}

// errOtherKey is the [ErrSignature] of a token that names an existing key which has not signed it.
var errOtherKey = fmt.Errorf("%w: not made with the key that the token names", ErrSignature)

// meantFor reports whether k may have signed the token: it fits the algorithm, and has the token's key id or none.
func (p *parsed) meantFor(k key) bool {
	return k.fits(p.alg) && (p.kid == "" || k.kid == "" || k.kid == p.kid)
}

// signer returns the key that has signed the token. It tries at most maxCandidates keys.
func (p *parsed) signer(keys []key) (key, error) {
	err := ErrUnknownKey
	tried := 0
	for _, k := range keys {
		if !p.meantFor(k) {
			continue
		}
		tried++
		if tried > maxCandidates {
			break
		}

		if k.signed(p) {
			return k, nil
		}
		if p.kid != "" && k.kid == p.kid {
			err = errOtherKey
		} else if !errors.Is(err, errOtherKey) {
			err = ErrSignature
		}
	}
	return key{}, err
}

// failing reports whether the last attempt to read the set failed.
func (i *issuer) failing() bool {
	err := i.err.Load()
	return err != nil && *err != ""
}

// want asks the issuer's background goroutine to read the key set soon. It does not block.
func (i *issuer) want() {
	select {
	case i.wanted <- struct{}{}:
	default:
	}
}

// url returns the configured URL from which the keys are fetched or discovered, or "" if they need no network.
func (i *issuer) url() string {
	if i.Discovery {
		return i.Name
	}
	return i.JWKSURL
}

// bare reports whether the issuer's key was given directly, in Secret or PublicKey.
func (i *Issuer) bare() bool { return i.Secret != nil || i.PublicKey != nil }

// fixed reports whether the issuer's keys can never change.
func (i *Issuer) fixed() bool { return i.bare() || i.KeysJSON != nil }

// readStatic reads keys that do not need the network.
func (i *issuer) readStatic() error {
	if i.url() != "" || i.NoKeys {
		return nil
	}
	return i.read(context.Background())
}

// read reads the key set from its source, and keeps it if it is good.
func (i *issuer) read(ctx context.Context) error {
	i.unknownKeyTokens.begin()
	err := i.readAny(ctx)

	// A read that its caller has canceled says nothing about the provider, so do not record it as a failure.
	i.abandoned.Store(err != nil && ctx.Err() != nil && i.keys.Load() != nil)
	if i.abandoned.Load() {
		return err
	}

	message := ""
	if err != nil {
		message = err.Error()
	} else {
		i.unknownKeyTokens.succeed()
	}
	i.err.Store(&message)
	i.syncStored(err == nil)
	return err
}

// readAny loads and validates the key set, and starts to use it if it differs from the current one.
func (i *issuer) readAny(ctx context.Context) error {
	set, changed, err := i.load(ctx)
	if err != nil || !changed {
		return err
	}

	i.note(&set)
	if err := set.usable(); err != nil {
		i.seen = nil // force a reread, so that the next attempt reports the same error
		return err
	}
	if set.shared && i.any {
		return invalid("keys", "not_allowed", "keys of one issuer: the provider uses these for all its customers, so configure the issuer")
	}

	i.short.Store(set.short)
	if old := i.keys.Load(); old == nil || !slices.EqualFunc(*old, set.keys, key.same) {
		i.use(set.keys)
		if old != nil || i.url() != "" { // the first keys from a file or the configuration are in the startup message
			i.log.Info("signing keys loaded", "issuer", i.Name, "keys", i.keyKinds())
		}
	}
	return nil
}

// load reads the set from its source. changed is false if its files are the same as before.
func (i *issuer) load(ctx context.Context) (set keyring, changed bool, err error) {
	switch {
	case i.KeysFile != "" || len(i.SecretFiles) > 0:
		return i.loadFiles()
	case i.bare():
		set, err = bareKeys(i.Secret, i.PublicKey)
		if i.KeyID != "" && len(set.keys) > 1 {
			return set, false, invalid("key_id", "conflict", "the id of one key: for several keys with ids, use a key set")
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
	// Google serves the certificates of all Firebase projects from several hosts.
	set.shared = set.shared || set.mapped && strings.Contains(strings.ToLower(i.JWKSURL), ".googleapis.com")
	return set, true, err
}

// loadFiles is like load, for KeysFile or SecretFiles.
func (i *issuer) loadFiles() (set keyring, changed bool, err error) {
	files, parse, what := i.SecretFiles, parseSecret, "secret file"
	read := textfile.ReadBytes // a secret may contain any bytes
	if i.KeysFile != "" {
		files, parse, what = []string{i.KeysFile}, parseKeySet, "keys file"
		read = func(path string, limit int64) ([]byte, error) {
			b, err := textfile.Read(path, limit)
			return textfile.JSON(b), err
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
	if i.keys.Load() != nil && slices.EqualFunc(infos, i.seen, func(a, b os.FileInfo) bool {
		return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
	}) {
		return set, false, nil
	}

	for _, path := range files {
		b, err := read(path, maxKeySet)
		if errors.Is(err, textfile.ErrTooLarge) {
			err = fmt.Errorf("%s: %w", path, invalid("keys_file", "too_large", "at most 1 MiB"))
		}
		if err != nil {
			return set, false, fmt.Errorf("%s: %w", what, err)
		}
		one, err := parse(b)
		if err != nil {
			return set, false, fmt.Errorf("%s: %s: %w", what, path, err)
		}
		set.keys = append(set.keys, one.keys...)
		set.skipped = append(set.skipped, one.skipped...)
		set.short = set.short || one.short
	}

	i.seen = infos
	return set, true, nil
}

// note logs the warnings about a key set, each only once.
func (i *issuer) note(set *keyring) {
	noted := strings.Join(set.skipped, "; ")
	if noted != "" && noted != i.noted {
		i.log.Warn("some keys of the set cannot be used", "issuer", i.Name, "skipped", noted)
	}
	i.noted = noted
	if set.short && !i.short.Load() {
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
		if from, err = i.discover(ctx, document); err != nil {
			return set, fmt.Errorf("discovery: %s: %w", redact(document), err)
		}
	}

	b, err := i.get(ctx, from)
	if err == nil {
		set, err = parseKeySet(b)
	}
	if err = cmp.Or(err, set.usable()); err != nil {
		return set, fmt.Errorf("fetch the key set: %s: %w", redact(from), err)
	}
	return set, nil
}

// get fetches a document over HTTP, and truncates it at maxKeySet. Its errors leave it to the caller to name the URL.
func (i *issuer) get(ctx context.Context, from string) ([]byte, error) {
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
		return io.ReadAll(io.LimitReader(resp.Body, maxKeySet))
	}

	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // a date in place of seconds is ignored
	status := &statusError{resp.StatusCode, time.Duration(min(max(seconds, 0), maxRetryAfter)) * time.Second}
	if to, err := req.URL.Parse(resp.Header.Get("Location")); err == nil && resp.StatusCode/100 == 3 {
		return nil, fmt.Errorf("%w, a redirect to %s, which is not followed", status, redact(to.String()))
	}
	return nil, status
}

// statusError is an HTTP response with a status other than 200.
type statusError struct {
	code  int
	after time.Duration // from Retry-After
}

func (e *statusError) Error() string { return fmt.Sprintf("status %d", e.code) }

// discover asks the issuer for the URL of its key set (OpenID Connect Discovery 1.0, section 4).
func (i *issuer) discover(ctx context.Context, document string) (string, error) {
	b, err := i.get(ctx, document)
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

	if doc.Issuer != i.Name && (!i.anySlash || strings.TrimSuffix(doc.Issuer, "/") != strings.TrimSuffix(i.Name, "/")) {
		return "", fmt.Errorf("the document belongs to another issuer, %.200q: use that name if it is the iss of the tokens", doc.Issuer)
	}
	if old := i.named.Swap(&doc.Issuer); old == nil || *old != doc.Issuer {
		i.forget()
	}

	// Allow no downgrade to plain HTTP, unless the issuer itself uses it.
	if plaintext(doc.JWKSURI) && !plaintext(i.Name) {
		return "", invalid("jwks_uri", "not_allowed", "https, or http on loopback")
	}
	return doc.JWKSURI, safeURL("jwks_uri", doc.JWKSURI)
}

// keyClient returns a client that follows no redirects.
func keyClient(given *http.Client) *http.Client {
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
		if i.url() != "" {
			i.reading <- struct{}{} // waits at most as long as a fetch takes
			err = errors.Join(err, i.read(ctx))
			<-i.reading
		}
	}
	return err
}

// errReplaced cancels the goroutines that refresh the key sets of former issuers.
var errReplaced = errors.New("the issuers were replaced")

// Run fetches key sets and refreshes them until ctx ends. It retries a failed fetch after a second, and then at most
// every 5 s, with exponential backoff once the verifier is ready.
func (v *Verifier) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		g, inner := errgroup.WithContext(ctx)
		for _, i := range v.issuers.Load().byName {
			if !i.fixed() {
				g.Go(func() error { v.keepFresh(inner, i); return nil })
			}
		}

		g.Go(func() error {
			for {
				select {
				case id := <-v.proofs.unsaved:
					v.proofs.save(id)
					continue
				case <-ctx.Done():
				case <-v.replaced:
				}
				return errReplaced // ends the other goroutines too
			}
		})
		_ = g.Wait() // the error is always errReplaced
	}
	return nil
}

// keepFresh reads the key set of i regularly, on request, and after failures, until ctx ends.
func (v *Verifier) keepFresh(ctx context.Context, i *issuer) {
	every := v.refresh
	if i.url() == "" {
		every = min(every, fileEvery)
	}

	// Each round sleeps for pause and then for wait. A request by [issuer.want] ends only the second sleep.
	var pause, wait time.Duration
	var due time.Time // the earliest time of the next regular read
	retry := firstRetry
	failing := false
	for sleep(ctx, pause, nil) && sleep(ctx, wait, i.wanted) {
		i.reading <- struct{}{} // waits at most as long as a fetch takes
		allowed := !time.Now().Before(due) || i.renewal.Allow()
		if !allowed {
			<-i.reading
			pause, wait = i.untilRenewal(), 0
			continue
		}

		select {
		case <-i.wanted: // this read serves the pending request
		default:
		}
		err := i.read(ctx)
		v.warnSameKeys(i)
		<-i.reading

		// Schedule the next read.
		due = time.Now().Add(every - every/5)
		switch {
		case err == nil:
			if failing {
				v.log.Info("key set is available again", "issuer", i.Name)
			}
			pause, wait, retry, failing = 0, every, firstRetry, false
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
			pause, wait, failing = firstRetry, retry-firstRetry, true
			if status, ok := errors.AsType[*statusError](err); ok {
				pause = max(pause, status.after)
			}
			// Back off only if the verifier is ready. Before that it gets no tokens, which would trigger a read.
			if v.Ready() {
				retry = min(2*retry, every)
			}
		}
		wait -= rand.N(wait/5 + 1) // jitter of up to a fifth, which is why due is a fifth early
	}
}

// sleep waits for d, or for a signal on wanted. It returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration, wanted <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-wanted:
	case <-t.C:
	}
	return true
}

// seeHost warns once if an issuer that accepts any iss has verified tokens from several hosts. Different users may then
// have the same id, and a revocation could not tell them apart.
func (i *issuer) seeHost(iss string) {
	if !i.any || iss == "" || i.hosts.Load() {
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

	if host := strings.ToLower(u.Host); !i.host.CompareAndSwap(nil, &host) && *i.host.Load() != host && i.hosts.CompareAndSwap(false, true) {
		health.SeveralHosts.New().Log(i.log, hclog.Warn)
	}
}

func (v *Verifier) state(i *issuer) KeyState {
	s := KeyState{Issuer: i.Name, WithoutTLS: plaintext(i.url())}
	s.Verified, s.Accepted = v.verified(i), v.proofs.has(i.claimsProof)
	if keys := i.keys.Load(); keys != nil {
		u := (*keys)[0].usage
		s.Keys, s.NoneVerified = len(*keys), v.noneVerified(i, u)
		s.NoneMatched = !s.Verified && !s.NoneVerified && u.rejected.Load() >= manyRejected
	}
	if err := i.err.Load(); err != nil {
		s.Err = *err
	}
	s.ShortSecret, s.SeveralHosts = i.short.Load(), i.hosts.Load()
	return s
}
