// Package intents has the operator's requests: the state that a pool should have. It keeps
// them in a file for people to read.
package intents

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
)

// Intents are the operator's requests: the state that the pool should have. The
// indexers know the state that it has. Lists are sorted by publisher or indexer, added
// members and proposals by time.
type Intents struct {
	// Added are members besides those of the pool file, Removed members of either
	// that are left out.
	Added   []admin.PoolLine `json:",omitempty"`
	Removed []Removal        `json:",omitempty"`
	// Drains are indexers to be emptied.
	Drains []Drain `json:",omitempty"`
	// Copies are publishers with a replication of their own.
	Copies []Copies `json:",omitempty"`
	// Pins are publishers that go to certain indexers and to no other.
	Pins []Pin `json:",omitempty"`
	// Names are what pages and lists call publishers.
	Names  []Name `json:",omitempty"`
	Policy Policy `json:",omitzero"`
	// NoRebalance: publishers are not moved to even out load.
	NoRebalance bool `json:",omitzero"`
	// Exempt are indexers that are never said to be dispensable.
	Exempt []Exemption `json:",omitempty"`
	// Proposals wait for a second operator.
	Proposals []Proposal `json:",omitempty"`
}

// Removal is a member that is left out of the pool, by its admin URL, its ID or both.
type Removal struct {
	Admin   string  `json:",omitempty"`
	Indexer peer.ID `json:",omitempty"`
	Wish
}

// Drain is an indexer that the assigner empties.
type Drain struct {
	Indexer peer.ID
	Paused  bool `json:",omitzero"` // nothing moves, and nothing comes
	Wish
}

// Copies is the replication of one publisher, from 1 to 64.
type Copies struct {
	Publisher peer.ID
	Copies    int
}

// Pin binds a publisher to indexers, 1 to 64.
type Pin struct {
	Publisher peer.ID
	Indexers  []peer.ID
}

// Name is what operators call a publisher: one line of at most 64 bytes.
type Name struct {
	Publisher peer.ID
	Name      string
}

// Policy says which publishers the pool takes: all except the listed ones or, with
// Deny, only the listed ones.
type Policy struct {
	Deny   bool      `json:",omitzero"`
	Except []peer.ID `json:",omitempty"`
}

// Exemption is an indexer that the operator wants to keep.
type Exemption struct {
	Indexer peer.ID
	Wish
}

// Proposal is an operator request that waits until a second operator confirms it. By is
// the name that the first operator has in the file of callers.
type Proposal struct {
	ID   string
	Ask  string // the request: method, path and query of the operator's API
	Text string // what the confirmed request has done
	Wish
}

// Allows reports whether the pool takes the publisher.
func (p Policy) Allows(publisher peer.ID) bool {
	_, except := slices.BinarySearch(p.Except, publisher)
	return p.Deny == except
}

// Drained reports whether the indexer is to be emptied.
func (in Intents) Drained(indexer peer.ID) bool { return find(in.Drains, indexer) != nil }

// CopiesOf is the replication of the publisher, or def if it has none of its own.
func (in Intents) CopiesOf(publisher peer.ID, def int) int {
	if c := find(in.Copies, publisher); c != nil {
		return c.Copies
	}
	return def
}

// PinnedTo returns the indexers the publisher goes to and no other, or nil if it
// may go anywhere. The caller does not change them.
func (in Intents) PinnedTo(publisher peer.ID) []peer.ID {
	if p := find(in.Pins, publisher); p != nil {
		return p.Indexers
	}
	return nil
}

// Requests are Intents as the assigner works with them. A change makes new lists, so a
// copy of older Requests stays as it is.
type Requests struct{ Intents }

// DrainOf is the request to empty the indexer; ok is false if there is none.
func (in Requests) DrainOf(indexer peer.ID) (d Drain, ok bool) {
	if found := find(in.Drains, indexer); found != nil {
		return *found, true
	}
	return d, false
}

// Exempts reports whether the indexer is never said to be dispensable.
func (in Requests) Exempts(indexer peer.ID) bool { return find(in.Exempt, indexer) != nil }

// Removes reports whether an operator removed the member at the admin URL. Its ID may not be known yet.
// An operator may have added a removed indexer again, at another address.
func (in Requests) Removes(adminURL string, id peer.ID) bool {
	added := slices.ContainsFunc(in.Added, func(l admin.PoolLine) bool { return l.Admin != "" && l.Admin == adminURL })
	return !added && slices.ContainsFunc(in.Removed, func(r Removal) bool {
		return r.Admin != "" && r.Admin == adminURL || r.Indexer != "" && r.Indexer == id
	})
}

// about is a request about one indexer or publisher. A list has at most one about each.
type about interface{ about() peer.ID }

