package factlog

import (
	"cmp"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// A subject is what a Registered or Extended entry is about: a provider, or the extended providers of one of its contexts. A log keeps
// only the newest entry of each subject. That entry is copied to the provider registry, which lookups read and all publishers share.

func isSubject(op facts.Op) bool { return op == facts.Registered || op == facts.Extended }

// Registration returns what the log says about a provider, or nil.
func (t *Tx) Registration(provider peer.ID) *facts.Provider {
	if e := t.subject(t.subjectKey(facts.Registered, provider, nil)); e != nil {
		return e.Provider
	}
	return nil
}

// Extension returns what the log says about the extended providers of a context, or nil.
func (t *Tx) Extension(provider peer.ID, contextID []byte) *facts.Extension {
	if e := t.subject(t.subjectKey(facts.Extended, provider, contextID)); e != nil {
		return e.Extension
	}
	return nil
}

func (t *Tx) subjectKey(op facts.Op, provider peer.ID, contextID []byte) []byte {
	return rows.SubjectKey(t.log.number, op, t.store.s.KeySecret.ContextKey(provider, contextID))
}

func (t *Tx) subjectKeyOf(e *facts.Entry) []byte {
	if e.Op == facts.Registered {
		return t.subjectKey(e.Op, e.Provider.ID, nil)
	}
	return t.subjectKey(e.Op, e.Extension.Provider, e.Extension.ContextID)
}

func (t *Tx) subject(key []byte) *entry {
	var name rows.LogName
	if readInto(t, key, &name) == nil {
		return nil
	}
	return t.indexedEntry(name)
}

func (t *Tx) applySubject(e *entry) {
	key := t.subjectKeyOf(&e.Entry)
	if current := t.subject(key); current != nil {
		t.noteRivals(current, e)
		if order := current.Compare(&e.Entry); order >= 0 {
			e.deleted = order > 0
			return
		}
		current.deleted = true
	}
	t.Fail(t.Rows.Set(key, rows.Encode(&e.local)))
	shown := loggedEntry{&e.Entry, t.publisher}
	// The members of a migrating pool receive the logs of different publishers in any order.
	if !t.isConverting && isConvertedRegistration(&e.Entry) {
		shown = slices.MaxFunc(append([]loggedEntry{shown}, t.otherSubjects(key)...), compareRegistrations)
	}
	t.project(shown.publisher, shown.Entry)
}

// isConvertedRegistration reports whether an entry has a provider's values from a store of an older format.
func isConvertedRegistration(e *facts.Entry) bool {
	if e.Op != facts.Registered {
		return false
	}
	_, isInherited := rows.LedgerOf(e.Provider.Last.Position)
	return isInherited || e.Provider.Last == facts.Origin{}
}

// compareRegistrations orders the registrations of a provider by the time of their last advertisements. One without an origin only repeats
// the values of another publisher's, and so precedes all others.
func compareRegistrations(a, b loggedEntry) int {
	switch isRepeated := a.Provider.Last == (facts.Origin{}); {
	case isRepeated == (b.Provider.Last == facts.Origin{}):
		return cmp.Compare(a.Provider.LastAdTime, b.Provider.LastAdTime)
	case isRepeated:
		return -1
	}
	return 1
}

// Displaced returns the Registered and Extended entries that have lost to an entry of another segment during the transaction. The writer
// of that one may not have known them.
func (t *Tx) Displaced() []*facts.Entry { return t.displaced }

func (t *Tx) noteRivals(a, b *entry) {
	if a.local.Segment == b.local.Segment || a.StandIn || b.StandIn {
		return
	}
	if a.Compare(&b.Entry) > 0 {
		a = b
	}
	t.displaced = append(t.displaced, &a.Entry)
}

// offerSubject stores a Registered or Extended entry as a stand-in, unless the store already has the same or a newer one. A stand-in never
// replaces an entry of the log, which would then be missing from Displaced when the real one arrives.
func (t *Tx) offerSubject(e *facts.Entry) {
	current := t.subject(t.subjectKeyOf(e))
	if t.isVoid(e.Name.Segment) || current != nil && (current.Compare(e) >= 0 || !current.StandIn && !t.Head.IsHolder) {
		return
	}
	name := rows.LogName{Segment: t.numberOf(e.Name.Segment), N: e.Name.N}
	t.applySubject(t.putEntry(name, rows.LogEntry{Entry: *e, StandIn: true}))
}

// project copies a Registered or Extended entry of a publisher's log to the registry. Between publishers, the last one to do so wins.
func (t *Tx) project(publisher peer.ID, e *facts.Entry) {
	if e.Op == facts.Registered {
		t.Fail(records.SetRegistration(t.Rows, publisher, e.Provider))
	} else {
		t.Fail(records.SetExtension(t.Rows, publisher, e.Extension, e.Time))
	}
}

// forgetSubject deletes the subject of a void entry. If the registry shows that entry, it gets the newest of another log instead.
func (t *Tx) forgetSubject(e *entry) {
	key := t.subjectKeyOf(&e.Entry)
	if t.subject(key) != e {
		return
	}
	t.Fail(t.Rows.Delete(key))
	var wasShown bool
	var err error
	if e.Op == facts.Registered {
		wasShown, err = records.DropRegistration(t.Rows, t.publisher, e.Provider.ID)
	} else {
		wasShown, err = records.DropExtension(t.Rows, t.publisher, e.Extension.Provider, e.Extension.ContextID)
	}
	t.Fail(err)
	if !wasShown {
		return
	}
	if others := t.otherSubjects(key); len(others) > 0 {
		newest := slices.MaxFunc(others, func(a, b loggedEntry) int { return a.Compare(b.Entry) })
		t.project(newest.publisher, newest.Entry)
	}
}

type loggedEntry struct {
	*facts.Entry
	publisher peer.ID
}

// otherSubjects returns the entries that other logs have for the subject with the given key.
func (t *Tx) otherSubjects(key []byte) (others []loggedEntry) {
	own, err := rows.ParseLogKey(key)
	t.Fail(err)
	t.Fail(engine.ScanPrefix(t.reader, rows.SubjectPrefix(own.Op, own.Context), func(k, _ []byte) error {
		key, err := rows.ParseLogKey(k)
		if err != nil || key.Publisher == own.Publisher {
			return err
		}
		publisher, err := t.store.s.Peers.Name(t.reader, key.Publisher)
		l := t.store.logs[publisher]
		if err != nil || l == nil {
			return errors.Join(err, rows.ErrCorrupt)
		}
		other := t.store.newTx(t.reader, publisher, l)
		if e := other.subject(k); e != nil && other.err == nil && !other.isVoid(e.Name.Segment) {
			others = append(others, loggedEntry{&e.Entry, publisher})
		}
		return other.err
	}))
	return others
}
