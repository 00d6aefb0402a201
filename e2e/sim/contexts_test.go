package sim

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
)

// This file has the advertisements that do not simply add a new context for the publisher's own provider. The model has one record for
// each advertisement with entries, so several records can belong to one context. Each context has only one publisher, because nothing
// orders the advertisements of different chains.

// contextID returns the context ID under which the record was advertised.
func (r *record) contextID() string { return cmp.Or(r.context, r.name) }

// provider returns the publisher whose identity is the record's provider.
func (r *record) provider() *publisher { return cmp.Or(r.onBehalfOf, r.publisher) }

// addToContextOf appends an advertisement with new multihashes for the context of an earlier record, which may have been removed.
func (p *publisher) addToContextOf(earlier *record, multihashes int) {
	p.advertise(&record{context: earlier.contextID(), onBehalfOf: earlier.onBehalfOf, metadata: earlier.metadata}, multihashes)
}

// addOnBehalfOf appends an advertisement for a new context of another publisher's provider.
func (p *publisher) addOnBehalfOf(provider *publisher) {
	p.w.locked(func() {
		if provider != p && !slices.Contains(provider.agents, p) {
			provider.agents = append(provider.agents, p)
		}
	})
	p.advertise(&record{onBehalfOf: provider, metadata: bitswap}, 3)
}

// reusable returns one record for each removal in the chain whose context is still empty, oldest first.
func (p *publisher) reusable() (records []*record) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	for _, a := range p.chain {
		if a == a.record.removal && len(p.w.inContextOf(a.record)) == 0 {
			records = append(records, a.record)
		}
	}
	return records
}

// inContextOf returns the records that a removal or an update of r's context would affect. They include those of abandoned branches.
// The caller must hold world.mu.
func (w *world) inContextOf(r *record) (records []*record) {
	for _, other := range w.records {
		if other.contextID() == r.contextID() && other.removal == nil {
			records = append(records, other)
		}
	}
	return records
}

// withVariedContexts returns a generated history in which publishers also extend and reuse contexts, next to their other advertisements.
// In one history in three, they also share providers. It has its own random numbers, so it does not change the faults of a seed.
func (s script) withVariedContexts() script {
	rng := rand.New(rand.NewPCG(s.shape.seed, 5))
	additions := []string{"extend P {0,1,3,7}", "reuse P {0,1}; extend P {0,2}"}
	if rng.IntN(3) == 0 {
		additions = append(additions, "share P p1", "share P {p1,p2,p3}")
	}
	varied := script{shape: s.shape}
	for _, step := range s.steps {
		words := strings.Fields(step)
		if !slices.Contains([]string{"publish", "withdraw", "fork"}, words[0]) || rng.IntN(2) == 0 {
			varied.steps = append(varied.steps, step)
			continue
		}
		addition := additions[rng.IntN(len(additions))]
		if words[0] == "withdraw" {
			addition = "reuse P 0"
		}
		addition = strings.ReplaceAll(choose(rng, addition), "P", words[1])
		varied.steps = append(append(varied.steps, step), splitSteps(addition)...)
	}
	return varied
}

// noteRejections is called before each step. While a provider is blocked, the reader rejects what other publishers advertise for it.
// The operator has given those advertisements up, so the pool need not apply them later. The caller must hold world.mu.
func (w *world) noteRejections() {
	isPending := func(a *ad) bool { return a != nil && a.reported.IsZero() }
	for _, r := range w.records {
		if p := r.provider(); p != r.publisher && p.blocked && slices.ContainsFunc([]*ad{r.added, r.update, r.removal}, isPending) {
			r.unspecified = true
		}
	}
}
