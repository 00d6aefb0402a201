package settings

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"
)

var fileRoles = Roles{
	{Name: "indexer", Make: func() *cli.Command {
		return &cli.Command{Flags: []cli.Flag{
			&cli.StringFlag{Name: "data", Usage: "`DIR` for all data", EnvVars: Env("data")},
			&cli.StringFlag{Name: "topic", Usage: "gossip topic"},
			ListFlag("peer", "`ADDR` of a peer"),
			NameListFlag("remove", "`PATH` to remove"),
		}}
	}},
	{Name: "frontend", Make: func() *cli.Command {
		return &cli.Command{Flags: []cli.Flag{&cli.StringFlag{Name: "pool", Usage: "pool `FILE`"}}}
	}},
}

// resolveText resolves an indexer's settings from args and a configuration file that contains text. It returns the non-empty settings,
// and the output on stderr.
func resolveText(t *testing.T, text string, args ...string) (values map[string]string, stderr string, err error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "f.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := fileRoles.ReadFile(path)
	if err != nil {
		return nil, "", err
	}
	var notes bytes.Buffer
	parent := cli.NewContext(&cli.App{ErrWriter: &notes}, flag.NewFlagSet("", flag.ContinueOnError), nil)
	parent.Command = &cli.Command{}
	s, err := fileRoles[0].Resolve(parent, args, file)
	if err != nil {
		return nil, "", err
	}
	values = make(map[string]string)
	for _, f := range s.Command.Flags {
		if value := strings.Join(s.Texts(f), "|"); value != "" {
			values[f.Names()[0]] = value
		}
	}
	return values, notes.String(), nil
}

func TestFileAcceptsCommonNotations(t *testing.T) {
	want := map[string]string{"data": "/d", "peer": "a:1|b:2"}
	for name, text := range map[string]string{
		"plain":                  "indexer:\n  data: /d\n  peer: [a:1, b:2]\n",
		"second document":        "frontend:\n  pool: p\n---\nindexer:\n  data: /d\n  peer: [a:1, b:2]\n",
		"after a document's end": "frontend:\n  pool: p\n...\n---\nindexer:\n  data: /d\n  peer: [a:1, b:2]\n",
		"empty documents":        "---\n# nothing\n---\nindexer:\n  data: /d\n  peer: [a:1, b:2]\n---\n",
		"only tabs":              "indexer:\n\tdata:\t/d\n\tpeer:\n\t\t- a:1\n\t\t- b:2\n",
		"Windows":                "\ufeffindexer:\r\n  data: /d\r\n  peer: [a:1, b:2]\r\n",
		"block values":           "indexer:\n  data: |\n    /d\n  peer: >\n    a:1,\n    b:2\n",
		"values on later lines":  "indexer:\n  data:\n    /d\n  peer: a:1,\n    b:2\n",
		"standard tag":           "indexer:\n  data: !!str /d\n  peer: [a:1, b:2]\n",
	} {
		got, stderr, err := resolveText(t, text)
		if diff := cmp.Diff(want, got); diff != "" || err != nil || stderr != "" {
			t.Errorf("%s: error %v, stderr %q, values (-want +got):\n%s", name, err, stderr, diff)
		}
	}
}