func (d Drain) about() peer.ID     { return d.Indexer }
func (e Exemption) about() peer.ID { return e.Indexer }
func (c Copies) about() peer.ID    { return c.Publisher }
func (p Pin) about() peer.ID       { return p.Publisher }
func (n Name) about() peer.ID      { return n.Publisher }

func search[T about](list []T, id peer.ID) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(t T, id peer.ID) int { return cmp.Compare(t.about(), id) })
}

func find[T about](list []T, id peer.ID) *T {
	if i, ok := search(list, id); ok {
		return &list[i]
	}
	return nil
}

// MaxText is the length of a text of a Wish, in bytes.
const MaxText = 256

// Wish says when, why and by whom an operator request was made. The two texts are for
// people: one line of at most 256 bytes each, or empty.
type Wish struct { // without methods, since the types that embed it would have them too
	Since  time.Time `json:",omitzero"`
	By     string    `json:",omitempty"`
	Reason string    `json:",omitempty"`
}

// Plain is w as it can be written into a line.
func Plain(w Wish) Wish {
	w.By, w.Reason = PlainText(w.By), PlainText(w.Reason)
	w.Since = w.Since.UTC().Truncate(time.Second)
	return w
}

// PlainText is s on one line, printable, and at most MaxText long.
func PlainText(s string) string {
	s = api.PlainText(s, MaxText)
	return api.PlainText(s[:min(len(s), MaxText)], 0) // a character cut in two is gone
}

// Bounds of Requests.
const (
	maxAddedLines = 1000
	maxRequests   = 10_000 // of each other kind
	maxProposals  = 100
	maxAsk        = 16 << 10 // bytes of a proposal
	MaxPinned     = 64       // indexers of one pin
	MaxCopies     = 64
	maxName       = 64 // bytes
)

// Add puts a line into the pool. A member that was removed, and is named by the
// same admin URL, comes back.
func (in *Requests) Add(l admin.PoolLine) error {
	for _, old := range in.Added {
		if old.String() == l.String() || l.Admin != "" && old.Admin == l.Admin || l.Name() != "" && old.Name() == l.Name() {
			return fmt.Errorf("%w: it was added already, as %s", admin.ErrRefused, old)
		}
	}
	if len(in.Added) >= maxAddedLines {
		return fmt.Errorf("%w: %d members were added already: write them into the pool file", admin.ErrRefused, maxAddedLines)
	}
	in.Added = append(slices.Clone(in.Added), l)
	in.Removed = without(in.Removed, func(r Removal) bool { return l.Admin != "" && r.Admin == l.Admin })
	return nil
}

// Unadd takes back the lines of which so returns true.
func (in *Requests) Unadd(so func(admin.PoolLine) bool) { in.Added = without(in.Added, so) }

// Remove leaves a member out. It takes back a line that added the member. If elsewhere is true, the pool
// file or a DNS name brings the member as well, and the assigner passes it over there.
func (in *Requests) Remove(r Removal, elsewhere bool) error {
	if r.Admin == "" && r.Indexer == "" {
		return fmt.Errorf("%w: name the indexer by its admin URL or its peer ID", admin.ErrBadRequest)
	}
	in.Unadd(func(l admin.PoolLine) bool { return l.Admin != "" && l.Admin == r.Admin })
	if r.Indexer != "" {
		drop(&in.Drains, r.Indexer)
		drop(&in.Exempt, r.Indexer)
	}
	if !elsewhere || in.Removes(r.Admin, r.Indexer) {
		return nil
	}
	if len(in.Removed) >= maxRequests {
		return fmt.Errorf("%w: %d members are removed already: take them out of the pool file", admin.ErrRefused, maxRequests)
	}
	r.Wish = Plain(r.Wish)
	in.Removed = append(slices.Clone(in.Removed), r)
	slices.SortFunc(in.Removed, func(a, b Removal) int {
		return cmp.Or(cmp.Compare(a.Admin, b.Admin), cmp.Compare(a.Indexer, b.Indexer))
	})
	return nil
}

// Drain has an indexer emptied.
func (in *Requests) Drain(d Drain) error {
	d.Wish = Plain(d.Wish)
	return put(&in.Drains, d)
}

// Undrain ends a drain.
func (in *Requests) Undrain(indexer peer.ID) error {
	if !drop(&in.Drains, indexer) {
		return fmt.Errorf("%w: indexer %s is not drained", admin.ErrNotFound, indexer)
	}
	return nil
}

// PauseDrain has a drain stop, or go on.
func (in *Requests) PauseDrain(indexer peer.ID, paused bool) error {
	d, ok := in.DrainOf(indexer)
	if !ok {
		return fmt.Errorf("%w: indexer %s is not drained", admin.ErrNotFound, indexer)
	}
	d.Paused = paused
	return put(&in.Drains, d)
}

