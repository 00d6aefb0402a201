package assigner

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/monitor"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/network/clienttls"
)

// openFollower creates the component that watches the indexes in Config.Follow. If that list is empty, it creates no
// client for connecting to publishers.
func (a *Assigner) openFollower() (err error) {
	cfg := follow.Config{
		URLs: a.cfg.Follow, Interval: a.cfg.FollowInterval, Only: a.cfg.FollowOnly, Site: followingSite{a}, Enforcer: followingSite{a},
		KeepsShare: len(a.cfg.Follow) > 0,
		Frozen:     func() bool { return monitor.IngestStopped(a.pool.Registry.Members(time.Now())) },
		Logger:     a.cfg.Logger, Registerer: a.cfg.Registerer,
	}
	if len(cfg.URLs) > 0 {
		streams, err := streams.Open(a.cfg.AllowPrivate)
		if err != nil {
			return fmt.Errorf("assigner: follow: %w", err)
		}
		client := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: a.cfg.AllowPrivate, Streams: streams, Roots: clienttls.Roots})
		cfg.Head = follow.HeadsFrom(client)
		a.closeFollower = sync.OnceFunc(func() {
			client.Close()
			_ = streams.Close() // no request is running any more
		})
	}
	a.follower, err = follow.New(cfg)
	return err
}

// followingSite gives package follow access to the pool, so that the pool can keep up with other indexes. It implements
// follow.Site and follow.Enforcer.
type followingSite struct{ a *Assigner }

func (s followingSite) Active() bool { return s.a.active() }

// Allows reports whether the pool's policy accepts both peers, and has no list of the provider's publishers that omits this one.
func (s followingSite) Allows(publisher, provider peer.ID) bool {
	policy := s.a.intents.Policy()
	return !policy.Denies(publisher) && !policy.Blocks(provider) && !policy.Forbids(publisher, provider)
}

func (s followingSite) Announce(ctx context.Context, an message.Announce) error {
	return s.a.announces.Hear(ctx, an)
}

func (s followingSite) Progress() func(peer.ID) follow.Progress {
	members := s.a.pool.Registry.Members(time.Now())
	return func(publisher peer.ID) follow.Progress {
		r := cmp.Or(furthest(members, publisher, admin.RoleOwner), furthest(members, publisher, admin.RoleHolder))
		if r == nil {
			return follow.Progress{}
		}
		mark, _ := userinput.CID(r.Mark) // cid.Undef if the owner has no checkpoint yet
		p := follow.Progress{
			Mark: mark, Addr: r.Addr, Done: r.Height, Pending: r.Pending, Error: r.LastError,
			Walking: r.Gaps > 0 || r.Obstacles.Walking, Readings: pool.Readings(members, publisher), Unreported: pool.Unread(members),
		}
		if r.Pending > 0 {
			p.Lag = time.Duration(r.IndexSeconds * float64(time.Second))
		}
		return p
	}
}

func (s followingSite) ChangeDecisions(change func(map[string]string)) error {
	return s.a.intents.ChangeValues(poolpolicy.UnselectedPrefix, func(values map[string]string) error {
		change(values)
		return nil
	})
}

func (s followingSite) Stops(publisher peer.ID) bool { return s.a.intents.Policy().Stops(publisher) }

func (s followingSite) HasPublisher(publisher peer.ID) bool {
	return len(s.a.pool.Router.Having(publisher)) > 0
}

func (s followingSite) KnowsPublishers() bool {
	return s.a.pool.Complete() && pool.Unread(s.a.pool.Registry.Members(time.Now())) == 0
}

func (s followingSite) MayHaveProvider(provider peer.ID) bool {
	return !s.a.intents.Policy().Deletes(provider)
}

// furthest returns the report of the member with the given role that has progressed furthest in the publisher's chain, or nil if there
// is none. Lost indexers are ignored.
func furthest(members []pool.Seen, publisher peer.ID, role admin.Role) (best *admin.PublisherRole) {
	for n := range members {
		m := &members[n]
		if m.Facts == nil || m.State == pool.StateLost {
			continue
		}
		if r := m.Facts.Role(publisher); r != nil && r.Role == role && (best == nil || r.Height > best.Height) {
			best = r
		}
	}
	return best
}
