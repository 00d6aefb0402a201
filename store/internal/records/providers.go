package records

import (
	"bytes"
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

func extendedRow(r engine.Reader, provider peer.ID, ctx []byte) (rows.Extended, bool, error) {
	return engine.GetRow(r, rows.ContextKey(rows.PrefixExtended, provider, ctx), rows.Decode[rows.Extended])
}

// RegisterProvider imports a provider's entry from another indexer. It copies the provider's addresses, last ad,
// publisher and publisher addresses, unless this store knows a later ad. It also copies the extended providers of each
// context, unless this store already has a set for that context. It ignores FrozenAt and LastError.
func (c *Store) RegisterProvider(p Provider) error {
	if err := CheckProvider(p); err != nil {
		return err
	}
	return c.s.Change("register provider", p.ID, func(t *state.Tx) error { return TakeOverProvider(t, p) })
}

// TakeOverProvider is like RegisterProvider, as part of a larger transaction. It does not validate p.
func TakeOverProvider(t *state.Tx, p Provider) error {
	w, ok, err := engine.Get[rows.Provider](t.Batch, p.ID)
	if err != nil {
		return err
	}
	if !ok || supersedes(p, w) {
		w.Last = rows.Register{Publisher: p.Publisher}
		w.LastAd, w.LastAdTime = p.LastAd, p.LastAdTime
		if len(p.Addrs) > 0 {
			w.AddrsFrom = w.Last
			w.Addrs = p.Addrs
		}
		if err := t.Put(p.ID, &w); err != nil {
			return err
		}
		if p.Publisher != "" && len(p.PublisherAddrs) > 0 {
			if err := t.SetPublisherAddrs(p.Publisher, p.PublisherAddrs); err != nil {
				return err
			}
		}
	}
	sets := p.Contextual
	if p.Extended != nil {
		sets = append([]ContextualSet{{ExtendedSet: *p.Extended}}, sets...)
	}
	for _, set := range sets {
		key := rows.ContextKey(rows.PrefixExtended, p.ID, set.ContextID)
		known, err := t.Has(key)
		if err != nil {
			return err
		}
		row := rows.Extended{Register: rows.Register{Publisher: p.Publisher}, Set: set.ExtendedSet}
		if known || !row.Held() {
			continue
		}
		if err := t.Set(key, rows.Encode(&row)); err != nil {
			return err
		}
		// The cached summaries of popular multihashes depend on a context's extended providers, but are refreshed only
		// when a record is modified. Report the context's record as modified.
		id, err := recordID(t, p.ID, set.ContextID)
		if err != nil {
			return err
		}
		if id != 0 {
			t.Records = append(t.Records, id)
		}
	}
	return nil
}

// clockTolerance is the allowed clock skew. A timestamp from another indexer is not trusted if it is further in the
// future than this.
const clockTolerance = time.Minute

// supersedes reports whether the provider entry p, which comes from another indexer, should replace this store's entry.
func supersedes(p Provider, own rows.Provider) bool {
	latest := time.Now().Add(clockTolerance)
	if own.LastAd.Defined() && p.LastAdTime.After(latest) && !own.LastAdTime.After(latest) {
		return false
	}
	return !own.LastAdTime.After(p.LastAdTime)
}

// Provider returns a provider's registry entry. ok is false if there is none.
func (c *Store) Provider(id peer.ID) (p Provider, ok bool, err error) {
	err = c.s.ReadSnapshot("read provider", id, func(r engine.Reader) error {
		w, known, err := engine.Get[rows.Provider](r, id)
		if err == nil && known {
			ok = true
			p, err = readProvider(c.s, r, id, w)
		}
		return err
	})
	return p, ok && err == nil, err
}

// ProviderEntry returns a provider's retrieval addresses and the publisher of its last ad, which is empty if it
// has no ad. ok is false if the provider is not in the registry. ProviderEntry reads only a few rows, whereas
// Provider may read a thousand.
func (c *Store) ProviderEntry(id peer.ID) (addrs []string, publisher peer.ID, ok bool, err error) {
	v, err := c.ProviderView(id)
	return v.Addrs, v.Publisher, v.Known, err
}

// ProviderView is the provider information that lookup responses need.
type ProviderView struct {
	Known      bool // the provider is in the registry
	Addrs      []string
	Publisher  peer.ID // publisher of the provider's last ad; empty if there is none
	Chain      *rows.ExtendedSet
	Contextual bool // at least one context has its own extended providers
}

// ProviderView returns the information about a provider that lookup responses need in addition to its records.
func (c *Store) ProviderView(id peer.ID) (v ProviderView, err error) {
	err = c.s.ReadSnapshot("read provider", id, func(r engine.Reader) error {
		w, ok, err := engine.Get[rows.Provider](r, id)
		if err != nil || !ok {
			return err
		}
		v = ProviderView{Known: true, Addrs: w.Addrs, Publisher: w.Last.Publisher}
		if v.Chain, err = readExtended(r, id, nil); err != nil {
			return err
		}
		chain := rows.ContextKey(rows.PrefixExtended, id, nil)
		return engine.ScanPrefix(r, rows.PeerKey(rows.PrefixExtended, id), func(k, _ []byte) error {
			if bytes.Equal(k, chain) {
				return nil
			}
			v.Contextual = true
			return engine.ErrStop
		})
	})
	return v, err
}

// Providers returns all registry entries, ordered by provider ID.
func (c *Store) Providers() (all []Provider, err error) {
	err = c.s.ReadSnapshot("list providers", nil, func(r engine.Reader) error {
		extended, err := engine.NewCursor(r, rows.PrefixExtended)
		if err != nil {
			return err
		}
		publishers := make(map[peer.ID]Provider) // the results of readPublisher
		err = engine.Each(r, func(id peer.ID, w rows.Provider) (err error) {
			p, known := publishers[w.Last.Publisher]
			if !known {
				if p, err = readPublisher(c.s, w.Last.Publisher); err != nil {
					return err
				}
				publishers[p.Publisher] = p
			}
			setRow(&p, id, w)
			// Most providers have no extended providers, and a seek costs far less than a scan.
			prefix := rows.PeerKey(rows.PrefixExtended, id)
			next, err := extended.KeyFrom(prefix)
			if bytes.HasPrefix(next, prefix) {
				err = addExtended(r, &p)
			}
			all = append(all, p)
			return err
		})
		return errors.Join(err, extended.Close())
	})
	return all, err
}

// ProvidersByPublisher returns the IDs of all providers in the registry, grouped by the publisher of their last
// ad.
func (c *Store) ProvidersByPublisher() (map[peer.ID][]peer.ID, error) {
	all := make(map[peer.ID][]peer.ID)
	return all, c.s.ReadSnapshot("list providers by publisher", nil, func(r engine.Reader) error {
		return engine.Each(r, func(id peer.ID, w rows.Provider) error {
			all[w.Last.Publisher] = append(all[w.Last.Publisher], id)
			return nil
		})
	})
}

// readProvider builds a Provider from its row, and adds the extended providers. It also adds what the store knows about
// the provider's publisher: its addresses, its last error, and where a freeze or handoff stopped its ingestion.
func readProvider(s *state.State, r engine.Reader, id peer.ID, w rows.Provider) (Provider, error) {
	p, err := readPublisher(s, w.Last.Publisher)
	setRow(&p, id, w)
	err = errors.Join(err, addExtended(r, &p))
	return p, err
}

// setRow sets the fields of p that come from the provider's own row.
func setRow(p *Provider, id peer.ID, w rows.Provider) {
	p.ID = id
	p.Addrs = w.Addrs
	p.LastAd, p.LastAdTime = w.LastAd, w.LastAdTime
}

// addExtended reads the extended providers of p.
func addExtended(r engine.Reader, p *Provider) error {
	return engine.ScanPrefix(r, rows.PeerKey(rows.PrefixExtended, p.ID), func(k, v []byte) error {
		_, ctx, err := rows.ParseContextKey(rows.PrefixExtended, k)
		if err != nil {
			return err
		}
		x, err := rows.Decode[rows.Extended](v)
		switch {
		case err != nil || !x.Held():
		case len(ctx) == 0:
			p.Extended = &x.Set
		default:
			p.Contextual = append(p.Contextual, ContextualSet{ctx, x.Set})
		}
		if err == nil && len(p.Contextual) == MaxListed {
			err = engine.ErrStop
		}
		return err
	})
}

// readPublisher returns a Provider with only the fields that all providers of a publisher have in common.
func readPublisher(s *state.State, publisher peer.ID) (Provider, error) {
	p := Provider{Publisher: publisher}
	var a rows.Assignment // from the durable state, because other indexers rely on FrozenAt
	err := s.Syncer.Read(func(r engine.Reader) (err error) {
		a, _, err = engine.Get[rows.Assignment](r, p.Publisher)
		return err
	})
	var known *state.Publisher
	var frozen bool
	var frozenAt time.Time
	s.View(func(v state.View) {
		known = v.Publisher(p.Publisher)
		frozen = s.Frozen.Load()
		frozenAt, _ = v.LastFreeze()
	})
	p.PublisherAddrs, p.LastError, p.LastErrorTime = known.Info.Addrs, known.Info.LastError, known.Info.LastErrorTime
	switch {
	case a.Role == rows.RoleHolder: // FrozenAt is undefined unless it was handed off at a checkpoint
		p.FrozenAt, p.FrozenAtTime = a.Stop.Ad, a.Time
	case frozen:
		p.FrozenAt, p.FrozenAtTime = known.Info.Frozen.Ad, frozenAt
	}
	if a.Role != rows.RoleHolder { // a former owner reports no skipped ads, because the new owner ingests them
		p.LeftOut = known.LeftOut
	}
	return p, err
}

// Extended returns the extended provider sets that apply to a record: the chain-level set and the set of the record's
// context. Each is nil if it does not exist.
func (c *Store) Extended(provider peer.ID, contextID []byte) (chain, contextual *rows.ExtendedSet, err error) {
	err = c.s.ReadSnapshot("read extended providers of", provider, func(r engine.Reader) (err error) {
		if chain, err = readExtended(r, provider, nil); err == nil && len(contextID) > 0 {
			contextual, err = readExtended(r, provider, contextID)
		}
		return err
	})
	return chain, contextual, err
}

func readExtended(r engine.Reader, provider peer.ID, ctx []byte) (*rows.ExtendedSet, error) {
	w, ok, err := extendedRow(r, provider, ctx)
	if err != nil || !ok || !w.Held() {
		return nil, err
	}
	w.Set.Publisher, w.Set.Pos = w.Publisher, w.Pos
	return &w.Set, nil
}
