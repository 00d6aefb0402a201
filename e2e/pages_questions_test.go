package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// troubledPool is a pool of three indexers that Prometheus scrapes, and that continuously receives lookups and content. One
// indexer has a disk quota.
type troubledPool struct {
	*harness.Pool
	filling, hung *harness.Indexer
	chains        []*harness.Chain
	prometheus    prometheusServer
}

func startTroubledPool(t *testing.T) *troubledPool {
	dir := harness.WorkDir(t)
	p := &troubledPool{Pool: &harness.Pool{Dir: dir}}
	p.filling = harness.StartIndexer(t, dir, "filling", "--assigned-only", "--disk-quota", "32MiB", "--freeze-at", "99")
	p.hung = harness.StartIndexer(t, dir, "hung", "--assigned-only")
	p.Indexers = []*harness.Indexer{harness.StartIndexer(t, dir, "plain", "--assigned-only"), p.filling, p.hung}
	p.File = harness.WritePool(t, dir, p.Indexers...)
	p.StartAssigner(t, harness.FreeAddr(t), "--listen-metrics", harness.AnyPort)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", p.Announce,
		"--listen-metrics", harness.AnyPort).AwaitReady()
	p.Frontend = fe.HTTP
	p.prometheus = startPrometheus(t, dir, fe.Metrics, p.Assigner.AwaitReady().Metrics, p.Indexers[0].Admin, p.filling.Admin, p.hung.Admin)
	return p
}

// work gives each indexer two publishers, and starts the lookups.
func (p *troubledPool) work(t *testing.T) {
	var keys []string
	for n := range 6 {
		c := harness.NewChain(t, fmt.Sprint("questions ", n))
		mhs := harness.Multihashes(c.ID.String(), 50)
		c.Add("first", mhs)
		ix := p.Indexers[n%3]
		harness.CommandOK(t, "pool", "assign", "--admin", p.Admin, c.ID.String(), ix.ID)
		c.Announce(p.Announce)
		harness.UntilDone(t, ix.Ingest, c)
		p.chains, keys = append(p.chains, c), append(keys, harness.Raw(mhs[0]).String())
	}
	for _, key := range keys {
		repeat(t, 250*time.Millisecond, func(int) { _, _ = harness.Get(p.Frontend+"/cid/"+key, "") }) // some lookups are expected to fail
	}
}

// repeat calls the function do at the given interval until the test ends.
func repeat(t *testing.T, every time.Duration, do func(n int)) {
	var running sync.WaitGroup
	running.Go(func() {
		for n, tick := 0, time.Tick(every); t.Context().Err() == nil; n++ {
			do(n)
			<-tick
		}
	})
	t.Cleanup(running.Wait)
}

// trouble causes three problems. One indexer gets content until its quota fills up, the publisher "Gone Storage" announces an ad but
// is offline, and the publisher "Example Storage" serves a long backlog slowly.
func (p *troubledPool) trouble(t *testing.T) {
	busy, gone, slow := p.chains[1], p.chains[0], p.chains[3]
	repeat(t, time.Second, func(n int) {
		busy.Add(fmt.Sprint(n), harness.Multihashes(fmt.Sprint("more ", n), 3000))
		_ = message.NewSender(harness.Client).Send(t.Context(), p.Announce, busy.Announced()) // the next announce compensates for a failure
	})
	harness.CommandOK(t, "pool", "name", "--admin", p.Admin, gone.ID.String(), "Gone Storage")
	gone.Add("second", harness.Multihashes("never fetched", 50))
	gone.Leave()
	gone.Announce(p.Announce)

	harness.CommandOK(t, "pool", "name", "--admin", p.Admin, slow.ID.String(), "Example Storage")
	handler, tick := ipnihttp.NewHandler(slow.Mem), time.Tick(250*time.Millisecond)
	slow.Leave()
	slow.Addr = slow.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-tick:
			handler.ServeHTTP(w, r)
		case <-t.Context().Done():
		}
	}))
	for n := range 1000 {
		slow.Add(fmt.Sprint(n), harness.Multihashes(fmt.Sprint("backlog ", n), 1))
	}
	slow.Announce(p.Announce)
}

