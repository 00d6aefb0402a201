package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// Selectors for elements of the pool page.
const (
	tokenBox    = chromedp.CSS("#token input")
	tokenButton = chromedp.CSS("#token button")
	yesButton   = chromedp.CSS("#yes")
)

// poolPageStory is the fixture for tests of the pool page: a pool with one publisher, and a browser.
type poolPageStory struct {
	*harness.Pool
	owner, other *harness.Indexer
	publisher    string
	token, file  string
	browser      *browser
	artefacts    string
}

// TestPoolPageInABrowser checks that the pool page shows problems and their remedies without a reload, on desktop and phone. With
// a token, operators can act from the page, including by keyboard.
func TestPoolPageInABrowser(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := &poolPageStory{artefacts: artefacts(t), token: "the-token-of-this-test-alone", file: filepath.Join(dir, "token")}
	if err := os.WriteFile(s.file, []byte(s.token+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s.Pool = harness.StartPool(t, dir, 2, "--admin-token-file", s.file)
	c := harness.NewChain(t, "on the pool page")
	c.Add("context", harness.Multihashes("on the pool page", 40))
	c.Announce(s.Announce)
	s.owner, s.publisher = s.Holder(t, c.ID), c.ID.String()
	s.other = s.Indexers[1-slices.Index(s.Indexers, s.owner)]
	harness.UntilDone(t, s.owner.Ingest, c)
	s.browser = startBrowser(t, dir)
	t.Run("looks", s.looks)
	t.Run("a freeze is told", s.freezeIsTold)
	t.Run("an operator acts", s.operatorActs)
	t.Run("a drain has progress", s.drainHasProgress)
	t.Run("a publisher is found by a part of its ID", s.publisherIsFound)
	t.Run("a token that is refused and a dead indexer are told", s.faultsAreTold)
	t.Run("the assigner is down", s.assignerDown)
}

// visit opens the pool page at the URL base, with the given query. It marks the document, so that later checks can detect a reload.
func (s *poolPageStory) visit(tb *tab, base, query string) {
	tb.t.Helper()
	resp := tb.load("open the pool page", chromedp.Navigate(base+"/"+query))
	if resp.Status != http.StatusOK || resp.MimeType != "text/html" {
		tb.t.Fatalf("status %d, type %s", resp.Status, resp.MimeType)
	}
	tb.do("mark the document", chromedp.Evaluate[chromedp.Void](`void (document.marked = true)`))
}

// alias returns the name under which the public pool page shows an indexer, such as "indexer 1".
func (s *poolPageStory) alias(ix *harness.Indexer) string {
	return fmt.Sprint("indexer ", slices.Index(s.Indexers, ix)+1)
}

// hidesOperations checks that the source of the public page contains neither admin addresses nor instructions for operators.
func (s *poolPageStory) hidesOperations(tb *tab) {
	tb.t.Helper()
	private := regexp.MustCompile(harness.HostPort(s.owner.Admin) + "|" + harness.HostPort(s.other.Admin) + "|" + harness.HostPort(s.Admin) +
		`|signpost (pool|store|unfreeze)|What to do|token-file`)
	for _, query := range []string{"", "?history=" + s.other.ID, "?publisher=" + s.publisher, "?about=" + s.other.ID} {
		page := strings.ReplaceAll(string(harness.MustGet(tb.t, s.Announce+"/"+query, "text/html").Body), "<wbr>", "")
		if at := private.FindStringIndex(page); at != nil {
			tb.t.Errorf("the public page %q shows %s", query, page[max(at[0]-200, 0):at[1]])
		}
	}
}

// tells waits until the text of the page matches pattern, and checks that the page was not reloaded.
func tells(tb *tab, pattern string) {
	tb.t.Helper()
	want := regexp.MustCompile(pattern)
	harness.Eventually(tb.t, "the page tells "+pattern, func() error {
		if text := read(tb, "text", chromedp.Text(pageBody)); !want.MatchString(text) {
			return fmt.Errorf("it tells:\n%s", text)
		}
		return nil
	})
	if !read(tb, "the mark", chromedp.Evaluate[bool](`Boolean(document.marked)`)) {
		tb.t.Error("the page was loaded again")
	}
}

// state waits until the page says that an indexer is in a state.
func (s *poolPageStory) state(tb *tab, ix *harness.Indexer, want string) {
	tb.t.Helper()
	harness.Eventually(tb.t, ix.Name+" is shown as "+want, func() error {
		got := read(tb, "state", chromedp.Evaluate[string](fmt.Sprintf(`document.querySelector("tr[data-node='%s'] .state")?.textContent ?? "not there"`, ix.ID)))
		if got != want {
			return fmt.Errorf("it is shown as %q", got)
		}
		return nil
	})
	if !read(tb, "the mark", chromedp.Evaluate[bool](`Boolean(document.marked)`)) {
		tb.t.Error("the page was loaded again")
	}
}

// asks runs a "signpost pool" subcommand that must succeed.
func (s *poolPageStory) asks(t *testing.T, args ...string) {
	t.Helper()
	harness.CommandOK(t, append(append([]string{"pool"}, args...), "--admin", s.Admin, "--admin-token-file", s.file)...)
}

// problem waits until the assigner reports an indexer in the given state. The list of problems at the top of the page must then match
// pattern within two of the page's automatic refreshes.
func (s *poolPageStory) problem(tb *tab, ix *harness.Indexer, state assigner.State, pattern string) {
	tb.t.Helper()
	harness.Eventually(tb.t, "the assigner knows that "+ix.Name+" is "+string(state), func() error {
		c, err := assigner.NewClient(s.Announce, harness.Client, "")
		if err != nil {
			return err
		}
		p, err := c.Pool(tb.t.Context())
		if err != nil {
			return err
		}
		for _, m := range p.Members {
			if m.Admin == ix.Admin && m.State == state {
				return nil
			}
		}
		return fmt.Errorf("%+v", p.Members)
	})
	refreshes := func() (n int) {
		tb.mu.Lock()
		defer tb.mu.Unlock()
		for _, r := range tb.requests {
			if strings.Contains(r, "part=live") {
				n++
			}
		}
		return n
	}
	before, want := refreshes(), regexp.MustCompile(pattern)
	harness.Eventually(tb.t, "the top of the page tells "+pattern, func() error {
		if text := read(tb, "problems", chromedp.Text(chromedp.CSS("#problems"))); !want.MatchString(text) {
			return fmt.Errorf("it tells:\n%s", text)
		}
		return nil
	})
	if n := refreshes() - before; n > 2 {
		tb.t.Errorf("the page told it after %d refreshes, want 2", n)
	}
}

func (s *poolPageStory) freezeIsTold(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Announce, "")
	s.state(tb, s.owner, "active")
	s.state(tb, s.other, "active")
	tells(tb, `2 indexers: 2 active\. 1 publisher: 1 indexed\.`)
	tells(tb, `All is well|An indexer will be full in`) // this machine's disk may really be filling up
	tells(tb, `(?s)Announce to indexed\s+[0-9.]+ (ms|s)\s+median.*Not fully findable\s+0\s+of 1`)
	sees(tb, s.alias(s.owner))
	sees(tb, `disk [0-9.]+.%, [0-9.]+.[KMGT]iB free`)
	tb.screenshot(s.artefacts, "pool-well")
	if n := read(tb, "buttons", chromedp.Evaluate[int](`document.querySelectorAll("button[data-do]").length`)); n != 0 {
		t.Errorf("where anybody looks there are %d buttons", n)
	}

	s.asks(t, "freeze", s.owner.ID, "--reason", "not for everybody")
	s.problem(tb, s.owner, assigner.StateFrozen, `\d notes?`)
	// The other indexer has room, so the freeze is only among the notes, which are collapsed.
	harness.Eventually(t, "a note tells of the freeze", func() error {
		notes := read(tb, "notes", chromedp.Evaluate[string](`document.querySelector("#problems details")?.textContent ?? ""`))
		return containsText(notes, s.alias(s.owner)+" is frozen")
	})
	s.state(tb, s.owner, "frozen")
	tells(tb, `(?s)Events.*is frozen`)
	tells(tb, `(?s)Events.*assigned to `+s.alias(s.other)+`: its owner is frozen`)
	text := read(tb, "text", chromedp.Text(pageBody))
	if strings.Contains(text, "not for everybody") {
		t.Errorf("what an operator said is told to anybody:\n%s", text)
	}
	s.hidesOperations(tb)
	everyLook(tb, s.artefacts, "pool-frozen", checkPoolPage)
	tb.stayedAt(s.Announce)
}

func (s *poolPageStory) operatorActs(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Admin, "")
	s.state(tb, s.owner, "frozen")
	// A refresh can add or remove buttons, so both numbers come from one evaluation.
	buttons := func() (disabled, all int) {
		counts := read(tb, "buttons", chromedp.Evaluate[[2]int](
			`[document.querySelectorAll("button[data-do]:disabled").length, document.querySelectorAll("button[data-do]").length]`))
		return counts[0], counts[1]
	}
	if n, all := buttons(); all < 6 || n != all {
		t.Errorf("without a token %d of %d buttons are disabled", n, all)
	}
	s.forged(t)
	tb.screenshot(s.artefacts, "pool-no-token")

	// The page reports an invalid token.
	tb.do("a wrong token", chromedp.SendKeys(tokenBox, "a-token-that-nobody-gave-out"), chromedp.Click(tokenButton))
	tells(tb, `The token was refused`)
	tb.mu.Lock()
	tb.statuses = slices.Clone(tb.console) // expect the console message for the 401
	if len(tb.console) != 1 || !strings.Contains(tb.console[0], "401") {
		t.Errorf("console: %q", tb.console)
	}
	tb.mu.Unlock()
	if n, all := buttons(); all < 6 || n != all {
		t.Errorf("with a wrong token %d of %d buttons are disabled", n, all)
	}
	tb.do("the token", chromedp.SendKeys(tokenBox, s.token), chromedp.Click(tokenButton))
	harness.Eventually(t, "buttons can be pressed", func() error {
		if n, all := buttons(); n != 0 {
			return fmt.Errorf("%d of %d are disabled", n, all)
		}
		return nil
	})
	tells(tb, `not for everybody`) // details for operators are now visible
	// From here on, use only the keyboard.
	menu := chromedp.CSS(fmt.Sprintf("tr[data-node='%s'] summary", s.owner.ID))
	focused := func(want string) {
		t.Helper()
		if label := read(tb, "focus", chromedp.Evaluate[string](`document.activeElement.textContent`)); label != want {
			t.Errorf("the focus is at %q, want %q", label, want)
		}
	}
	tb.do("open the menu", chromedp.Focus(menu), chromedp.KeyEvent("\r"), chromedp.KeyEvent("\t"))
	focused("Unfreeze")
	const clock = chromedp.CSS("#sum time")
	before := read(tb, "time", chromedp.Text(clock))
	harness.Eventually(t, "the page changes", func() error {
		if read(tb, "time", chromedp.Text(clock)) == before {
			return fmt.Errorf("it is as of %s still", before)
		}
		return nil
	})
	focused("Unfreeze")
	tb.screenshot(s.artefacts, "pool-menu")
	tb.do("press the button", chromedp.KeyEvent("\r"), chromedp.WaitVisible(yesButton))
	tells(tb, `Unfreeze `+harness.HostPort(s.owner.Admin)+`\? It resumes ingesting`)
	tb.screenshot(s.artefacts, "pool-asking")
	tb.do("say why, and yes", chromedp.KeyEvent("there is room now"), chromedp.KeyEvent("\r"))
	tells(tb, `indexer `+harness.HostPort(s.owner.Admin)+` is unfrozen Undo`)
	s.state(tb, s.owner, "active")
	// Before a drain is confirmed, the page shows where the publishers will move.
	tb.do("ask for a drain", chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`document.querySelector("tr[data-node='%s'] button[data-do*='/drain']").click()`, s.other.ID)), chromedp.WaitVisible(yesButton))
	tells(tb, harness.HostPort(s.other.Admin)+` hands off its 1 publisher: 1 to `+harness.HostPort(s.owner.Admin)+` \(leaving [0-9.]+ [KMGT]iB until full\)`)
	tb.screenshot(s.artefacts, "pool-drain")
	tb.do("think better of it", chromedp.KeyEvent("\x1b"))
	tells(tb, `(?s)Events.*there is room now`)
	tb.stayedAt(s.Admin)
}

