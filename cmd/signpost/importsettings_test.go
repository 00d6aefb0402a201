package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
	"github.com/syndtr/goleveldb/leveldb"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/storetheindex/storetheindextest"
)

// withPeers replaces $P with storetheindextest.Provider, and $A and $B with two other peer IDs.
var withPeers = strings.NewReplacer("$P", storetheindextest.Provider.String(), "$A", idA, "$B", idB).Replace

// importWith imports a small storetheindex directory with the given configuration and provider record. It returns the output of `signpost
// import`, and the arguments that this output suggests for starting an indexer.
func importWith(t *testing.T, config, providerRow string) (output string, start []string) {
	t.Helper()
	withoutSettings(t)
	old := storetheindextest.WriteIndex(t, 1)
	rows, err := leveldb.OpenFile(filepath.Join(old, "datastore"), nil)
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		rows.Put([]byte("/registry/pinfo/"+storetheindextest.Provider.String()), []byte(withPeers(providerRow)), nil),
		rows.Close(),
		os.WriteFile(filepath.Join(old, "config"), []byte(withPeers(config)), 0o600),
	)
	if err != nil {
		t.Fatal(err)
	}
	code, out, errs := runCommand("import", old, "--data", t.TempDir(), "--store-memory", "64MiB")
	_, advice, ok := strings.Cut(errs, "now start the indexer: signpost ")
	if code != 0 || !ok {
		t.Fatalf("import: exit code %d:\n%s%s", code, out, errs)
	}
	words, err := exec.Command("sh", "-c", `printf '%s\n' `+advice).Output()
	if err != nil {
		t.Fatalf("a shell cannot read %q: %v", advice, err)
	}
	return out, strings.Split(strings.TrimSpace(string(words)), "\n")
}

// startImported starts an indexer on loopback with the arguments that importWith returned.
func startImported(t *testing.T, start []string) (*find.Client, *admin.Client) {
	t.Helper()
	const anyPort = "127.0.0.1:0"
	ready := startApp(t, append(start, "--listen-find", anyPort, "--listen-admin", anyPort, "--listen-ingest", "none",
		"--listen-p2p", "none", "--store-memory", "64MiB", "--ingest-memory", "32MiB", "--freeze-at", "-1", "--away-for", "0s")...)
	finder, findErr := find.NewClient(ready.Find, nil)
	operator, adminErr := admin.NewClient(ready.Admin, nil, "")
	if err := errors.Join(findErr, adminErr); err != nil {
		t.Fatal(err)
	}
	return finder, operator
}

func TestImportKeepsThePolicy(t *testing.T) {
	for name, tc := range map[string]struct {
		discovery string
		want      string // the policy of the new indexer
		hidden    bool
		note      string
	}{
		"defaults": {`{}`, `{"Allow":true,"Publish":false}`, false, "--any-publisher"},
		"block list with an assigner": {
			`{"UseAssigner":true,"Policy":{"Except":["$P"]}}`,
			`{"Allow":true,"AllowExcept":["$P"],"Publish":false}`, true, "blocks 1 provider",
		},
		"allow list with an assigner": {
			`{"UseAssigner":true,"Policy":{"Allow":false,"Except":["$A"],"Publish":false}}`,
			`{"Allow":false,"AllowExcept":["$A"],"Publish":false}`, true, "blocks 1 provider",
		},
		"peers that must not publish for others": {
			`{"Policy":{"PublishExcept":["$A"]}}`,
			`{"Allow":true,"Publish":true,"PublishExcept":["$A"]}`, false, "",
		},
		"peers that may publish for others": {
			`{"Policy":{"Publish":false,"PublishExcept":["$A"]}}`,
			`{"Allow":true,"Publish":false,"PublishExcept":["$A"]}`, false, "",
		},
		"lists for providers, the last of which wins": {
			`{"Policy":{"Publish":false,"PublishersForProvider":[
				{"Provider":"$P","Except":["$B"]},{"Provider":"$P","Except":["$A"]},{"Provider":"$A","Allow":true,"Except":["$B"]}]}}`,
			`{"Allow":true,"Publish":false,"Publishers":[{"Provider":"$P","Publishers":["$A"]},` +
				`{"Provider":"$A","Publishers":null,"Anyone":true,"Except":["$B"]}]}`, false, "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			out, start := importWith(t, `{"Discovery":`+tc.discovery+`}`, `{}`)
			if !strings.Contains(out, tc.note) {
				t.Errorf("the output does not mention %q:\n%s", tc.note, out)
			}
			finder, operator := startImported(t, start)
			policy, err := operator.Policy(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			got, _ := json.Marshal(policy)
			if diff := cmp.Diff(withPeers(tc.want), string(got)); diff != "" {
				t.Errorf("policy (-want +got):\n%s", diff)
			}
			mh, _ := multihash.Sum(make([]byte, 4), multihash.SHA2_256, -1)
			batch, err := finder.FindBatch(t.Context(), []multihash.Multihash{mh})
			if hidden := len(batch.Results) == 0; err != nil || hidden != tc.hidden {
				t.Errorf("content hidden: %v, want %v; error: %v", hidden, tc.hidden, err)
			}
		})
	}
}

