package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

func TestAlertRulesAreValid(t *testing.T) {
	if out, err := exec.Command(promtool(t), "check", "rules", "--lint=all", "--lint-fatal", alertsFile(t)).CombinedOutput(); err != nil {
		t.Errorf("promtool check rules: %v\n%s", err, out)
	}
}

// observed is a set of daemons whose health and metrics a test watches. The daemons field maps their names to the base URLs of
// their metrics.
type observed struct {
	t       *testing.T
	dir     string
	daemons map[string]string
	healthy scrapes
}

// conditions returns the health codes that a daemon reports, mapped to their severities.
func (o *observed) conditions(name string) (map[string]string, error) {
	a, err := harness.Get(o.daemons[name]+"/signpost/v1/health", "")
	if err != nil {
		return nil, err
	}
	var r struct {
		Conditions []struct{ Code, Severity string }
	}
	if err := json.Unmarshal(a.Body, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", a.Body, err)
	}
	codes := make(map[string]string)
	for _, c := range r.Conditions {
		codes[c.Code] = c.Severity
	}
	return codes, nil
}

// untilHealthy waits until no daemon reports a warning or a critical condition, and records their metrics as the healthy baseline.
func (o *observed) untilHealthy() {
	o.t.Helper()
	for name := range o.daemons {
		harness.Eventually(o.t, name+" is healthy", func() error {
			codes, err := o.conditions(name)
			for code, severity := range codes {
				if severity != "info" {
					return fmt.Errorf("%s: %s", severity, code)
				}
			}
			return err
		})
		if r := harness.Command(o.t, "health", o.daemons[name]); r.Code != 0 {
			o.t.Errorf("signpost health of %s, where nothing is wrong: status %d\n%s%s", name, r.Code, r.Stdout, r.Stderr)
		}
	}
	// For a moment after its start, a pool has no condition but would not survive a failure, because its indexers have only just joined.
	// The alert rules would see that moment as lasting for the whole baseline.
	harness.Eventually(o.t, "the metrics show a healthy pool", func() error {
		o.healthy = scrape(o.t, o.daemons)
		for series, value := range o.healthy {
			if strings.HasPrefix(series, "signpost_assigner_survives_indexer_loss{") && value == 0 {
				return fmt.Errorf("%s is 0", series)
			}
		}
		return nil
	})
}

// exitOf maps a severity to the exit code of "signpost health".
var exitOf = map[string]int{"info": 0, "warning": 1, "critical": 2}

// after calls inject to cause a fault, and waits until the daemons report it. The map codes holds the expected health code for each daemon
// name. The result has the metrics of all daemons from before and after the fault.
func (o *observed) after(inject func(), codes map[string]string) fault {
	o.t.Helper()
	began := time.Now()
	inject()
	for name, code := range codes {
		harness.Eventually(o.t, fmt.Sprintf("%s says %s", name, code), func() error {
			now, err := o.conditions(name)
			if err == nil && now[code] == "" {
				err = fmt.Errorf("it says %v", now)
			}
			return err
		})
		// Wait for the metric separately. An assigner's health report includes the conditions of other daemons, so the report can list a
		// code before the assigner's own check has set the metric.
		harness.Eventually(o.t, fmt.Sprintf("the metrics of %s show %s", name, code), func() error {
			for series, v := range scrape(o.t, map[string]string{name: o.daemons[name]}) {
				if strings.HasPrefix(series, conditionMetric+"{") && label(series, "code") == code && v == 0 {
					return fmt.Errorf("%s is 0", series)
				}
			}
			return nil
		})
		// Retry, because a new condition may appear between reading the conditions and running the command.
		harness.Eventually(o.t, "signpost health agrees with "+name, func() error {
			worst := 0
			now, _ := o.conditions(name)
			for _, severity := range now {
				worst = max(worst, exitOf[severity])
			}
			if r := harness.Command(o.t, "health", "--admin", o.daemons[name]); r.Code != worst || !strings.Contains(r.Stdout, code) {
				return fmt.Errorf("got status %d, want %d and the code %s\n%s%s", r.Code, worst, code, r.Stdout, r.Stderr)
			}
			return nil
		})
	}
	o.t.Logf("%v: after %v", codes, time.Since(began).Round(time.Millisecond))
	return fault{o.healthy, scrape(o.t, o.daemons), time.Since(began)}
}

