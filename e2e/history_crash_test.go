package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
)

const (
	// missesWithin is how soon misses are 404 again after an indexer of a fully replicated pool has crashed: five seconds, and
	// as many for a loaded machine. It is far below longGrace, so a repair by the assigner cannot meet it.
	missesWithin = 2 * 5 * time.Second
	// replicatedWithin is how long a crash waits for the pool to be fully replicated.
	replicatedWithin = 8 * time.Second
	// observeFor is how long lookups are checked after a race. Frontends read the indexers' holdings twice in that time.
	observeFor = 7 * time.Second
)

// crashKinds are the ways in which an indexer crashes: by SIGKILL or by SIGSTOP.
var crashKinds = []string{"kill", "hang"}

// raceSetups are the situations in which race publishes an advertisement.
var raceSetups = []string{
	"plain",    // nothing is in the way
	"lagging",  // the publisher serves the entries to one indexer only
	"stuck",    // like lagging, but for so long that the pool reports the advertisement anyway
	"down",     // another owner is dead until after the crash
	"hung",     // another owner hangs until after the crash
	"returned", // another owner is dead, and returns just before the crash
	"freeze",   // an owner hands the publisher off because it is frozen
	"drain",    // an owner hands the publisher off because it is drained
	"single",   // the operator has just asked for a single replica
}

// reportPatience returns how long a race waits for a report. The pool reports an advertisement with too few replicas after 15 s,
// or after 60 s if another indexer is working on it (doc/reference/wire.md). A lagging owner catches up before its request to
// the publisher times out.
func reportPatience(setup string) time.Duration {
	switch setup {
	case "lagging":
		return 8 * time.Second
	case "stuck":
		return 70 * time.Second
	}
	return 30 * time.Second
}

// responding returns the members that run and do not hang, sorted by name.
func (w *world) responding() (members []*worldIndexer) {
	for _, name := range sortedNames(w.members) {
		if ix := w.members[name]; !ix.removed && ix.running() && !ix.hung {
			members = append(members, ix)
		}
	}
	return members
}

// crash kills an indexer or hangs it.
func (w *world) crash(ix *worldIndexer, how string) {
	if how == "hang" {
		ix.signal(syscall.SIGSTOP)
		ix.hung = true
	} else {
		ix.kill()
	}
	w.calm, ix.failedAt = time.Now(), time.Now()
}

// wake lets an indexer continue if it hangs.
func (w *world) wake(ix *worldIndexer) {
	if ix.hung {
		ix.signal(syscall.SIGCONT)
		ix.hung = false
		w.calm = time.Now()
		ix.returnedAt = w.calm
	}
}

// observe checks the pool's reports against its lookups for some time.
func (w *world) observe(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end) && !w.Failed(); time.Sleep(100 * time.Millisecond) {
		w.noteReports()
		_ = w.ask()
	}
}

// holdings returns an indexer's own account of what it has of each publisher.
func (w *world) holdings(ix *worldIndexer) (admin.Coverage, error) {
	c, err := admin.NewClient(ix.Find, client, "")
	if err != nil {
		return admin.Coverage{}, err
	}
	return c.Coverage(w.Context())
}

// ownersOf returns the responding Signpost indexers that own a publisher.
func (w *world) ownersOf(p *worldPublisher) (owners []*worldIndexer) {
	for _, ix := range w.responding() {
		c, err := w.holdings(ix)
		if err == nil && slices.ContainsFunc(c.Publishers, func(held admin.CoveredPublisher) bool {
			return held.Publisher == p.id && held.Role == admin.RoleOwner
		}) {
			owners = append(owners, ix)
		}
	}
	return owners
}

