package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// observe starts the background clients of a machine. Throughout the simulation, they record which advertisements the machine reports
// as indexed, and check its answers to lookups.
func (w *world) observe(m *machine) {
	switch m.kind() {
	case serveKind:
		w.addBackend(m)
	case assignerKind:
		w.repeat(m, func(int) { w.collectStatuses(m, ingestPort) })
	case frontendKind:
		w.repeat(m, func(int) { w.collectStatuses(m, findPort) })
		w.repeat(m, func(int) { w.collectProviders(m) })
		w.repeat(m, func(round int) { w.lookUpBatch(m, w.sample(round)) })
		w.repeat(m, func(round int) {
			if records := w.allRecords(); len(records) > 0 {
				w.lookUp(m, records[len(records)-1])
				w.lookUp(m, records[round%len(records)])
			}
		})
	}
}

// repeat calls fn repeatedly in the background, whenever m is running or if it is nil. The pause between calls is short right after a
// step of the script, and grows until the next step.
func (w *world) repeat(m *machine, fn func(round int)) {
	if w.shape.unobserved {
		return
	}
	const minPause, maxPause = 100 * time.Millisecond, 30 * time.Second
	const maxFaultlessPause = 500 * time.Millisecond // property 6 must notice short outages
	w.tasks.Go(func() {
		pause := minPause
		for round := 0; ; round++ {
			w.mu.Lock()
			running, stepped := m == nil || m.proc != nil, w.stepped
			if w.mustServe(time.Now()) && !w.isIdle {
				pause = min(pause, maxFaultlessPause)
			}
			w.mu.Unlock()
			if running {
				fn(round)
			}
			select {
			case <-w.ctx.Done():
				return
			case <-stepped:
				pause = minPause
				time.Sleep(time.Millisecond) // long enough for most steps to take effect
			case <-time.After(pause):
				pause = min(2*pause, pause+2*time.Second, maxPause)
			}
		}
	})
}

// wakeClients makes the background clients send requests now, and frequently for a while.
func (w *world) wakeClients() {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.stepped)
	w.stepped = make(chan struct{})
}

func (w *world) allRecords() []*record {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.records)
}

// sample returns the records of each publisher's newest advertisements, those that are excused, and rotating selections of those
// that are gone and of the others. Looking up all records in every round would dominate the cost of a simulation.
func (w *world) sample(round int) (records []*record) {
	const newest, others, removed = 2, 8, 32
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.publishers {
		for _, a := range p.chain[max(len(p.chain)-newest, 0):] {
			records = append(records, a.record)
		}
	}
	stride := len(w.records)/others + 1
	var gone []*record
	for i, r := range w.records {
		if i%stride == round%stride || r.excused {
			records = append(records, r)
		} else if r.removal != nil || r.publisher.expiry != notExpired {
			gone = append(gone, r)
		}
	}
	stride = len(gone)/removed + 1
	for i := round % stride; i < len(gone); i += stride {
		records = append(records, gone[i])
	}
	return records
}

func (w *world) unreported() (ads []*ad) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.publishers {
		for _, a := range p.chain {
			if a.reported.IsZero() {
				ads = append(ads, a)
			}
		}
	}
	return ads
}

// noteReport records that the pool has just reported an advertisement as indexed. The caller must hold world.mu.
func (a *ad) noteReport(by *machine, route string) {
	if a.reported.IsZero() {
		a.reported = time.Now()
		a.reporter = by
		a.reportedBy = by.name + " " + route
		a.witnesses = nil
		a.noteWitnesses(a.reported)
	}
}

// collectStatuses requests the status of the advertisements that have not been reported as indexed yet. It records the status
// "indexed" even if the response is partial, because real clients would rely on that status too.
func (w *world) collectStatuses(m *machine, port int) {
	for ads := range slices.Chunk(w.unreported(), 128) {
		cids := make([]cid.Cid, len(ads))
		for i, a := range ads {
			cids[i] = a.cid
		}
		statuses, _ := adstatus.NewClient(m.url(port), w.client).Ads(w.ctx, cids)
		w.locked(func() {
			for i, status := range statuses {
				if status.Indexed {
					ads[i].noteReport(m, "/sync/status")
				}
			}
		})
	}
}

