package e2e

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// historyAway is the indexers' --away-for: for so long, frontends do without one that was stopped, and
// it keeps its publishers.
const historyAway = 15 * time.Second

// slowToSettle is when it is worth printing what a pool has waited for.
const slowToSettle = 5 * time.Second

// world is a pool of processes, its publishers, and the model of what they have published.
// Its steps are those of operators, providers and machines.
type world struct {
	*trial
	shape             shape
	dir               string
	file              string              // the pool file
	assigners         []*worldAssigner    // the primary, then the standby if there is one
	preferred         *worldAssigner      // the assigner that the operator uses while it is up; nil for the active one
	previous          map[cid.Cid]cid.Cid // each advertisement's predecessor, on all branches
	secret            string
	members           map[string]*worldIndexer
	frontends         map[string]*worldFrontend
	publishers        map[string]*worldPublisher
	records           []*record
	sharer            *sharer
	calm              time.Time // since when all that runs has been left alone
	joinedWithContent time.Time // when an indexer with content was last added

	// separateProviders keeps publishers from sharing a provider. storetheindex silently drops a chain while it ingests
	// another publisher's advertisement for the same provider (doc/reference/storetheindex.md).
	separateProviders bool

	emptied    time.Time // when an indexer last came back with an empty disk
	diskLost   bool      // with what no publisher has any more
	rolledBack bool      // an indexer was restored from a snapshot, and lacks what came later
	plain      bool      // there is or was a member that cannot tell as much as ours
	added      int       // indexers that the operator added because none could take content

	intents map[intent]string // what accepted commands have asked for
	// unreplicatedIntents is true if a command was accepted while no indexer ran, so that only an assigner may know of it.
	unreplicatedIntents bool
}

// worldFrontend is a frontend that was given the URL of one assigner.
type worldFrontend struct {
	*process
	listen   string
	assigner *worldAssigner
	// knowsBoth is true if the frontend has had time to discover the other assigner.
	knowsBoth bool
	started   time.Time
	// uninformed is true if the frontend started while its assigner was down, had no other way to find the pool, and has not been
	// ready since. It has to keep running and must give no wrong answer, but need not find anything.
	uninformed bool
}

func (f *worldFrontend) url() string { return "http://" + f.listen }

// worldIndexer is an indexer, and what its operator knows of it.
type worldIndexer struct {
	*indexer
	removed          bool      // from the pool
	lost             bool      // with its machine
	reference        bool      // it is of the reference implementation
	hung             bool      // by SIGSTOP
	failedAt         time.Time // when it was last killed or suspended
	returnedAt       time.Time // when it was last restarted or resumed
	listedLater      bool      // it was added by command, and is in the pool file too
	draining, frozen bool
	backup           string // directory of its last snapshot
}

// takes says whether the indexer can take content, as far as its operator knows.
func (ix *worldIndexer) takes() bool {
	return !ix.removed && !ix.lost && !ix.draining && !ix.frozen
}

// worldPublisher is a publisher whose chain the test makes.
type worldPublisher struct {
	*chain
	name     string
	at       *atomic.Bool // whether it serves where it is
	gone     bool         // for good
	n        int          // records so far
	records  []*record
	ads      []cid.Cid // its ads, the oldest first
	blocks   []int     // how many blocks there were with each of them
	lost     sync.Map  // blocks that are on no backup, as text
	bound    string    // peer ID of the only indexer that may have it; "" for any
	stalled  atomic.Pointer[stall]
	previous map[cid.Cid]cid.Cid // the world's
}

func newWorld(r *trial, dir string, pool shape) *world {
	w := &world{
		trial: r, shape: pool, dir: dir, secret: filepath.Join(dir, "secret"), calm: time.Now(),
		members: make(map[string]*worldIndexer), frontends: make(map[string]*worldFrontend),
		publishers: make(map[string]*worldPublisher), previous: make(map[cid.Cid]cid.Cid), intents: make(map[intent]string),
	}
	var listed []*indexer
	for _, name := range pool.indexerNames() {
		listed = append(listed, w.startMember(name).indexer)
	}
	w.file = writePool(r, dir, listed...)
	for _, name := range historyAssigners[:pool.assigners] {
		w.addAssigner(name)
	}
	for _, name := range historyFrontends {
		w.startFrontend(name)
	}
	for _, name := range historyPublishers {
		w.startPublisher(name)
	}
	return w
}

func (w *world) startMember(name string) *worldIndexer {
	return w.addMember(name, w.startIndexer(name, "--assigned-only"))
}

