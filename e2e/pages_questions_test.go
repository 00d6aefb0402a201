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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/ingest/ipnisync"
)

// troubledPool is a pool of three indexers that Prometheus scrapes, and that continuously receives lookups and content. One
// indexer has a disk quota.
type troubledPool struct {
	*pool
	filling, hung *indexer
	chains        []*chain
	prometheus    prometheusServer
}

func startTroubledPool(t *testing.T) *troubledPool {
	dir := workDir(t)
	p := &troubledPool{pool: &pool{dir: dir}}
	p.filling = startIndexer(t, dir, "filling", "--assigned-only", "--disk-quota", "32MiB", "--freeze-at", "99")
	p.hung = startIndexer(t, dir, "hung", "--assigned-only")
	p.indexers = []*indexer{startIndexer(t, dir, "plain", "--assigned-only"), p.filling, p.hung}
	p.file = writePool(t, dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), "--listen-metrics", anyPort)
	fe := spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--assigner", p.announce, "--listen-metrics", anyPort).ready()
	p.frontend = fe.HTTP
	p.prometheus = startPrometheus(t, dir, fe.Metrics, p.assigner.ready().Metrics, p.indexers[0].Admin, p.filling.Admin, p.hung.Admin)
	return p
}

// work gives each indexer two publishers, and starts the lookups.
func (p *troubledPool) work(t *testing.T) {
	var keys []string
	for n := range 6 {
		c := newChain(t, fmt.Sprint("questions ", n))
		mhs := multihashes(c.id.String(), 50)
		c.add("first", mhs)
		ix := p.indexers[n%3]
		commandOK(t, "pool", "assign", "--admin", p.admin, c.id.String(), ix.ID)
		c.announce(p.announce)
		untilDone(t, ix.Ingest, c)
		p.chains, keys = append(p.chains, c), append(keys, raw(mhs[0]).String())
	}
	for _, key := range keys {
		repeat(t, 250*time.Millisecond, func(int) { _, _ = get(p.frontend+"/cid/"+key, "") }) // some lookups are expected to fail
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
		busy.add(fmt.Sprint(n), multihashes(fmt.Sprint("more ", n), 3000))
		_ = announce.NewSender(client).Send(t.Context(), p.announce, busy.announced()) // the next announce compensates for a failure
	})
	commandOK(t, "pool", "name", "--admin", p.admin, gone.id.String(), "Gone Storage")
	gone.add("second", multihashes("never fetched", 50))
	gone.leave()
	gone.announce(p.announce)

	commandOK(t, "pool", "name", "--admin", p.admin, slow.id.String(), "Example Storage")
	handler, tick := ipnisync.NewHandler(slow.mem), time.Tick(250*time.Millisecond)
	slow.leave()
	slow.addr = slow.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-tick:
			handler.ServeHTTP(w, r)
		case <-t.Context().Done():
		}
	}))
	for n := range 1000 {
		slow.add(fmt.Sprint(n), multihashes(fmt.Sprint("backlog ", n), 1))
	}
	slow.announce(p.announce)
}

// TestScreensAnswerTheFourQuestions checks that the pool page, the terminal and the dashboard give the same answers to four
// questions: Is the pool healthy? When will it be full? Which publisher is the slowest? Why are lookups slow? It also checks the
// layout of the page in each state of the pool.
func TestScreensAnswerTheFourQuestions(t *testing.T) {
	t.Parallel()
	p, keep := startTroubledPool(t), artefacts(t)
	tb := startBrowser(t, p.dir).open(t)
	visit := func() { (&poolPageStory{}).visit(tb, p.admin, "") }
	visit()
	tells(tb, `3 active\. 0 publishers`)
	everyLook(tb, keep, "pool-empty", checkPoolPage)
	p.work(t)
	tells(tb, `(?s)6 publishers: 6 indexed.*Lookups\s+[0-9.]+/s`)
	everyLook(tb, keep, "pool-healthy", checkPoolPage)

	p.trouble(t)
	p.hung.hang()
	hung, filling, gone := hostport(p.hung.Admin), hostport(p.filling.Admin), p.chains[0].id.String()
	began := time.Now()
	const slow = `(\d\d\d ms|[0-9.]+ s)`
	eventually(t, "all screens answer", func() error {
		var errs []error
		says := func(screen, text string, patterns ...string) {
			missing := slices.DeleteFunc(patterns, func(want string) bool { return regexp.MustCompile(want).MatchString(text) })
			if len(missing) > 0 {
				errs = append(errs, fmt.Errorf("%s lacks %q:\n%s", screen, missing, text))
			}
		}
		told := command(t, "health", p.admin).stdout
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
		says("signpost pool list", p.command(t, "list").stdout, `health +`+verdict+`\n`, `first full: `+p.filling.ID+`, in `, `the whole pool is full: (in|not within) `,
			`slowest publisher is `+p.chains[3].id.String()+`, waiting for `, `p99 latency `+slow+`; no answer from `+hung, gone+` +not reached +\w+ +1 `)
		panels, err := p.prometheus.dashboard()
		says("the dashboard", panels, `Problems \| critical \| 1\n`, `Problems \| warnings \| `+warnings+`\n`, `First indexer full \| `+filling+` \| [1-9]`,
			`Time until full \| the whole pool \| [1-9]`, `Slowest publisher \| Example Storage \| [1-9]`, `Lookup latency by indexer \| `+p.hung.Find+` does not answer \| [0-9]`,
			`Publishers that lag for more than half an hour \| `+filling+` \| 0\n`)
		return errors.Join(append(errs, err)...)
	})
	t.Logf("all screens answer after %v", time.Since(began).Round(time.Second))
	everyLook(tb, keep, "pool-hung", checkPoolPage)

	p.assigner.kill()
	p.hung.kill()
	p.startAssigner(t, hostport(p.announce), "--grace", "1s")
	eventually(t, "the indexer is lost", func() error { return p.stateIs(p.hung, assigner.StateLost) })
	visit()
	tells(tb, hung+` is lost`)
	everyLook(tb, keep, "pool-lost", checkPoolPage)
}
