package advice

import (
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestComplete(t *testing.T) {
	member := Setup{DataDir: "/b"}
	separate := Setup{Assigner: "http://a:4", TokenFile: "/token", TLSRoots: "/ca"}
	relayed := AtIndexer("run signpost store check.", "https://x:2", "")
	for _, tc := range []struct {
		name          string
		reader        Setup
		message, want string
	}{
		{"a member", member, "see signpost pool list, then wait", "see signpost pool list --data /b, then wait"},
		{"another machine's directory", member, "signpost pool list --data /a: now", "signpost pool list --data /b: now"},
		{"another machine's indexer", member, relayed, "run signpost store check --admin x:2 --data /b."},
		{"two relays", member, member.ForPage().Complete(relayed), "run signpost store check --admin x:2 --data /b."},
		{"a publisher", member, AtIndexer(AdResync.With("P1"), "https://x:2", ""), "signpost ad resync P1 --data /b"},
		{"an optional argument", member, "signpost pool assign P1 unpins", "signpost pool assign P1 --data /b unpins"},
		{"an earlier release", member, "signpost pool unfreeze when ready", "signpost pool unfreeze when ready"},
		{"a path", member, "/var/lib/signpost health", "/var/lib/signpost health"},
		{"a new machine", member, Join.With(), Join.With()},
		{"an assigner", separate, PoolDrain.With("host"), "signpost pool drain 'host' --admin http://a:4 --admin-token-file /token"},
		{"an unknown indexer", separate, "signpost unfreeze", "signpost unfreeze"},
		{"a joined pool", separate, "signpost pool list --data DIR", "signpost pool list --data DIR"},
		{"another machine's token", separate, AtIndexer(Unfreeze.With(), "https://x:2", "/missing/token"),
			"signpost unfreeze --admin https://x:2 --admin-token-file /token --tls-ca /ca"},
		{"the indexer's own token", separate, AtIndexer(Unfreeze.With(), "http://x:2", os.DevNull),
			"signpost unfreeze --admin http://x:2 --admin-token-file " + os.DevNull},
		{"a public port", separate.WithoutPaths(), "signpost health", "signpost health --admin http://a:4 --admin-token-file FILE"},
	} {
		got := tc.reader.Complete(tc.message)
		if again := tc.reader.Complete(got); got != tc.want || again != got {
			t.Errorf("%s: got %q and then %q, want %q", tc.name, got, again, tc.want)
		}
	}
}

func TestCatalogIsRecognizedInSentences(t *testing.T) {
	for _, c := range Catalog() {
		line := Setup{DataDir: "/my data"}.Complete(c.With("word", "[::1]:3002"))
		for _, after := range []string{".", " shows it", "; wait", ")", ": cause"} {
			if parts := Split("run " + line + after); len(parts) != 3 || parts[1] != (Part{line, true}) {
				t.Errorf("got %+v, want the command %q", parts, line)
			}
		}
	}
}

func TestShellReadsValuesUnchanged(t *testing.T) {
	for _, value := range []string{"/a b", "it's", "$HOME", "[::1]:3002", "a;b", "dir.", "*", "größe"} {
		line := Setup{DataDir: value}.Complete(PoolDrain.With(value))
		out, err := exec.Command("sh", "-c", `signpost() { printf '%s|' "$@"; }; `+line).Output()
		if want := "pool|drain|" + value + "|--data|" + value + "|"; err != nil || string(out) != want {
			t.Errorf("%s: got %q, %v, want %q", line, out, err, want)
		}
	}
}

func TestLoggerCompletesCommands(t *testing.T) {
	var out strings.Builder
	log := Setup{DataDir: "/a"}.Logger(slog.New(slog.NewTextHandler(&out, nil)))
	log.With("indexer", 1).Warn("see signpost health", "remedy", "run signpost unfreeze")
	if want := `msg="see signpost health --data /a" indexer=1 remedy="run signpost unfreeze --data /a"`; !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want %s", &out, want)
	}
}

func FuzzSplit(f *testing.F) {
	for _, message := range []string{"signpost ", "signpost pool drain '", "signpost health --data ''", `signpost health --data '\''`} {
		f.Add(message)
	}
	f.Fuzz(func(t *testing.T, message string) {
		if got := MapProse(message, strings.Clone); got != message {
			t.Errorf("the parts add up to %q, want %q", got, message)
		}
		Merge([]string{message, Setup{DataDir: "/a"}.Complete(message)})
	})
}
