package e2e

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/find"
)

// introducedWithin is how soon all frontends know a new indexer.
const introducedWithin = 4 * time.Second

// A report is a statement of a frontend or an assigner that an advertisement is indexed. An indexer's own status is not a report.
type report struct {
	ad    cid.Cid
	older bool   // it covers all older advertisements of the chain too
	by    string // the daemon and the route
}

// noteReports asks every frontend and assigner, in every way, about the records that the pool has not yet reported as indexed.
// From now on, no frontend may answer "not found" for a record that one of them reports.
func (w *world) noteReports() {
	ctx, cancel := context.WithCancel(w.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()

	unreported := make(map[cid.Cid]*record)
	publishers := make(map[*worldPublisher]bool)
	var ads []cid.Cid
	for _, r := range w.records {
		if r.reportedBy == "" && r.ad.Defined() && !r.withdrawn {
			unreported[r.ad], publishers[r.by] = r, true
			ads = append(ads, r.ad)
		}
	}
	if len(ads) == 0 {
		return
	}

	var queries []func() []report
	query := func(name, base string, hasList bool) {
		queries = append(queries, func() []report { return statusReports(ctx, name, base, ads) })
		// The reference implementation sets LastAdvertisement before it has the entries (doc/reference/wire.md).
		if w.plain {
			return
		}
		if hasList {
			queries = append(queries, func() []report { return providerReports(ctx, name, base, "") })
		}
		for p := range publishers {
			queries = append(queries, func() []report { return providerReports(ctx, name, base, "/"+p.id.String()) })
		}
	}
	// A frontend may report the content that an indexer brings along before the other frontends know that indexer
	// (doc/engineers/decisions/README.md). An assigner may not.
	if time.Since(w.joinedWithContent) > introducedWithin {
		for name, f := range w.frontends {
			query("frontend "+name, f.url(), true)
		}
	}
	for _, a := range w.assignersUp() {
		query("the "+a.name, a.announce, false)
	}
	answers := make(chan []report, len(queries))
	for _, q := range queries {
		wg.Go(func() { answers <- q() })
	}
	// Return as soon as everything is reported, so that a crash can follow the first report directly.
	for range queries {
		for _, said := range <-answers {
			for ad := said.ad; ad.Defined(); ad = w.previous[ad] {
				if r := unreported[ad]; r != nil {
					r.noteReport(said.by)
					delete(unreported, ad)
				}
				if !said.older {
					break
				}
			}
		}
		if len(unreported) == 0 {
			return
		}
	}
}

// statusReports returns the advertisements that the advertisement status calls indexed. Partial answers count, because clients
// believe them. A failed request reports nothing.
func statusReports(ctx context.Context, name, base string, ads []cid.Cid) (reports []report) {
	statuses, _ := adstatus.NewClient(base, client).Ads(ctx, ads)
	for n, s := range statuses {
		if s.Indexed {
			reports = append(reports, report{ad: ads[n], by: name + " at /sync/status/ad"})
		}
	}
	return reports
}

// providerReports returns the LastAdvertisement of one provider ("/ID") or of all ("").
func providerReports(ctx context.Context, name, base, provider string) (reports []report) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, base+"/providers"+provider, nil)
	if err != nil {
		return nil
	}
	a, err := do(req)
	if err != nil || a.status != http.StatusOK {
		return nil
	}
	if provider != "" {
		a.body = []byte("[" + string(a.body) + "]")
	}
	var infos []find.ProviderInfo
	if json.Unmarshal(a.body, &infos) != nil {
		return nil
	}
	for _, info := range infos {
		// A frozen indexer passes advertisements without storing their content, and its record says so.
		if !info.FrozenAtTime.IsZero() && info.FrozenAt != info.LastAdvertisement {
			continue
		}
		reports = append(reports, report{ad: info.LastAdvertisement, older: true, by: name + " at /providers" + provider})
	}
	return reports
}

// noteReport records that the pool has just reported the record as indexed.
func (r *record) noteReport(by string) {
	r.reportedBy, r.reported = by, time.Now()
	if r.found.IsZero() {
		r.found = r.reported
	}
}
