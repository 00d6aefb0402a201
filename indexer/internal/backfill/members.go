package backfill

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/wait"
)

// poolMembers describes the other members of the pool, according to the pool map.
type poolMembers struct {
	version    uint64             // version of the pool map
	replicas   int                // the pool's default number of replicas
	find       map[peer.ID]string // base URL of each other member's find API
	urls       []string           // the same URLs, and those of storetheindex members
	publishers map[peer.ID]bool   // publishers that are assigned to at least one other member
	summary    bool               // the map does not list publishers, so any member may have any of them
	alone      bool               // this indexer is the only member
}

// mayHave reports whether another member may have content of the publisher.
func (m *poolMembers) mayHave(publisher peer.ID) bool { return m.summary || m.publishers[publisher] }

// SetMap records the version and the members of the pool map.
func (c *Copier) SetMap(poolMap admin.PoolMap) {
	mapped := slices.Clip(poolMap.Members)
	for _, s := range poolMap.Summary {
		mapped = append(mapped, admin.MappedMember{ID: s.ID, Find: s.Find, Plain: s.Plain})
	}
	m := &poolMembers{find: make(map[peer.ID]string), publishers: make(map[peer.ID]bool), alone: len(mapped) == 1}
	m.version, m.replicas = poolMap.Version, poolMap.Replicas
	m.summary = poolMap.Summary != nil
	for _, one := range mapped {
		if one.ID == c.cfg.Self || one.Find == "" {
			continue
		}
		m.urls = append(m.urls, one.Find)
		if one.Plain {
			continue
		}
		m.find[one.ID] = one.Find
		for _, p := range one.Publishers {
			m.publishers[p.Publisher] = true
		}
	}
	c.members.Store(m)
	wait.Wake(c.wake)
}

// SetMapVersion records the version of a pool map whose members and publishers are unchanged. It must not run concurrently with SetMap.
func (c *Copier) SetMapVersion(version uint64) {
	m := *c.members.Load()
	m.version = version
	c.members.Store(&m)
}

// MapVersion returns the version of the pool map, or 0 if there is none.
func (c *Copier) MapVersion() uint64 { return c.members.Load().version }

// Replicas returns the number of replicas that the pool keeps, or 0 if no assigner has reported that number.
func (c *Copier) Replicas() int { return c.members.Load().replicas }

// Alone reports whether this indexer is the only member of the pool.
func (c *Copier) Alone() bool { return c.members.Load().alone }

// Members returns the find URLs of the other members that run Signpost. The caller must not modify the result.
func (c *Copier) Members() map[peer.ID]string { return c.members.Load().find }

// MemberURLs returns the find URLs of the other members. The caller must not modify the result.
func (c *Copier) MemberURLs() []string { return c.members.Load().urls }
