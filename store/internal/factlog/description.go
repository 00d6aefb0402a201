package factlog

// A context has two descriptions. That of the log is its newest Stored or Described entry. The shown one is the entry whose metadata the
// record has. They differ at a holder, which keeps no such entries, and at an owner whose copy of an item is ahead of its log.

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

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
	if !c.row.Shown.Name.IsZero() {
		return false // this store ignores it
	}
	items := c.row.Classes[rows.Items]
	return description.Body != nil || items.Count == 1 && items.First.Name == c.row.Description
}

// describe applies a Stored or Described entry of the log to the metadata of its context.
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
	if c.ahead().Compare(e.Version()) > 0 {
		return
	}
	c.row.Shown = rows.ShownDescription{}
	isBeingStored := e.Record != 0 && e.local.Segment == t.open // its writer gives the record the metadata
	if e.Body != nil && !isBeingStored {
		t.Fail(records.Describe(t.Rows, t.publisher, e.Body, e.Time))
	}
}

// retire drops what a Stored or Described entry needs only as the description of its context.
func retire(e *entry) {
	e.Body = nil
	e.deleted = !e.IsItem()
}

// dropUnusedDescription deletes the descriptions of a context that has no items.
func (c *Context) dropUnusedDescription() {
	if c.Items() == 0 {
		c.row.Shown = rows.ShownDescription{}
	}
	if c.Items() == 0 && !c.row.Description.IsZero() {
		description := c.t.indexedEntry(c.row.Description)
		retire(description)
		c.row.Description, c.row.DeletedAt = rows.LogName{}, description.Time
	}
	if c.t.Head.IsHolder {
		c.row.DeletedAt = 0
	}
}

// ahead returns the shown description if that is newer than the log's, and otherwise the zero value.
func (c *Context) ahead() facts.Version {
	if c.row.Shown.Name.IsZero() {
		return facts.Version{}
	}
	return facts.Version{Time: c.row.Shown.Time, Name: c.t.nameOf(c.row.Shown.Name)}
}

// shown returns the description whose metadata the record has, or the zero value if that is unknown.
func (c *Context) shown() facts.Version {
	if !c.row.Shown.Name.IsZero() || c.row.Description.IsZero() {
		return c.ahead()
	}
	description := c.t.indexedEntry(c.row.Description)
	if description.Body == nil && description.Record == 0 {
		return facts.Version{} // only the members that have that item know its metadata
	}
	return description.Version()
}

// setShown records which description the record has. That must be the zero value, or newer than the log's.
func (c *Context) setShown(v facts.Version) {
	c.row.Shown = rows.ShownDescription{}
	if !v.Name.IsZero() && !c.t.isVoid(v.Name.Segment) {
		c.row.Shown = rows.ShownDescription{Time: v.Time, Name: rows.LogName{Segment: c.t.numberOf(v.Name.Segment), N: v.Name.N}}
	}
}

// chooseMetadata returns the metadata that the record gets with a copied item: the newest that either store knows. It also returns the
// time of its entry.
func (c *Context) chooseMetadata(item *facts.Item) ([]byte, segment.Time) {
	if c.row.Shown.Name.IsZero() && !c.row.Description.IsZero() && c.Description().Version() == item.Description {
		return item.Body.Metadata, item.Description.Time // the usual case, which needs no record
	}
	_, record, err := records.Record(c.t.Rows, item.Body.Provider, item.Body.ContextID)
	c.t.Fail(err)
	if !record.Held() {
		c.setShown(facts.Version{})
	}
	logged, newest := c.Description(), c.ahead()
	isLogged := logged != nil && newest.Name.IsZero()
	if isLogged {
		newest = logged.Version()
	}
	switch order := item.Description.Compare(newest); {
	case order > 0:
		c.setShown(item.Description)
	case order == 0 && !newest.Name.IsZero():
	case isLogged && logged.Body != nil:
		return logged.Body.Metadata, logged.Time
	case record.Held():
		return record.Metadata, segment.Time(record.Pos)
	}
	return item.Body.Metadata, item.Description.Time
}