// TestImportKeepsPolling checks that an import preserves storetheindex's polling settings, which determine when the content of an
// unreachable publisher is hidden and deleted.
func TestImportKeepsPolling(t *testing.T) {
	config := `{"Discovery":{"UseAssigner":true,"PollStopAfter":"8760h","PollOverrides":[
		{"ProviderID":"$P","Interval":"30m","RetryAfter":"10m","StopAfter":"9000h"},{"ProviderID":"$B","Interval":"1h"}]}}`
	// The publisher has a loopback address, so the output must mention that the indexer needs --allow-private to contact it.
	out, start := importWith(t, config, `{"Publisher":"$A","PublisherAddr":"/ip4/127.0.0.1/tcp/1/http"}`)
	for _, want := range []string{"--assigned-only", "--remove-after 8760h0m0s"} {
		if !strings.Contains(strings.Join(start, " "), want) {
			t.Errorf("the start command %q lacks %s", start, want)
		}
	}
	for _, want := range []string{"StopAfter", idB, "--allow-private"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output does not mention %q:\n%s", want, out)
		}
	}
	_, operator := startImported(t, start)
	id, _ := peer.Decode(idA)
	publisher, err := operator.Publisher(t.Context(), id)
	want := admin.Polling{Interval: admin.Duration(30 * time.Minute), Retry: admin.Duration(10 * time.Minute)}
	if err != nil || publisher.Polling != want {
		t.Errorf("polling of the provider's publisher: %+v, %v; want %+v", publisher.Polling, err, want)
	}
}

// TestImportReadsTheCopy imports a copy of a storetheindex directory whose configuration still points to the original stores. The import
// must read the stores in the copy. The two indexes have different sizes, so the result shows which one was read.
func TestImportReadsTheCopy(t *testing.T) {
	const inOriginal, inCopy = 7, 3
	for name, tc := range map[string]struct {
		datastore, valuestore string    // paths in the configuration; $O is the original directory, which is also $HOME
		copied                [2]string // paths of the two stores in the copy; empty if a store was not copied
		want                  int       // number of imported multihashes; 0 if the import must fail
		says                  string
	}{
		"absolute paths":       {"$O/datastore", "$O/valuestore/", [2]string{"datastore", "valuestore"}, inCopy, "instead of"},
		"home directory":       {"~/datastore", "~/valuestore", [2]string{"datastore", "valuestore"}, inCopy, "instead of"},
		"relative and outside": {"../$N/datastore", "../$N/valuestore", [2]string{"datastore", "valuestore"}, inCopy, "instead of"},
		"copied with parents":  {"$O/datastore", "$O/valuestore", [2]string{"$N/datastore", "$N/valuestore"}, inCopy, "instead of"},
		"default names":        {"/mnt/a/db", "/mnt/b/db", [2]string{"datastore", "valuestore"}, inCopy, "instead of"},
		"one absolute path":    {"datastore", "$O/valuestore", [2]string{"datastore", "valuestore"}, inCopy, "instead of"},
		"incomplete copy":      {"$O/datastore", "$O/valuestore", [2]string{"datastore", ""}, 0, "copy the missing store too"},
		"not a copy":           {"~/datastore", "$O/valuestore", [2]string{}, inOriginal, "outside"},
		"stores are missing":   {"$O/gone/datastore", "$O/gone/valuestore", [2]string{}, 0, "copy it to"},
	} {
		t.Run(name, func(t *testing.T) {
			withoutSettings(t)
			original := storetheindextest.WriteIndex(t, inOriginal)
			stores := storetheindextest.WriteIndex(t, inCopy)
			dir := t.TempDir()
			t.Setenv("HOME", original)
			expand := strings.NewReplacer("$O", original, "$N", filepath.Base(original)).Replace
			for i, store := range []string{"datastore", "valuestore"} {
				if tc.copied[i] == "" {
					continue
				}
				if err := os.CopyFS(filepath.Join(dir, expand(tc.copied[i])), os.DirFS(filepath.Join(stores, store))); err != nil {
					t.Fatal(err)
				}
			}
			config := fmt.Sprintf(`{"Datastore":{"Dir":%q},"Indexer":{"ValueStoreDir":%q}}`, expand(tc.datastore), expand(tc.valuestore))
			if err := os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600); err != nil {
				t.Fatal(err)
			}
			if tc.want != inOriginal { // Lock the original as a running daemon would, so that any attempt to open it fails.
				running, err := leveldb.OpenFile(filepath.Join(original, "datastore"), nil)
				if err != nil {
					t.Fatal(err)
				}
				defer running.Close()
			}
			code, out, errs := runCommand("import", dir, "--data", t.TempDir(), "--store-memory", "64MiB")
			imported := code == 0 && strings.Contains(out, fmt.Sprintf("imported %d multihashes", tc.want))
			if imported != (tc.want > 0) || code == 0 && tc.want == 0 || !strings.Contains(errs, tc.says) {
				t.Errorf("exit code %d, want %d multihashes and a message with %q:\n%s%s", code, tc.want, tc.says, out, errs)
			}
		})
	}
}