// race publishes an advertisement, and crashes an indexer that has it as soon as the pool reports it as indexed. The other
// indexers cannot fetch it from then on, so the frontends have to find it or answer 503.
func (w *world) race(p *worldPublisher, setup, how string) string {
	if !p.at.Load() {
		return "-"
	}
	owners := w.ownersOf(p)
	if len(owners) == 0 { // the publisher is new, and any indexer may get it
		owners = slices.DeleteFunc(w.responding(), func(ix *worldIndexer) bool { return ix.reference })
	}
	if len(owners) == 0 {
		return "-"
	}
	other := owners[p.n%len(owners)]
	switch setup {
	case "down", "returned":
		w.crash(other, "kill")
	case "hung":
		w.crash(other, "hang")
	case "freeze":
		other.frozen = succeeded(w.operator("freeze", other.ID)) || other.frozen
	case "drain":
		other.draining = succeeded(w.operator("drain", other.ID)) || other.draining
	case "single":
		w.operator("replication", p.id.String(), "1")
	}

	before := len(p.made)
	w.put(p, 30)
	r := p.records[len(p.records)-1]
	stall := p.stall(p.made[before].String()) // the entries
	defer stall.release()
	if setup == "lagging" || setup == "stuck" {
		stall.allowed.Store(1)
	}
	w.tell(p)
	for r.reportedBy == "" && time.Since(r.since) < reportPatience(setup) {
		time.Sleep(min(time.Since(r.since)/20, mostPause))
		w.noteReports()
	}
	stall.allowed.Store(0)
	said := "not reported"
	if r.reportedBy != "" {
		said = fmt.Sprintf("reported after %s by %s", r.reported.Sub(r.since).Round(10*time.Millisecond), r.reportedBy)
	}

	victim := w.indexerWith(r)
	if setup == "returned" {
		other.comeBack()
		w.observe(observeFor / 2)
	}
	if victim != nil {
		w.crash(victim, how)
		defer w.wake(victim)
		said += "; " + victim.name + " crashed"
	}
	if setup == "down" {
		other.comeBack()
	}
	w.wake(other)
	w.observe(observeFor)
	return said
}

// indexerWith returns a responding Signpost indexer whose own status says that it has the record, or nil.
func (w *world) indexerWith(r *record) *worldIndexer {
	for _, ix := range w.responding() {
		if ix.reference {
			continue
		}
		if s, err := getAdStatus(ix.Ingest, r.ad); err == nil && s.Indexed {
			return ix
		}
	}
	return nil
}

// A stall makes a publisher delay the requests for one block until it is released.
type stall struct {
	block    string
	allowed  atomic.Int64 // requests that are still served without delay
	released chan struct{}
}

// stall returns a stall that delays nothing until its allowance is lowered.
func (p *worldPublisher) stall(block string) *stall {
	s := &stall{block: block, released: make(chan struct{})}
	s.allowed.Store(1 << 30)
	p.stalled.Store(s)
	return s
}

func (s *stall) release() { close(s.released) }

// wait delays a request for a block if the stall applies to it. A nil stall delays nothing.
func (s *stall) wait(ctx context.Context, block string) {
	if s == nil || block != s.block || s.allowed.Add(-1) >= 0 {
		return
	}
	select {
	case <-s.released:
	case <-ctx.Done():
	}
}

