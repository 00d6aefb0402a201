package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

// reporter reports events, as text on stderr or, with --json, as JSON on stdout.
type reporter struct {
	out, err io.Writer
	json     *json.Encoder
}

func newTeller(stdout, stderr io.Writer, asJSON bool) *reporter {
	t := &reporter{out: stdout, err: stderr}
	if asJSON {
		t.json = json.NewEncoder(stdout)
	}
	return t
}

func (t *reporter) trouble(err error) {
	t.event("trouble", map[string]any{"error": err.Error()}, "%s", errorText(err))
}

// progress shows a status line that the next call replaces. An empty text clears it.
func (t *reporter) progress(text string) {
	if t.json == nil {
		screen.Progress(t.err, text)
	}
}

func (t *reporter) event(name string, fields map[string]any, format string, args ...any) {
	if t.json == nil {
		fmt.Fprintf(t.err, format+"\n", args...)
		return
	}
	if fields == nil {
		fields = make(map[string]any)
	}
	fields["event"] = name
	// If stdout fails, there is no place to report the error.
	_ = t.json.Encode(fields)
}

func bytesText(n int64) string { return humanize.IBytes(uint64(n)) }
