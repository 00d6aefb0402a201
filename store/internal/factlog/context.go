package factlog

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Context is what a log knows about one context. It is valid only during its transaction, which keeps it up to date.
type Context struct {
	Key facts.ContextKey

	t      *Tx
	row    rows.ContextIndex
	stored []byte // the row's value on disk, or nil
}

// Context returns the state of a context, which is empty if the log knows nothing about it.
func (t *Tx) Context(key facts.ContextKey) *Context {
	c := t.contexts.byKey[key]
	if c == nil {
		c = &Context{Key: key, t: t}
		c.stored = readInto(t, rows.ContextRowKey(rows.PrefixMembers, t.log.number, key), &c.row)
		t.contexts.add(key, c)
	}
	return c
}

// LoadedContexts returns the contexts that the transaction has touched so far. Only these can have become dirty during it.
func (t *Tx) LoadedContexts() []*Context { return t.contexts.all }

// DirtyContexts returns up to limit contexts that needed work when the transaction began.
func (t *Tx) DirtyContexts(limit int) (contexts []*Context) {
	limit = int(min(uint64(limit), t.Head.Dirty))
	if limit == 0 {
		return nil
	}
	t.Fail(engine.ScanPrefix(t.reader, rows.LogKey(rows.PrefixDirty, t.log.number), func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		contexts = append(contexts, t.Context(key.Context))
		if err == nil && len(contexts) == limit {
			return engine.ErrStop
		}
		return err
	}))
	return contexts
}

// HasDirtyContexts reports whether any context will need work when the transaction has ended.
func (t *Tx) HasDirtyContexts() bool {
	dirty := t.Head.Dirty
	for _, c := range t.contexts.all {
		if needsWork := c.NeedsWork(); needsWork != c.row.Dirty {
			adjust(&dirty, needsWork)
		}
	}
	return dirty > 0
}

// isVoid reports whether a Reset has voided the walk that placed a member. Such a member stays until its advertisement is loaded.
func (c *Context) isVoid(m rows.Member) bool { return m.Position.Seen <= c.t.Head.Reset }

// Removal returns the position of the context's newest removal, or the zero value if it has none.
func (c *Context) Removal() facts.Position {
	if newest := c.row.Classes[rows.Removals].Last; !c.isVoid(newest) {
		return newest.Position
	}
	return facts.Position{}
}

// IsRemoved reports whether the context has a removal above a position.
func (c *Context) IsRemoved(p facts.Position) bool { return p.Before(c.Removal()) }

// Newest returns the context's newest addition or update, or the zero value if there is none that no removal follows.
func (c *Context) Newest() facts.AdID {
	newest := c.row.Classes[rows.Current].Last
	if other := c.row.Classes[rows.Removed].Last; other.Compare(newest) > 0 {
		newest = other // the context is dirty, or has no current member
	}
	if c.isVoid(newest) || c.IsRemoved(newest.Position) {
		return facts.AdID{}
	}
	return c.t.indexedEntry(newest.Name).Ad
}

// Items returns the number of the context's live items.
func (c *Context) Items() uint64 { return c.row.Classes[rows.Items].Count }

// OldestItem returns the item with the lowest position, and its advertisement. The context must have items.
func (c *Context) OldestItem() (segment.Name, facts.AdID) {
	item := c.t.indexedEntry(c.row.Classes[rows.Items].First.Name)
	return item.Name, item.Ad
}

// ItemFrom returns the advertisement of the oldest item at or above a position, or nil if there is none.
func (c *Context) ItemFrom(p facts.Position) *Ad {
	if m, found := c.ceiling(rows.Items, p); found {
		return c.t.Ad(c.t.indexedEntry(m.Name).Ad)
	}
	return nil
}

// HasRemovedItem reports whether a removal follows the oldest item.
func (c *Context) HasRemovedItem() bool {
	return c.Items() > 0 && c.IsRemoved(c.row.Classes[rows.Items].First.Position)
}

// Description returns the context's newest Stored or Described entry, or nil if it has none or that entry has been deleted.
func (c *Context) Description() *facts.Entry {
	if c.row.Description.IsZero() {
		return nil
	}
	return &c.t.indexedEntry(c.row.Description).Entry
}

// Outdated returns the advertisement whose metadata the context's items should have, if they may have another. Otherwise it returns the
// zero value.
func (c *Context) Outdated() facts.AdID {
	if c.Items() == 0 {
		return facts.AdID{}
	}
	newest := c.Newest()
	if description := c.Description(); description != nil && description.Source == newest && c.reachesAllItems(description) {
		return facts.AdID{}
	}
	return newest
}

// reachesAllItems reports whether a description has given its metadata to every member that has an item of the context. A Stored entry
// leaves out the metadata if its writer knows of no other item, but another reader may have stored one concurrently.
func (c *Context) reachesAllItems(description *facts.Entry) bool {
	items := c.row.Classes[rows.Items]
	return description.Body != nil || items.Count == 1 && items.First.Name == c.row.Description
}

// describe applies a Stored or Described entry to the metadata of its context.
func (t *Tx) describe(e *entry) {
	c := t.Context(e.Context)
	if c.row.Description == e.local {
		return
	}
	if c.row.Description.IsZero() {
		if e.Time < c.row.DeletedAt {
			retire(e)
			return
		}
	} else {
		current := t.indexedEntry(c.row.Description)
		if current.Compare(&e.Entry) > 0 {
			retire(e)
			return
		}
		retire(current)
	}
	c.row.Description, c.row.DeletedAt = e.local, 0
	if e.Body != nil && e.Record == 0 { // the writer of an item has already given its record the metadata
		t.Fail(records.Describe(t.Rows, t.publisher, e.Body))
	}
}

// retire drops what a Stored or Described entry needs only as the description of its context.
func retire(e *entry) {
	e.Body = nil
	e.deleted = !e.IsItem()
}

// misfiled returns an addition or update that is in the wrong class, because the newest removal has changed or its walk is void.
func (c *Context) misfiled() (m rows.Member, found bool) {
	if current := c.row.Classes[rows.Current]; current.Count > 0 && (c.isVoid(current.First) || c.IsRemoved(current.First.Position)) {
		return current.First, true
	}
	newest := c.row.Classes[rows.Removed].Last
	return newest, !c.isVoid(newest) && !c.IsRemoved(newest.Position)
}

// IsUnsettled reports whether some of the context's advertisements have yet to notice a change of its newest removal. Each transaction
// that loads the context continues that work, which needs no entries.
func (c *Context) IsUnsettled() bool {
	_, found := c.misfiled()
	return found
}

// settle moves up to limit misfiled advertisements, and returns how many it has moved.
func (c *Context) settle(limit int) (moved int) {
	t := c.t
	for ; moved < limit && !t.Failed(); moved++ {
		m, found := c.misfiled()
		if !found {
			break
		}
		t.refresh(t.Ad(t.indexedEntry(m.Name).Ad))
	}
	if c.Items() == 0 && !c.row.Description.IsZero() {
		description := t.indexedEntry(c.row.Description)
		retire(description)
		c.row.Description, c.row.DeletedAt = rows.LogName{}, description.Time
	}
	return moved
}

// NeedsWork reports whether the context belongs in the list of dirty contexts. If it is waiting for an advertisement to be fetched again,
// that advertisement is queued instead.
func (c *Context) NeedsWork() bool {
	newest := c.Outdated()
	canDescribe := !newest.IsZero() && c.t.Ad(newest).Body != nil
	return c.IsUnsettled() || c.HasRemovedItem() || canDescribe
}