func (w *world) startIndexer(name string, flags ...string) *indexer {
	flags = append(flags, "--any-publisher", "--index-secret", w.secret, "--away-for", historyAway.String(),
		"--store-memory", "64MiB", "--ingest-memory", "32MiB")
	return startIndexer(w.trial, w.dir, name, flags...)
}

func (w *world) addMember(name string, started *indexer) *worldIndexer {
	ix := &worldIndexer{indexer: started}
	w.members[name] = ix
	return ix
}

// stopIndexers stops all indexers concurrently, because each of them may wait for frontends to notice.
func (w *world) stopIndexers() {
	var wg sync.WaitGroup
	for _, ix := range w.members {
		w.wake(ix)
		wg.Go(ix.end)
	}
	wg.Wait()
}

// startFrontend starts one of three kinds of frontend: without the index secret, with fingerprints in memory, or with
// fingerprints on disk. The one named "memory" is given the standby's URL if there is one, and the others the primary's.
func (w *world) startFrontend(name string) {
	f := &worldFrontend{listen: freeAddr(w.trial), assigner: w.assigners[0]}
	if name == "memory" {
		f.assigner = w.assigners[len(w.assigners)-1]
	}
	args := []string{"frontend", "--listen", f.listen, "--assigner", f.assigner.announce}
	switch name[:1] {
	case "m":
		args = append(args, "--index-secret", w.secret)
	case "d":
		args = append(args, "--index-secret", w.secret, "--filter-dir", filepath.Join(w.dir, name+"-filters"), "--filter-memory", "1MiB")
	}
	f.process = spawn(w.trial, w.dir, "frontend-"+name, args...)
	f.started = time.Now()
	if old := w.frontends[name]; old != nil && name == "disk" {
		f.knowsBoth = old.knowsBoth // from its --filter-dir
	}
	f.uninformed = !f.assigner.up() && !f.knowsBoth
	if f.uninformed {
		eventually(w.trial, "frontend "+name+" listens", func() error {
			_, err := get(f.url()+"/health", "")
			return err
		})
	} else {
		f.ready()
	}
	w.frontends[name] = f
}

// informedFrontends returns the names of the frontends that have to know the pool.
func (w *world) informedFrontends() (names []string) {
	for _, name := range historyFrontends {
		f := w.frontends[name]
		if f.uninformed {
			a, err := get(f.url()+"/health", "")
			f.uninformed = err != nil || a.status != http.StatusOK
		}
		if len(w.assignersUp()) == 2 && len(w.responding()) > 0 && time.Since(latest(w.calm, f.started)) > followsWithin {
			f.knowsBoth = true
		}
		if !f.uninformed || f.assigner.up() {
			names = append(names, name)
		}
	}
	return names
}

func (w *world) startPublisher(name string) {
	p := &worldPublisher{name: name, chain: &chain{t: w.trial, key: keyOf(w.trial, "history "+name), codec: schema.DagJSON}}
	p.previous = w.previous
	p.mem = ipnisync.NewMemory(p.key, announce.DefaultTopic)
	p.id = p.mem.ID()
	p.listen()
	w.publishers[name] = p
}

// listen has the publisher serve its chain at a new address, and no longer at the old one.
func (p *worldPublisher) listen() {
	if p.at != nil {
		p.at.Store(false)
	}
	at, h := new(atomic.Bool), ipnisync.NewHandler(p.mem)
	at.Store(true)
	p.at = at
	p.addr = p.serve(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if !at.Load() {
			panic(http.ErrAbortHandler) // as if nothing listened
		}
		if _, lost := p.lost.Load(path.Base(r.URL.Path)); lost {
			http.NotFound(rw, r)
			return
		}
		p.stalled.Load().wait(r.Context(), path.Base(r.URL.Path))
		h.ServeHTTP(rw, r)
	}))
}

// link makes the ad the head, and returns its CID.
func (p *worldPublisher) link(ad schema.Advertisement) cid.Cid {
	before := p.head
	p.ads, p.blocks = append(p.ads, p.push(ad)), append(p.blocks, len(p.made))
	p.previous[p.head] = before
	for _, block := range p.made {
		p.lost.Delete(block.String())
	}
	return p.head
}

// tell announces the publisher's head to all assigners that are up, and retries while they ask for that.
func (w *world) tell(p *worldPublisher) {
	if !p.at.Load() || !p.head.Defined() {
		return
	}
	for _, a := range w.assignersUp() {
		send(w.trial, a.announce, p.announced())
	}
}

