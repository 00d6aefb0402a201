package sim

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

func TestAssignmentDecidesWhoseAnnouncesAnIndexerAccepts(t *testing.T) {
	run(t, "indexers=1 assigners=0 frontends=0", func(w *world) {
		ix, p := w.machine("i1"), w.publisher("p1")
		r := p.add(3)
		mustRefuse := func() {
			w.t.Helper()
			asJSON := message.NewSender(p.client).SendJSON(w.ctx, ix.url(ingestPort), p.announcement())
			for _, err := range []error{p.announceTo(ix), asJSON} {
				var status *message.StatusError
				refused := errors.As(err, &status) && status.Code == http.StatusForbidden &&
					strings.Contains(status.Body, "announce requests not allowed from peer "+p.id.String())
				w.must(expect(refused, "got %v, want a 403 that names the publisher", err))
			}
		}
		isPreferred := func() bool {
			preferred, err := ix.admin().Preferred(w.ctx)
			w.must(err)
			return slices.Contains(preferred, p.id)
		}
		mustRefuse()
		w.do("wait 2s")
		w.must(ix.answers(r.multihashes[0], http.StatusNotFound, nil))

		w.must(ix.admin().Assign(w.ctx, p.id))
		err := ix.admin().Assign(w.ctx, p.id)
		w.must(expect(errors.Is(err, admin.ErrAlreadyAssigned), "assigning twice: got %v, want ErrAlreadyAssigned", err))
		w.must(p.announceTo(ix))
		ix.awaitIndexed(2*time.Second, p)
		w.must(ix.finds(r))

		w.must(ix.admin().Unassign(w.ctx, p.id))
		p.add(3)
		mustRefuse()
		w.must(ix.finds(r))
		err = ix.admin().Unassign(w.ctx, p.id)
		w.must(expect(errors.Is(err, admin.ErrNotAssigned), "unassigning twice: got %v, want ErrNotAssigned", err))
		w.must(expect(!isPreferred(), "the publisher is preferred before a restart"))
		w.do("crash i1; start i1; wait 1s")
		mustRefuse()
		w.must(expect(isPreferred(), "the publisher is not preferred after a restart"))
	})
}

func TestAssignmentIsRefusedByAStandaloneIndexer(t *testing.T) {
	run(t, "indexers=1 assigners=0 frontends=0 stopped", func(w *world) {
		ix, p := w.machine("i1"), w.publisher("p1")
		ix.configureIndexer = standalone
		ix.start()
		id := p.id.String()
		for _, q := range []struct{ method, path, body string }{
			{http.MethodGet, "/ingest/assigned", ""},
			{http.MethodGet, "/ingest/preferred", ""},
			{http.MethodPost, "/ingest/assign/" + id, ""},
			{http.MethodPut, "/ingest/unassign/" + id, ""},
			{http.MethodPost, "/ingest/handoff/" + id, fmt.Sprintf(`{"FrozenID":%q,"FrozenURL":%q}`, id, ix.url(findPort))},
		} {
			const want = "not configured to work with assigner service"
			resp, err := w.request(q.method, ix.url(adminPort)+q.path, q.body)
			if err != nil || resp.status != http.StatusServiceUnavailable || !strings.Contains(string(resp.body), want) {
				w.t.Errorf("%s %s: got %d %s, %v; want 503 %s", q.method, q.path, resp.status, resp.body, err, want)
			}
		}
		r := p.add(3)
		w.must(p.announceTo(ix))
		ix.awaitIndexed(2*time.Second, p)
		w.must(ix.finds(r))
	})
}

func TestAssignmentsSurviveTheLossOfTheAssigner(t *testing.T) {
	run(t, "indexers=2 replicas=1", func(w *world) {
		owners := make(map[*publisher]*machine)
		publish := func(publishers int) {
			for n := range publishers {
				p := w.publisher(fmt.Sprint("p", n+1))
				w.do("publish " + p.name + " 1")
				w.awaitContent(10 * time.Second)
			}
			for _, p := range w.publishers {
				got, _ := w.ownerAndOther(p)
				owners[p] = cmp.Or(owners[p], got)
				w.must(expect(got == owners[p], "%s has moved from %s to %s", p.name, owners[p], got))
			}
		}
		publish(5)
		n := len(w.machine("i1").roles())
		w.must(expect(n == 2 || n == 3, "i1 has %d of 5 publishers, want 2 or 3", n))
		w.do("crash a1; start a1; wait 1s")
		publish(6)

		// Replace the assigner with a2, which has an empty disk, a new key and a new address.
		w.do("crash a1")
		w.machine("a2").configureAssigner = func(c *assigner.Config) { c.Announces.StandbyFor = "" }
		w.do("start a2; wait 1s")
		publish(6)
	})
}

func TestAssignerDeliversAcceptedAnnouncesAfterACrash(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1", func(w *world) {
		for n := range 20 {
			w.do(fmt.Sprintf("publish p%d 1", n+1))
		}
		w.do("wait 5s; cut a1 i1")
		for range 5 {
			var announces sync.WaitGroup
			for _, p := range w.publishers {
				// Move the publisher before each announce. The indexer can then reach it only if the newest announce is delivered: a
				// poll or an older announce would use an outdated address.
				p.stop()
				w.locked(func() { p.addr = p.addr.Next() })
				p.start()
				p.add(1)
				a1 := w.machine("a1")
				announces.Go(func() {
					if err := p.announceTo(a1); err != nil {
						w.t.Error(err)
					}
				})
			}
			announces.Wait()
		}
		w.do("crash a1; crash i1; mend a1; start i1; wait 1s")
		w.must(expect(!w.machine("i1").has(fromEnd(w.records, 0)), "the indexer got the announce before the assigner returned"))
		w.do("start a1")
		w.awaitContent(10 * time.Second)
		w.do("crash a1; start a1; wait 1s") // restart with a journal whose announces have all been delivered
	})
}