// AddExemption has an indexer never said to be dispensable.
func (in *Requests) AddExemption(e Exemption) error {
	e.Wish = Plain(e.Wish)
	return put(&in.Exempt, e)
}

// DropExemption ends an exemption.
func (in *Requests) DropExemption(indexer peer.ID) error {
	if !drop(&in.Exempt, indexer) {
		return fmt.Errorf("%w: indexer %s is not exempt", admin.ErrNotFound, indexer)
	}
	return nil
}

// SetCopies gives a publisher a replication of its own; 0 takes it away.
func (in *Requests) SetCopies(publisher peer.ID, copies int) error {
	switch {
	case copies == 0:
		drop(&in.Copies, publisher)
		return nil
	case copies < 0 || copies > MaxCopies:
		return fmt.Errorf("%w: %d copies: want 1 to %d, or 0 for the pool's setting", admin.ErrBadRequest, copies, MaxCopies)
	}
	return put(&in.Copies, Copies{publisher, copies})
}

// Pin binds a publisher to indexers; none frees it.
func (in *Requests) Pin(publisher peer.ID, indexers []peer.ID) error {
	indexers = slices.Compact(slices.Sorted(slices.Values(indexers)))
	switch {
	case len(indexers) == 0:
		drop(&in.Pins, publisher)
		return nil
	case len(indexers) > MaxPinned:
		return fmt.Errorf("%w: %d indexers: want at most %d", admin.ErrBadRequest, len(indexers), MaxPinned)
	}
	return put(&in.Pins, Pin{publisher, indexers})
}

// SetName gives a publisher a name; an empty one takes it away.
func (in *Requests) SetName(n Name) error {
	switch n.Name = PlainText(n.Name); {
	case n.Name == "":
		drop(&in.Names, n.Publisher)
		return nil
	case len(n.Name) > maxName:
		return fmt.Errorf("%w: a name of %d bytes, at most %d", admin.ErrBadRequest, len(n.Name), maxName)
	}
	return put(&in.Names, n)
}

// SetAllowed allows or denies one publisher.
func (in *Requests) SetAllowed(publisher peer.ID, allowed bool) error {
	at, listed := slices.BinarySearch(in.Policy.Except, publisher)
	switch except := allowed == in.Policy.Deny; {
	case except == listed:
		return nil
	case listed:
		in.Policy.Except = slices.Delete(slices.Clone(in.Policy.Except), at, at+1)
		return nil
	case len(in.Policy.Except) >= maxRequests:
		return errFull
	}
	in.Policy.Except = slices.Insert(slices.Clone(in.Policy.Except), at, publisher)
	return nil
}

// Propose adds p. If the same is proposed already, it returns that instead.
func (in *Requests) Propose(p Proposal) (Proposal, error) {
	for _, old := range in.Proposals {
		if old.Ask == p.Ask {
			return old, nil
		}
	}
	switch {
	case len(p.Ask) > maxAsk:
		return p, fmt.Errorf("%w: the request is too long to wait for a second operator", admin.ErrBadRequest)
	case len(in.Proposals) >= maxProposals:
		return p, fmt.Errorf("%w: %d requests wait for a second operator already", admin.ErrRefused, maxProposals)
	}
	p.Text, p.Wish = PlainText(p.Text), Plain(p.Wish)
	in.Proposals = append(slices.Clone(in.Proposals), p)
	return p, nil
}

// TakeProposal takes a proposal out.
func (in *Requests) TakeProposal(id string) (Proposal, error) {
	n := slices.IndexFunc(in.Proposals, func(p Proposal) bool { return p.ID == id })
	if n < 0 {
		return Proposal{}, fmt.Errorf("%w: no request %.100q waits for a second operator; signpost pool list shows those that do", admin.ErrNotFound, id)
	}
	p := in.Proposals[n]
	in.Proposals = slices.Delete(slices.Clone(in.Proposals), n, n+1)
	return p, nil
}

var errFull = fmt.Errorf("%w: there are %d such requests already, which is all there is room for", admin.ErrRefused, maxRequests)

// put replaces list by one that has t, in place of the element about the same peer.
func put[T about](list *[]T, t T) error {
	i, found := search(*list, t.about())
	if !found && len(*list) >= maxRequests {
		return errFull
	}
	*list = slices.Clone(*list)
	if found {
		(*list)[i] = t
	} else {
		*list = slices.Insert(*list, i, t)
	}
	return nil
}

// drop replaces list by one without its element about id, and reports whether there was one.
func drop[T about](list *[]T, id peer.ID) bool {
	i, found := search(*list, id)
	if found {
		*list = slices.Delete(slices.Clone(*list), i, i+1)
	}
	return found
}

func without[T any](list []T, so func(T) bool) []T { return slices.DeleteFunc(slices.Clone(list), so) }
