package main

import (
	"flag"
	"io"
	"slices"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/serve/node"
)

// TestDaemonsPublishThePoolSettingsThatTheyAreGiven fails if poolSettings omits a field of node.Settings, for any daemon that has the
// flag. The daemon would publish a zero value to the whole pool.
func TestDaemonsPublishThePoolSettingsThatTheyAreGiven(t *testing.T) {
	const provider = "12D3KooWG8oLRmJuqA5DZ4UnsPRd7cnbCpiaxetnbfJKBTaT3KRx"
	examples := map[string]struct{ given, published string }{
		flagFollow:         {"https://index.example", `["https://index.example"]`},
		flagFollowOnly:     {provider, `["` + provider + `"]`},
		flagFollowInterval: {"5m", "300000000000"},
		flagFallback:       {"https://fallback.example", `"https://fallback.example"`},
		flagFallbackMerge:  {"true", "true"},
		flagReplication:    {"3", "3"},
		flagGrace:          {"7s", "7000000000"},
		flagMoves:          {"4", "4"},
		flagAllowPrivate:   {"true", "true"},
		flagAnyPublisher:   {"true", "true"},
	}
	for _, name := range node.SettingFlags() {
		if _, ok := examples[name]; !ok {
			t.Fatalf("the pool's setting --%s has no example in this test", name)
		}
	}
	withoutSettings(t)
	for _, daemon := range []string{"serve", "indexer", "assigner", "frontend"} {
		app := newApp(io.Discard, io.Discard)
		set := flag.NewFlagSet(daemon, flag.ContinueOnError)
		for _, f := range app.Command(daemon).Flags {
			if err := f.Apply(set); err != nil {
				t.Fatal(err)
			}
		}
		given := slices.DeleteFunc(node.SettingFlags(), func(name string) bool { return set.Lookup(name) == nil })
		for _, name := range given {
			if err := set.Set(name, examples[name].given); err != nil {
				t.Fatal(err)
			}
		}
		c := cli.NewContext(app, set, nil)
		c.Command = app.Command(daemon)
		published := poolSettings(c).Given(c.IsSet)
		for _, name := range given {
			if got, want := string(published[name]), examples[name].published; got != want {
				t.Errorf("%s --%s %s publishes %s, want %s", daemon, name, examples[name].given, got, want)
			}
		}
	}
}
