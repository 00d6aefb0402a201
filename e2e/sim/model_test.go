package sim

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/e2e/internal/simdisk"
)

// This file is the model against which the pool's answers are checked. It tracks what publishers have advertised and what the pool has
// reported, and derives which answers are wrong. Callers of all its functions must hold world.mu.

// property is one of the promises that the package comment lists.
type property int

const (
	indexedIsFound property = iota + 1
	removedIsGone
	nothingIsLost
	healthyIsRedundant
	recovers
	plannedIsInvisible
	blockedIsHidden
	verdictIsTrue
	spaceIsCapacity
	oneReplacesOne
	copiesFit
	expiredIsGone
	promisesAreKept
	agesLikeNew
)

// ad is an advertisement.
type ad struct {
	cid       cid.Cid
	record    *record
	published time.Time
	// reported is when a client first heard from a frontend or an assigner that the advertisement is indexed.
	reported   time.Time
	reporter   *machine
	reportedBy string
	// witnesses lists the responding indexers that had applied it at that time, and those that were later seen to have.
	witnesses []witness
}

// record is the content of one advertisement. It is added once, may be updated, and is removed at most once.
type record struct {
	publisher   *publisher
	name        string     // the record's name in logs
	context     string     // its context ID, if that is not its name
	onBehalfOf  *publisher // its provider, if that is not its publisher
	multihashes []multihash.Multihash
	entries     cid.Cid
	metadata    []byte // from the most recent advertisement

	added, update, removal *ad // update is the newest update; update and removal may be nil

	findable bool // a lookup has found the record, and no later crash can have lost it
	// excused is set if the pool is allowed to have lost the record, because a disk with its only replica was destroyed.
	excused  bool
	regained witness // the sound member that has an excused record again, if any
	// unspecified is set if the publisher has abandoned the record's removal by forking its chain, or if the pool has deleted its
	// provider and allowed it again. Every answer is then acceptable.
	unspecified bool
	// deleted is set in the latter case, and resynced if an operator has then asked the pool to fetch the record again.
	deleted, resynced bool

	removedFrom []*machine              // the running members that had the record when its removal was published
	staleCauses map[*machine]staleCause // by frontend
}

// outcome is what an answer says about a record.
type outcome string

const (
	found        outcome = "found"
	notFound     outcome = "not found"
	inconclusive outcome = "inconclusive" // an error, or a partial answer without the record
)

// violation is an observation that contradicts a property.
type violation struct {
	property property
	record   *record  // may be nil
	machine  *machine // may be nil
	text     string
	sent     time.Time // when the lookup was sent, for a wrong answer

	at    time.Duration
	step  int
	known knownLimit // the known limit that explains the violation, or empty for a new bug
	// indexers describes the indexers at that time, for the first new bug in a pool whose machines have sizes.
	indexers string
}

func (v violation) String() string {
	text := fmt.Sprintf("property %d at %v:", v.property, v.at)
	if v.machine != nil {
		text += " " + v.machine.name + ":"
	}
	if v.record != nil {
		text += " " + v.record.name
	}
	text += " " + strings.ReplaceAll(v.text, "\n", " ")
	if v.known != "" {
		text += " (known limit " + string(v.known) + ")"
	}
	if v.indexers != "" {
		text += "\n" + v.indexers
	}
	return text
}

// report records a violation, unless the simulation has already recorded one with the same property and known limit. The miss of
// an excused record is only counted, because a script that destroys the last replica expects it.
func (w *world) report(v violation) {
	v.at = elapsed()
	v.step = w.steps
	v.known = w.explain(v)
	if v.known != "" {
		w.excuses[excuse{v.known, v.record, v.machine}] = true
	}
	isExpected := v.property == indexedIsFound && v.record.excused
	if !isExpected && !slices.ContainsFunc(w.violations, v.sameKind) {
		isNewBug := func(v violation) bool { return v.known == "" }
		if w.shape.hasCapacity() && isNewBug(v) && !slices.ContainsFunc(w.violations, isNewBug) {
			v.indexers = w.describeIndexers()
		}
		w.violations = append(w.violations, v)
		w.log.printf("!!!", "%v", v)
		w.logCoverage()
	}
}

// logCoverage logs what each working indexer reports about its chains, because most violations follow from a comparison of those reports.
func (w *world) logCoverage() {
	for _, m := range w.running(indexerKind) {
		if m.proc.indexer == nil || m.exit != nil || m.proc.disk.State() != simdisk.Healthy {
			continue
		}
		report, _ := m.proc.indexer.Roles().Coverage(context.Background()) // there is nothing to log after an error
		for _, chain := range report.Publishers {
			text, _ := json.Marshal(chain) // all fields can be encoded
			w.log.printf(m.name, "coverage %s", text)
		}
	}
}

func (v violation) sameKind(other violation) bool {
	return v.property == other.property && v.known == other.known
}

// reportedBefore reports whether the pool reported the advertisement as indexed before t. The receiver may be nil.
func (a *ad) reportedBefore(t time.Time) bool {
	return a != nil && !a.reported.IsZero() && !a.reported.After(t)
}

