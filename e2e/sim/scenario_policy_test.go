package sim

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// hides checks that a daemon answers "not found" for the records.
func (m *machine) hides(records ...*record) (err error) {
	for _, r := range records {
		err = errors.Join(err, m.answers(r.multihashes[0], http.StatusNotFound, nil))
	}
	return err
}

// differingRules returns the detail of the condition policy-differs, or "".
func (w *world) differingRules() string {
	report, err := w.primary().askHealth(membership.Pool)
	w.must(err)
	for _, c := range report.Conditions {
		if c.Code == health.PolicyDiffers {
			return c.Detail
		}
	}
	return ""
}

func TestDeniedPublisherIsNotFetched(t *testing.T) {
	run(t, "serve=2 replicas=2", func(w *world) {
		w.do("publish p1 2; settle; stop s2; at s1 deny p1; wait 1s")
		p := w.publisher("p1")
		older, newer := p.live(), p.add(3)
		w.do("start s2; ready s2; restart s1; join s3; retire s2")
		for _, m := range w.members() {
			w.must(errors.Join(m.finds(older...), m.hides(newer)))
		}
		w.do("settle")
	})
}

// Only the assigner can tell the indexer of the denial.
func TestOnlyIndexerLearnsOfADenialBeforeItFetches(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=1 frontends=1", func(w *world) {
		w.do("publish p1 2; wait 10s; crash i1; at a1 deny p1; wait 20s")
		newer := w.publisher("p1").add(3)
		w.do("start i1; wait 20s")
		w.must(w.machine("f1").hides(newer))
		w.do("settle")
	})
}

func TestIndexerLearnsOfABlockBeforeItServes(t *testing.T) {
	run(t, "indexers=2 replicas=2 assigners=1 frontends=1", func(w *world) {
		w.do("publish p1 2; wait 10s; crash i1; at a1 block p1; crash a1; start i1")
		w.must(w.machine("i1").hides(w.publisher("p1").live()...))
	})
}

func TestPolicyDoesNotStallADrain(t *testing.T) {
	const synced, syncing = "publish p1 3; wait 20s; ", "publish p1 2; wait 20s; slow p1 1s; publish p1 8; wait "
	for name, steps := range map[string]string{
		"denied":                 synced + "at a1 deny p1",
		"blocked":                synced + "at a1 block p1",
		"deleted":                synced + "at a1 delete p1",
		"blocked by each":        synced + "block p1",
		"denied during a walk":   syncing + "5s; at a1 deny p1",
		"blocked during a sync":  syncing + "11s; at a1 block p1",
		"deleted during a sync":  syncing + "11s; at a1 delete p1",
		"blocked in first sync":  "wait 10s; slow p1 1s; publish p1 30; wait 12s; at a1 block p1",
		"blocked with lost ad":   synced + "publish p1 3; lose-ad p1 1; wait 20s; at a1 block p1",
		"denied with lost block": synced + "publish p1 3; lose-entries p1 1; wait 20s; at a1 deny p1",
	} {
		t.Run(name, func(t *testing.T) {
			run(t, "indexers=2 replicas=2 assigners=1 frontends=1", func(w *world) {
				w.do(steps + "; at a1 add i3")
				if strings.HasSuffix(name, "by each") {
					w.do("block p1")
				}
				w.machine("i1").drain()
				w.machine("i1").retire(3 * time.Minute)
				w.within(time.Minute, "the pool is healthy", func() error { return expect(w.healthy(), "it is not") })
				w.do("probe i2; settle")
			})
		})
	}
}

func TestDeletionIsNotLiftedWhileAnIndexerHasTheContent(t *testing.T) {
	run(t, "indexers=2 replicas=2 assigners=1 frontends=1", func(w *world) {
		w.do("publish p1 2; wait 20s; die p1; crash i2; at a1 delete p1; at a1 block p1; wait 10s")
		p, f := w.publisher("p1"), w.machine("f1")
		w.must(f.hides(p.live()...))
		w.must(f.shows(findPort, "/provider/"+p.id.String(), "This index itself serves none of its content"))
		_, err := w.primary().operator().ChangeProvider(w.ctx, p.id, "allow", nil, assigner.Wish{})
		w.must(expect(errors.Is(err, admin.ErrRefused), "got %v, want a refusal", err))
		w.do("settle")
		w.must(expect(!p.blocked, "the provider is still blocked"))
		w.must(f.hides(p.live()...))
	})
}

func TestOwnPolicyOfAnIndexerStaysUntilThePoolAllows(t *testing.T) {
	run(t, "indexers=2 replicas=2 assigners=1 frontends=1", func(w *world) {
		w.do("publish p1 2; publish p2 2; wait 20s")
		p, i1 := w.publisher("p1"), w.machine("i1")
		w.locked(func() { p.blocked = true })
		w.must(i1.admin().Block(w.ctx, p.id))
		w.do("at a1 block p2; wait 30s")
		w.must(i1.hides(p.live()...))
		detail := w.differingRules()
		w.must(expect(strings.Contains(detail, "own policies differ") && strings.Contains(detail, i1.addr.String()), "got %q", detail))

		w.ok(w.primary().operator().ChangeProvider(w.ctx, p.id, "allow", nil, assigner.Wish{}))
		w.do("wait 10s")
		w.must(i1.finds(p.live()...))
		w.must(expect(w.differingRules() == "", "got %q, want no difference", w.differingRules()))
	})
}

// Content stays indexed when its delegation ends. A new owner would reject its advertisements, so it must wait for a copy.
func TestDrainKeepsTheContentOfAnEndedDelegation(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=1 frontends=1", func(w *world) {
		agent, customer, operator := w.publisher("p1"), w.publisher("p2"), w.primary().operator()
		w.ok(operator.ChangeProvider(w.ctx, customer.id, "delegate", []peer.ID{agent.id}, assigner.Wish{}))
		key := digest("delegated")
		block, err := (&schema.EntryChunk{Entries: []multihash.Multihash{key}}).Encode(schema.DagCBOR)
		w.must(err)
		// The model expects each publisher to be its own provider, so it must ignore this record.
		r := &record{publisher: customer, name: "delegated", multihashes: []multihash.Multihash{key}, unspecified: true}
		agent.push(r, schema.Advertisement{Provider: customer.id.String(), Entries: agent.blocks.Put(block, schema.DagCBOR), Metadata: bitswap})
		w.do("publish p1 1; wait 20s; at a1 add i2; wait 10s; cut i2 i1")
		w.ok(operator.ChangeProvider(w.ctx, customer.id, "undelegate", nil, assigner.Wish{}))

		w.machine("i1").drain()
		w.do("wait 1m; mend i2")
		w.machine("i1").retire(2 * time.Minute)
		w.do("wait 10s")
		w.must(w.machine("f1").answers(key, http.StatusOK, nil))
	})
}