// TestScreensAnswerTheFourQuestions checks that the pool page, the terminal and the dashboard give the same answers to four
// questions: Is the pool healthy? When will it be full? Which publisher is the slowest? Why are lookups slow? It also checks the
// layout of the page in each state of the pool.
func TestScreensAnswerTheFourQuestions(t *testing.T) {
	t.Parallel()
	p, keep := startTroubledPool(t), artefacts(t)
	tb := startBrowser(t, p.Dir).open(t)
	visit := func() { (&poolPageStory{}).visit(tb, p.Admin, "") }
	visit()
	tells(tb, `3 active\. 0 publishers`)
	everyLook(tb, keep, "pool-empty", checkPoolPage)
	p.work(t)
	tells(tb, `(?s)6 publishers: 6 indexed.*Lookups\s+[0-9.]+/s`)
	everyLook(tb, keep, "pool-healthy", checkPoolPage)

	p.trouble(t)
	p.hung.Hang()
	hung, filling, gone := harness.HostPort(p.hung.Admin), harness.HostPort(p.filling.Admin), p.chains[0].ID.String()
	began := time.Now()
	const slow = `(\d\d\d ms|[0-9.]+ s)`
	harness.Eventually(t, "all screens answer", func() error {
		var errs []error
		says := func(screen, text string, patterns ...string) {
			missing := slices.DeleteFunc(patterns, func(want string) bool { return regexp.MustCompile(want).MatchString(text) })
			if len(missing) > 0 {
				errs = append(errs, fmt.Errorf("%s lacks %q:\n%s", screen, missing, text))
			}
		}
		told := harness.Command(t, "health", p.Admin).Stdout
		// The verdict is the summary before the first semicolon. It counts a critical problem because lookups fail, and also a warning
		// if the filling indexer is near its quota.
		verdict, _, _ := strings.Cut(told, ";")
		warnings := fmt.Sprint(strings.Count(verdict, "warning"))
		says("the page", read(tb, "text", chromedp.Text(pageBody)), `(?m)^One machine is down; some lookups fail$`,
			`Time until full\s+\d.*\s+for `+filling+`.*\s+entire pool: (in|not within) `,
			`slowest: Example Storage, waiting for `, `p99\s+`+slow+`\s+no response from `+hung, `(?s)Gone Storage\s+Not reached.*?1 ad\b`,
			`(?s)`+hung+` is down.*pinned to it stay.*2 publishers cannot be found\.`, `Stale figures`)
		says("signpost health", told, `^1 critical(, 1 warning)?; the pool would not survive `,
			hung+` is down`, `backend-down`, `% of lookups fail`)
		says("signpost pool list", p.Command(t, "list").Stdout, `health +`+verdict+`\n`, `first full: `+p.filling.ID+`, in `, `the whole pool is full: (in|not within) `,
			`slowest publisher is `+p.chains[3].ID.String()+`, waiting for `, `p99 latency `+slow+`; no answer from `+hung, gone+` +not reached +\w+ +1 `)
		panels, err := p.prometheus.dashboard()
		says("the dashboard", panels, `Problems \| critical \| 1\n`, `Problems \| warnings \| `+warnings+`\n`, `First indexer full \| `+filling+` \| [1-9]`,
			`Time until full \| the whole pool \| [1-9]`, `Slowest publisher \| Example Storage \| [1-9]`, `Lookup latency by indexer \| `+p.hung.Find+` does not answer \| [0-9]`,
			`Publishers that lag for more than half an hour \| `+filling+` \| 0\n`)
		return errors.Join(append(errs, err)...)
	})
	t.Logf("all screens answer after %v", time.Since(began).Round(time.Second))
	everyLook(tb, keep, "pool-hung", checkPoolPage)

	p.Assigner.Kill()
	p.hung.Kill()
	p.StartAssigner(t, harness.HostPort(p.Announce), "--grace", "1s")
	harness.Eventually(t, "the indexer is lost", func() error { return stateIs(p.Pool, p.hung, assigner.StateLost) })
	visit()
	tells(tb, hung+` is lost`)
	everyLook(tb, keep, "pool-lost", checkPoolPage)
}
