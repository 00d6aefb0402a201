package sim

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// importRecords writes one publisher's records to a stopped indexer's disk as signpost import does: in bulk, and without their
// advertisements. Pass cid.Undef as the checkpoint if the position in the chain is unknown. The interop tests cover the real command, with
// the data of a real storetheindex.
func (m *machine) importRecords(checkpoint cid.Cid, records ...*record) {
	w, p := m.w, records[0].publisher
	w.t.Helper()
	dir, err := os.MkdirTemp(w.dir, "import-")
	w.must(err)
	disk, err := simdisk.Mount(dir, m.image)
	w.must(err)
	st, err := store.OpenImport(store.Config{Dir: filepath.Join(dir, "store"), FS: disk, Secret: indexSecret, MemoryBytes: 16 << 20})
	w.must(err)
	defer func() {
		w.must(st.Close())
		m.image, err = disk.Image()
		w.must(err)
	}()
	if checkpoint.Defined() {
		w.must(st.SetMark(p.id, checkpoint))
		w.must(st.AddAds([]cid.Cid{checkpoint}))
	}
	_, err = st.UpdatePublisherState(p.id, func(*store.PublisherState) {})
	w.must(err)
	w.must(st.RegisterProvider(store.Provider{
		ID:             p.id,
		Addrs:          []string{"/dns/" + p.name + ".example.com/tcp/443/https"},
		Publisher:      p.id,
		PublisherAddrs: []string{p.announcement().Publisher.Addrs[0].String()},
	}))
	loader, err := st.Loader()
	w.must(err)
	for _, r := range records {
		body := facts.Body{Provider: p.id, ContextID: []byte(r.name), Metadata: r.metadata}
		ids, err := loader.Add([]store.LoadRecord{{Publisher: p.id, Body: body}})
		w.must(err)
		var batch []store.Posting
		for _, mh := range r.multihashes {
			batch = append(batch, store.Posting{Hash: loader.Hash(mh), ID: ids[0]})
		}
		w.must(loader.Put(batch, nil))
	}
	w.must(loader.End())
}

// addOffChain returns a record that is in no advertisement of the chain. It must be called before the first advertisement is added.
func (p *publisher) addOffChain(multihashes int) *record {
	r := p.add(multihashes)
	p.blocks.Delete(r.added.cid)
	p.blocks.Delete(r.entries)
	p.w.locked(func() { p.chain = nil })
	return r
}

// A storetheindex pool is imported into two indexers after its publishers have died. One publisher had been handed off, so each indexer
// imports a different part of its chain. The other publisher's position in its chain is unknown. All content must still be found after both
// indexers have been drained and removed.
func TestImportedContentSurvivesDrains(t *testing.T) {
	run(t, "indexers=3 replicas=1 stopped", func(w *world) {
		first, second := w.machine("i1"), w.machine("i2")
		split, unplaced := w.publisher("p1"), w.publisher("p2")
		for _, ix := range []*machine{first, second} {
			r := split.add(5)
			ix.importRecords(split.head(), r)
		}
		second.importRecords(cid.Undef, unplaced.add(5))
		w.do("die p1; die p2; heal")
		w.awaitContent(10 * time.Second)
		// Different imports are no sign of a fork, so a restart must not make an indexer's results suspect.
		for _, ix := range []*machine{first, second} {
			w.do("stop " + ix.name + "; start " + ix.name)
			w.awaitContent(10 * time.Second)
		}

		w.within(10*time.Second, "both providers are listed", func() error {
			var providers []find.ProviderInfo
			w.must(json.Unmarshal([]byte(w.machine("f2").page(findPort, "/providers")), &providers))
			lists := func(p *publisher, hasPosition bool) bool {
				return slices.ContainsFunc(providers, func(info find.ProviderInfo) bool {
					return info.AddrInfo.ID == p.id && info.LastAdvertisement.Defined() == hasPosition
				})
			}
			return expect(lists(split, true) && lists(unplaced, false), "got %+v, want p1 with a position, and p2 without", providers)
		})
		first.mustRefuseRemoval("drain it first")
		second.mustRefuseRemoval("drain it first")
		w.ok(w.machine("a1").operator().Clean(w.ctx, false, assigner.Wish{}))
		second.drain()
		first.drain()
		first.retire(90 * time.Second)
		second.retire(time.Minute)
		w.must(w.machine("i3").finds(w.records...))
		w.awaitContent(10 * time.Second)
	})
}