// TestAlertsWhenDaemonsDie kills the indexers of a pool one at a time, and then the assigner. The frontend and the assigner must
// report the failures, and the alerts must fire.
func TestAlertsWhenDaemonsDie(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 3, "--listen-metrics", harness.AnyPort)
	fe := harness.Spawn(t, p.Dir, "observed", "frontend", "--listen", harness.AnyPort, "--pool", p.File, "--assigner", p.Announce,
		"--listen-metrics", harness.AnyPort).AwaitReady()
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics, "frontend": fe.Metrics}}
	for _, ix := range p.Indexers {
		o.daemons[ix.Name] = ix.Admin
	}
	c := harness.NewChain(t, "lives on one indexer")
	mhs := harness.Multihashes("lives on one indexer", 10)
	c.Add("all", mhs)
	c.Announce(p.Announce)
	first := p.Holder(t, c.ID)
	harness.UntilDone(t, first.Ingest, c)
	d := harness.NewChain(t, "lives on another")
	stay := harness.Multihashes("lives on another", 10)
	d.Add("all", stay)
	d.Announce(p.Announce)
	if second := p.Holder(t, d.ID); second == first {
		t.Fatal("one indexer has both publishers, and two have none")
	} else {
		harness.UntilDone(t, second.Ingest, d)
	}
	make(harness.Index).With(harness.NewHolding(c.ID, []byte("all"), harness.Bitswap), mhs).
		With(harness.NewHolding(d.ID, []byte("all"), harness.Bitswap), stay).MustFind(t, fe.HTTP, "while all is well")
	o.untilHealthy()

	pool, err := os.ReadFile(p.File)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		if err := os.WriteFile(p.File, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f := o.after(func() { write("nonsense\n") }, map[string]string{"assigner": "pool-file-stale", "frontend": "pool-file-stale"})
	f.fires(t, p.Dir, map[string][]string{"SignpostPoolFileStale": {"assigner", "frontend"}, "SignpostPoolNodeSilent": nil})
	write(string(pool))
	o.untilHealthy()

	f = o.after(func() {
		first.Kill()
		harness.Eventually(t, "lookups are 503", func() error {
			a, err := harness.Get(fe.HTTP+"/cid/"+harness.Raw(mhs[0]).String(), "")
			if err == nil && a.Status != http.StatusServiceUnavailable {
				err = fmt.Errorf("status %d", a.Status)
			}
			return err
		})
		harness.KnownIsPartial(t, fe.HTTP, stay[:1], "1 indexer")
	}, map[string]string{"frontend": "backend-down", "assigner": "pool-node-silent"})
	healthNames(t, p.Admin, "backend-down: "+harness.HostPort(first.Admin)+" does not respond")
	f.fires(t, p.Dir, map[string][]string{
		"SignpostBackendDown": {"frontend"}, "SignpostPoolNodeSilent": {"assigner"}, "SignpostLookupsPartial": {"frontend"},
		"SignpostLookupsUndecided": {"frontend"}, "SignpostDown": {first.Name}, "SignpostNoQuorum": nil, "SignpostLookupsFail": nil,
	})

	// Kubo uses only Delegated Routing, so its lookups alone must cause the same alerts.
	isOfFindAPI := func(series string, _ float64) bool { return strings.HasPrefix(series, "signpost_find_") }
	askAsKubo := func() {
		for key, want := range map[cid.Cid]int{harness.Raw(mhs[0]): http.StatusServiceUnavailable, harness.Raw(stay[0]): http.StatusOK} {
			harness.Eventually(t, fmt.Sprint("Delegated Routing returns ", want), func() error {
				a, err := harness.Get(fe.HTTP+"/routing/v1/providers/"+key.String(), harness.AsJSON)
				if err == nil && a.Status != want {
					err = fmt.Errorf("status %d", a.Status)
				}
				return err
			})
		}
	}
	askAsKubo() // this creates the series
	earlier := scrape(t, o.daemons)
	askAsKubo()
	f = fault{before: maps.Clone(f.before), after: scrape(t, o.daemons), elapsed: f.elapsed}
	for series, v := range earlier {
		if strings.HasPrefix(series, "signpost_routing_answers_total{") {
			f.before[series] = v
		}
	}
	maps.DeleteFunc(f.after, isOfFindAPI)
	f.fires(t, p.Dir, map[string][]string{"SignpostLookupsPartial": {"frontend"}, "SignpostLookupsUndecided": {"frontend"}})

	others := slices.DeleteFunc(slices.Clone(p.Indexers), func(ix *harness.Indexer) bool { return ix == first })
	f = o.after(others[0].Kill, map[string]string{"frontend": "no-quorum"})
	f.fires(t, p.Dir, map[string][]string{"SignpostNoQuorum": {"frontend"}})

	f = o.after(func() {
		others[1].Kill()
		stranger := harness.NewChain(t, "announced in vain")
		stranger.Add("all", harness.Multihashes("announced in vain", 1))
		if err := message.NewSender(harness.Client).Send(t.Context(), p.Announce, stranger.Announced()); err == nil {
			t.Error("an announce is taken that no indexer has taken")
		}
	}, map[string]string{"assigner": "announces-dropped"})
	f.fires(t, p.Dir, map[string][]string{"SignpostAnnouncesDropped": {"assigner"}})

	f = o.after(p.Assigner.Kill, map[string]string{"frontend": "assigner-silent"})
	f.fires(t, p.Dir, map[string][]string{"SignpostAssignerSilent": {"frontend"}})
}

