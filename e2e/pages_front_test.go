package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/ipfs/boxo/bitswap/message"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// Selectors for elements of the front page.
const (
	searchBox    = chromedp.CSS("input[name=q]")
	searchButton = chromedp.CSS("form button")
	pageBody     = chromedp.CSS("body")
)

// Requirements for a page that is read on a phone.
const (
	phoneWidth, phoneHeight = 390, 844
	leastText               = 12   // CSS pixels
	leastTap                = 40   // CSS pixels, for controls that are tapped on every visit
	leastLink               = 24   // CSS pixels, WCAG 2.2, target size
	leastContrast           = 4.5  // WCAG 2, level AA
	leastBoxWidth           = 300. // CSS pixels: a CID is long
)

// longAddrs includes addresses that do not fit on one line of a phone.
var longAddrs = []string{
	harness.ProviderAddr,
	"/dns4/a-provider-with-quite-a-long-name.storage.region-1.example.com/tcp/443/tls/sni/a-provider-with-quite-a-long-name.storage.region-1.example.com/http",
	"/ip6/2001:db8:85a3:1234:5678:8a2e:370:7334/udp/4001/quic-v1/webtransport/certhash/uEiAkH5a4DPGKUuOBjYw0CgwjvcJCJMD2K_1aluKR_tpevQ/certhash/uEiAfbgiymPP2_nX7Dgir8B4QkksjHp2lVuJZz0F79Be9JA",
}

// pageStory is the fixture for tests of the front page: a pool with content, and a browser.
type pageStory struct {
	front       string // the URL of the frontend
	spare       *harness.Indexer
	down        bool    // set once the spare indexer has been killed
	held, other cid.Cid // held is indexed; other has no provider
	popular     cid.Cid // a CID that has twelve providers
	providers   []string
	browser     *browser
	artefacts   string
}

// startPageStory starts two indexers behind a frontend. One provider's content is on both indexers, and another's is on only one.
func startPageStory(t *testing.T) *pageStory {
	t.Helper()
	dir := harness.WorkDir(t)
	a, b := harness.StartIndexer(t, dir, "a"), harness.StartIndexer(t, dir, "b")
	mhs := harness.Multihashes("front page", 3)
	s := &pageStory{spare: b, held: harness.Raw(mhs[0]), other: harness.Raw(harness.Multihashes("nobody's", 1)[0]), artefacts: artefacts(t)}
	plain, long := harness.NewChain(t, "plain provider"), harness.NewChain(t, "provider with long addresses")
	plain.Add("context", mhs)
	ad := long.Ad("context", long.Entries(mhs, 10)[0])
	ad.Addresses, ad.Metadata = longAddrs, harness.BitswapGateway
	long.Push(ad)
	for _, ix := range []*harness.Indexer{a, b} {
		plain.Announce(ix.Ingest)
		harness.UntilIndexed(t, ix.Ingest, plain.Head)
	}
	long.Announce(a.Ingest)
	harness.UntilIndexed(t, a.Ingest, long.Head)
	s.providers = []string{plain.ID.String(), long.ID.String()}
	s.startTwelve(t, a)
	s.front = harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, a, b),
		"--allow-private").AwaitReady().HTTP
	finds(t, s.front, s.held)
	finds(t, s.front, s.popular)
	s.browser = startBrowser(t, dir)
	return s
}

// TestFrontPageInABrowser uses a real browser to search for a CID and see its providers, or that it has none. It covers desktop
// and phone, light and dark mode, and runs with and without scripts. The page must make no third-party requests, and must not
// allow content injection.
func TestFrontPageInABrowser(t *testing.T) {
	t.Parallel()
	s := startPageStory(t)
	t.Run("desk", s.desk)
	t.Run("without scripts", s.withoutScripts)
	t.Run("phone", s.phone)
	t.Run("dark", s.dark)
	t.Run("a provider", s.provider)
	t.Run("twelve providers", s.twelve)
	t.Run("hostile query", s.hostileQuery)
	t.Run("policy in force", s.policyInForce)
	t.Run("an indexer hangs", s.indexerHangs)
	t.Run("an indexer is down", s.indexerDown)
}

