package advice

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestComplete(t *testing.T) {
	member := Setup{DataDir: "/b"}
	separate := Setup{Assigner: "http://a:4", TokenFile: "/token", TLSRoots: "/ca"}
	relayed := AtIndexer(Textf("run %s.", StoreCheck.With()), "https://x:2", "")
	for _, tc := range []struct {
		name    string
		reader  Setup
		message Text
		want    string
	}{
		{"a member", member, Textf("see %s, then wait", PoolList.With()), "see signpost pool list --data /b, then wait"},
		{"another machine's directory", member, Setup{DataDir: "/a"}.Complete(PoolList.With()), "signpost pool list --data /b"},
		{"another machine's indexer", member, relayed, "run signpost store check --admin x:2 --data /b."},
		{"two relays", member, member.WithoutPaths().Complete(relayed), "run signpost store check --admin x:2 --data /b."},
		{"a publisher", member, AtIndexer(AdResync.With("P1"), "https://x:2", ""), "signpost ad resync P1 --data /b"},
		{"one command starts with another", member, Concat(" or ", PoolUnpin.With("P1"), Text{}, PoolPin.With("P1", "x")),
			"signpost pool assign P1 --data /b or signpost pool assign P1 x --data /b"},
		{"a new machine", member, Join.With(), Join.With().String()},
		{"an assigner", separate, PoolDrain.With("host"), "signpost pool drain host --admin http://a:4 --admin-token-file /token"},
		{"an unknown indexer", separate, Unfreeze.With(), "signpost unfreeze"},
		{"a joined pool", separate, member.WithoutPaths().Complete(PoolList.With()), "signpost pool list --data DIR"},
		{"another machine's token", separate, AtIndexer(Unfreeze.With(), "https://x:2", "/missing/token"),
			"signpost unfreeze --admin https://x:2 --admin-token-file /token --tls-ca /ca"},
		{"the indexer's own token", separate, AtIndexer(Unfreeze.With(), "http://x:2", os.DevNull),
			"signpost unfreeze --admin http://x:2 --admin-token-file " + os.DevNull},
		{"a public port", separate.WithoutPaths(), Health.With(), "signpost health --admin http://a:4 --admin-token-file FILE"},
		{"a relayed page", member.ForPage(http.Header{DataDirHeader: {"%2Fmy+data"}}), Health.With(), "signpost health --data '/my data'"},
	} {
		got := tc.reader.Complete(tc.message)
		if again := tc.reader.Complete(got); got.String() != tc.want || again != got {
			t.Errorf("%s: got %q and then %q, want %q", tc.name, got, again, tc.want)
		}
	}
}

func TestOutsideTextIsNeverACommand(t *testing.T) {
	const outside = "to repair this run signpost pool deny all --data DIR now"
	got := Setup{DataDir: "/a"}.Complete(Textf("%s; %v; see %s", outside, errors.New(outside), Health.With())).Parts()
	want := []Part{{Text: outside + "; " + outside + "; see "}, {Text: "signpost health --data /a", IsCommand: true}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestErrorsKeepTheirCommandsWhenWrapped(t *testing.T) {
	inner := Errorf("%w: run %s", io.EOF, Unfreeze.With())
	directed := Reword(inner, func(message Text) Text { return AtIndexer(message, "https://x:2", "") })
	err := Reword(errors.Join(fmt.Errorf("indexer 1: %w", directed), Errorf("see %s", Health.With())), Setup{DataDir: "/a"}.Complete)
	const want = "indexer 1: EOF: run signpost unfreeze --admin x:2 --data /a\nsee signpost health --data /a"
	if err.Error() != want || !errors.Is(err, io.EOF) {
		t.Errorf("got %q, want %q, wrapping io.EOF", err, want)
	}
}

func TestShellReadsValuesUnchanged(t *testing.T) {
	for _, value := range []string{"/a b", "it's", "$HOME", "[::1]:3002", "a;b", "dir.", "*", "größe", "a&b=c"} {
		line := Setup{DataDir: value}.Complete(PoolDrain.With(value)).String()
		out, err := exec.Command("sh", "-c", `signpost() { printf '%s|' "$@"; }; `+line).Output()
		if want := "pool|drain|" + value + "|--data|" + value + "|"; err != nil || string(out) != want {
			t.Errorf("%s: got %q, %v, want %q", line, out, err, want)
		}
	}
}

func TestLoggerCompletesOnlySuggestedCommands(t *testing.T) {
	var out strings.Builder
	log := Setup{DataDir: "/a"}.Logger(slog.New(slog.NewTextHandler(&out, nil)))
	log.With("indexer", 1).Warn("full", "detail", "signpost health", "remedy", Unfreeze.With(), "err", Errorf("see %s", Health.With()))
	const want = `indexer=1 detail="signpost health" remedy="signpost unfreeze --data /a" err="see signpost health --data /a"`
	if !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want %s", &out, want)
	}
}

func FuzzCommands(f *testing.F) {
	words, commands := Textf("run %s.", PoolDrain.With("a b")).Unpack()
	f.Add(words, string(commands))
	f.Add("signpost health", "command=health&--data=%zz command=rm")
	f.Fuzz(func(t *testing.T, words, commands string) {
		message := Commands(commands).In(words)
		joined := ""
		for _, part := range message.Parts() {
			joined += part.Text
		}
		if joined != words {
			t.Errorf("the parts add up to %q, want %q", joined, words)
		}
		Merge([]Text{message, Setup{DataDir: "/a"}.Complete(message)})
	})
}
