package indexer

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// reportCopies holds a client's copies of two reports of an indexer: its role for each publisher, and its coverage (what it stores of each
// publisher). The client assembles them from deltas.
type reportCopies struct {
	Roles        map[peer.ID]admin.PublisherRole
	Covered      map[peer.ID]admin.CoveredPublisher
	RolesHeader  admin.Roles
	CoveredState admin.Coverage
}

// poll applies the changes since the last poll.
func (c *reportCopies) poll(t *testing.T, from admin.DeltaReporter) {
	r, err := from.RolesSince(t.Context(), c.RolesHeader.Cursor)
	succeed(t, err)
	covered, err := from.CoverageSince(t.Context(), c.CoveredState.Cursor)
	succeed(t, err)
	if r.Since != c.RolesHeader.Cursor || covered.Since != c.CoveredState.Cursor {
		t.Fatal("got a complete report, want a delta")
	}
	c.Roles = applyDelta(c.Roles, r.Publishers, r.Removed, func(p admin.PublisherRole) peer.ID { return p.Publisher })
	c.Covered = applyDelta(c.Covered, covered.Publishers, covered.Removed, func(p admin.CoveredPublisher) peer.ID { return p.Publisher })
	c.RolesHeader, c.CoveredState = r, covered
}

func applyDelta[T any](before map[peer.ID]T, changed []T, removed []peer.ID, key func(T) peer.ID) map[peer.ID]T {
	after := make(map[peer.ID]T)
	maps.Copy(after, before)
	for _, entry := range changed {
		after[key(entry)] = entry
	}
	for _, id := range removed {
		delete(after, id)
	}
	return after
}

// pooledWithoutCache configures a member of a pool that updates its coverage for each poll.
func pooledWithoutCache(cfg *Config) {
	pooled(cfg)
	cfg.coverageAge = time.Nanosecond
}

// TestDeltasAddUpToFreshReports applies random events to an indexer. After each event, the reports that a client has assembled from
// deltas must equal reports that are built from scratch.
func TestDeltasAddUpToFreshReports(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	n := startNode(t, pooledWithoutCache)
	succeed(t, n.ix.Roles().SetPoolMap(t.Context(), admin.PoolMap{Version: 1, Replicas: 2}))
	authors := make([]*author, 8)
	for i := range authors {
		authors[i] = newPlainAuthor(t)
	}
	ignored := cmp.Options{
		cmpopts.EquateEmpty(),
		cmpopts.IgnoreFields(admin.Roles{}, "Publishers", "Cursor", "Since", "Removed"),
		cmpopts.IgnoreFields(admin.Coverage{}, "Publishers", "Cursor", "Since", "Removed", "AsOf", "Releasing"),
	}
	var got reportCopies
	for step := range slowtest.Size(40, 150) {
		event := randomEvent(n, rng, authors)
		// The indexer keeps working, so the reports may differ briefly. If a delta omitted a change, they would differ for seconds or
		// permanently.
		deadline := time.Now().Add(3 * time.Second)
		for matches := 0; matches < 3; <-time.After(5 * time.Millisecond) {
			var want reportCopies
			got.poll(t, n.ix.admin.Keeper)
			want.poll(t, n.ix.newRoleKeeper())
			diff := cmp.Diff(want, got, ignored)
			if diff == "" {
				matches++
			} else if time.Now().After(deadline) {
				t.Fatalf("after step %d (%s), the reports differ (-fresh +deltas):\n%s", step, event, diff)
			}
		}
	}
}

// randomEvent changes a publisher or the indexer, and describes the change. The indexer refuses some changes, which is not an error.
func randomEvent(n *node, rng *rand.Rand, authors []*author) string {
	ctx, a := n.t.Context(), authors[rng.IntN(len(authors))]
	ids := []peer.ID{a.info.ID}
	publish := func(m modelAd) error {
		m.context = fmt.Sprint(rng.IntN(2))
		a.add(m)
		_, err := n.ix.Roles().Open(ctx, ids)
		_ = n.ix.ingester.Notify(a.info, a.head)
		return err
	}
	content := modelAd{provider: a.info.ID, content: fmt.Sprint(rng.Uint64())}
	var event string
	var err error
	switch choice := rng.IntN(22); choice {
	case 0, 1, 2:
		content.fault = adFault(1 + choice)
		event, err = fmt.Sprint("publish with fault ", content.fault), publish(content)
	case 3:
		event, err = "publish a removal", publish(modelAd{provider: a.info.ID})
	case 4:
		content.provider = authors[0].info.ID
		event, err = "publish for another provider", publish(content)
	case 5, 6:
		a.away.Store(!a.away.Load())
		event, err = "publish while the reachability changes", publish(content)
	case 7:
		event = "open"
		_, err = n.ix.Roles().Open(ctx, ids)
	case 8:
		event, err = "stop storing", n.stopStoring(a.info.ID)
	case 9:
		event = "release"
		_, err = n.ix.Roles().Release(ctx, ids)
	case 10:
		event, err = "unassign", n.ix.Admin().Unassign(ctx, a.info.ID)
	case 11:
		event, err = "freeze", n.ix.Admin().Freeze(ctx)
	case 12, 13, 14:
		event, err = "unfreeze", n.ix.Node().Unfreeze(ctx)
	case 15:
		event, err = "change the policy", n.ix.policy.SetAllowed(authors[0].info.ID, !n.ix.policy.Allowed(authors[0].info.ID))
	case 16:
		event, err = "remove the provider", n.ix.Operator().RemoveProvider(ctx, a.info.ID)
	case 17:
		event, err = "sync the store", n.ix.store.Sync()
	default:
		event, err = "publish", publish(content)
	}
	return fmt.Sprintf("%s, %s: %v", event, a.info.ID, err)
}

