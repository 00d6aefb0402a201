// Package hooks connects a daemon to the process that runs it. Its types are arguments of the constructors named OpenOn, which keeps them
// out of the promised API. All functions must be safe for concurrent use, and any may be nil.
package hooks

import (
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/cluster/localannounce"
)

// ShareMetrics passes a daemon's metrics to the process. The daemon calls withdraw when it stops.
type ShareMetrics func(prometheus.Gatherer) (withdraw func())

// Indexer has the hooks of an indexer.
type Indexer struct {
	ShareMetrics ShareMetrics
	// CaughtUp is called once the indexer has caught up with the other replicas, or has given up waiting for that.
	CaughtUp func()
	// Members returns the find URLs of the pool's other indexers, with which a starting or stopping indexer compares its content. The
	// default is the list that an assigner has last sent.
	Members func() map[peer.ID]string
	// AwaitsRestore reports whether the pool is being restored from a backup, and has further indexers that Members does not list yet.
	AwaitsRestore func() bool
	// Opened is called while the indexer opens. finder reads its store without applying the denylist, and allows reports whether the
	// current policy allows a provider.
	Opened func(finder find.Finder, allows func(peer.ID) bool)
	// Follows reports whether the pool follows another index. The pool's policy has the same information, but may reach the indexer after
	// the first followed content.
	Follows func() bool
	// ComponentFailure describes a problem of another daemon in the same process, or returns "". The indexer reports it as the health
	// condition component-failed.
	ComponentFailure func() string
	// Announces has the announces of an assigner in the same process.
	Announces *localannounce.Link
}

// Assigner has the hooks of an assigner.
type Assigner struct {
	// Announces leads to the indexer in the same process.
	Announces *localannounce.Link
}

// Frontend has the hooks of a frontend.
type Frontend struct {
	ShareMetrics ShareMetrics
	// Members is called about every second. Lookups query the indexers that it returns, even if no assigner lists them.
	Members func() []admin.PoolMember
	// Fallback is called about every second. It returns the URL of the pool's fallback index, or "", and its --fallback-merge.
	Fallback func() (url string, merge bool)
	// Allows reports whether the indexer in the same process allows a provider. It applies to the results of the fallback index.
	Allows func(peer.ID) bool
	// Ready makes /health fail with the given reason while it returns false. Lookups are still answered. Its argument is
	// fanout.Finder.Isolated.
	Ready func(isolated func(localURL string) bool) (ready bool, reason string)
}
