package client

import (
	"cmp"
	"container/list"
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// RowsConfig configures [Rows]. Zero fields mean the defaults.
type RowsConfig[Row any] struct {
	// Load reads the row of a key from the database. It also returns the claims by which revocations name the row, such
	// as {"api_key_id": 7, "sub": "ann", "tenant_id": "acme"}. For a key without a row it returns an error. Required.
	Load func(ctx context.Context, key string) (Row, Match, error)
	// MaxRows limits the cache. Rows are evicted in the order in which they were read. Default 10 000.
	MaxRows int
	// MaxAge is the TTL of a cached row. It limits the harm of a database change that nobody revokes. Default 5 min.
	MaxAge time.Duration
	// Skew is the largest clock skew between the nodes, plus the replication lag of the database that Load reads. For
	// this long after a revocation, each request reads its row from the database. Default 5 s.
	Skew time.Duration
}

// Rows keeps the rows of API keys or other opaque tokens in memory. The database of the application stays the list of
// valid keys. A revocation only says that a row is out of date, and Rows then reads it again. Methods may be called
// concurrently.
//
// After each change of a key, a user or a tenant, commit first, and then call [Client.Revoke] with its claim.
type Rows[Row any] struct {
	client *Client
	cfg    RowsConfig[Row]

	mu    sync.RWMutex
	byKey map[[sha256.Size]byte]*list.Element // by hash, so that the cache holds no secret
	order list.List                           // of *cachedRow[Row], the oldest first
}

// cachedRow does not change once it is in the cache.
type cachedRow[Row any] struct {
	hash      [sha256.Size]byte
	row       Row
	claims    *revocation.Claims // with an iat from before the database read
	expiresAt time.Duration      // end of the TTL, on Client.elapsed
}

// NewRows returns an empty cache. Errors match [ErrConfig].
func NewRows[Row any](c *Client, cfg RowsConfig[Row]) (*Rows[Row], error) {
	if cfg.Load == nil {
		return nil, fmt.Errorf("%w: Load: required", ErrConfig)
	}
	if cfg.MaxRows < 0 || cfg.MaxAge < 0 || cfg.Skew < 0 {
		return nil, fmt.Errorf("%w: MaxRows, MaxAge and Skew must not be negative", ErrConfig)
	}
	cfg.MaxRows = cmp.Or(cfg.MaxRows, 10_000)
	cfg.MaxAge = cmp.Or(cfg.MaxAge, 5*time.Minute)
	cfg.Skew = cmp.Or(cfg.Skew, 5*time.Second)
	return &Rows[Row]{client: c, cfg: cfg, byKey: map[[sha256.Size]byte]*list.Element{}}, nil
}

// Get returns the row of a key: from memory if its claims are Active, and otherwise from Load. [Config.OnUnknown] does
// not apply, because the database can answer. Get obeys [WithAfter]. Callers share a row and must not change it.
//
// An error is that of Load, or matches [ErrConfig] if revocations could not find the claims that Load has returned.
// Errors are not cached, so a new key works at once.
func (r *Rows[Row]) Get(ctx context.Context, key string) (Row, error) {
	hash := sha256.Sum256([]byte(key))
	cached := r.find(hash)
	if cached != nil && r.client.r.Elapsed() < cached.expiresAt &&
		r.client.CheckContext(ctx, cached.claims).Status == revocation.Active {
		return cached.row, nil
	}

	// Concurrent callers do not share a database read: one in progress may have started before the change.
	read, err := r.read(ctx, key)
	r.replace(hash, read)
	if err != nil {
		var none Row
		return none, err
	}
	return read.row, nil
}

// read loads a row from the database, and gives it claims that stay Active until a revocation names the row.
func (r *Rows[Row]) read(ctx context.Context, key string) (*cachedRow[Row], error) {
	// Take the time before the read, so that a change that the read misses has a later cutoff. Use the node's time,
	// because the clock of this machine may be wrong.
	issued := r.client.r.Now() - r.cfg.Skew.Milliseconds()
	expiresAt := r.client.r.Elapsed() + r.cfg.MaxAge
	row, names, err := r.cfg.Load(ctx, key)
	if err != nil {
		return nil, err
	}

	claims, err := names.claims()
	if err != nil {
		return nil, err
	}
	policy := r.client.r.Policy()
	settings := policy.Settings(claims.Issuer())
	if err := checkRevocable(names, policy, &settings); err != nil {
		return nil, err
	}

	// Limit exp so that the cached row stops being Active before a revocation that applies to it can be evicted.
	life := min(r.cfg.Skew+r.cfg.MaxAge, settings.MaxTokenLifetime)
	issued -= settings.Backdated.Milliseconds() // cancels out: the check adds Backdated to iat
	claims.SetIssuedAt(issued)
	claims.SetExpiresAt(issued + life.Milliseconds())
	return &cachedRow[Row]{row: row, claims: claims, expiresAt: expiresAt}, nil
}

// claims converts the claims that Load has returned for a row.
func (m Match) claims() (*revocation.Claims, error) {
	if len(m) == 0 {
		return nil, fmt.Errorf("%w: Load: the row has no claims, so no revocation can name it", ErrConfig)
	}

	claims := new(revocation.Claims)
	for name, value := range m {
		plain, err := scalar(value)
		if err != nil {
			return nil, err
		}
		var v revocation.Value
		switch plain := plain.(type) {
		case string:
			v = revocation.String(plain)
		case int64:
			v = revocation.Int(plain)
		case bool:
			v = revocation.Bool(plain)
		}

		if name == "iat" || name == "exp" {
			return nil, fmt.Errorf("%w: Load: the cache sets %s itself", ErrConfig, name)
		}
		if err := claims.Set(name, v); err != nil {
			return nil, fmt.Errorf("%w: Load: %w", ErrConfig, err)
		}
	}
	return claims, nil
}

// checkRevocable returns an error if a revocation of the row's user, client or tenant would silently miss these claims.
func checkRevocable(names Match, policy *revocation.Policy, s *revocation.Settings) error {
	if _, named := names["iss"]; !named && len(policy.IssuerNames()) > 0 && !policy.Together {
		return fmt.Errorf("%w: Load: the node tells issuers apart, so the claims of a row need iss", ErrConfig)
	}
	for _, role := range [][2]string{{"sub", s.UserClaim}, {"client_id", s.ClientClaim}, {"tenant_id", s.TenantClaim}} {
		usual, configured := role[0], role[1]
		if configured != "" && names[usual] != nil && names[configured] == nil {
			return fmt.Errorf("%w: Load: the node uses %s in place of %s, so the row needs that claim",
				ErrConfig, configured, usual)
		}
	}
	return nil
}

func (r *Rows[Row]) find(hash [sha256.Size]byte) *cachedRow[Row] {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if e := r.byKey[hash]; e != nil {
		return e.Value.(*cachedRow[Row])
	}
	return nil
}

// replace drops the row of a key, and adds the new one unless it is nil. A slow read may overwrite a newer row. That
// does no harm, because each row is checked against the time of its own read.
func (r *Rows[Row]) replace(hash [sha256.Size]byte, read *cachedRow[Row]) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.byKey[hash]; e != nil {
		r.drop(e)
	}
	if read == nil {
		return
	}

	if r.order.Len() == r.cfg.MaxRows {
		r.drop(r.order.Front())
	}
	read.hash = hash
	r.byKey[hash] = r.order.PushBack(read)
}

func (r *Rows[Row]) drop(e *list.Element) {
	delete(r.byKey, r.order.Remove(e).(*cachedRow[Row]).hash)
}
