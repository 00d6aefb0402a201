package pool

import (
	"context"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// Config holds the settings and dependencies of a Pool. Unless documented otherwise, the functions may be called with
// the pool's lock held, so they must return quickly and must not call the pool.
type Config struct {
	ID           peer.ID // the assigner's ID; may be empty
	Standby      bool    // this assigner is the standby for another one
	Replication  int     // 0 for the default; see replicas.go
	Moves        int     // maximum number of rebalancing moves per hour; 0 disables rebalancing
	PollInterval time.Duration
	CallTimeout  time.Duration
	Grace        time.Duration

	Requests *intents.Store // the operator settings
	Events   *events.Log
	// MergeMap merges the operator settings that a pool map contains. tokenFile is the token file of the indexer that
	// stored the map. MergeMap is called without the pool's lock.
	MergeMap func(m *admin.PoolMap, tokenFile string)
	// Pending reports whether operators have added members that have not been passed to SetMembers yet.
	Pending func() bool
	// Shared reports whether the pool is known to have another assigner.
	Shared func() bool
	// Absent returns the number of DNS names that may still resolve to additional members.
	Absent func(now time.Time) int
	// Own returns the set of publishers that announce directly; see roleops.OwnSharePath. It is nil unless the pool follows an index.
	Own func() PublisherSet
	// Active reports whether this assigner is active, and returns a channel that is closed when that changes.
	Active func() (active bool, changed <-chan struct{})

	// These functions connect the pool to the delivery of announces:
	//
	//   - Announce sends an announce to the indexer at the given ingest URL.
	//   - SendAnnounces delivers a member's announces until ctx is canceled.
	//   - Announced returns the publishers that have a stored announce.
	//   - OnAssigned is called when a member becomes an owner of a publisher, or is found to keep older content of it.
	//   - OnForgotten is called when a member gives up an unresponsive publisher, whose last announce must not assign it again.
	//   - OnReturned is called when a member has reached a publisher that the pool had forgotten.
	//
	// Announce, SendAnnounces and OnReturned are called without the pool's lock.
	Announce      func(ctx context.Context, ingest string, an message.Announce) error
	SendAnnounces func(ctx context.Context, m *Member)
	Announced     func() []peer.ID
	OnAssigned    func(m *Member, publisher peer.ID)
	OnForgotten   func(publisher peer.ID)
	OnReturned    func(an message.Announce)

	Metrics *Metrics
	Logger  *slog.Logger
}

// staleAfter returns the age at which knowledge of the pool is outdated.
func (c *Config) staleAfter() time.Duration { return c.PollInterval + contactSlack }
