package assigner

import (
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// TestAddressFromOtherMemberReachesOwner checks that a publisher's new owner gets the publisher's address, which only another indexer
// knows. The other indexer is a storetheindex, and the new owner is either a storetheindex or a Signpost indexer. If no indexer knows a
// publisher's address, a health condition must name that publisher.
func TestAddressFromOtherMemberReachesOwner(t *testing.T) {
	for _, pool := range []string{"A\nB ours", "A\nB"} {
		poolOf(t, pool, func(s *story) {
			known, unknown := realID(t, 1), realID(t, 2)
			f := s.fakes["A"]
			f.set(func() {
				f.assigned[known], f.content[known], f.heads[known] = "", true, head("1")
				f.assigned[unknown] = ""
			})
			err := s.assigner.intents.Change(func(in *intents.Requests) error {
				return in.Pin(known, []peer.ID{"B"})
			})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(20 * time.Second)
			if got := s.headOf("B", known); got != "1" {
				t.Errorf("%q: the new owner heard of head %q: %s", pool, got, s.show())
			}
			if got := noAddress(s.assigner); !strings.Contains(got, "1 publisher, such as "+unknown.String()) {
				t.Errorf("%q: the alarm says %q", pool, got)
			}
		})
	}
}

// TestAddressDeliveryIsNotDelayedByHungOwner checks that an unresponsive owner does not delay sending addresses to other owners.
func TestAddressDeliveryIsNotDelayedByHungOwner(t *testing.T) {
	poolOf(t, "A\nB ours\nC ours", func(s *story) {
		ids := manyIDs(100)
		last := ids[len(ids)-1]
		s.fakes["B"].set(func() { s.fakes["B"].syncTakes = time.Hour })
		s.fakes["A"].set(func() {
			for _, id := range ids {
				s.fakes["A"].assigned[id], s.fakes["A"].content[id], s.fakes["A"].heads[id] = "", true, head("1")
			}
		})
		err := s.assigner.intents.Change(func(in *intents.Requests) error {
			for _, id := range ids {
				to := peer.ID("B")
				if id == last {
					to = "C"
				}
				if err := in.Pin(id, []peer.ID{to}); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(30 * time.Second)
		if got := s.headOf("C", last); got != "1" {
			t.Errorf("the owner that answers heard of head %q", got)
		}
	})
}

// noAddress returns the message of the health check for publishers without a known address.
func noAddress(a *Assigner) string {
	for _, c := range a.announces.Checks() {
		if c.Code == health.PublisherUnfetched {
			return c.Look(time.Now())
		}
	}
	return ""
}