// forged sends admin requests directly, without the page and without a token, and checks that they are rejected.
func (s *poolPageStory) forged(t *testing.T) {
	t.Helper()
	for _, path := range []string{"freeze", "drain"} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, s.Admin+"/signpost/v1/pool/"+path+"?indexer="+s.other.ID, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("%s without a token: status %d, want 401", path, resp.StatusCode)
		}
	}
}

func (s *poolPageStory) drainHasProgress(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Announce, "")
	s.asks(t, "freeze", s.owner.ID) // otherwise the drain could end between two refreshes of the page
	s.state(tb, s.owner, "frozen")
	s.asks(t, "drain", s.other.ID)
	s.state(tb, s.other, "draining")
	tells(tb, `other indexers have 0 B of [0-9.]+ (B|KiB)|content of 0 of 1 publishers is on other indexers`)
	s.asks(t, "undrain", s.other.ID)
	s.asks(t, "unfreeze", s.owner.ID)
	s.state(tb, s.other, "active")
	tb.stayedAt(s.Announce)
}

func (s *poolPageStory) publisherIsFound(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Announce, "")
	tb.do("look a publisher up", chromedp.SendKeys(chromedp.CSS("form[role=search] input"), s.publisher[20:30]))
	if resp := tb.load("search", chromedp.Click(chromedp.CSS("form[role=search] button"))); resp.Status != http.StatusOK {
		t.Errorf("status %d", resp.Status)
	}
	sees(tb, `(?s)Publisher.*`+s.publisher+`.*owner`)
	tb.stayedAt(s.Announce)
}

