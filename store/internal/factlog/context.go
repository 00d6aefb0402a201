package factlog

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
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

// DirtyContexts returns up to limit contexts that needed work when the transaction started.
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

// HasRemovedItem reports whether a removal follows the oldest item.
func (c *Context) HasRemovedItem() bool {
	return c.Items() > 0 && c.IsRemoved(c.row.Classes[rows.Items].First.Position)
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
	c.dropUnusedDescription()
	return moved
}

// NeedsWork reports whether the context belongs in the list of dirty contexts. If it is waiting for an advertisement to be fetched again,
// that advertisement is queued instead.
func (c *Context) NeedsWork() bool {
	newest := c.Outdated()
	canDescribe := !newest.IsZero() && c.t.Ad(newest).Body != nil
	return c.IsUnsettled() || c.HasRemovedItem() || canDescribe
}