// put publishes n multihashes under a new context ID, of the publisher or of a provider
// that it publishes for. Some of the multihashes are those of other records too.
func (w *world) put(p *worldPublisher, n int) {
	p.n++
	r := &record{by: p, name: fmt.Sprintf("%s/%d", p.name, p.n), metadata: bitswap, foundAt: make(map[string]bool)}
	r.mhs = slices.Concat(multihashes("history "+r.name, n), multihashes("history shared", 3))
	ad := p.ad(r.name, p.entries(r.mhs, 100)[0])
	if p.n%4 == 0 {
		provider := "history provider"
		if w.separateProviders {
			provider += " of " + p.name
		}
		ad.Provider = idOf(w.trial, provider)
	}
	r.key = recordKey(ad.Provider, ad.ContextID)
	r.ad = p.link(ad)
	p.records, w.records = append(p.records, r), append(w.records, r)
	r.since = time.Now()
}

// change publishes an ad without entries for a record: other metadata, or its removal.
func (w *world) change(p *worldPublisher, r *record, remove bool) {
	provider, _, _ := strings.Cut(r.key, " ")
	ad := p.ad(r.name, schema.NoEntries)
	ad.Provider = provider
	if remove {
		ad.IsRm, ad.Metadata, r.withdrawn, r.unclear = true, nil, true, false
	} else {
		if string(r.metadata) == string(bitswap) {
			ad.Metadata = bitswapGateway
		}
		r.metadata = ad.Metadata
	}
	r.since, r.last = time.Now(), p.link(ad)
}

// restore has the publisher go on from a backup that has so many ads less, or begin its
// chain anew. What it has published since is on no chain: it stays in the index, but
// no other indexer can fetch it. What it has withdrawn or changed since is as the
// model cannot tell.
func (w *world) restore(p *worldPublisher, less int) {
	keep := p.ads[:max(0, len(p.ads)-less)]
	for _, r := range p.records {
		r.orphan = r.orphan || !slices.Contains(keep, r.ad)
		if r.last.Defined() && !slices.Contains(keep, r.last) {
			r.unclear = true
		}
	}
	p.head, p.ads, p.blocks = cid.Undef, slices.Clone(keep), p.blocks[:len(keep)]
	kept := 0
	if n := len(keep); n > 0 {
		p.head, kept = keep[n-1], p.blocks[n-1]
	}
	for _, block := range p.made[kept:] {
		p.lost.Store(block.String(), true)
	}
	p.made = p.made[:kept]
}

// operator runs signpost pool and returns what it said. Its exit status tells whether
// it succeeded.
func (w *world) operator(args ...string) string {
	r := w.operated().command(w.trial, args...)
	w.noteCommand(args, r.code == 0)
	text := strings.TrimSpace(r.stdout + " " + r.stderr)
	if first, _, cut := strings.Cut(text, "\n"); cut {
		text = first + " …"
	}
	return fmt.Sprintf("%d: %s", r.code, text)
}