// A second replica includes the content that exists only in the import, so the imported indexer can restart without a failed lookup.
func TestImportedContentIsReplicated(t *testing.T) {
	run(t, "indexers=2 replicas=2 stopped", func(w *world) {
		imported, other, p := w.machine("i1"), w.machine("i2"), w.publisher("p1")
		offChain, inChain := p.addOffChain(5), p.add(5)
		imported.importRecords(p.head(), offChain, inChain)
		w.do("heal")
		w.within(30*time.Second, "the copy is complete", func() error {
			target, source := other.roleFor(p).Log, imported.roleFor(p).Log
			isPromised := target != nil && source != nil && placement.Covers([]segment.Report{target.Report}, source.Report)
			return errors.Join(other.finds(w.records...), expect(isPromised, "got the report %+v, want all of %+v", target, source))
		})
		w.awaitContent(10 * time.Second)
		imported.stop()
		w.throughout(10*time.Second, func() error { return w.frontendsFind(w.records...) })
	})
}

// An indexer cannot leave the pool while storetheindex uses it as a value store through the relay API. Once the relay is off, the pool
// applies removals to the relayed content, and can move that content to another indexer.
func TestRelayedContentJoinsThePool(t *testing.T) {
	const relayPort = 14
	run(t, "indexers=2 replicas=1 stopped", func(w *world) {
		relay, p := w.machine("i1"), w.publisher("p1")
		relay.configureIndexer = func(c *indexer.Config) {
			standalone(c)
			c.Relay = c.Ingest.(*simnet.Listener).Listen(relayPort)
			c.RelayToken = func() string { return "password" } // a simulated connection has no local user
		}
		relay.start()
		base := strings.Replace(relay.url(relayPort), "://", "://relay:password@", 1)
		p.addOffChain(1)
		p.add(1)
		withdrawn := p.add(1)
		encode := base64.StdEncoding.EncodeToString
		for _, r := range w.records {
			target := fmt.Sprintf("%s/ipni/v0/relay/ingest/%s/%s", base, p.id, url.PathEscape(encode([]byte(r.name))))
			body := fmt.Sprintf(`{"entries":[%q],"metadata":%q}`, encode(r.multihashes[0]), encode(r.metadata))
			resp, err := w.request(http.MethodPut, target, body)
			w.must(expect(resp.status/100 == 2, "PUT %s: got %d %s, %v", target, resp.status, resp.body, err))
		}
		w.do("heal")
		relay.awaitState(5*time.Second, assigner.StateStandalone)
		relay.mustRefuseRemoval("restart it with --assigned-only")

		relay.configureIndexer = nil
		w.do("stop i1; start i1")
		w.within(15*time.Second, "the assigner knows the publisher", func() error {
			got, err := w.machine("a1").operator().Explain(w.ctx, p.id)
			owns := func(place assigner.Place) bool { return place.Indexer == relay.id && place.Role == admin.RoleOwner }
			return expect(slices.ContainsFunc(got.Places, owns), "got %+v, %v; want %s as the owner", got, err, relay)
		})
		p.withdraw(withdrawn)
		p.announce()
		w.awaitContent(15 * time.Second)
		relay.finishJob(admin.JobCheck)
		relay.drain()
		relay.retire(time.Minute)
		w.must(w.machine("i2").finds(w.records...))
		w.awaitContent(10 * time.Second)
	})
}

// The tools of storetheindex can unassign a publisher without the assigner's knowledge. The indexer still has that publisher's content, so
// the assigner must refuse to remove the indexer until an operator has deleted the content.
func TestUnassignedContentKeepsAnIndexerInThePool(t *testing.T) {
	run(t, "indexers=2 replicas=1 stopped", func(w *world) {
		old, p := w.machine("i1"), w.publisher("p1")
		r := p.add(5)
		old.importRecords(p.head(), r)
		w.do("die p1; start i1")
		w.must(old.admin().Unassign(w.ctx, p.id))
		w.do("heal")
		old.awaitState(5*time.Second, assigner.StateActive)
		old.mustRefuseRemoval(p.id.String())
		old.drain()
		w.within(noticeWithin, "health says why the drain does not end", func() error {
			report, err := health.Ask(w.ctx, w.client, w.machine("a1").url(adminPort), "")
			hasRemedy := func(c health.Condition) bool { return strings.Contains(c.Remedy, "remove-provider") }
			return expect(slices.ContainsFunc(report.Conditions, hasRemedy), "got %+v, %v", report, err)
		})
		w.throughout(10*time.Second, func() error { return errors.Join(old.isIn(assigner.StateDraining), w.frontendsFind(r)) })

		w.locked(func() { r.excused = true }) // the operator gives up this content
		w.must(old.admin().RemoveProvider(w.ctx, p.id))
		old.retire(30 * time.Second)
	})
}