func TestFileIsNeverPartlyIgnored(t *testing.T) {
	for name, test := range map[string]struct{ text, want string }{
		"section in two documents":  {"indexer:\n  data: a\n---\nindexer:\n  data: b\n", `f.yaml:4: section indexer appears twice`},
		"typo in a second document": {"indexer:\n  data: a\n---\nfrontnd:\n  pool: p\n", `f.yaml:4: unknown section "frontnd"`},
		"broken second document":    {"indexer:\n  data: a\n---\nfrontend:\n  pool: a: b\n", `line 5: `},
		"duplicate key":             {"indexer:\n  data: a\n  Data: b\n", `f.yaml:3: indexer.data appears twice`},
		"empty value":               {"indexer:\n  data:\n", `f.yaml:2: indexer.data: has no value`},
		"bare tilde":                {"indexer:\n  data: ~\n", `f.yaml:2: indexer.data: has no value.*~/`},
		"tag":                       {"indexer:\n  data: !env DATA\n", `f.yaml:2: .*!env`},
		"tag on an item":            {"indexer:\n  peer:\n    - !include peers.txt\n", `f.yaml:3: .*!include`},
		"tag on a section":          {"indexer: !base\n  data: a\n", `f.yaml:1: .*!base`},
		"binary":                    {"indexer:\n  data: !!binary L2Q=\n", `f.yaml:2: .*!!binary`},
		"swallowed setting":         {"indexer:\n  data: /d\n    topic:t\n", `f.yaml:2: indexer.data: .*next line`},
		"merge key":                 {"frontend: &all\n  pool: p\nindexer:\n  <<: *all\n", `f.yaml:4: unknown key "<<"`},
	} {
		_, _, err := resolveText(t, test.text)
		if err == nil || !regexp.MustCompile(test.want).MatchString(err.Error()) {
			t.Errorf("%s: got error %v, want one that matches %s", name, err, test.want)
		}
	}
	_, stderr, err := resolveText(t, "frontend:\n  pool: p\n")
	if err != nil || !strings.Contains(stderr, "no section indexer") {
		t.Errorf("file for another role: got error %v and stderr %q, want a warning", err, stderr)
	}
}

func TestSyntaxErrorsNameTheCause(t *testing.T) {
	for name, test := range map[string]struct{ text, want string }{
		"tab after spaces":  {"indexer:\n  data: d\n  peer: a\n\ttopic: t\n", "indent with spaces only"},
		"IPv6 address":      {"indexer:\n  data: d\n  peer: [::]:3000\n  topic: t\n", "quote strings"},
		"colon in a value":  {"indexer:\r  data: d\r  topic: a: b\r", "line 3: "},
		"unknown anchor":    {"indexer:\n  data: d\n  topic: *t\n", "unknown anchor 't'"},
		"control character": {"indexer:\n  data: d\n  topic: \x1b\n", "control characters"},
		"Latin-1":           {"indexer:\n  data: d\n  topic: caf\xe9\n", "UTF-8 octet"},
	} {
		_, _, err := resolveText(t, test.text)
		if err == nil || !strings.Contains(err.Error(), "f.yaml: ") || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want the file's name and %q", name, err, test.want)
		}
	}
}

func TestTildeIsTheHomeDirectory(t *testing.T) {
	t.Setenv("HOME", "/home/u")
	t.Chdir(t.TempDir())
	check := func(name string, want map[string]string, text string, args ...string) {
		t.Helper()
		got, _, err := resolveText(t, text, args...)
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%s: error %v, values (-want +got):\n%s", name, err, diff)
		}
	}
	check("file", map[string]string{"data": "/home/u/d", "remove": "/home/u/a|b~/c", "topic": "~/t"},
		"indexer:\n  data: ~/d\n  remove: [~/a, b~/c]\n  topic: ~/t\n")
	check("flag", map[string]string{"data": "/home/u"}, "", "--data=~")
	check("literal", map[string]string{"data": "./~/d", "remove": "~draft.txt"}, "", "--data=./~/d", "--remove=~draft.txt")
	_, _, err := resolveText(t, "indexer:\n  data: ~no-such-user/d\n")
	if err == nil || !strings.Contains(err.Error(), "no-such-user") || !strings.Contains(err.Error(), "f.yaml:2") {
		t.Errorf("unknown user: got error %v, want one that names the user and the line", err)
	}
	t.Setenv("SIGNPOST_DATA", "~/e")
	check("environment", map[string]string{"data": "/home/u/e"}, "")

	// Earlier releases did not expand ~, and so kept their data in a directory literally named "~". If that directory exists, it must
	// still be used.
	if err := os.MkdirAll("~/e", 0o700); err != nil {
		t.Fatal(err)
	}
	check("existing directory", map[string]string{"data": "./~/e"}, "")
}
