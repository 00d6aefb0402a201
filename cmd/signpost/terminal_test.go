package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

// TestHelpFitsATerminal checks that no line of any --help is too long, unless it is a single word or an example.
func TestHelpFitsATerminal(t *testing.T) {
	defer func(was func(io.Writer, string, any)) { cli.HelpPrinter = was }(cli.HelpPrinter)
	var look func(names []string, commands []*cli.Command)
	look = func(names []string, commands []*cli.Command) {
		print := func(functions map[string]any) string {
			var out bytes.Buffer
			cli.HelpPrinter = func(w io.Writer, template string, data any) { cli.HelpPrinterCustom(w, template, data, functions) }
			if err := newApp(&out, &out).Run(append(names, "--help")); err != nil {
				t.Fatal(err)
			}
			return out.String()
		}
		whole, help := print(nil), print(map[string]any{"wrap": screen.FillHelp(screen.Width)})
		for line := range strings.Lines(help) {
			line = strings.TrimSuffix(line, "\n")
			if utf8.RuneCountInString(line) > screen.Width && len(strings.Fields(line)) > 1 && !strings.HasPrefix(line, "     ") {
				t.Errorf("%s: a line is too long: %s", strings.Join(names, " "), line)
			}
		}
		if a, b := strings.Fields(whole), strings.Fields(help); strings.Join(a, " ") != strings.Join(b, " ") {
			t.Errorf("%s: the words differ:\n%s", strings.Join(names, " "), help)
		}
		for _, c := range commands {
			look(append(names[:len(names):len(names)], c.Name), c.Subcommands)
		}
	}
	look([]string{"signpost"}, newApp(nil, nil).Commands)
}

// TestTerminalShowsDaemonAddresses checks the message that a daemon prints when it is ready. On a terminal, the message is text that lists
// the daemon's addresses, instead of JSON.
func TestTerminalShowsDaemonAddresses(t *testing.T) {
	got := readyLine{ID: idA, Find: "http://127.0.0.1:4000", P2P: []string{"/ip4/127.0.0.1/udp/1", "/ip4/127.0.0.1/tcp/1"}}.text()
	want := "ready, as " + idA + "\n  find    http://127.0.0.1:4000\n  gossip  /ip4/127.0.0.1/udp/1\n  gossip  /ip4/127.0.0.1/tcp/1\n"
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestServerErrorIsShownAloneIfDescriptive checks that a descriptive error from a server is shown alone. A generic error must be shown
// with the URL and the HTTP status.
func TestServerErrorIsShownAloneIfDescriptive(t *testing.T) {
	for kind, want := range map[string]string{
		"not-found": "ask: no such indexer",
		"":          "ask: http://a/b: 404 Not Found: no such indexer",
	} {
		err := &api.StatusError{URL: "http://a/b", Status: 404, Body: "no such indexer", Kind: kind}
		if got := failure.Text(fmt.Errorf("ask: %w", err)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
