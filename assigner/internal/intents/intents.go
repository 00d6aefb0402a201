// Package intents stores the settings that operators have requested for a pool (intents), such as drains and pins. It
// writes them to a human-readable file. It also converts them to and from the versioned key-value entries that
// assigners replicate.
package intents

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// Intents is the state that operators have requested for the pool. The actual state is stored at the indexers.
//
// Added and Proposals are sorted by time. Removed is sorted by admin URL. The other lists are sorted by peer ID.
type Intents struct {
	// Added lists members in addition to those in the pool file. Removed lists members that are excluded from the pool,
	// even though they appear in the pool file or in DNS.
	Added   []admin.PoolLine `json:",omitempty"`
	Removed []Removal        `json:",omitempty"`
	// Drains lists the indexers whose publishers and content must move to other indexers.
	Drains []Drain `json:",omitempty"`
	// Copies overrides the number of replicas for individual publishers.
	Copies []Copies `json:",omitempty"`
	// Pins restricts publishers to specific indexers.
	Pins []Pin `json:",omitempty"`
	// Names holds the display names of publishers.
	Names  []Name `json:",omitempty"`
	Policy Policy `json:",omitzero"`
	// NoRebalance disables moving publishers to balance load.
	NoRebalance bool `json:",omitzero"`
	// Exempt lists the indexers that the assigner never suggests removing.
	Exempt []Exemption `json:",omitempty"`
	// Proposals lists the commands that await a second operator's approval.
	Proposals []Proposal `json:",omitempty"`
}

// Removal excludes a member from the pool. It identifies the member by admin URL, peer ID or both.
type Removal struct {
	Admin   string  `json:",omitempty"`
	Indexer peer.ID `json:",omitempty"`
	Wish
}

// Drain is a request to move all publishers and content off an indexer.
type Drain struct {
	Indexer peer.ID
	// Paused suspends the drain: nothing moves off the indexer, but it still gets no new publishers.
	Paused bool `json:",omitzero"`
	Wish
}

// Copies sets the number of replicas for one publisher, from 1 to 64.
type Copies struct {
	Publisher peer.ID
	Copies    int
}

// Pin restricts a publisher to between 1 and 64 indexers.
type Pin struct {
	Publisher peer.ID
	Indexers  []peer.ID
}

// Name is a publisher's display name: one line of at most 64 bytes.
type Name struct {
	Publisher peer.ID
	Name      string
}

// Policy determines which publishers the pool accepts. If Deny is false, Except is a denylist, and all other publishers
// are accepted. If Deny is true, Except is an allowlist.
type Policy struct {
	Deny   bool      `json:",omitzero"`
	Except []peer.ID `json:",omitempty"`
}

// Exemption marks an indexer that the assigner should never suggest removing.
type Exemption struct {
	Indexer peer.ID
	Wish
}

// Proposal is a command that awaits a second operator's approval. By is the first operator's authenticated name.
type Proposal struct {
	ID   string
	Ask  string // the command's HTTP method, path and query
	Text string // description of the command's effect
	Wish
}

// Allows reports whether the pool accepts the publisher.
func (p Policy) Allows(publisher peer.ID) bool {
	_, except := slices.BinarySearch(p.Except, publisher)
	return p.Deny == except
}

// Drained reports whether a drain has been requested for the indexer.
func (in Intents) Drained(indexer peer.ID) bool { return find(in.Drains, indexer) != nil }

// PinnedTo returns the indexers that the publisher is pinned to, or nil if it is not pinned. The caller must not modify
// the slice.
func (in Intents) PinnedTo(publisher peer.ID) []peer.ID {
	if p := find(in.Pins, publisher); p != nil {
		return p.Indexers
	}
	return nil
}

// Requests wraps the operator settings (Intents) with methods for the assigner's internal use. Changes are
// copy-on-write: they replace a list instead of modifying it, so earlier copies of a Requests value are unaffected.
type Requests struct{ Intents }

// DrainOf returns the indexer's drain. ok is false if there is none.
func (in Requests) DrainOf(indexer peer.ID) (d Drain, ok bool) {
	if found := find(in.Drains, indexer); found != nil {
		return *found, true
	}
	return d, false
}

// Exempts reports whether the indexer has an Exemption.
func (in Requests) Exempts(indexer peer.ID) bool { return find(in.Exempt, indexer) != nil }

// Removes reports whether an operator has removed the member with the given admin URL or peer ID. The peer ID may be
// empty. The result is always false for a URL that is listed in Added. An operator can therefore remove an indexer, and
// add it again at a new address.
func (in Requests) Removes(adminURL string, id peer.ID) bool {
	added := slices.ContainsFunc(in.Added, func(l admin.PoolLine) bool { return l.Admin != "" && l.Admin == adminURL })
	return !added && slices.ContainsFunc(in.Removed, func(r Removal) bool {
		return r.Admin != "" && r.Admin == adminURL || r.Indexer != "" && r.Indexer == id
	})
}

