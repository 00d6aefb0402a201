package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestHomePageListsTheIndex browses the providers of a standalone indexer, and of a pool with two replicas that follows it.
func TestHomePageListsTheIndex(t *testing.T) {
	t.Parallel()
	const providers = 27 // enough to need a second page of the list
	dir := harness.WorkDir(t)
	ix := harness.StartIndexer(t, dir, "standalone")
	for n := 1; n <= providers; n++ {
		c := harness.NewChain(t, fmt.Sprint("listed ", n))
		ad := c.Ad("context", c.Entries(harness.Multihashes(fmt.Sprint("listed ", n), 50*n), 2000)[0])
		if n%2 == 1 {
			ad.Metadata = harness.BitswapGateway
		}
		c.Push(ad)
		harness.IndexedAt(t, ix, c)
	}
	followed := strings.Replace(ix.Find, "://", "://a-user:a-password@", 1)
	p := harness.StartPool(t, dir, 2, "--replication", "2", "--follow", followed, "--allow-private")
	front := harness.Spawn(t, dir, "frontend with assigner", "frontend", "--assigner", p.Announce,
		"--listen", harness.AnyPort).AwaitReady().HTTP
	b := startBrowser(t, dir)

	for _, site := range []struct{ name, url, facts string }{
		{"standalone", ix.Find, `Announce to\s+` + regexp.QuoteMeta(ix.Ingest)},
		{"pool", front, `Follows\s+1 other index\s+Providers`},
	} {
		want := regexp.MustCompile(`(?s)1,350\s+Bitswap, HTTP\s+(now|\d+ \w+ ago).*1,300\s+Bitswap\s.*1 to 25 of 27`)
		tb := b.open(t)
		harness.Within(t, 3*harness.Patience, "the home page lists all providers", func() error {
			tb.load("open the page", chromedp.Navigate(site.url))
			if text := read(tb, "text", chromedp.Text(pageBody)); !want.MatchString(text) {
				return fmt.Errorf("got:\n%s", text)
			}
			return nil
		})
		sees(tb, site.facts)
		page := string(harness.MustGet(t, site.url, "text/html").Body)
		for _, private := range []string{"a-user", "a-password", ix.Admin, p.Announce, p.Admin} {
			if port := private[strings.LastIndex(private, ":")+1:]; strings.Contains(page, ">"+port+"<") || strings.Contains(page, private) {
				t.Errorf("%s: the page shows %s", site.name, private)
			}
		}
		everyLook(tb, artefacts(t), "home-"+site.name, checkPage)
		tb.load("go to the next page", chromedp.Click(chromedp.CSS("a[rel~=next]")))
		sees(tb, `(?s)\s100\s+Bitswap.*\s50\s+Bitswap, HTTP.*26 to 27 of 27\s+Previous`)
		tb.load("reverse the order", chromedp.Click(chromedp.CSS("th.size a")))
		sees(tb, `(?s)\s50\s+Bitswap, HTTP.*\s100\s+Bitswap.*1 to 25 of 27`)
		tb.load("open a provider", chromedp.Click(chromedp.CSS("tbody tr:nth-of-type(1) a")))
		sees(tb, `Last advertisement`)
		tb.stayedAt(site.url)
	}
}