func (s *pageStory) desk(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb)
	s.seesSize(tb)
	if at := read(tb, "focus", chromedp.Evaluate[string](`document.activeElement.name ?? ""`)); at != "q" {
		t.Errorf("the cursor is in %q, want it in the search box", at)
	}
	checkPage(tb, 1280)
	tb.screenshot(s.artefacts, "front-desk")
	s.searchBy(tb, click, s.held.String(), http.StatusOK)
	s.seesProviders(tb)
	checkPage(tb, 1280)
	checkKeyboard(tb)
	tb.screenshot(s.artefacts, "found-desk")
	copies(tb)

	s.search(tb, s.other.String(), http.StatusNotFound)
	sees(tb, `(?s)No provider is known.*What now\?.*about [0-9.]+ m?s after`)
	everyLook(tb, s.artefacts, "nowhere", checkPage)
	s.search(tb, s.held.String()+"x", http.StatusBadRequest)
	sees(tb, `neither a CID nor a multihash`)

	// The Enter key submits the form, and a multihash works as well as a CID.
	s.searchBy(tb, enter, s.held.Hash().B58String(), http.StatusOK)
	s.seesProviders(tb)
	tb.stayedAt(s.front)
}

func (s *pageStory) withoutScripts(t *testing.T) {
	tb := s.browser.open(t)
	tb.do("no scripts", chromedp.Func(func(ctx context.Context, target *chromedp.Target) error {
		_, err := cdp.Call(ctx, target, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true})
		return err
	}), chromedp.Navigate(`data:text/html,<title>off</title><script>document.title="on"</script>`))
	if title := read(tb, "title", chromedp.Title()); title != "off" {
		t.Fatalf("scripts are %s", title)
	}
	s.visit(tb)
	s.searchBy(tb, click, s.held.String(), http.StatusOK)
	s.seesProviders(tb)
	if text := read(tb, "text", chromedp.Text(pageBody)); strings.Contains(text, "Copy") {
		t.Error("there are copy buttons, which do nothing")
	}
	s.search(tb, s.other.String(), http.StatusNotFound)
	sees(tb, `No provider is known`)
	tb.stayedAt(s.front)
}

func (s *pageStory) phone(t *testing.T) {
	tb := s.browser.open(t)
	tb.do("be a phone", chromedp.EmulateViewport(phoneWidth, phoneHeight,
		chromedp.EmulateMobile, chromedp.EmulateTouch, chromedp.EmulatePortrait, chromedp.EmulateScale(2)))
	s.visit(tb)
	s.seesSize(tb)
	checkPage(tb, phoneWidth)
	tb.screenshot(s.artefacts, "front-phone")
	s.searchBy(tb, tap, s.held.String(), http.StatusOK)
	sees(tb, `(?s)2 providers.*12D3…`+s.providers[0][len(s.providers[0])-6:])
	checkPage(tb, phoneWidth)
	tb.screenshot(s.artefacts, "found-phone")
	s.search(tb, strings.Repeat("nonsense", 20), http.StatusBadRequest)
	sees(tb, `neither a CID nor a multihash`)
	checkPage(tb, phoneWidth)
	tb.stayedAt(s.front)
}

func (s *pageStory) dark(t *testing.T) {
	tb := s.browser.open(t)
	tb.dark()
	s.search(tb, s.held.String(), http.StatusOK)
	if l := checkPage(tb, 1280); l.Light > 0.1 {
		t.Errorf("the page is light in the dark: luminance %.2f", l.Light)
	}
	tb.screenshot(s.artefacts, "found-dark")
	tb.do("be a phone", chromedp.EmulateViewport(phoneWidth, phoneHeight, chromedp.EmulateMobile, chromedp.EmulatePortrait))
	tb.load("open the page of a provider", chromedp.Navigate(s.front+"/provider/"+s.providers[1]))
	sees(tb, `Clients find all of its content`)
	checkPage(tb, phoneWidth)
	tb.screenshot(s.artefacts, "provider-phone-dark")
	tb.stayedAt(s.front)
}

