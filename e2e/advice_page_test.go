package e2e

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/base/advice"
)

// TestPoolPageExplainsHowToAddAMachine opens the dialog that the page of a full machine offers.
func TestPoolPageExplainsHowToAddAMachine(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "full", "--disk-quota", "1", "--freeze-at", "100", "--disk-reserve", "0")
	d := &deployment{dir: dir, operator: advice.Setup{DataDir: s.Dir}}
	tb := startBrowser(t, dir).open(t)
	new(poolPageStory).visit(tb, strings.TrimSuffix(d.pageURL(t), "/"), "")
	tells(tb, "larger --disk-quota")
	tb.do("open the dialog", chromedp.Click(chromedp.CSS(`#problems button[data-do=""]`)))
	tb.screenshot(artefacts(t), "pool-add-a-machine")
	got := read(tb, "the dialog", chromedp.Evaluate[string](`document.querySelector("dialog[open]").innerText`))
	if want := advice.JoinCommand("NEW_DIR", s.Pool, 1) + " Close"; !strings.HasSuffix(strings.Join(strings.Fields(got), " "), want) {
		t.Errorf("the dialog says %q, want it to end with %q", got, want)
	}
}