// crashReplica lets the pool settle, and crashes an indexer while all publishers continue to publish. If other indexers hold
// and ingest everything that it has, misses have to be 404 again within missesWithin, and stay so until the end of the step.
// The step lasts for at least the given time.
func (w *world) crashReplica(victim *worldIndexer, how string, atLeast time.Duration) string {
	if victim.lost || victim.reference {
		return "-"
	}
	w.catchUp()
	unreplicated := w.awaitReplicas(victim)
	w.publishEverywhere()
	w.crash(victim, how)
	defer w.wake(victim)
	crashed := time.Now()

	ctx, cancel := context.WithCancel(w.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var probes []*missProbe
	if unreplicated == nil {
		for _, name := range w.informedFrontends() {
			probe := &missProbe{frontend: name, base: w.frontends[name].url(), victim: hostport(victim.Find), crashed: crashed}
			probes = append(probes, probe)
			wg.Go(func() { probe.run(ctx, w.trial) })
		}
	}
	failing := func(probe *missProbe) bool { return !probe.notFound.Load() }
	for !w.Failed() && (time.Since(crashed) < atLeast || slices.ContainsFunc(probes, failing)) {
		if time.Since(crashed) > atLeast+patience {
			w.Fatalf("misses are not 404 %s after the crash of %s", time.Since(crashed).Round(time.Second), victim.name)
		}
		w.publishEverywhere()
		w.observe(time.Second)
	}
	cancel()
	wg.Wait()
	if unreplicated != nil {
		return "not fully replicated: " + unreplicated.Error()
	}
	var times []string
	for _, probe := range probes {
		times = append(times, fmt.Sprint(probe.frontend, " ", probe.lastFailure.Round(100*time.Millisecond)))
	}
	return "last failed miss after: " + strings.Join(times, ", ")
}

// publishEverywhere makes each of the initial publishers publish a small record.
func (w *world) publishEverywhere() {
	for _, name := range historyPublishers {
		if p := w.publishers[name]; p.at.Load() && p.head.Defined() {
			w.put(p, 2)
			w.tell(p)
		}
	}
}

// awaitReplicas waits for replicatedWithout, and returns its last error.
func (w *world) awaitReplicas(victim *worldIndexer) error {
	if w.shape.replicas < 2 {
		return errors.New("the pool has one replica")
	}
	if w.plain {
		return errors.New("an indexer of the reference implementation cannot report its holdings")
	}
	for end := time.Now().Add(replicatedWithin); ; time.Sleep(500 * time.Millisecond) {
		err := w.replicatedWithout(victim)
		if err == nil || time.Now().After(end) {
			return err
		}
	}
}

// replicatedWithout returns an error unless the crash of the victim would be the only failure, and for each of its publishers the
// other indexers have all records and one of them ingests new ones. It asks the indexers themselves, and not the frontends or
// assigners whose judgement is under test.
func (w *world) replicatedWithout(victim *worldIndexer) error {
	for name, ix := range w.members {
		if ix.lost && !ix.removed {
			return fmt.Errorf("%s is lost", name)
		}
	}
	for _, name := range w.informedFrontends() {
		if a, err := lookUpMiss(w.Context(), w.frontends[name].url()); err != nil || a.status != http.StatusNotFound {
			return fmt.Errorf("a miss at frontend %s is %d before the crash", name, a.status)
		}
	}
	ingested := make(map[string]bool) // by publisher
	offChain := make(map[string]bool) // by publisher and part
	found := make(map[*record]bool)
	for _, ix := range w.responding() {
		if ix == victim {
			continue
		}
		c, err := w.holdings(ix)
		if err != nil {
			return err
		}
		for _, held := range c.Publishers {
			id := held.Publisher.String()
			ingested[id] = ingested[id] || held.Role == admin.RoleOwner && !c.Frozen && !ix.draining
			for _, part := range held.OffChainParts {
				offChain[id+part] = true
			}
		}
		answers, err := look(w.Context(), ix.Find, w.records)
		if err != nil {
			return err
		}
		for r, s := range answers {
			found[r] = found[r] || s.found == len(r.mhs)
		}
	}
	for _, r := range w.records {
		if !found[r] && !r.withdrawn && !r.unclear && !r.found.IsZero() {
			return fmt.Errorf("no other indexer has %s", r.name)
		}
	}
	c, err := w.holdings(victim)
	if err != nil {
		return err
	}
	for _, held := range c.Publishers {
		id := held.Publisher.String()
		if !ingested[id] {
			return fmt.Errorf("no other indexer ingests %s", id)
		}
		uncopied := slices.ContainsFunc(held.OffChainParts, func(part string) bool { return !offChain[id+part] })
		if uncopied || held.OffChain && len(held.OffChainParts) == 0 {
			return fmt.Errorf("no other indexer has the off-chain content of %s", id)
		}
	}
	return nil
}

// A missProbe looks up multihashes that were never published at one frontend, after a crash.
type missProbe struct {
	frontend, base string
	victim         string // host and port of the crashed indexer's find API
	crashed        time.Time

	notFound    atomic.Bool   // whether the latest answer was 404
	lastFailure time.Duration // after the crash; read it only after run has returned
}

// run probes until ctx ends. It fails the trial if a lookup that starts later than missesWithin fails because of the victim.
// An answer that also names other indexers as missing is no single failure: on a loaded machine they time out occasionally.
func (m *missProbe) run(ctx context.Context, r *trial) {
	for ; ; time.Sleep(100 * time.Millisecond) {
		after := time.Since(m.crashed)
		a, err := lookUpMiss(ctx, m.base)
		if ctx.Err() != nil {
			return
		}
		m.notFound.Store(a.status == http.StatusNotFound)
		if a.status == http.StatusNotFound {
			continue
		}
		m.lastFailure = after
		missing := a.header.Get(find.HeaderPartial)
		others := missing != "" && (strings.Contains(missing, ",") || !strings.Contains(missing, m.victim))
		if after > missesWithin && !others {
			r.Errorf("frontend %s: a miss %s after the crash of a replicated indexer is %d, want 404: missing %q, error %v, body %s",
				m.frontend, after.Round(100*time.Millisecond), a.status, missing, err, a.body)
			return
		}
	}
}

var missesLookedUp atomic.Int64

// lookUpMiss looks up a multihash that nobody has published or looked up before.
func lookUpMiss(ctx context.Context, base string) (answer, error) {
	return lookUp(ctx, base, multihashes(fmt.Sprint("history miss ", missesLookedUp.Add(1)), 1)[0])
}
