package e2e

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// brokenPublishers is a third of all publishers, once the load has added all healthy ones.
	brokenPublishers = maxPublishers / 2
	// brokenPublishEvery is the interval between advertisements, across all broken publishers.
	brokenPublishEvery = 700 * time.Millisecond
)

// addBrokenPublishers adds publishers that break once their first advertisement is indexed. A quarter of them die. The others lose an
// advertisement, an entries block or both, and keep publishing. The load checks all of their other content.
func (l *checkedLoad) addBrokenPublishers() {
	t := l.clients.Net.T
	ctx, cancel := context.WithCancel(t.Context())
	stopOthers := l.stop
	l.stop = func() {
		cancel()
		stopOthers()
	}
	sender := message.NewSender(l.publishers.Client)
	var ledgers []*harness.Ledger
	var dead [brokenPublishers]atomic.Bool
	for n := range brokenPublishers {
		b := harness.NewLedger(t, fmt.Sprint("broken publisher ", n))
		honest := delayRepeats(ipnihttp.NewHandler(b.Mem))
		b.Addr = harness.AddrOf(t, l.publishers.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if dead[n].Load() {
				panic(http.ErrAbortHandler)
			}
			honest.ServeHTTP(w, r)
		})))
		l.extend(b)
		harness.Eventually(t, "the announce is accepted", func() error { return sender.Send(ctx, l.pool.announceURLs()[0], b.Announced()) })
		ledgers = append(ledgers, b)
	}
	published := time.Now()
	harness.Eventually(t, "the publishers are indexed before they break", func() error { return l.checkIndexed(published) })

	var alive []*harness.Ledger
	for n, b := range ledgers {
		losesAd, losesEntries := n&1 != 0, n&2 != 0
		t.Logf("publisher %s: loses an advertisement: %v, loses entries: %v", b.ID, losesAd, losesEntries)
		if losesAd {
			b.LoseAd()
		}
		if losesEntries {
			b.LoseEntries()
		}
		if losesAd || losesEntries {
			alive = append(alive, b)
		} else {
			dead[n].Store(true)
		}
	}
	l.running.Go(func() {
		for turn := 0; wait.For(ctx, brokenPublishEvery); turn++ {
			l.publishNext(ctx, sender, alive[turn%len(alive)])
		}
	})
}