// visible reports whether lookups must return the record if the pool has it. Indexers hide the records of publishers that are blocked,
// or that have been dead for too long. If a provider has several publishers, each indexer goes by the one that it has last heard from.
func (r *record) visible() bool {
	p := r.provider()
	inactive := p.isInactive() || slices.ContainsFunc(p.agents, (*publisher).isInactive)
	return r.removal == nil && !r.unspecified && !p.blocked && !r.publisher.blocked && !inactive
}

func (p *publisher) isInactive() bool {
	return p.returning || p.host == nil && time.Since(p.died) > p.w.shape.timers.DeactivateAfter
}

// judge checks the outcome of a lookup that was sent to a frontend at the given time.
func (w *world) judge(f *machine, r *record, sent time.Time, got outcome) {
	w.reviewExcuses(f, r, sent, got)
	uncached := sent.Add(-frontend.MaxCacheFor)
	switch {
	case got == found && w.mustHide(f, r.provider(), sent):
		text := fmt.Sprintf("is found, but its provider was blocked %v ago; it is on %v", sent.Sub(r.provider().block.since), w.holders(r))
		w.report(violation{property: blockedIsHidden, record: r, machine: f, text: text})
	case got == found && r.hasExpired(sent):
		text := fmt.Sprintf("is found, but its publisher expired %v ago; it is on %v", sent.Sub(r.publisher.expired), w.holders(r))
		w.report(violation{property: expiredIsGone, record: r, machine: f, text: text})
	case got == notFound && r.visible() && r.added.reportedBefore(sent):
		text := fmt.Sprintf("is not found, but %s reported it %v ago; it is on %v",
			r.added.reportedBy, sent.Sub(r.added.reported), w.holders(r))
		w.report(violation{property: indexedIsFound, record: r, machine: f, text: text, sent: sent})
	case got == found && !r.unspecified && r.removal.reportedBefore(uncached) && !w.isInRemovalGrace(f, r, sent):
		text := fmt.Sprintf("is found, but %s reported its removal %v ago; it is on %v",
			r.removal.reportedBy, sent.Sub(r.removal.reported), w.holders(r))
		w.report(violation{property: removedIsGone, record: r, machine: f, text: text, sent: sent})
	}
}

// noteFindable is called when a lookup has found a record's first multihash, which is ingested last. The others do not show that the pool
// has the record, because lookups find the chunks of an unfinished advertisement if it extends a context.
func (w *world) noteFindable(r *record, sent time.Time) {
	r.findable = r.findable || sent.Add(-frontend.MaxCacheFor).After(w.volatile)
}

// forgetVolatile is called when an indexer may lose unsynced data. Lookups can find content before it is on disk, so a record is no
// longer considered findable until a lookup finds it again.
func (w *world) forgetVolatile() {
	w.volatile = time.Now()
	for _, r := range w.records {
		r.findable = false
	}
}

// noteContent records what a running indexer may have, so that the loss of its disk excuses nothing else. That includes the records that
// it hides or cannot read, and those that it had before its disk was damaged.
func (m *machine) noteContent() {
	if m.proc == nil || m.proc.indexer == nil || m.proc.closed {
		return
	}
	// No lookup shows where the records of an inactive publisher are. Without replicas, each indexer with items may have the only copy.
	mayHideOnlyCopy := make(map[*publisher]bool)
	for _, p := range m.w.publishers {
		if p.isInactive() && cmp.Or(p.replicas, m.w.shape.replicas) == 1 {
			log := m.coverageOf(p).Log
			mayHideOnlyCopy[p] = log != nil && log.HasItems()
		}
	}
	m.content = slices.DeleteFunc(slices.Clone(m.w.records), func(r *record) bool {
		for range m.proc.indexer.Finder().Find(context.Background(), r.multihashes[0]) {
			return false
		}
		return !r.provider().blocked && !mayHideOnlyCopy[r.publisher] && !(m.damaged && slices.Contains(m.content, r))
	})
}

// holders returns the running indexers of the pool that have the record.
func (w *world) holders(r *record) (holders []*machine) {
	for _, m := range w.machines {
		if m.member && m.proc != nil && m.has(r) {
			holders = append(holders, m)
		}
	}
	return holders
}

// has reports whether a running indexer finds a record. It bypasses the network, so it also works during faults.
func (m *machine) has(r *record) bool {
	if m.proc.indexer == nil {
		return false
	}
	for _, err := range m.proc.indexer.Finder().Find(context.Background(), r.multihashes[0]) {
		return err == nil
	}
	return false
}

// wantedReplicas returns the number of indexers that should have a publisher's content.
func (w *world) wantedReplicas(p *publisher) int {
	return min(len(w.usableIndexers()), cmp.Or(p.replicas, w.shape.replicas))
}

// usableIndexers returns the indexers that can keep replicas.
func (w *world) usableIndexers() []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return !m.member || m.draining || m.cloneOf != nil })
}
