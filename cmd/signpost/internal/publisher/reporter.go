package publisher

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

// Reporter reports events, as text on stderr or, with --json, as JSON on stdout.
type Reporter struct {
	out, err io.Writer
	json     *json.Encoder
}

// NewReporter returns a Reporter that writes text to stderr or, if asJSON is true, JSON to stdout.
func NewReporter(stdout, stderr io.Writer, asJSON bool) *Reporter {
	t := &Reporter{out: stdout, err: stderr}
	if asJSON {
		t.json = screen.JSON(stdout)
	}
	return t
}

func (t *Reporter) trouble(err error) {
	t.event("trouble", map[string]any{"error": err.Error()}, "%s", failure.Text(err))
}

func (t *Reporter) note(format string, args ...any) {
	note := settings.HideSecrets(fmt.Sprintf(format, args...))
	t.event("note", map[string]any{"note": note}, "%s", note)
}

// progress shows a status line that the next call replaces. An empty text clears it. It reports whether the output can show such a line.
func (t *Reporter) progress(text string) bool {
	return t.json == nil && screen.Progress(t.err, settings.HideSecrets(text))
}

func (t *Reporter) event(name string, fields map[string]any, format string, args ...any) {
	if t.json == nil {
		fmt.Fprintln(t.err, settings.HideSecrets(fmt.Sprintf(format, args...)))
		return
	}
	if fields == nil {
		fields = make(map[string]any)
	}
	if message, ok := fields["error"].(string); ok {
		fields["error"] = settings.HideSecrets(message)
	}
	fields["event"] = name
	// If stdout fails, there is no place to report the error.
	_ = t.json.Encode(fields)
}
