package factlog

import (
	"cmp"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// The members of each class of a context are a double-ended priority queue. The context's row has the two ends, which answer every
// question about the context with one point read. The members between them have rows of their own, so that a change takes logarithmic time
// even if a publisher uses one context for millions of advertisements.

func (c *Context) insert(class rows.Class, m rows.Member) {
	members := &c.row.Classes[class]
	members.Count++
	if members.Count == 1 {
		members.First, members.Last = m, m
		return
	}
	if m.Compare(members.First) < 0 {
		m, members.First = members.First, m
	} else if m.Compare(members.Last) > 0 {
		m, members.Last = members.Last, m
	}
	if members.Count > 2 {
		c.t.Fail(c.t.Rows.Set(c.memberKey(class, m), nil))
	}
}

func (c *Context) remove(class rows.Class, m rows.Member) {
	members := &c.row.Classes[class]
	isEnd := m == members.First || m == members.Last
	if members.Count == 0 || members.Count <= 2 && !isEnd {
		c.t.corrupt("context %s lacks the member %s", c.Key, c.t.nameOf(m.Name))
		return
	}
	members.Count--
	switch {
	case members.Count == 0:
		*members = rows.Members{}
	case members.Count == 1 && m == members.First:
		members.First = members.Last
	case members.Count == 1:
		members.Last = members.First
	case m == members.First:
		members.First = c.takeInner(class, engine.Scan)
	case m == members.Last:
		members.Last = c.takeInner(class, engine.ScanBack)
	default:
		c.t.Fail(c.t.Rows.Delete(c.memberKey(class, m)))
	}
}

// ceiling returns the oldest member of a class at or above a position.
func (c *Context) ceiling(class rows.Class, p facts.Position) (m rows.Member, found bool) {
	members := c.row.Classes[class]
	switch {
	case members.Count == 0 || members.Last.Position.Before(p):
		return m, false
	case !members.First.Position.Before(p):
		return members.First, true
	}
	m = members.Last
	if members.Count > 2 {
		c.t.Fail(engine.Scan(c.t.reader, c.memberKey(class, rows.Member{Position: p}), c.memberKey(class, m), firstMember(&m)))
	}
	return m, true
}

// firstMember returns a callback for a scan, which stores the first member in m and then stops.
func firstMember(m *rows.Member) func(k, _ []byte) error {
	return func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		*m = rows.Member{Position: key.Position, Name: key.Name}
		return cmp.Or(err, engine.ErrStop)
	}
}

type scanFunc = func(r engine.Reader, start, end []byte, fn func(key, value []byte) error) error

// takeInner deletes the row of the first member that scan finds between the ends, and returns that member. The scan starts at an end, so
// it does not pass the deleted rows of the members that were taken earlier.
func (c *Context) takeInner(class rows.Class, scan scanFunc) (m rows.Member) {
	members := c.row.Classes[class]
	c.t.Fail(scan(c.t.reader, c.memberKey(class, members.First), c.memberKey(class, members.Last), firstMember(&m)))
	if m.Name.IsZero() {
		c.t.corrupt("context %s has fewer members than its row says", c.Key)
	}
	c.t.Fail(c.t.Rows.Delete(c.memberKey(class, m)))
	return m
}

func (c *Context) memberKey(class rows.Class, m rows.Member) []byte {
	return rows.MemberKey(c.t.log.number, c.Key, class, m)
}
