package replica

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/ttlstore"
)

// Mode says which records a mirror holds.
type Mode uint8

// The modes. Package client exports the first two under the same numbers.
const (
	Full       Mode = iota
	Filter          // a Bloom filter, and the records received since it was built
	headerOnly      // only the header of a filter, so that each token is looked up on a node
)

// Config of a [Replica]. client.Config describes the fields, and gives them their defaults.
type Config struct {
	Nodes nodepool.Config // its Clock and Logger are the replica's too
	// Advice gets what a developer must see even if the log is off. It is Nodes.Logger if the application has set one.
	Advice hclog.Logger

	Name         string
	Mode         Mode
	Store        ttlstore.Config
	Freshness    view.Level
	MaxStaleness time.Duration
	ProbeEvery   time.Duration
	AskTimeout   time.Duration
	UserClaim    string

	StartAlone bool // Open succeeds without a node
	FailOpen   bool // the application accepts tokens while the replica is empty
	Frozen     bool // the host freezes the process between requests, so that every write would wait out its lease
	Hooks      Hooks
}

// Hooks are the options of a client that applications cannot set.
type Hooks struct {
	Clock      clock.Clock
	Transport  func(http.RoundTripper) http.RoundTripper // wraps the calls to nodes
	Reword     func(error) error                         // wraps the errors of nodes
	LookupHost func(ctx context.Context, host string) ([]string, error)
	Opened     func(client any) // gets the *client.Client that Open returns

	FirstSyncWait time.Duration // how long checks wait for the first sync even in an outage, if longer than the default
	// Replayed reports whether the node in this process has read its journal. FirstSyncWait begins then.
	Replayed func() bool
	// NoFallback is for programs that serve nothing before the first sync anyway.
	NoFallback bool
	// NoPasswordMargin spares an application's tests the second that a password change waits for logins in flight.
	NoPasswordMargin bool
}

// Hooked gives the struct that embeds it [Hooks], which only [HooksOf] can reach.
type Hooked struct{ h Hooks }

func (h *Hooked) hooks() *Hooks { return &h.h }

// HooksOf returns the hooks of a *client.Config, for the caller to set.
func HooksOf(cfg interface{ hooks() *Hooks }) *Hooks { return cfg.hooks() }

// HooksByAddr has the Hooks for clients of the node at an address. Tests need it where the code under test opens its
// own client.
var HooksByAddr sync.Map

// Handle gives the struct that embeds it a [Replica], which only [Of] can reach.
type Handle struct{ r *Replica }

// HandleOf returns the Handle of r.
func HandleOf(r *Replica) Handle { return Handle{r} }

func (h Handle) replica() *Replica { return h.r }

// Of returns the replica of a *client.Client.
func Of(c interface{ replica() *Replica }) *Replica { return c.replica() }
