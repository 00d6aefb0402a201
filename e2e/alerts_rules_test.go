package e2e

import (
	"encoding/json"
	"fmt"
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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/api/admin"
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
	a, err := get(o.daemons[name]+"/signpost/v1/health", "")
	if err != nil {
		return nil, err
	}
	var r struct {
		Conditions []struct{ Code, Severity string }
	}
	if err := json.Unmarshal(a.body, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", a.body, err)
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
		eventually(o.t, name+" is healthy", func() error {
			codes, err := o.conditions(name)
			for code, severity := range codes {
				if severity != "info" {
					return fmt.Errorf("%s: %s", severity, code)
				}
			}
			return err
		})
		if r := command(o.t, "health", o.daemons[name]); r.code != 0 {
			o.t.Errorf("signpost health of %s, where nothing is wrong: status %d\n%s%s", name, r.code, r.stdout, r.stderr)
		}
	}
	// For a moment after its start, a pool has no condition but would not survive a failure, because its indexers have only just joined.
	// The alert rules would see that moment as lasting for the whole baseline.
	eventually(o.t, "the metrics show a healthy pool", func() error {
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
		eventually(o.t, fmt.Sprintf("%s says %s", name, code), func() error {
			now, err := o.conditions(name)
			if err == nil && now[code] == "" {
				err = fmt.Errorf("it says %v", now)
			}
			return err
		})
		// Wait for the metric separately. An assigner's health report includes the conditions of other daemons, so the report can list a
		// code before the assigner's own check has set the metric.
		eventually(o.t, fmt.Sprintf("the metrics of %s show %s", name, code), func() error {
			for series, v := range scrape(o.t, map[string]string{name: o.daemons[name]}) {
				if strings.HasPrefix(series, conditionMetric+"{") && label(series, "code") == code && v == 0 {
					return fmt.Errorf("%s is 0", series)
				}
			}
			return nil
		})
		// Retry, because a new condition may appear between reading the conditions and running the command.
		eventually(o.t, "signpost health agrees with "+name, func() error {
			worst := 0
			now, _ := o.conditions(name)
			for _, severity := range now {
				worst = max(worst, exitOf[severity])
			}
			if r := command(o.t, "health", "--admin", o.daemons[name]); r.code != worst || !strings.Contains(r.stdout, code) {
				return fmt.Errorf("got status %d, want %d and the code %s\n%s%s", r.code, worst, code, r.stdout, r.stderr)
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
	p := startPool(t, workDir(t), 3, "--listen-metrics", anyPort)
	fe := spawn(t, p.dir, "observed", "frontend", "--listen", anyPort, "--pool", p.file, "--assigner", p.announce, "--listen-metrics", anyPort).ready()
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": p.assigner.ready().Metrics, "frontend": fe.Metrics}}
	for _, ix := range p.indexers {
		o.daemons[ix.name] = ix.Admin
	}
	c := newChain(t, "lives on one indexer")
	mhs := multihashes("lives on one indexer", 10)
	c.add("all", mhs)
	c.announce(p.announce)
	first := p.holder(t, c.id)
	untilDone(t, first.Ingest, c)
	d := newChain(t, "lives on another")
	stay := multihashes("lives on another", 10)
	d.add("all", stay)
	d.announce(p.announce)
	if second := p.holder(t, d.id); second == first {
		t.Fatal("one indexer has both publishers, and two have none")
	} else {
		untilDone(t, second.Ingest, d)
	}
	make(index).with(newHolding(c.id, []byte("all"), bitswap), mhs).
		with(newHolding(d.id, []byte("all"), bitswap), stay).mustFind(t, fe.HTTP, "while all is well")
	o.untilHealthy()

	pool, err := os.ReadFile(p.file)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		if err := os.WriteFile(p.file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	f := o.after(func() { write("nonsense\n") }, map[string]string{"assigner": "pool-file-stale", "frontend": "pool-file-stale"})
	f.fires(t, p.dir, map[string][]string{"SignpostPoolFileStale": {"assigner", "frontend"}, "SignpostPoolNodeSilent": nil})
	write(string(pool))
	o.untilHealthy()

	f = o.after(func() {
		first.kill()
		eventually(t, "lookups are 503", func() error {
			a, err := get(fe.HTTP+"/cid/"+raw(mhs[0]).String(), "")
			if err == nil && a.status != http.StatusServiceUnavailable {
				err = fmt.Errorf("status %d", a.status)
			}
			return err
		})
		knownIsPartial(t, fe.HTTP, stay[:1], first.Find)
	}, map[string]string{"frontend": "backend-down", "assigner": "pool-node-silent"})
	healthNames(t, p.admin, "backend-down: "+hostport(first.Admin)+" does not respond")
	f.fires(t, p.dir, map[string][]string{
		"SignpostBackendDown": {"frontend"}, "SignpostPoolNodeSilent": {"assigner"}, "SignpostLookupsPartial": {"frontend"},
		"SignpostLookupsUndecided": {"frontend"}, "SignpostDown": {first.name}, "SignpostNoQuorum": nil, "SignpostLookupsFail": nil,
	})

	others := slices.DeleteFunc(slices.Clone(p.indexers), func(ix *indexer) bool { return ix == first })
	f = o.after(others[0].kill, map[string]string{"frontend": "no-quorum"})
	f.fires(t, p.dir, map[string][]string{"SignpostNoQuorum": {"frontend"}})

	f = o.after(func() {
		others[1].kill()
		stranger := newChain(t, "announced in vain")
		stranger.add("all", multihashes("announced in vain", 1))
		if err := announce.NewSender(client).Send(t.Context(), p.announce, stranger.announced()); err == nil {
			t.Error("an announce is taken that no indexer has taken")
		}
	}, map[string]string{"assigner": "announces-dropped"})
	f.fires(t, p.dir, map[string][]string{"SignpostAnnouncesDropped": {"assigner"}})

	f = o.after(p.assigner.kill, map[string]string{"frontend": "assigner-silent"})
	f.fires(t, p.dir, map[string][]string{"SignpostAssignerSilent": {"frontend"}})
}

// TestAlertsWhenAPoolHasNoRoom checks the alerts when no indexer of a pool can ingest content, so that a drain cannot finish.
func TestAlertsWhenAPoolHasNoRoom(t *testing.T) {
	t.Parallel()
	p := startPool(t, workDir(t), 2, "--listen-metrics", anyPort)
	o := &observed{t: t, dir: p.dir, daemons: map[string]string{"assigner": p.assigner.ready().Metrics}}
	for _, ix := range p.indexers {
		o.daemons[ix.name] = ix.Admin
	}
	c := newChain(t, "has a node")
	c.add("all", multihashes("has a node", 10))
	c.announce(p.announce)
	owner := p.holder(t, c.id)
	other := p.indexers[1-slices.Index(p.indexers, owner)]
	untilDone(t, owner.Ingest, c)
	o.untilHealthy()

	f := o.after(func() {
		commandOK(t, "freeze", "--admin", other.Admin)
		commandOK(t, "pool", "drain", owner.ID, "--admin", p.admin)
	}, map[string]string{"assigner": "drain-stuck", other.name: "frozen"})
	f.fires(t, p.dir, map[string][]string{"SignpostDrainStuck": {"assigner"}, "SignpostFrozen": {other.name}})

	f = o.after(func() {
		commandOK(t, "freeze", "--admin", owner.Admin)
		stranger := newChain(t, "has no node")
		stranger.add("all", multihashes("has no node", 1))
		// The error is ignored, because no indexer can accept the announce.
		_ = announce.NewSender(client).Send(t.Context(), p.announce, stranger.announced())
	}, map[string]string{"assigner": "assigner-no-room"})
	f.fires(t, p.dir, map[string][]string{"SignpostAssignerNoRoom": {"assigner"}, "SignpostFrozen": names(owner, other)})
}

// TestAlertsAboutPublishersAndTheDenylist checks the alerts for unreachable publishers, for an ad that is missing from a chain, and for a
// denylist file that becomes invalid or empty.
func TestAlertsAboutPublishersAndTheDenylist(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	list := filepath.Join(dir, "deny.txt")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(list, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("# nothing is denied\n")
	ix := startIndexer(t, dir, "indexer", "--denylist", list)
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	gone := newLeaver(t, "goes away")
	gone.add("all", multihashes("goes away", 10))
	gone.announce(ix.Ingest)
	untilDone(t, ix.Ingest, gone.chain)
	o.untilHealthy()

	f := o.after(func() {
		gone.leave()
		if err := ix.api().Sync(t.Context(), gone.id, admin.SyncOptions{}); err != nil {
			t.Error(err)
		}
	}, map[string]string{"indexer": "publishers-unreachable"})
	f.fires(t, dir, map[string][]string{"SignpostPublishersUnreachable": {"indexer"}, "SignpostPublisherGap": nil})

	broken := newChain(t, "has a gap")
	f = o.after(func() {
		missing, err := cid.NewPrefixV1(cid.DagJSON, multihash.SHA2_256).Sum([]byte("an ad that was lost"))
		if err != nil {
			t.Fatal(err)
		}
		broken.head = missing
		broken.add("above", multihashes("above the gap", 10))
		broken.announce(ix.Ingest)
	}, map[string]string{"indexer": "publisher-gap"})
	f.fires(t, dir, map[string][]string{"SignpostPublisherGap": {"indexer"}, "SignpostDenylistStale": nil})
	if a := mustGet(t, ix.Admin+"/metrics", ""); !strings.Contains(string(a.body), "signpost_indexer_publisher_lag_seconds{publisher=\""+broken.id.String()) {
		t.Errorf("the lag of a publisher with a gap is not shown")
	}

	f = o.after(func() { write("multihash nonsense\n") }, map[string]string{"indexer": "denylist-stale"})
	f.fires(t, dir, map[string][]string{"SignpostDenylistStale": {"indexer"}})

	write("multihash " + multihashes("taken down", 1)[0].B58String() + "\n")
	eventually(t, "the list is in force", func() error {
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
var wantedAlert = regexp.MustCompile(`"(Signpost\w+)": *(?:\{"|\{\w+\.name|names\()`)

// TestAlertsFireOnExportedSeries checks that some daemon exports a series for each health code, and that the code's
// alert fires when the series is 1. This catches alerts on codes that are no longer reported, and alerts on the wrong code.
func TestAlertsFireOnExportedSeries(t *testing.T) {
	t.Parallel()
	dir := workDir(t)
	list := filepath.Join(dir, "deny.txt")
	if err := os.WriteFile(list, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	ix := startIndexer(t, dir, "indexer", "--assigned-only", "--denylist", list, "--listen-p2p", anyPort, "--mirror", filepath.Join(dir, "mirror"))
	followed := startIndexer(t, dir, "followed")
	listed := newChain(t, "is listed by the followed index")
	listed.add("all", multihashes("followed", 1))
	listed.announce(followed.Ingest)
	untilDone(t, followed.Ingest, listed)
	follower := startIndexer(t, dir, "follower", "--follow", followed.Find, "--follow-interval", "1s")
	untilDone(t, follower.Ingest, listed)
	p := &pool{dir: dir, file: writePool(t, dir, ix)}
	primary := spawn(t, dir, "primary", "assigner", "--listen", anyPort, "--pool", p.file, "--listen-p2p", "none", "--listen-admin", "none")
	p.startAssigner(t, anyPort, "--listen-metrics", anyPort, "--journal", filepath.Join(dir, "journal"),
		"--standby-for", primary.ready().HTTP)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", p.file, "--assigner", p.announce, "--denylist", list,
		"--index-secret", filepath.Join(ix.dir, "index-secret"), "--listen-metrics", anyPort).ready()
	o := &observed{t: t, dir: dir, daemons: map[string]string{
		"indexer": ix.Admin, "follower": follower.Admin, "assigner": p.assigner.ready().Metrics, "frontend": fe.Metrics,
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
	if err := json.Unmarshal([]byte(commandOK(t, "health", "--codes", "--json").stdout), &defined); err != nil {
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

func names(of ...*indexer) (all []string) {
	for _, ix := range of {
		all = append(all, ix.name)
	}
	return all
}