// collectProviders reads each provider's LastAdvertisement from a frontend, and records that advertisement and all older ones as reported
// to be indexed. It skips a provider whose publisher withholds some blocks, or whose frozen indexer has skipped advertisements.
func (w *world) collectProviders(f *machine) {
	if len(w.unreported()) == 0 {
		return
	}
	resp, err := w.get(f.url(findPort) + "/providers")
	var infos []find.ProviderInfo
	if err != nil || resp.status != http.StatusOK || json.Unmarshal(resp.body, &infos) != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, info := range infos {
		if !info.FrozenAtTime.IsZero() && info.FrozenAt != info.LastAdvertisement {
			continue
		}
		for _, p := range w.publishers {
			if p.id != info.AddrInfo.ID || len(p.only) > 0 {
				continue
			}
			last := slices.IndexFunc(p.chain, func(a *ad) bool { return a.cid == info.LastAdvertisement })
			for _, a := range p.chain[:last+1] {
				a.noteReport(f, "/providers")
			}
		}
	}
}

// lookUp looks up a record's last multihash on its own, as most clients do, and checks the answer.
func (w *world) lookUp(f *machine, r *record) outcome {
	sent := time.Now()
	resp, _ := w.get(f.url(findPort) + "/multihash/" + r.multihashes[len(r.multihashes)-1].B58String())
	got := inconclusive
	switch resp.status {
	case http.StatusOK:
		got = found
	case http.StatusNotFound:
		got = notFound
	}
	w.locked(func() { w.judge(f, r, sent, got) })
	return got
}

// survey holds a frontend's answers about several records.
type survey struct {
	outcomes map[*record]outcome
	metadata map[*record][]byte
	err      error // not nil if any answer was an error or partial
}

// neverPublished is a multihash that every frontend must report as not found.
var neverPublished = digest("never published")

func (w *world) lookUpAll(f *machine) survey { return w.lookUpBatch(f, w.allRecords()) }

// lookUpBatch looks up the first multihash of each record, and checks the answers.
func (w *world) lookUpBatch(f *machine, all []*record) survey {
	s := survey{outcomes: make(map[*record]outcome), metadata: make(map[*record][]byte)}
	client, _ := find.NewClient(f.url(findPort), w.client) // cannot fail, because the URL is valid
	for records := range slices.Chunk(all, find.MaxBatch-1) {
		keys := []multihash.Multihash{neverPublished}
		for _, r := range records {
			keys = append(keys, r.multihashes[0])
		}
		sent := time.Now()
		batch, err := client.FindBatch(w.ctx, keys)
		if err != nil {
			s.err = err
			continue
		}
		if s.err == nil && len(batch.Missing)+len(batch.Unknown) > 0 {
			s.err = fmt.Errorf("%d lookups are inconclusive, without %v", len(batch.Unknown), batch.Missing)
		}
		outcomes := make(map[string]outcome)
		for _, mh := range batch.Unknown {
			outcomes[string(mh)] = inconclusive
		}
		results := make(map[string][]find.ProviderResult)
		for _, result := range batch.Results {
			results[string(result.Multihash)] = result.ProviderResults
		}
		w.locked(func() {
			for _, r := range records {
				mh := r.multihashes[0]
				s.outcomes[r] = cmp.Or(outcomes[string(mh)], notFound)
				for _, result := range results[string(mh)] {
					if result.Provider.ID == r.provider().id && string(result.ContextID) == r.contextID() {
						s.outcomes[r] = found
						s.metadata[r] = result.Metadata
						w.noteFindable(r, sent)
					}
				}
				w.judge(f, r, sent, s.outcomes[r])
				if s.outcomes[r] == inconclusive && f.canFind(r, sent) {
					s.err = fmt.Errorf("the lookup of %s is inconclusive without %v, although it is on %v", r.name, batch.Missing, w.holders(r))
				}
			}
		})
	}
	return s
}

// canFind reports whether a lookup that was sent at the given time could get a record from an indexer without a fault. The caller must
// hold world.mu.
func (f *machine) canFind(r *record, sent time.Time) bool {
	if r.removal != nil || !r.visible() || !r.added.reportedBefore(sent) {
		return false
	}
	return slices.ContainsFunc(r.added.witnesses, func(x witness) bool {
		m := x.machine
		return m.member && x.since.Before(sent) && f.hasReachedFor(m, polledWithin) && !f.w.isFaulty(m) && m.has(r)
	})
}