// TestPollsDoNotGrowWithUnchangedPublishers polls an indexer for changes after one new advertisement. The responses must be about the same
// size whether the indexer has few or many unchanged publishers.
func TestPollsDoNotGrowWithUnchangedPublishers(t *testing.T) {
	t.Parallel()
	pollBytes := func(unchanged int) (total int) {
		n, a := startNode(t, pooledWithoutCache), newAuthor(t)
		ids := []peer.ID{a.info.ID}
		for range unchanged {
			ids = append(ids, newPeer(t))
		}
		out, err := n.ix.Roles().Open(t.Context(), ids)
		wantAll(t, out, err)
		var before reportCopies
		before.poll(t, n.roleClient())
		a.publish("context", "metadata")
		a.index(n)
		for _, url := range []string{
			n.admin + admin.RolesPath + "?since=" + before.RolesHeader.Cursor,
			n.find + admin.CoveragePath + "?since=" + before.CoveredState.Cursor,
		} {
			_, _, body := n.call(http.MethodGet, url, "")
			var report struct{ Publishers []struct{ Mark string } }
			succeed(t, json.Unmarshal([]byte(body), &report))
			if len(report.Publishers) != 1 || report.Publishers[0].Mark != a.head.String() {
				t.Errorf("GET %s: got %s, want only the new advertisement", url, body)
			}
			total += len(body)
		}
		return total
	}
	if small, large := pollBytes(1), pollBytes(admin.MaxBatch-1); large > small+small/10 {
		t.Errorf("the polls take %d bytes with %d unchanged publishers, and %d with one", large, admin.MaxBatch-1, small)
	}
}

// onePageTransport lets one request through, which fetches one page of a report. Further requests fail until the test clears the field
// named used.
type onePageTransport struct{ used bool }

func (o *onePageTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if o.used {
		return nil, context.DeadlineExceeded
	}
	o.used = true
	return http.DefaultTransport.RoundTrip(r)
}

// TestLongReportsArriveAlthoughEachPollTimesOut uses reports that are so long that the indexer splits them into pages, with one request per
// page. Each poll fails after one request, so the client must resume at the next page. The test also removes a publisher from the indexer
// after each failed poll. The assembled report must equal the unpaged one.
func TestLongReportsArriveAlthoughEachPollTimesOut(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	n := startNode(t, pooledWithoutCache)
	var ids []peer.ID
	for range 4500 {
		ids = append(ids, newPeer(t))
	}
	for batch := range slices.Chunk(ids, admin.MaxBatch) {
		out, err := n.ix.Roles().Open(t.Context(), batch)
		wantAll(t, out, err)
	}
	slices.Sort(ids)

	type list struct{ Publishers []struct{ Publisher peer.ID } }
	check := func(base, path string, poll func(*admin.Client) (any, error)) {
		transport := new(onePageTransport)
		client, err := admin.NewClient(base, &http.Client{Transport: transport}, "")
		succeed(t, err)
		report, err := poll(client)
		if err == nil {
			t.Fatalf("%s: the report has only one page", path)
		}
		for polls := 1; err != nil; polls++ {
			if polls == 5 {
				t.Fatalf("%s: no report after %d polls: %v", path, polls, err)
			}
			out, releaseErr := n.ix.Roles().Release(t.Context(), ids[:1])
			wantAll(t, out, releaseErr)
			ids, transport.used = ids[1:], false
			report, err = poll(client)
		}
		joined, err := json.Marshal(report)
		succeed(t, err)
		_, _, complete := n.call(http.MethodGet, base+path, "")
		var got, want list
		succeed(t, json.Unmarshal(joined, &got))
		succeed(t, json.Unmarshal([]byte(complete), &want))
		if len(want.Publishers) != len(ids) || !slices.Equal(got.Publishers, want.Publishers) {
			t.Errorf("%s: the joined report lists %d publishers and the complete one %d, want the same %d",
				path, len(got.Publishers), len(want.Publishers), len(ids))
		}
	}
	check(n.admin, admin.RolesPath, func(c *admin.Client) (any, error) { return c.RolesSince(t.Context(), "") })
	check(n.find, admin.CoveragePath, func(c *admin.Client) (any, error) { return c.CoverageSince(t.Context(), "") })
}
