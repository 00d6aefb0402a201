package pool

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// Standing evaluates whether the members together serve all of a publisher's content.
func Standing(members []Seen, id peer.ID, admissions ...judge.Admission) judge.Judgement {
	return judge.Publisher(Readings(members, id), Unread(members), admissions...)
}

// Readings returns each member's report about the publisher.
func Readings(members []Seen, id peer.ID) (readings []judge.Reading) {
	for i := range members {
		if m := &members[i]; m.Facts != nil {
			if r := m.Facts.Role(id); r != nil {
				readings = append(readings, m.Reading(r))
			}
		}
	}
	return readings
}

// Reading converts one of the member's roles to the input of package judge.
func (m *Seen) Reading(r *admin.PublisherRole) judge.Reading {
	return judge.Reading{
		Indexer:       m.Facts.ID,
		Silent:        !m.Up,
		Frozen:        m.Facts.Frozen && !m.Resting,
		Plain:         m.Facts.Plain,
		PublisherRole: *r,
	}
}

// Unread returns the number of members whose state is unknown.
func Unread(members []Seen) (n int) {
	for i := range members {
		if members[i].Facts == nil {
			n++
		}
	}
	return n
}