// TestAlertsWhenAPoolHasNoRoom checks the alerts when no indexer of a pool can ingest content, so that a drain cannot finish.
func TestAlertsWhenAPoolHasNoRoom(t *testing.T) {
	t.Parallel()
	p := harness.StartPool(t, harness.WorkDir(t), 2, "--listen-metrics", harness.AnyPort)
	o := &observed{t: t, dir: p.Dir, daemons: map[string]string{"assigner": p.Assigner.AwaitReady().Metrics}}
	for _, ix := range p.Indexers {
		o.daemons[ix.Name] = ix.Admin
	}
	c := harness.NewChain(t, "has a node")
	c.Add("all", harness.Multihashes("has a node", 10))
	c.Announce(p.Announce)
	owner := p.Holder(t, c.ID)
	other := p.Indexers[1-slices.Index(p.Indexers, owner)]
	harness.UntilDone(t, owner.Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		harness.CommandOK(t, "freeze", "--admin", other.Admin)
		harness.CommandOK(t, "pool", "drain", owner.ID, "--admin", p.Admin)
	}, map[string]string{"assigner": "drain-stuck", other.Name: "frozen"})
	f.fires(t, p.Dir, map[string][]string{"SignpostDrainStuck": {"assigner"}, "SignpostFrozen": {other.Name}})

	f = o.after(func() {
		harness.CommandOK(t, "freeze", "--admin", owner.Admin)
		stranger := harness.NewChain(t, "has no node")
		stranger.Add("all", harness.Multihashes("has no node", 1))
		// The error is ignored, because no indexer can accept the announce.
		_ = message.NewSender(harness.Client).Send(t.Context(), p.Announce, stranger.Announced())
	}, map[string]string{"assigner": "assigner-no-room"})
	f.fires(t, p.Dir, map[string][]string{"SignpostAssignerNoRoom": {"assigner"}, "SignpostFrozen": names(owner, other)})
}

// TestAlertsAboutPublishersAndTheDenylist checks the alerts for unreachable publishers, for an ad that is missing from a chain, and for a
// denylist file that becomes invalid or empty.
func TestAlertsAboutPublishersAndTheDenylist(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	list := filepath.Join(dir, "deny.txt")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(list, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("# nothing is denied\n")
	ix := harness.StartIndexer(t, dir, "indexer", "--denylist", list)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	gone := newLeaver(t, "goes away")
	gone.Add("all", harness.Multihashes("goes away", 10))
	gone.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, gone.Chain)
	o.untilHealthy()

	f := o.after(func() {
		gone.leave()
		if err := ix.API().Sync(t.Context(), gone.ID, admin.SyncOptions{}); err != nil {
			t.Error(err)
		}
	}, map[string]string{"indexer": "publishers-unreachable"})
	f.fires(t, dir, map[string][]string{"SignpostPublishersUnreachable": {"indexer"}, "SignpostPublisherGap": nil})

	broken := harness.NewChain(t, "has a gap")
	f = o.after(func() {
		missing, err := cid.NewPrefixV1(cid.DagJSON, multihash.SHA2_256).Sum([]byte("an ad that was lost"))
		if err != nil {
			t.Fatal(err)
		}
		broken.Head = missing
		broken.Add("above", harness.Multihashes("above the gap", 10))
		broken.Announce(ix.Ingest)
	}, map[string]string{"indexer": "publisher-gap"})
	f.fires(t, dir, map[string][]string{"SignpostPublisherGap": {"indexer"}, "SignpostDenylistStale": nil})
	if a := harness.MustGet(t, ix.Admin+"/metrics", ""); !strings.Contains(string(a.Body), "signpost_indexer_publisher_lag_seconds{publisher=\""+broken.ID.String()) {
		t.Errorf("the lag of a publisher with a gap is not shown")
	}

	f = o.after(func() { write("multihash nonsense\n") }, map[string]string{"indexer": "denylist-stale"})
	f.fires(t, dir, map[string][]string{"SignpostDenylistStale": {"indexer"}})

	write("multihash " + harness.Multihashes("taken down", 1)[0].B58String() + "\n")
	harness.Eventually(t, "the list is in force", func() error {
		codes, err := o.conditions("indexer")
		if err == nil && codes["denylist-stale"] != "" {
			err = fmt.Errorf("it says %v", codes)
		}
		return err
	})
	f = o.after(func() { write("") }, map[string]string{"indexer": "denylist-shrunk"})
	f.fires(t, dir, map[string][]string{"SignpostDenylistShrunk": {"indexer"}, "SignpostDenylistStale": nil})
}

