package assigner

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// TestStartOnAHundredIndexersIsQuick starts an assigner on 100 indexers with 10,000 publishers, where each call takes 100 ms. The
// assigner must assign a new publisher within a second. That is possible only if it polls all indexers concurrently and waits for
// nothing else.
func TestStartOnAHundredIndexersIsQuick(t *testing.T) {
	const indexers, each, call = 100, 100, 100 * time.Millisecond
	inBubble(t, "", func(t *testing.T, s *story) {
		s.ours = make(map[string]*oursIndexer)
		var pool strings.Builder
		for i := range indexers {
			fmt.Fprintf(&pool, "indexer-%d ours\n", i)
		}
		s.pool(pool.String())
		i := 0
		for _, o := range s.ours {
			o.takes = call
			for range each {
				p := madeUp(i)
				o.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Mark: head("1").String(), Height: 1}
				i++
			}
		}
		s.mustStart()
		publisher := realID(t, 1)
		if err := s.assigner.announces.Hear(t.Context(), announceOf(publisher, "h")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		owners := 0
		for _, o := range s.ours {
			o.set(func() {
				if o.roles[publisher] != nil {
					owners++
				}
			})
		}
		if _, publishers, _ := s.assigner.members(time.Now()); publishers < indexers*each || owners != 1 {
			t.Errorf("after a second %d publishers are known, and %d indexers own the new one", publishers, owners)
		}
	})
}