// listed are the lines of the pool file.
func (w *world) listed() []string {
	text, err := os.ReadFile(w.file)
	if err != nil {
		w.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")[1:] // after a comment
}

// hasListedIndexer reports whether the pool file names an indexer that can keep a pool map and still exists.
func (w *world) hasListedIndexer() bool {
	lines := strings.Join(w.listed(), "\n")
	for _, ix := range w.members {
		if !ix.lost && !ix.removed && !ix.reference && strings.Contains(lines, ix.Admin) {
			return true
		}
	}
	return false
}

// rewritePool has the operator take out of the pool file what has left the pool, unless no line
// would be left.
func (w *world) rewritePool() {
	lines := slices.DeleteFunc(w.listed(), func(line string) bool {
		return slices.ContainsFunc(w.gone(), func(ix *worldIndexer) bool { return strings.Contains(line, ix.Admin) })
	})
	if len(lines) > 0 {
		writePoolLines(w.trial, w.dir, lines...)
	}
}

func (w *world) gone() (out []*worldIndexer) {
	for _, ix := range w.members {
		if ix.removed {
			out = append(out, ix)
		}
	}
	return out
}

// ask looks at all records from all frontends. Nothing that must be found may be absent
// from a complete answer; and nothing that was withdrawn may be there after a minute in
// which nothing was in the way. It returns what is not yet as it will be.
func (w *world) ask() (open error) {
	var late []error
	short := make(map[*record]bool)
	defer func() {
		for _, r := range w.records {
			if !short[r] {
				r.short = time.Time{}
			} else if r.short.IsZero() {
				r.short = time.Now()
			}
		}
	}()
	informed := w.informedFrontends()
	for _, reply := range w.lookEverywhere() {
		name, begun, answers := reply.frontend, reply.begun, reply.answers
		if f := w.frontends[name]; !f.running() {
			w.Fatalf("frontend %s has exited: %v\n%s", name, f.err, f.logTail())
		}
		mustFind := slices.Contains(informed, name)
		for _, r := range reply.notFound {
			w.checkAbsence(r, name, reply.singlesBegun, "a single lookup is 404")
		}
		if reply.err != nil {
			if mustFind {
				late = append(late, fmt.Errorf("frontend %s: %w", name, reply.err))
			}
			continue
		}
		for _, r := range w.records {
			s := answers[r]
			if r.unclear {
				continue
			}
			if r.withdrawn {
				if s.found == 0 || w.keepsOld() {
					continue
				}
				still := fmt.Errorf("frontend %s has %s, withdrawn %s ago: %s", name, r.name, time.Since(r.since).Round(time.Second), s)
				if over := begun.Sub(latest(r.since, w.calm)); over > goneWithin && r.by.at.Load() {
					w.Error(still)
				}
				late = append(late, still)
				continue
			}
			if s.found == len(r.mhs) {
				r.foundAt[name] = true
				if r.found.IsZero() {
					r.found = begun
				}
				if s.stale == 0 || w.keepsOld() {
					continue
				}
			}
			lacks := fmt.Errorf("frontend %s about %s, published %s ago: %s", name, r.name, time.Since(r.since).Round(time.Second), s)
			if s.absent > 0 {
				w.checkAbsence(r, name, begun, s.String())
			}
			if !mustFind {
				continue
			}
			if w.mayBeLost(r.by, r) || r.orphan && r.found.IsZero() { // its publisher took it back before it was indexed
				continue
			}
			late = append(late, lacks)
			short[r] = !r.found.IsZero() && s.found < len(r.mhs)
		}
	}
	return errors.Join(late...)
}

// singleLookups is the number of the newest records that lookEverywhere also looks up outside a batch.
const singleLookups = 3

// A reply is what one frontend said about all records.
type reply struct {
	frontend string

	// The batch lookup of all records.
	begun   time.Time
	answers map[*record]*seen
	err     error

	// The single lookups, and the records for which they were 404.
	singlesBegun time.Time
	notFound     []*record
}

// lookEverywhere queries all frontends. The single lookups start immediately. The batches run one after the other, because
// together they overload the indexers of a small machine.
func (w *world) lookEverywhere() []reply {
	replies := make([]reply, len(historyFrontends))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for n, name := range historyFrontends {
		out, base := &replies[n], w.frontends[name].url()
		out.frontend, out.singlesBegun = name, time.Now()
		for _, r := range w.records[max(0, len(w.records)-singleLookups):] {
			wg.Go(func() {
				if a, err := lookUp(w.Context(), base, r.mhs[0]); err == nil && a.status == http.StatusNotFound {
					mu.Lock()
					defer mu.Unlock()
					out.notFound = append(out.notFound, r)
				}
			})
		}
	}
	for n := range replies {
		out := &replies[n]
		out.begun = time.Now()
		out.answers, out.err = look(w.Context(), w.frontends[out.frontend].url(), w.records)
	}
	wg.Wait()
	return replies
}

// checkAbsence fails the trial if a frontend was wrong to give a complete answer without the record.
func (w *world) checkAbsence(r *record, frontend string, begun time.Time, answer string) {
	if r.unclear || !r.mustBeFound(frontend, begun) || w.excused(r, begun) || w.unreportedAtFailure(r) || w.rolledBack && w.mayBeLost(r.by, r) {
		return
	}
	promise := fmt.Sprintf("was first found %s before", begun.Sub(r.found).Round(time.Millisecond))
	if r.reportedBy != "" {
		promise = fmt.Sprintf("was reported as indexed %s before by %s", begun.Sub(r.reported).Round(time.Millisecond), r.reportedBy)
	}
	w.Errorf("at %s, a complete answer of frontend %s lacks %s, which %s: %s",
		begun.UTC().Format("15:04:05.000"), frontend, r.name, promise, answer)
}

// mayBeLost says whether no publisher has the record, and perhaps no indexer.
func (w *world) mayBeLost(by *worldPublisher, r *record) bool {
	return w.diskLost && (by.gone || r != nil && r.orphan)
}

// keepsOld says whether an indexer of the reference implementation is being drained: it no longer
// follows publishers that others have, and still answers (doc/reference/storetheindex.md, "In a
// Signpost pool").
func (w *world) keepsOld() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(w.members)), func(ix *worldIndexer) bool {
		return ix.reference && ix.draining && !ix.removed && ix.running()
	})
}