// TestAlertsAreEachTestedWithAFault searches the source of this package, and checks that for every alerting rule some test expects the
// alert to fire. Those tests inject a real fault into real daemons, and evaluate the rules on the daemons' metrics.
func TestAlertsAreEachTestedWithAFault(t *testing.T) {
	files, err := filepath.Glob("*_test.go")
	if err != nil || len(files) == 0 {
		t.Fatalf("no tests: %v", err)
	}
	fired := make(map[string]bool)
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range wantedAlert.FindAllSubmatch(b, -1) {
			fired[string(m[1])] = true
		}
	}
	for name := range alertRules(t) {
		if !fired[name] {
			t.Errorf("no test has alert %s fire on a real fault", name)
		}
	}
}

// wantedAlert matches an alert name followed by a non-empty list of instances, as tests pass them to fault.fires.
var wantedAlert = regexp.MustCompile(`"(Signpost\w+)": *(?:\{"|\{\w+\.[Nn]ame|names\()`)

// TestAlertsFireOnExportedSeries checks that some daemon exports a series for each health code, and that the code's
// alert fires when the series is 1. This catches alerts on codes that are no longer reported, and alerts on the wrong code.
func TestAlertsFireOnExportedSeries(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	list := filepath.Join(dir, "deny.txt")
	if err := os.WriteFile(list, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--denylist", list, "--listen-p2p", harness.AnyPort,
		"--mirror", filepath.Join(dir, "mirror"))
	followed := harness.StartIndexer(t, dir, "followed")
	listed := harness.NewChain(t, "is listed by the followed index")
	listed.Add("all", harness.Multihashes("followed", 1))
	listed.Announce(followed.Ingest)
	harness.UntilDone(t, followed.Ingest, listed)
	follower := harness.StartIndexer(t, dir, "follower", "--follow", followed.Find, "--follow-interval", "1s")
	harness.UntilDone(t, follower.Ingest, listed)
	p := &harness.Pool{Dir: dir, File: harness.WritePool(t, dir, ix)}
	primary := harness.Spawn(t, dir, "primary", "assigner", "--listen", harness.AnyPort, "--pool", p.File, "--listen-p2p", "none",
		"--listen-admin", "none")
	p.StartAssigner(t, harness.AnyPort, "--listen-metrics", harness.AnyPort, "--journal", filepath.Join(dir, "journal"),
		"--standby-for", primary.AwaitReady().HTTP)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", p.File, "--assigner", p.Announce,
		"--denylist", list,
		"--index-secret", filepath.Join(ix.Dir, "index-secret"), "--listen-metrics", harness.AnyPort).AwaitReady()
	o := &observed{t: t, dir: dir, daemons: map[string]string{
		"indexer": ix.Admin, "follower": follower.Admin, "assigner": p.Assigner.AwaitReady().Metrics, "frontend": fe.Metrics,
	}}
	o.untilHealthy()

	f, want := fault{before: o.healthy, after: make(scrapes)}, make(map[string][]string)
	codes := make(map[string][]string) // for each health code, the daemons that export a series for it
	for series, v := range o.healthy {
		if strings.HasPrefix(series, conditionMetric+"{") {
			v = 1
			code, instance := label(series, "code"), label(series, "instance")
			codes[code] = append(codes[code], instance)
		}
		f.after[series] = v
	}
	for name, rule := range alertRules(t) {
		if !rule.ofCondition() {
			continue
		}
		if len(codes[rule.code()]) == 0 {
			t.Errorf("alert %s is on code %s, at which no daemon looks", name, rule.code())
		}
		want[name] = codes[rule.code()]
	}
	f.fires(t, dir, want)

	var defined []struct{ Code string }
	if err := json.Unmarshal([]byte(harness.CommandOK(t, "health", "--codes", "--json").Stdout), &defined); err != nil {
		t.Fatal(err)
	}
	for _, d := range defined {
		if len(codes[d.Code]) == 0 {
			t.Errorf("no daemon looks at %s", d.Code)
		}
		delete(codes, d.Code)
	}
	if len(codes) > 0 || len(defined) == 0 {
		t.Errorf("signpost health --codes lists %d codes and not %v", len(defined), codes)
	}
}

// label returns the value of a label in a series name.
func label(series, name string) string {
	_, rest, _ := strings.Cut(series, name+`="`)
	v, _, _ := strings.Cut(rest, `"`)
	return v
}

func names(of ...*harness.Indexer) (all []string) {
	for _, ix := range of {
		all = append(all, ix.Name)
	}
	return all
}