// provider follows a search result to the provider's page. The page must show that everything is indexed and how long that took,
// and must let the user make an indexer probe the publisher.
func (s *pageStory) provider(t *testing.T) {
	tb := s.browser.open(t)
	s.search(tb, s.held.String(), http.StatusOK)
	link := chromedp.CSS(fmt.Sprintf("a[href='provider/%s']", s.providers[0]))
	if resp := tb.load("go to the provider", chromedp.Click(link)); resp.Status != http.StatusOK {
		t.Errorf("status %d", resp.Status)
	}
	sees(tb, `(?s)Indexed.*Clients find all of its content.*From announce to indexed\s+[0-9.]+ m?s`)
	sees(tb, regexp.QuoteMeta(harness.ProviderAddr))
	checkPage(tb, 1280)
	checkKeyboard(tb)
	tb.screenshot(s.artefacts, "provider-desk")
	tb.load("try the publisher", chromedp.Click(chromedp.CSS("form[method=post] button")))
	sees(tb, `An indexer has just tested the publisher, and can fetch its chain`)
	tb.load("look for providers", chromedp.Navigate(s.front+"/provider/"))
	sees(tb, `Is my advertisement indexed\?`)
	checkPage(tb, 1280)
	tb.screenshot(s.artefacts, "providers-desk")
	tb.stayedAt(s.front)
}

// copies clicks two copy buttons and checks that each confirms the copy. Before the second click, it removes the clipboard API, to
// simulate a page that is served without TLS.
func copies(tb *tab) {
	tb.t.Helper()
	tb.do("watch the buttons", chromedp.Evaluate[chromedp.Void](`document.labels = [];
		void new MutationObserver(changes => {
			document.labels.push(...changes.filter(c => c.target.matches("button.copy")).map(c => c.addedNodes[0].textContent));
		}).observe(document.body, {subtree: true, childList: true})`))
	for row := 1; row <= 2; row++ {
		tb.do("copy", chromedp.Click(chromedp.CSS(fmt.Sprintf("tbody tr:nth-of-type(%d) button.copy", row))))
		// A change of the label can move the other button away from a click, so wait until the first label is back.
		harness.Eventually(tb.t, "the button confirms the copy", func() error {
			if labels := read(tb, "the labels", chromedp.Evaluate[[]string](`document.labels`)); len(labels) != 2 || labels[0] != "Copied" {
				return fmt.Errorf("the button of row %d has shown %q", row, labels)
			}
			return nil
		})
		tb.do("remove the clipboard API", chromedp.Evaluate[chromedp.Void](`document.labels = [];
			void Object.defineProperty(navigator, "clipboard", {value: undefined})`))
	}
}

func (s *pageStory) hostileQuery(t *testing.T) {
	const query = `"><script>document.title="taken"</script><img src="http://127.0.0.1:9/x" onerror="document.title='taken'"><style>body{display:none}</style>`
	tb := s.browser.open(t)
	s.visit(tb)
	s.search(tb, query, http.StatusBadRequest)
	sees(tb, `neither a CID nor a multihash`)
	if got := read(tb, "title", chromedp.Title()); got != "This is not a CID – Signpost" {
		t.Errorf("title %q", got)
	}
	if got := read(tb, "the box", chromedp.Value(searchBox)); got != query {
		t.Errorf("the box has %q, want what was typed", got)
	}
	tb.stayedAt(s.front)
}