// peerSetting is an operator setting that concerns one indexer or publisher. Each list in Intents has at most one
// setting per peer ID.
type peerSetting interface{ about() peer.ID }

func (d Drain) about() peer.ID     { return d.Indexer }
func (e Exemption) about() peer.ID { return e.Indexer }
func (c Copies) about() peer.ID    { return c.Publisher }
func (p Pin) about() peer.ID       { return p.Publisher }
func (n Name) about() peer.ID      { return n.Publisher }

func search[T peerSetting](list []T, id peer.ID) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(t T, id peer.ID) int { return cmp.Compare(t.about(), id) })
}

func find[T peerSetting](list []T, id peer.ID) *T {
	if i, ok := search(list, id); ok {
		return &list[i]
	}
	return nil
}

// MaxText is the maximum length of Wish.By and Wish.Reason, in bytes.
const MaxText = 256

// Wish records who requested a change to the pool, when and why. By and Reason are optional free text: one line of at
// most 256 bytes each.
type Wish struct { // no exported methods, because the types that embed it would inherit them
	Since  time.Time `json:",omitzero"`
	By     string    `json:",omitempty"`
	Reason string    `json:",omitempty"`
}

// Plain returns w in the form that the intents file stores: single-line text, and a UTC time in whole seconds.
func Plain(w Wish) Wish {
	w.By, w.Reason = PlainText(w.By), PlainText(w.Reason)
	w.Since = w.Since.UTC().Truncate(time.Second)
	return w
}

// PlainText returns s as a single printable line of at most MaxText bytes.
func PlainText(s string) string {
	s = api.PlainText(s, MaxText)
	return api.PlainText(s[:min(len(s), MaxText)], 0) // drops a rune that the truncation split
}

// Limits on the number and size of operator settings.
const (
	maxAddedLines = 1000
	maxRequests   = 10_000 // entries in each list that has no limit of its own
	maxProposals  = 100
	maxAsk        = 16 << 10 // bytes in Proposal.Ask
	MaxPinned     = 64       // indexers per pin
	MaxCopies     = 64
	maxName       = 64 // bytes
)

// Add adds a member or a DNS name to the pool, given as a line in the pool file's format. It cancels an earlier removal
// of the same admin URL.
func (in *Requests) Add(l admin.PoolLine) error {
	for _, old := range in.Added {
		if old.String() == l.String() || l.Admin != "" && old.Admin == l.Admin || l.Name() != "" && old.Name() == l.Name() {
			return fmt.Errorf("%w: the member was already added, as %s", admin.ErrRefused, old)
		}
	}
	if len(in.Added) >= maxAddedLines {
		return fmt.Errorf("%w: the limit of %d added members is reached: move them to the pool file", admin.ErrRefused, maxAddedLines)
	}
	in.Added = append(slices.Clone(in.Added), l)
	in.Removed = without(in.Removed, func(r Removal) bool { return l.Admin != "" && r.Admin == l.Admin })
	return nil
}

// Unadd deletes the entries of Added for which the predicate returns true.
func (in *Requests) Unadd(matches func(admin.PoolLine) bool) { in.Added = without(in.Added, matches) }

// Remove removes a member: it deletes the member's entry in Added, its drain and its exemption. listedElsewhere must be
// true if the pool file or a DNS name also lists the member. Remove then appends r to Removed, so that the assigner
// ignores that listing.
func (in *Requests) Remove(r Removal, listedElsewhere bool) error {
	if r.Admin == "" && r.Indexer == "" {
		return fmt.Errorf("%w: name the indexer by its admin URL or its peer ID", admin.ErrBadRequest)
	}
	in.Unadd(func(l admin.PoolLine) bool { return l.Admin != "" && l.Admin == r.Admin })
	if r.Indexer != "" {
		drop(&in.Drains, r.Indexer)
		drop(&in.Exempt, r.Indexer)
	}
	if !listedElsewhere || in.Removes(r.Admin, r.Indexer) {
		return nil
	}
	if len(in.Removed) >= maxRequests {
		return fmt.Errorf("%w: the limit of %d removed members is reached: delete them from the pool file", admin.ErrRefused, maxRequests)
	}
	r.Wish = Plain(r.Wish)
	in.Removed = append(slices.Clone(in.Removed), r)
	slices.SortFunc(in.Removed, func(a, b Removal) int {
		return cmp.Or(cmp.Compare(a.Admin, b.Admin), cmp.Compare(a.Indexer, b.Indexer))
	})
	return nil
}