// unreportedAtFailure reports whether the record may be only on an indexer of a replicated pool that failed before the pool
// had reported it. Lookups may have found such a record, but frontends cannot know that the other replicas lack it. The
// same applies to an indexer that has just returned, until the circuit breakers of the frontends have closed.
func (w *world) unreportedAtFailure(r *record) bool {
	if w.shape.replicas < 2 || r.reportedBy != "" {
		return false
	}
	for _, ix := range w.members {
		failing := ix.hung || !ix.running() || time.Since(w.calm) < toldWithin
		if age := ix.failedAt.Sub(r.found); failing && age >= 0 && age < unreportedFor {
			return true
		}
		if r.found.After(ix.failedAt) && time.Since(ix.returnedAt) < askedAgainWithin {
			return true
		}
	}
	return false
}

// askedAgainWithin is how soon frontends send all lookups to an indexer that has returned. They retry it every second.
const askedAgainWithin = 3 * time.Second

// unreportedFor is how long a replicated pool withholds its report of an advertisement that only one indexer has.
const unreportedFor = 15 * time.Second

// excused says whether frontends cannot know yet that an indexer came back without its
// disk, or the assigner had not been told yet that the indexer had the record.
func (w *world) excused(r *record, now time.Time) bool {
	return now.Sub(w.emptied) < followsWithin || r.found.Before(w.emptied) && w.emptied.Sub(r.found) < toldWithin
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// check is what has to hold after each step: what the pool calls indexed is found from
// then on, all of a publisher if the assigner says so, and no trouble is silent.
func (w *world) check() {
	said := w.standings()
	w.noteReports()
	_ = w.ask()
	if time.Since(w.calm) < noticedWithin {
		return
	}
	for _, r := range w.records {
		// The batch of all records can time out on a loaded machine, so confirm a suspicion with a small one.
		if !r.short.IsZero() && time.Since(r.short) > noticedWithin && w.foundEverywhere(r) {
			r.short = time.Time{}
		}
		if said[r.by].found && !r.short.IsZero() && time.Since(r.short) > noticedWithin {
			w.Errorf("the assigner calls %s %q, and for %s clients have not found %s", r.by.name, said[r.by].state, time.Since(r.short).Round(time.Second), r.name)
		}
	}
	for p, says := range said {
		if !says.found && !w.plain && time.Since(w.calm) > toldWithin && p.foundFor() > toldWithin {
			w.Errorf("the assigner calls %s %q, and clients have found all of it for %s", p.name, says.state, p.foundFor().Round(time.Second))
		}
	}
	if r := w.longestShort(); r != nil && time.Since(r.short) > noticedWithin {
		if a, err := get(w.active().admin+"/signpost/v1/health", ""); err == nil && !strings.Contains(string(a.body), `"Code"`) {
			w.Errorf("the assigner says that nothing is wrong, and for %s clients have not found %s: %s", time.Since(r.short).Round(time.Second), r.name, a.body)
		}
	}
}

// foundEverywhere reports whether all informed frontends find all of one record.
func (w *world) foundEverywhere(r *record) bool {
	for _, name := range w.informedFrontends() {
		answers, err := look(w.Context(), w.frontends[name].url(), []*record{r})
		if err != nil || answers[r].found < len(r.mhs) {
			return false
		}
	}
	return true
}

// foundFor is for how long clients have found all that the publisher has published, as far
// as is known.
func (p *worldPublisher) foundFor() time.Duration {
	if !p.at.Load() || len(p.records) == 0 {
		return 0
	}
	since := time.Time{}
	for _, r := range p.records {
		if r.orphan || r.unclear || !r.withdrawn && r.found.IsZero() || !r.short.IsZero() {
			return 0
		}
		since = latest(since, latest(r.since, r.found))
	}
	return time.Since(since)
}

// longestShort is the record that some frontend has not found for the longest time,
// although it was there.
func (w *world) longestShort() (longest *record) {
	for _, r := range w.records {
		if !r.short.IsZero() && (longest == nil || r.short.Before(longest.short)) {
			longest = r
		}
	}
	return longest
}

// standing is what the assigner says of a publisher: a word, and whether clients find all
// of its content.
type standing struct {
	state string
	found bool
}

// standings is what the assigner says of each publisher.
func (w *world) standings() map[*worldPublisher]standing {
	c := w.clientOf(w.active())
	out := make(map[*worldPublisher]standing)
	for _, p := range w.publishers {
		if x, err := c.Explain(w.Context(), p.id); err == nil {
			out[p] = standing{string(x.Standing.State), x.Standing.State.Found()}
		}
	}
	return out
}

// headsIndexed returns an error that names the heads which a frontend does not report as indexed.
func (w *world) headsIndexed() error {
	informed := w.informedFrontends()
	if len(informed) == 0 {
		return nil
	}
	base := w.frontends[informed[0]].url()
	indexed := func(ad cid.Cid) error {
		s, err := getAdStatus(base, ad)
		if err == nil && !s.Indexed {
			err = fmt.Errorf("ad %s is not indexed, but %q", ad, s.Verdict)
		}
		return err
	}
	var errs []error
	for _, name := range sortedNames(w.publishers) {
		if p := w.publishers[name]; p.head.Defined() && !w.mayBeLost(p, nil) {
			if err := indexed(p.head); err != nil {
				errs = append(errs, fmt.Errorf("head of %s: %w", name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// settle brings back everything that is down and not lost, and waits until the pool answers as the model says.
func (w *world) settle() string {
	for _, a := range w.assigners {
		w.resumeAssigner(a)
	}
	return w.catchUp()
}

// catchUp is like settle, but leaves an assigner down. If no indexer can take content, the operator adds one, as the alarm says.
func (w *world) catchUp() string {
	for _, name := range sortedNames(w.members) {
		if ix := w.members[name]; !ix.removed && !ix.lost && !ix.running() {
			ix.comeBack()
			w.calm = time.Now()
		}
	}
	if !slices.ContainsFunc(sortedNames(w.members), func(name string) bool { return w.members[name].takes() }) {
		w.added++
		w.join(fmt.Sprint("spare", w.added))
	}
	for _, name := range sortedNames(w.publishers) {
		p := w.publishers[name]
		if p.bound != "" && !slices.ContainsFunc(sortedNames(w.members), func(name string) bool {
			return w.members[name].ID == p.bound && w.members[name].takes()
		}) {
			w.bind(p, "") // as the alarm says
		}
		if !p.at.Load() && !p.gone {
			p.at.Store(true)
			w.calm = time.Now()
		}
		w.tell(p)
	}
	if w.sharer != nil && w.sharer.unheard { // doc/manual/recovery.md, "Replace a lost assigner"
		w.runSharer()
		w.sharer.event("serving")
		w.calm = time.Now()
	}
	began := time.Now()
	var last error
	within(w.trial, patience+w.shape.grace, "the pool answers as was published", func() error {
		w.noteReports()
		err := w.headsIndexed()
		if w.plain {
			err = nil
		}
		err = errors.Join(err, w.ask())
		if w.Failed() {
			w.FailNow()
		}
		if err != nil {
			last = err
		}
		return err
	})
	w.rescueStranded()
	within(w.trial, agreeWithin, "the assigners have the members and intents that the operator asked for", w.assignersAgree)
	w.unreplicatedIntents = false
	took := time.Since(began).Round(100 * time.Millisecond)
	if last != nil && took > slowToSettle {
		return fmt.Sprintf("after %s; the last: %v", took, last)
	}
	return "after " + took.String()
}

// join starts an indexer and adds it to the pool.
func (w *world) join(name string) string {
	if w.members[name] != nil {
		return "-"
	}
	ix := w.startMember(name)
	return w.operator(append([]string{"add"}, strings.Fields(poolLine(ix.indexer))...)...)
}

// bind has the operator bind the publisher to an indexer, or free it.
func (w *world) bind(p *worldPublisher, name string) string {
	args, id := []string{"assign", p.id.String()}, ""
	if name != "" {
		id = w.members[name].ID
		args = append(args, id)
	}
	said := w.operator(args...)
	if succeeded(said) {
		p.bound = id
	}
	return said
}

func succeeded(said string) bool { return strings.HasPrefix(said, "0:") }

func sortedNames[T any](m map[string]T) []string {
	var names []string
	for name := range m {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// number is the last argument of a step.
func number(args []string) int {
	n, err := strconv.Atoi(args[len(args)-1])
	if err != nil {
		return 0
	}
	return n
}