// policyInForce injects scripts and an image into the page, and checks that its Content Security Policy makes the browser block them.
func (s *pageStory) policyInForce(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb)
	blocked := read(tb, "put scripts and pictures into the page", chromedp.Evaluate[[]string](`new Promise(done => {
		const blocked = [];
		document.addEventListener("securitypolicyviolation", e => {
			blocked.push(e.effectiveDirective);
			if (blocked.length == 3) done(blocked.sort());
		});
		const put = (name, set) => document.body.append(Object.assign(document.createElement(name), set));
		put("script", {textContent: "document.title = 'taken'"});
		put("script", {src: "/health"});
		put("img", {src: "/health"});
	})`, chromedp.EvalAwaitPromise))
	if got := strings.Join(blocked, " "); got != "img-src script-src-elem script-src-elem" {
		t.Errorf("blocked: %s", got)
	}
	if title := read(tb, "title", chromedp.Title()); title == "taken" {
		t.Error("a script ran")
	}
}

// refusing returns an address that refuses connections. Its port stays bound, so no other process gets it.
func refusing(t *testing.T) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) }) // a failure to close does not matter after the test
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	at, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", at.(*syscall.SockaddrInet4).Port)
}

// startTwelve makes twelve providers advertise the same block to an indexer. Nine of them offer HTTP, and seven of those serve the
// block. Five offer Bitswap, and one of those has the block. All of their addresses are local ports that the test controls.
func (s *pageStory) startTwelve(t *testing.T, ix *harness.Indexer) {
	block := []byte("everybody has this")
	mh, err := multihash.Sum(block, multihash.SHA2_256, -1)
	if err != nil {
		t.Fatal(err)
	}
	s.popular = harness.Raw(mh)
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/ipfs/"+s.popular.String() {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(block) // fails only if the client has disconnected
	}))
	t.Cleanup(gateway.Close)
	empty := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(empty.Close)
	has, lacks, refuses := harness.AddrOf(t, gateway.URL).String(), harness.AddrOf(t, empty.URL).String(), harness.AddrOf(t,
		"http://"+refusing(t)).String()
	stream := strings.TrimSuffix(refuses, "/http")
	httpOnly, graphsync := harness.BitswapGateway[2:], []byte{0x90, 0x12, 0xa0}
	for n, offer := range []struct {
		metadata []byte
		addrs    []string
	}{
		{httpOnly, []string{has}}, {httpOnly, []string{has}}, {httpOnly, []string{has}}, {httpOnly, []string{has, refuses, lacks}}, {httpOnly, []string{lacks}}, {httpOnly, []string{refuses}},
		{harness.BitswapGateway, []string{has, s.swapper(t, "popular 7")}}, {harness.BitswapGateway,
			[]string{has, stream}}, {harness.BitswapGateway, []string{has, stream + "/ws"}},
		{harness.Bitswap, []string{stream}}, {harness.Bitswap, []string{stream, stream + "/ws"}}, {graphsync, []string{stream}},
	} {
		c := harness.NewChain(t, fmt.Sprintf("popular %d", n+1))
		ad := c.Ad("context", c.Entries([]multihash.Multihash{mh}, 10)[0])
		ad.Addresses, ad.Metadata = offer.addrs, offer.metadata
		c.Push(ad)
		c.Announce(ix.Ingest)
		harness.UntilIndexed(t, ix.Ingest, c.Head)
	}
}

