package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
)

// aboveRole returns the parent CLI context that is needed to resolve the settings of a daemon role, such as the indexer.
func aboveRole(r settings.Role) *cli.Context {
	app := newApp(io.Discard, io.Discard)
	app.Metadata = make(map[string]any)
	c := cli.NewContext(app, flag.NewFlagSet("", flag.ContinueOnError), nil)
	c.Command = &cli.Command{Name: r.Name, HelpName: "signpost " + r.Name}
	return c
}

// configText writes text to a configuration file at the given path, and returns the parsed file.
func configText(t *testing.T, file, text string) *settings.File {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := roles().ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// withoutSettings unsets all SIGNPOST_ environment variables until the test ends.
func withoutSettings(t *testing.T) {
	t.Helper()
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "SIGNPOST_") {
			t.Setenv(name, "") // restores the value when the test ends
			if err := os.Unsetenv(name); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// samples returns three valid values for a flag, to be given in the file, the environment and the command line.
func samples(t *testing.T, f cli.Flag) [3]string {
	switch f.(type) {
	case *cli.BoolFlag:
		return [3]string{"true", "false", "true"}
	case *cli.IntFlag, *cli.Int64Flag:
		return [3]string{"31", "32", "33"}
	case *cli.Float64Flag:
		return [3]string{"31.5", "32.5", "33.5"}
	case *cli.DurationFlag:
		return [3]string{"31s", "32s", "33s"}
	case *cli.StringFlag, *settings.List:
		return [3]string{"from: file", "from env", "from flag"}
	}
	t.Fatalf("--%s is a %T: say what it takes here and in settings.ValueKind", f.Names()[0], f)
	return [3]string{}
}

// TestSettingsPrecedence checks that the command line overrides the environment, which overrides the configuration file. It covers every
// flag of every daemon role.
func TestSettingsPrecedence(t *testing.T) {
	withoutSettings(t)
	path := filepath.Join(t.TempDir(), "signpost.yaml")
	for _, r := range roles() {
		if len(r.Flags()) < 10 {
			t.Errorf("%s has %d flags: are they all seen?", r.Name, len(r.Flags()))
		}
		above := aboveRole(r)
		for name, f := range r.Flags() {
			t.Run(r.Name+"/"+name, func(t *testing.T) {
				sample := samples(t, f)
				file := configText(t, path, fmt.Sprintf("%s:\n  %s: %q\n", r.Name, name, sample[0]))
				check := func(args []string, file *settings.File, want, from string) {
					t.Helper()
					s, err := r.Resolve(above, args, file)
					if err != nil {
						t.Fatal(err)
					}
					if got := s.Texts(f); !slices.Equal(got, []string{want}) || s.Source(name) != from || s.Ctx.IsSet(name) != (from != "default") {
						t.Errorf("%q from %s, set %v, want %q from %s", got, s.Source(name), s.Ctx.IsSet(name), want, from)
					}
				}
				s, err := r.Resolve(above, nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				if got := s.Source(name); got != "default" {
					t.Errorf("from %s with nothing given", got)
				}
				if slices.Equal(s.Texts(f), sample[:1]) {
					t.Errorf("the sample is the default")
				}
				check(nil, file, sample[0], path+":2")
				variable := settings.Env(name)[0]
				t.Setenv(variable, sample[1])
				check(nil, file, sample[1], "env "+variable)
				check([]string{"--" + name + "=" + sample[2]}, file, sample[2], "flag")
				check([]string{"--" + name + "=" + sample[1]}, file, sample[1], "flag")
			})
		}
	}
}

func TestSettingsFileListsMatchFlagLists(t *testing.T) {
	withoutSettings(t)
	r, _ := roles().Named("publish")
	file := configText(t, filepath.Join(t.TempDir(), "f"), "publish:\n  announce: [http://a, http://b]\n  publisher-addr:\n    - /ip4/1.2.3.4/tcp/1\n")
	s, err := r.Resolve(aboveRole(r), []string{"--provider-addr", "x", "--provider-addr", "y", "--remove", "2023,2024", "--remove", "2025", "dir"}, file)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string][]string{"args": s.Ctx.Args().Slice()}
	for _, name := range []string{flagAnnounce, flagPublisherAddr, flagProviderAddr, flagRemove} {
		got[name] = settings.ListOf(s.Ctx, name)
	}
	want := map[string][]string{
		"args": {"dir"}, flagAnnounce: {"http://a", "http://b"}, flagPublisherAddr: {"/ip4/1.2.3.4/tcp/1"},
		flagProviderAddr: {"x", "y"}, flagRemove: {"2023,2024", "2025"}, // a name may contain commas, so --remove is not split at them
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// TestSettingsShownRoundTrip checks that the printed settings can be read back unchanged.
func TestSettingsShownRoundTrip(t *testing.T) {
	withoutSettings(t)
	path := filepath.Join(t.TempDir(), "shown.yaml")
	for _, r := range roles() {
		var text strings.Builder
		fmt.Fprintf(&text, "%s:\n", r.Name)
		for name, f := range r.Flags() {
			fmt.Fprintf(&text, "  %s: %q\n", name, samples(t, f)[0])
		}
		for _, given := range []string{r.Name + ":", text.String()} {
			first, err := r.Resolve(aboveRole(r), nil, configText(t, path, given))
			if err != nil {
				t.Fatal(err)
			}
			var shown strings.Builder
			if err := writeYAML(&shown, []*settings.Settings{first}); err != nil {
				t.Fatal(err)
			}
			second, err := r.Resolve(aboveRole(r), nil, configText(t, path, shown.String()))
			if err != nil {
				t.Fatal(err)
			}
			for name, f := range r.Flags() {
				if diff := cmp.Diff(first.Texts(f), second.Texts(f)); diff != "" {
					t.Errorf("%s.%s (-first +second):\n%s", r.Name, name, diff)
				}
			}
		}
	}
}

// TestSettingsExampleInDocsIsValid checks that the example configuration in the manual is valid. Only its data directory is replaced.
func TestSettingsExampleInDocsIsValid(t *testing.T) {
	withoutSettings(t)
	doc, err := os.ReadFile(filepath.Join("..", "..", "doc", "manual", "configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(doc), "```yaml\n")
	example, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatal("doc/manual/configuration.md has no example in yaml")
	}
	dir := t.TempDir()
	file := configText(t, filepath.Join(dir, "signpost.yaml"), strings.ReplaceAll(example, "/var/lib/signpost", filepath.Join(dir, "data")))
	r, _ := roles().Named("serve")
	s, err := r.Resolve(aboveRole(r), nil, file)
	if err == nil {
		err = s.Explain(r.Check(s.Ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	if s.Given() == 0 {
		t.Error("the example has nothing for serve")
	}
}

func FuzzConfigFile(f *testing.F) {
	for _, seed := range []string{"indexer:\n  data: d\n", "a: &a [*a]\n", "indexer: {data: {}}", "publish:\n  announce: [[x]]", "? [a]\n: b", "", "\x00", "indexer:\n  ? {a: b}\n  : c"} {
		f.Add([]byte(seed))
	}
	path := filepath.Join(f.TempDir(), "f")
	f.Fuzz(func(t *testing.T, raw []byte) {
		if err := os.WriteFile(path, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		if file, err := roles().ReadFile(path); err == nil {
			for _, r := range roles() {
				_, _ = r.Resolve(aboveRole(r), nil, file)
			}
		}
	})
}
