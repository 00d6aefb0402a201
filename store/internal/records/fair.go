package records

import (
	"cmp"
	"slices"
)

// roundRobinValues is like appendValues, but handles any number of IDs. It returns at most limit records, chosen
// round-robin as described at store.Store.Find. It does not use the record cache.
func (l *lookup) roundRobinValues(ids []uint64, limit int) ([]Value, error) {
	m, err := new(summary).update(l.s, l.rows(), ids, nil)
	if err != nil {
		return nil, err
	}
	var providers [][]Ref
	for _, protocols := range m.byProviderAndProtocols() {
		gone, err := l.isProviderRemoved(protocols.provider)
		if err != nil {
			return nil, err
		}
		if !gone {
			providers = append(providers, interleave(protocols.refs, limit))
		}
	}
	refs := interleave(providers, limit)
	slices.SortFunc(refs, func(a, b Ref) int { return cmp.Compare(a.ID, b.ID) })
	found, err := readRefs(l.s, l.rows(), refs)
	values := make([]Value, len(found))
	for i, v := range found {
		values[i] = *v // v is not nil, because the summary was made from the same snapshot
	}
	return values, err
}

// providerRefs holds the records of one provider, with one list per set of protocols. Each list is newest first.
type providerRefs struct {
	provider uint32
	refs     [][]Ref
}

// byProviderAndProtocols merges the summary's groups into one list per provider and set of protocols. The groups in a
// list differ only in their publisher or their extended providers. Positions of different publishers are not
// comparable, so publishers are ordered by the ID of their newest record, highest first.
func (m *summary) byProviderAndProtocols() []providerRefs {
	merged := make(map[groupKey][]Ref)
	var keys []groupKey
	for i, key := range m.keys {
		key.extended = 0
		if merged[key] == nil {
			keys = append(keys, key)
		}
		merged[key] = append(merged[key], m.groups[i].Refs...)
	}
	for _, refs := range merged {
		sortNearlySorted(refs)
	}
	slices.SortFunc(keys, func(a, b groupKey) int {
		return cmp.Or(cmp.Compare(a.provider, b.provider), cmp.Compare(a.protocols, b.protocols),
			cmp.Compare(merged[b][0].ID, merged[a][0].ID))
	})
	var providers []providerRefs
	for i, key := range keys {
		if i == 0 || key.provider != keys[i-1].provider {
			providers = append(providers, providerRefs{provider: key.provider})
		}
		p := &providers[len(providers)-1]
		if len(p.refs) == 0 || key.protocols != keys[i-1].protocols {
			p.refs = append(p.refs, nil)
		}
		p.refs[len(p.refs)-1] = append(p.refs[len(p.refs)-1], merged[key]...)
	}
	return providers
}

// interleave takes elements from the lists round-robin, until it has limit elements or the lists are exhausted. No list
// may be empty. interleave modifies the outer slice.
func interleave(lists [][]Ref, limit int) []Ref {
	var refs []Ref
	for round := 0; len(lists) > 0 && len(refs) < limit; round++ {
		for _, list := range lists[:min(len(lists), limit-len(refs))] {
			refs = append(refs, list[round])
		}
		lists = slices.DeleteFunc(lists, func(list []Ref) bool { return len(list) == round+1 })
	}
	return refs
}