// Drain requests a drain of an indexer.
func (in *Requests) Drain(d Drain) error {
	d.Wish = Plain(d.Wish)
	return put(&in.Drains, d)
}

// Undrain ends a drain.
func (in *Requests) Undrain(indexer peer.ID) error {
	if !drop(&in.Drains, indexer) {
		return fmt.Errorf("%w: no drain was requested for indexer %s", admin.ErrNotFound, indexer)
	}
	return nil
}

// PauseDrain pauses or resumes a drain.
func (in *Requests) PauseDrain(indexer peer.ID, paused bool) error {
	d, ok := in.DrainOf(indexer)
	if !ok {
		return fmt.Errorf("%w: no drain was requested for indexer %s", admin.ErrNotFound, indexer)
	}
	d.Paused = paused
	return put(&in.Drains, d)
}

// AddExemption excludes an indexer from suggestions for removal.
func (in *Requests) AddExemption(e Exemption) error {
	e.Wish = Plain(e.Wish)
	return put(&in.Exempt, e)
}

// DropExemption deletes an exemption.
func (in *Requests) DropExemption(indexer peer.ID) error {
	if !drop(&in.Exempt, indexer) {
		return fmt.Errorf("%w: indexer %s is not exempt", admin.ErrNotFound, indexer)
	}
	return nil
}

// SetCopies overrides the number of replicas for a publisher. A value of 0 restores the default.
func (in *Requests) SetCopies(publisher peer.ID, copies int) error {
	switch {
	case copies == 0:
		drop(&in.Copies, publisher)
		return nil
	case copies < 0 || copies > MaxCopies:
		return fmt.Errorf("%w: %d replicas: want 1 to %d, or 0 for the pool's default", admin.ErrBadRequest, copies, MaxCopies)
	}
	return put(&in.Copies, Copies{publisher, copies})
}

// Pin pins a publisher to indexers. An empty list unpins it.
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

// SetName sets a publisher's display name. An empty name deletes it.
func (in *Requests) SetName(n Name) error {
	n.Name = PlainText(n.Name)
	switch {
	case n.Name == "":
		drop(&in.Names, n.Publisher)
		return nil
	case len(n.Name) > maxName:
		return fmt.Errorf("%w: the name has %d bytes, want at most %d", admin.ErrBadRequest, len(n.Name), maxName)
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

// Propose adds p. If the same command has already been proposed, it returns the existing proposal instead.
func (in *Requests) Propose(p Proposal) (Proposal, error) {
	for _, old := range in.Proposals {
		if old.Ask == p.Ask {
			return old, nil
		}
	}
	switch {
	case len(p.Ask) > maxAsk:
		return p, fmt.Errorf("%w: the request is too large to store for a second operator", admin.ErrBadRequest)
	case len(in.Proposals) >= maxProposals:
		return p, fmt.Errorf("%w: %d requests are already waiting for a second operator: confirm or withdraw some first",
			admin.ErrRefused, maxProposals)
	}
	p.Text, p.Wish = PlainText(p.Text), Plain(p.Wish)
	in.Proposals = append(slices.Clone(in.Proposals), p)
	return p, nil
}

// TakeProposal removes and returns the proposal with the given ID.
func (in *Requests) TakeProposal(id string) (Proposal, error) {
	n := slices.IndexFunc(in.Proposals, func(p Proposal) bool { return p.ID == id })
	if n < 0 {
		return Proposal{}, advice.Errorf("%w: no request %.100q is waiting for a second operator; "+
			"%s shows the pending requests", admin.ErrNotFound, id, advice.PoolList.With())
	}
	p := in.Proposals[n]
	in.Proposals = slices.Delete(slices.Clone(in.Proposals), n, n+1)
	return p, nil
}

var errFull = fmt.Errorf("%w: the limit of %d stored requests of this kind is reached: remove some first", admin.ErrRefused, maxRequests)

// put inserts t into the sorted list, overwriting any element with the same peer ID. It modifies a copy of the list,
// and stores the copy in *list.
func put[T peerSetting](list *[]T, t T) error {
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

// drop deletes the element with the given peer ID from the list, and reports whether there was such an element. It
// modifies a copy of the list, and stores the copy in *list.
func drop[T peerSetting](list *[]T, id peer.ID) bool {
	i, found := search(*list, id)
	if found {
		*list = slices.Delete(slices.Clone(*list), i, i+1)
	}
	return found
}

func without[T any](list []T, so func(T) bool) []T { return slices.DeleteFunc(slices.Clone(list), so) }
