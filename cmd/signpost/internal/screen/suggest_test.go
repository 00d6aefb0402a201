package screen

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/base/advice"
)

func TestTerminalKeepsSuggestedCommandsIntact(t *testing.T) {
	const publisher = "12D3KooWLjeDyvuv7rbfG2wWNvWn7ybmmU88PirmSckuqCgXBAph"
	layout := Layout{
		Width: 40, Names: map[string]string{publisher: "Example Storage"},
		Setup: advice.Setup{DataDir: "/var/lib/signpost"}, terminal: new(terminal),
	}
	line := layout.Suggest(advice.Textf("%s lags; run %s, and wait\n", publisher, advice.AdResync.With(publisher)))
	got := Fold(layout.Lines(line), layout.Width, layout.terminal.suggested())
	command := "signpost ad resync " + publisher + " --data /var/lib/signpost"
	if !strings.HasPrefix(got, "Example Storage") || !strings.Contains(got, command) {
		t.Errorf("got %q, want the publisher's name, and %q on one line", got, command)
	}
}