// faultsAreTold checks that the page reports an indexer that is dead, and an indexer that rejects the assigner's token. It causes
// these faults in s.other, which later subtests do not need.
func (s *poolPageStory) faultsAreTold(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Announce, "")
	s.other.Kill()
	s.problem(tb, s.other, assigner.StateDown, `(?is)`+s.alias(s.other)+` is down.*connection refused`)
	s.hidesOperations(tb)
	tb.screenshot(s.artefacts, "pool-down")
	s.other.Extra = append(s.other.Extra, "--admin-token-file", s.file)
	s.other.Restart()
	s.problem(tb, s.other, assigner.StateRefusing, `(?is)`+s.alias(s.other)+` refuses the assigner.*rejects the assigner's token`)
	s.hidesOperations(tb)
	tb.stayedAt(s.Announce)

	tb = s.browser.open(t)
	s.visit(tb, s.Admin, "")
	tells(tb, `(?is)`+harness.HostPort(s.other.Admin)+` refuses the assigner.*What to do.*token-file`)
}

// assignerDown kills the assigner, so it must be the last subtest. The page must keep its content, and show when the assigner last
// responded.
func (s *poolPageStory) assignerDown(t *testing.T) {
	tb := s.browser.open(t)
	s.visit(tb, s.Announce, "")
	s.Assigner.Kill()
	tells(tb, `The assigner has not responded since`)
	sees(tb, s.alias(s.owner))
	tb.screenshot(s.artefacts, "pool-stale")
}
