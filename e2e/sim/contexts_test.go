package sim

import (
	"cmp"
	"slices"
)

// This file has the advertisements that do not simply add a new context for the publisher's own provider. The model has one record for
// each advertisement with entries, so several records can belong to one context. Each context has only one publisher, because nothing
// orders the advertisements of different chains.

// contextID returns the context ID under which the record was advertised.
func (r *record) contextID() string { return cmp.Or(r.context, r.name) }

// provider returns the publisher whose identity is the record's provider.
func (r *record) provider() *publisher { return cmp.Or(r.onBehalfOf, r.publisher) }

// addToContextOf appends an advertisement with new multihashes for the context of an earlier record, which may have been removed.
func (p *publisher) addToContextOf(earlier *record) {
	p.advertise(&record{context: earlier.contextID(), onBehalfOf: earlier.onBehalfOf, metadata: earlier.metadata}, 3)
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

// noteRejections is called before each step. While a provider is blocked, indexers reject what other publishers advertise for it, and
// their checkpoints pass those advertisements. doc/reference/pools.md does not promise that all replicas apply them later. The caller must
// hold world.mu.
func (w *world) noteRejections() {
	isPending := func(a *ad) bool { return a != nil && a.reported.IsZero() }
	for _, r := range w.records {
		if p := r.provider(); p != r.publisher && p.blocked && slices.ContainsFunc([]*ad{r.added, r.update, r.removal}, isPending) {
			r.unspecified = true
		}
	}
}
