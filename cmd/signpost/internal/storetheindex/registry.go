package storetheindex

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"path"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/syndtr/goleveldb/leveldb"
	"github.com/syndtr/goleveldb/leveldb/util"

	"github.com/signpost-index/signpost/store"
)

// Registry holds the state of storetheindex other than the index: its providers, publishers and sync progress.
type Registry struct {
	Providers  []store.Provider // the providers that lookups return, in ascending order of LastAdTime
	Publishers map[peer.ID]Publisher
	// Frozen is true if storetheindex had stopped ingesting content.
	Frozen bool
	// Continued lists the frozen indexers from which this storetheindex took over publishers. Those indexers still have
	// the content that was published before the handoff.
	Continued []peer.ID
	// Damaged lists the providers whose rows cannot be decoded completely. They are in Providers too.
	Damaged []peer.ID
	// InvalidIDs lists the keys of provider rows that are not peer IDs.
	InvalidIDs []string
}

// Publisher is the state that storetheindex keeps for one publisher.
type Publisher struct {
	// At is the last advertisement that storetheindex fully processed. It is undefined if the chain has to be applied
	// from the first advertisement.
	At      cid.Cid
	Last    bool // at least one provider currently uses this publisher
	Reached bool // the publisher's address is known
}

// Registry reads the Registry from the datastore.
func (d *Dir) Registry() (Registry, error) {
	r := Registry{Publishers: make(map[peer.ID]Publisher)}
	var rows []providerRow
	last, whose := make(map[peer.ID]cid.Cid), make(map[cid.Cid]peer.ID)
	frozen, err := d.row("/freeze/frozen")
	r.Frozen = frozen != nil
	err = errors.Join(err, d.eachRow("/registry/pinfo/", &r.InvalidIDs, func(id peer.ID, value []byte) {
		var row providerRow
		if json.Unmarshal(value, &row) != nil { // the key still identifies the provider
			r.Damaged = append(r.Damaged, id)
		}
		if row.Publisher == id && row.PublisherAddr == "" && len(row.AddrInfo.Addrs) > 0 {
			row.PublisherAddr = row.AddrInfo.Addrs[0] // as storetheindex does when it loads the row
		}
		row.Publisher = cmp.Or(row.Publisher, id)
		rows = append(rows, row)
		r.Providers = append(r.Providers, row.provider(id))
		r.Publishers[row.Publisher] = Publisher{Last: true, Reached: row.PublisherAddr != "" || r.Publishers[row.Publisher].Reached}
	}), d.eachRow("/sync/", nil, func(id peer.ID, value []byte) {
		if at, err := cid.Cast(value); err == nil {
			last[id], whose[at] = at, id
		}
	}), d.eachRow("/assignments-v2/", nil, func(_ peer.ID, value []byte) {
		var from peer.ID
		if json.Unmarshal(value, &from) == nil && from != "" && !slices.Contains(r.Continued, from) {
			r.Continued = append(r.Continued, from)
		}
	}))
	slices.SortStableFunc(r.Providers, func(a, b store.Provider) int { return a.LastAdTime.Compare(b.LastAdTime) })

	// A frozen storetheindex processes advertisements without storing their content. A chain must therefore resume from
	// the last advertisement before the freeze, which each provider's row has in FrozenAt. Collect these advertisements
	// by publisher, most recent freeze first.
	slices.SortStableFunc(rows, func(a, b providerRow) int { return b.FrozenAtTime.Compare(a.FrozenAtTime) })
	frozenAt := make(map[peer.ID][]cid.Cid)
	for _, row := range rows {
		// Skip a FrozenAt that belongs to the chain of the provider's former publisher.
		if row.FrozenAt.Defined() && cmp.Or(whose[row.FrozenAt], row.Publisher) == row.Publisher {
			frozenAt[row.Publisher] = append(frozenAt[row.Publisher], row.FrozenAt)
		}
	}
	for id, at := range last {
		p := r.Publishers[id]
		for _, ad := range append([]cid.Cid{at}, frozenAt[id]...) {
			state, stateErr := d.row("/adProcessed/" + ad.String())
			passed, passedErr := d.row("/adF/" + ad.String())
			err = errors.Join(err, stateErr, passedErr)
			if again := bytes.HasPrefix(state, []byte{2}); again {
				break
			}
			if passed == nil {
				p.At = ad
				break
			}
		}
		r.Publishers[id] = p
	}
	return r, err
}

// eachRow calls fn for each row whose key has the given prefix and ends in a peer ID. It appends the ends of the
// other keys to invalid, unless that is nil.
func (d *Dir) eachRow(below string, invalid *[]string, fn func(id peer.ID, value []byte)) error {
	it := d.rows.NewIterator(util.BytesPrefix([]byte(below)), nil)
	defer it.Release()
	for it.Next() {
		name := path.Base(string(it.Key()))
		if id, err := peer.Decode(name); err == nil {
			fn(id, it.Value())
		} else if invalid != nil {
			*invalid = append(*invalid, name)
		}
	}
	return explain(d.paths[0], it.Error())
}

// row returns the value of a datastore key, or nil if the key does not exist.
func (d *Dir) row(key string) ([]byte, error) {
	value, err := d.rows.Get([]byte(key), nil)
	if errors.Is(err, leveldb.ErrNotFound) {
		return nil, nil
	}
	return value, explain(d.paths[0], err)
}

// providerRow is the JSON form of a provider in the datastore.
type providerRow struct {
	AddrInfo              struct{ Addrs []string }
	LastAdvertisement     cid.Cid
	LastAdvertisementTime time.Time
	Publisher             peer.ID
	PublisherAddr         string
	FrozenAt              cid.Cid
	FrozenAtTime          time.Time
	ExtendedProviders     struct {
		Providers           []extended
		ContextualProviders contexts
	}
}

type extended struct {
	ID       peer.ID `json:"PeerID"`
	Addrs    []string
	Metadata []byte
}

// contexts holds a provider's extended providers for each context ID. It is decoded from a JSON object, but as a list
// of the object's values, because the object may have duplicate keys.
type contexts []struct {
	Providers []extended
	Override  bool
	ContextID []byte
}

func (c *contexts) UnmarshalJSON(b []byte) error {
	dec := json.NewDecoder(bytes.NewReader(b))
	if t, err := dec.Token(); err != nil || t != json.Delim('{') { // the value is null
		return err
	}
	for dec.More() {
		all := append(*c, make(contexts, 1)...)
		_, keyErr := dec.Token()
		if err := errors.Join(keyErr, dec.Decode(&all[len(all)-1])); err != nil {
			return err
		}
		*c = all
	}
	return nil
}

func (row providerRow) provider(id peer.ID) store.Provider {
	p := store.Provider{ID: id, Addrs: row.AddrInfo.Addrs, LastAd: row.LastAdvertisement,
		LastAdTime: row.LastAdvertisementTime, Publisher: row.Publisher}
	if row.PublisherAddr != "" {
		p.PublisherAddrs = []string{row.PublisherAddr}
	}
	if x := row.ExtendedProviders; len(x.Providers) > 0 {
		p.Extended = &store.ExtendedSet{Providers: extendedProviders(x.Providers)}
	}
	for _, c := range row.ExtendedProviders.ContextualProviders {
		p.Contextual = append(p.Contextual, store.ContextualSet{ContextID: c.ContextID,
			ExtendedSet: store.ExtendedSet{Override: c.Override, Providers: extendedProviders(c.Providers)}})
	}
	return p
}

func extendedProviders(all []extended) (out []store.ExtendedProvider) {
	for _, x := range all {
		out = append(out, store.ExtendedProvider(x))
	}
	return out
}