// swapper starts a provider's libp2p host that claims to have every block over Bitswap, and returns its address.
func (s *pageStory) swapper(t *testing.T, name string) string {
	const protocol = "/ipfs/bitswap/1.2.0"
	h, err := libp2p.New(libp2p.Identity(harness.KeyOf(t, name)), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"), libp2p.DisableMetrics())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = h.Close() })
	h.SetStreamHandler(protocol, func(asked network.Stream) {
		defer asked.Close()
		question, _, err := message.FromNet(asked)
		if err != nil {
			return
		}
		answer := message.New(false)
		for _, want := range question.Wantlist() {
			answer.AddHave(want.Cid)
		}
		if back, err := h.NewStream(context.Background(), asked.Conn().RemotePeer(), protocol); err == nil {
			_ = errors.Join(answer.ToNetV1(back), back.Close()) // on failure, the page reports a missing response
		}
	})
	return h.Addrs()[0].String()
}

// twelve checks that one screen shows the number of providers and their protocols, and that the user can test all providers with
// one click.
func (s *pageStory) twelve(t *testing.T) {
	tb := s.browser.open(t)
	s.search(tb, cid.NewCidV1(cid.DagProtobuf, s.popular.Hash()).String(), http.StatusOK)
	sees(tb, `Download CAR`)
	s.search(tb, s.popular.String(), http.StatusOK)
	sees(tb, `(?s)12 providers: 9 by HTTP, 5 by Bitswap, 1 by Graphsync.*Download block`)
	everyLook(tb, s.artefacts, "twelve", checkPage)
	tb.do("check all", chromedp.Click(chromedp.CSS("#checks button")))
	harness.Eventually(t, "all are checked", func() error {
		text := read(tb, "text", chromedp.Text(pageBody))
		if strings.Contains(text, "11 of 11 checked: 7 have it now") {
			return nil
		}
		// Retry if some checks did not finish because an indexer was slow.
		if strings.Contains(text, "11 of 11 checked") && strings.Contains(text, "try again") {
			tb.do("check all again", chromedp.Click(chromedp.CSS("#checks button")))
		}
		return errors.New(text)
	})
	for _, said := range []string{`HTTP: [0-9.]+ m?s`, `HTTP: does not have it now`, `HTTP: refuses connections`, `Bitswap: [0-9.]+ m?s`, `cannot be checked`} {
		sees(tb, said)
	}
	checkPage(tb, 1440)
	tb.screenshot(s.artefacts, "twelve-checked")
	tb.dark()
	checkPage(tb, 1440)
	tb.screenshot(s.artefacts, "twelve-dark")
	tb.stayedAt(s.front)
}

// indexerHangs suspends an indexer. A provider's page must still load with the available information, and must say that it is waiting
// for an indexer.
func (s *pageStory) indexerHangs(t *testing.T) {
	s.spare.Hang()
	defer s.spare.Signal(syscall.SIGCONT)
	first, err := harness.Get(s.front+"/provider/"+s.providers[0], "text/html")
	if err != nil {
		t.Fatal(err)
	}
	waits := "Waiting for an indexer"
	if !strings.Contains(string(first.Body), waits) || !strings.Contains(string(first.Body), "Last advertisement") {
		t.Errorf("no %q, or nothing of what is known, in %s", waits, first.Body)
	}
	tb := s.browser.open(t)
	tb.load("open the provider", chromedp.Navigate(s.front+"/provider/"+s.providers[0]))
	tb.screenshot(s.artefacts, "hung-provider")
	harness.Eventually(t, "the page completes itself", func() error {
		ctx, cancel := context.WithTimeout(tb.ctx, harness.Patience)
		defer cancel()
		text, err := chromedp.Run(ctx, chromedp.Text(pageBody)) // fails while the browser is reloading the page
		if err == nil && !strings.Contains(text, "may know more did not respond.") {
			err = errors.New(text)
		}
		return err
	})
	checkPage(tb, 1280)
	tb.screenshot(s.artefacts, "hung-provider-in-the-end")
}

func (s *pageStory) indexerDown(t *testing.T) {
	s.spare.Kill()
	s.down = true
	tb := s.browser.open(t)
	tb.do("be a phone", chromedp.EmulateViewport(phoneWidth, phoneHeight, chromedp.EmulateMobile, chromedp.EmulatePortrait))
	s.visit(tb)
	s.search(tb, s.other.String(), http.StatusServiceUnavailable)
	sees(tb, `(?s)Inconclusive.*an indexer that may know more did not answer.*Try again`)
	tb.screenshot(s.artefacts, "undecided-phone")
	s.search(tb, s.held.String(), http.StatusOK)
	sees(tb, `(?s)2 providers.*There may be more providers: an indexer that may know more did not answer`)
	everyLook(tb, s.artefacts, "partial", checkPage)
	tb.stayedAt(s.front)
}

// visit loads the page without a query.
func (s *pageStory) visit(tb *tab) {
	tb.t.Helper()
	resp := tb.load("open the page", chromedp.Navigate(s.front+"/"))
	if resp.Status != http.StatusOK || resp.MimeType != "text/html" {
		tb.t.Fatalf("status %d, type %s", resp.Status, resp.MimeType)
	}
	tb.do("the box is there", chromedp.WaitVisible(searchBox), chromedp.WaitVisible(searchButton))
}

// manner is a way to search. It returns the action that replaces the text in the search box, and the action that submits it.
type manner func(query string) (typing, sending chromedp.Action[chromedp.Void])

func click(query string) (typing, sending chromedp.Action[chromedp.Void]) {
	return chromedp.Steps(chromedp.Clear(searchBox), chromedp.SendKeys(searchBox, query)), chromedp.Click(searchButton)
}

func tap(query string) (typing, sending chromedp.Action[chromedp.Void]) {
	return chromedp.Steps(chromedp.Clear(searchBox), chromedp.Tap(searchBox), chromedp.KeyEvent(query)), chromedp.Tap(searchButton)
}

func enter(query string) (typing, sending chromedp.Action[chromedp.Void]) {
	typing, _ = click(query)
	return typing, chromedp.SendKeys(searchBox, "\n")
}

// link is a manner that navigates directly to the URL of the results, which is faster than typing.
func (s *pageStory) link(query string) (typing, sending chromedp.Action[chromedp.Void]) {
	return chromedp.Steps(), chromedp.Navigate(s.front + "/?q=" + url.QueryEscape(query))
}

func (s *pageStory) search(tb *tab, query string, status int64) {
	tb.t.Helper()
	s.searchBy(tb, s.link, query, status)
}

// searchBy repeats a search until the response has the given status. On a busy machine, the frontend may give up on a slow indexer.
// The page then tells the user to try again, so searchBy retries.
func (s *pageStory) searchBy(tb *tab, by manner, query string, status int64) {
	tb.t.Helper()
	harness.Eventually(tb.t, "an answer to "+query, func() error {
		typing, sending := by(query)
		tb.do("type "+query, typing)
		resp := tb.load("search for "+query, sending)
		if got := read(tb, "the box", chromedp.Value(searchBox)); got != query || !strings.HasPrefix(resp.URL, s.front+"/?q=") {
			tb.t.Fatalf("at %s the box has %q, want %q", resp.URL, got, query)
		}
		tooBusy := resp.Status == http.StatusServiceUnavailable || strings.Contains(read(tb, "text", chromedp.Text(pageBody)), "There may be more providers")
		switch {
		case resp.Status == status && (s.down || !tooBusy):
			return nil
		case tooBusy:
			return fmt.Errorf("status %d, in part", resp.Status)
		}
		tb.t.Fatalf("%s: status %d, want %d", resp.URL, resp.Status, status)
		return nil
	})
}

// seesProviders checks that the page shows both providers with their addresses, protocol names and links, and the lookup time.
func (s *pageStory) seesProviders(tb *tab) {
	tb.t.Helper()
	for n := range s.providers {
		tb.do("see all addresses", chromedp.Click(chromedp.CSS(fmt.Sprintf("tbody tr:nth-of-type(%d) summary", n+1))))
	}
	text := read(tb, "text", chromedp.Text(pageBody))
	for _, want := range append([]string{"2 providers: 2 by Bitswap, 1 by HTTP", "looked up in", "Download ", s.providers[0][46:], s.providers[1][46:]}, longAddrs...) {
		if !strings.Contains(text, want) {
			tb.t.Errorf("nobody sees %s in:\n%s", want, text)
		}
	}
}

// seesSize checks that the page shows the size and freshness of the index. The page temporarily omits figures that the frontend did
// not get in time, so seesSize reloads it until they appear.
func (s *pageStory) seesSize(tb *tab) {
	tb.t.Helper()
	size := regexp.MustCompile(`(?s)multihashes in the index\s+[0-9]+\s+providers\s+14\s+newest advertisement\s+(now|[0-9]+ (second|minute)s? ago)\s+from announce to indexed\s+[0-9.]+ m?s`)
	harness.Eventually(tb.t, "the page tells of the pool", func() error {
		text := read(tb, "text", chromedp.Text(pageBody))
		if size.MatchString(text) {
			return nil
		}
		tb.load("look again", chromedp.Reload())
		return fmt.Errorf("text: %s", text)
	})
}

// sees fails the test unless the visible text of the page matches pattern.
func sees(tb *tab, pattern string) {
	tb.t.Helper()
	text := read(tb, "text", chromedp.Text(pageBody))
	if !regexp.MustCompile(pattern).MatchString(text) {
		tb.t.Errorf("nobody sees %s in:\n%s", pattern, text)
	}
}

// layout holds measurements of a rendered page.
type layout struct {
	Window, Page     float64 // the widths of the window and of the page, in CSS pixels
	Text             float64 // the smallest font size, CSS pixels
	Contrast         float64 // the lowest contrast ratio
	Faint            string  // the text with the lowest contrast
	Light            float64 // luminance of the background
	Box, Button      struct{ W, H float64 }
	Link             float64 // the height of the smallest link
	Outside, Smaller []string
}

// measureLayout is a script that measures all visible text and returns a layout.
const measureLayout = `(() => {
	const known = {}, rgb = css => known[css] ??= paint(css), paint = css => { const c = document.createElement("canvas").getContext("2d", {willReadFrequently: true}); c.fillStyle = css; c.fillRect(0, 0, 1, 1); return [...c.getImageData(0, 0, 1, 1).data]; };
	const luminance = css => { const [r, g, b] = rgb(css).map(v => (v /= 255) <= .04045 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4); return .2126 * r + .7152 * g + .0722 * b; };
	const canvas = (() => { const e = document.createElement("div"); e.style.backgroundColor = "Canvas"; document.body.append(e); const css = getComputedStyle(e).backgroundColor; e.remove(); return css; })();
	const ground = e => { for (; e; e = e.parentElement) { const css = getComputedStyle(e).backgroundColor; if (rgb(css)[3] == 255) return css; } return canvas; };
	const size = e => { const r = e.getBoundingClientRect(); return {W: r.width, H: r.height}; };
	const out = {Window: innerWidth, Page: document.documentElement.scrollWidth, Text: 1e9, Contrast: 1e9, Faint: "", Light: luminance(canvas),
		Box: size(document.querySelector("form[role=search] input")), Button: size(document.querySelector("form button")), Link: 1e9, Outside: [], Smaller: []};
	const look = (e, text) => {
		const r = e.getBoundingClientRect(), style = getComputedStyle(e);
		if (!r.width || style.visibility != "visible") return;
		out.Text = Math.min(out.Text, parseFloat(style.fontSize));
		if (r.left < 0 || r.right > innerWidth) out.Outside.push(text);
		const [a, b] = [luminance(style.color), luminance(ground(e))].sort((x, y) => y - x), contrast = (a + .05) / (b + .05);
		if (contrast < out.Contrast) { out.Contrast = contrast; out.Faint = text; }
	};
	const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	for (let n; n = walk.nextNode();) if (n.data.trim()) look(n.parentElement, n.data.trim());
	look(document.querySelector("form[role=search] input"), "the box");
	for (const a of document.links) out.Link = Math.min(out.Link, a.getBoundingClientRect().height);
	return out;
})()`

// checkLayout checks that the page fits the width of the window, that its text is legible, and that its controls are large enough to tap.
func checkLayout(tb *tab, width float64) layout {
	tb.t.Helper()
	l := read(tb, "measure the page", chromedp.Evaluate[layout](measureLayout))
	if l.Window != width || l.Page > l.Window || len(l.Outside) > 0 {
		tb.t.Errorf("the page is %v wide, the window %v, want %v; outside of it: %q", l.Page, l.Window, width, l.Outside)
	}
	if l.Text < leastText || l.Contrast < leastContrast {
		tb.t.Errorf("text of %v pixels; contrast %.1f of %q", l.Text, l.Contrast, l.Faint)
	}
	if l.Box.H < leastTap || l.Box.W < leastBoxWidth || l.Button.H < leastTap || l.Button.W < leastTap || l.Link < leastLink {
		tb.t.Errorf("too small to tap: box %v, button %v, links %v pixels", l.Box, l.Button, l.Link)
	}
	return l
}

// measureText is a script that finds words split by a line break, truncated text, and controls without a name. Words of more than
// 24 characters count as identifiers, which may break anywhere.
const measureText = `(() => {
	const out = {Split: [], Cut: [], Unnamed: []};
	const walk = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT), range = document.createRange();
	for (let n; n = walk.nextNode();) {
		if (!n.parentElement.getClientRects().length) continue;
		for (const word of n.data.matchAll(/[\p{L}\d_]{2,24}(?![\p{L}\d_])/gu)) {
			if (/[\p{L}\d_]/u.test(n.data[word.index - 1] ?? " ")) continue;
			range.setStart(n, word.index);
			range.setEnd(n, word.index + word[0].length);
			if (new Set([...range.getClientRects()].map(r => Math.round(r.top))).size > 1) out.Split.push(word[0]);
		}
	}
	for (const e of document.body.querySelectorAll("*")) {
		if (getComputedStyle(e).overflowX != "visible" && e.tagName != "INPUT" && e.scrollWidth > e.clientWidth + 1) out.Cut.push(e.textContent.trim());
		if (e.matches("a, button, input, select, summary") && !(e.ariaLabel || e.labels?.length || e.textContent.trim())) out.Unnamed.push(e.outerHTML);
	}
	return out;
})()`

// checkPage runs checkLayout and also reports the defects that measureText finds.
func checkPage(tb *tab, width float64) layout {
	tb.t.Helper()
	found := read(tb, "look at the text", chromedp.Evaluate[struct{ Split, Cut, Unnamed []string }](measureText))
	if len(found.Split)+len(found.Cut)+len(found.Unnamed) > 0 {
		tb.t.Errorf("words that are split: %q; text that is cut off: %q; without a name: %q", found.Split, found.Cut, found.Unnamed)
	}
	return checkLayout(tb, width)
}

// checkKeyboard checks that the Tab key reaches every clickable element.
func checkKeyboard(tb *tab) {
	tb.t.Helper()
	const all = `[...document.querySelectorAll("a, button, input, summary")].filter(e => e.checkVisibility())`
	count := read(tb, "count what can be clicked", chromedp.Evaluate[int](`(document.activeElement.blur(), document.reached = new Set(),
		document.addEventListener("focusin", e => document.reached.add(e.target)), `+all+`.length)`))
	tb.do("press Tab", chromedp.KeyEvent(strings.Repeat("\t", count+1)))
	left := read(tb, "what is left", chromedp.Evaluate[[]string](all+`.filter(e => !document.reached.has(e)).map(e => e.outerHTML)`))
	if count < 5 || len(left) > 0 {
		tb.t.Errorf("of %d the Tab key does not reach %q", count, left)
	}
}
