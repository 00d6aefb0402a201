package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/ingest/schema"
)

// newestAd returns the head of the chain in a data directory that is not in use.
func newestAd(t *testing.T, data string) *schema.Advertisement {
	t.Helper()
	key, err := loadIdentity(filepath.Join(data, "identity.key"))
	if err != nil {
		t.Fatal(err)
	}
	pub, err := publish.Open(publish.Config{Dir: data, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	defer pub.Close()
	head, err := pub.Head(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pub.Block(t.Context(), head.Head)
	ad, err := schema.DecodeAdvertisement(head.Head, block)
	if err != nil {
		t.Fatal(err)
	}
	return ad
}

func writePublished(t *testing.T, path string, content []byte) string {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// TestPublishKeepsAddressesOfEarlierRuns only advertises its addresses, and never dials them.
func TestPublishKeepsAddressesOfEarlierRuns(t *testing.T) {
	const first, second = "/dns/first.example/tcp/443/https", "/ip4/127.0.0.2/tcp/80/http"
	data, file := t.TempDir(), writePublished(t, filepath.Join(t.TempDir(), "a"), []byte("a"))
	for _, step := range []struct{ args, want string }{
		{"--publisher-addr " + first, first},
		{"", first},
		{"upgrade", first},
		{"--provider-addr " + second, second},
		{"", second},
		{"--publisher-addr " + first, second},
		{"--provider-addr auto", first},
		{"--publisher-addr auto", "/ip4/127.0.0.1/"},
		{"", "/ip4/127.0.0.1/"},
	} {
		if step.args == "upgrade" { // earlier releases have not written the file
			step.args = ""
			if err := os.Remove(filepath.Join(data, "remembered.json")); err != nil {
				t.Fatal(err)
			}
		}
		said, err := publishAlone(t, data, "", append(strings.Fields(step.args), file)...)
		if got := newestAd(t, data).Addresses; err != nil || len(got) != 1 || !strings.HasPrefix(got[0], step.want) {
			t.Fatalf("%q: got %v and error %v, want %s:\n%s", step.args, got, err, step.want, said)
		}
	}

	// This run fails because nothing accepts its announce. Its temporary port must not replace that of the publisher that serves.
	before := newestAd(t, data).Addresses
	index := providerIndex(t, func() cid.Cid { return cid.Undef })
	_, said := publishes(t, "--data", data, "--listen", "127.0.0.1:0", "--announce", index, "--find", index, "--wait", file)
	if got := newestAd(t, data).Addresses; !slices.Equal(got, before) || !strings.Contains(said, "unchanged") {
		t.Errorf("got %v after a run with --wait, want %v:\n%s", got, before, said)
	}
}

func TestPublishKeepsOptionsOfPath(t *testing.T) {
	data, dir := t.TempDir(), t.TempDir()
	writePublished(t, filepath.Join(dir, ".hidden"), []byte("hidden"))
	writePublished(t, filepath.Join(dir, "large"), make([]byte, 300<<10)) // one block in the profile of 2025, and otherwise three
	bitswap, _ := metadata.Encode(metadata.Bitswap)
	for n, step := range []struct {
		args   string
		blocks int
	}{
		{"--hidden --cid-profile unixfs-v1-2025 --metadata bitswap", 4},
		{"", 4},
		{"--hidden=false", 3},
		{"--cid-profile kubo-v1", 5},
		{"", 5},
	} {
		writePublished(t, filepath.Join(dir, "changing"), fmt.Append(nil, n))
		said, err := publishAlone(t, data, "", append(strings.Fields(step.args), dir)...)
		if err != nil || !strings.Contains(said, fmt.Sprintf(`"multihashes":%d,`, step.blocks)) {
			t.Fatalf("%q: got error %v, want %d multihashes:\n%s", step.args, err, step.blocks, said)
		}
		if got := newestAd(t, data).Metadata; !bytes.Equal(got, bitswap) {
			t.Errorf("%q: got the protocols %v, want bitswap", step.args, metadata.Protocols(got))
		}
	}
}

func TestPublishRefusesDirectoryOfIndex(t *testing.T) {
	for _, name := range []string{"store", "members.json", "intents.txt", "journal", "indexer-1"} {
		data := t.TempDir()
		writePublished(t, filepath.Join(data, name), nil)
		_, err := publishAlone(t, data, "")
		if left, _ := os.ReadDir(data); !strings.Contains(fmt.Sprint(err), "belongs to an index") || len(left) != 1 {
			t.Errorf("%s: got error %v and the files %v, want a refusal that writes nothing", name, err, left)
		}
	}

	data := t.TempDir()
	if _, err := publishAlone(t, data, "", writePublished(t, filepath.Join(t.TempDir(), "a"), []byte("a"))); err != nil {
		t.Fatal(err)
	}
	writePublished(t, filepath.Join(data, "store"), nil)
	if _, err := publishAlone(t, data, ""); err != nil {
		t.Errorf("an existing chain cannot be continued: %v", err)
	}
}

func TestPublishRemovalSaysWhatStaysPublic(t *testing.T) {
	data, dir := t.TempDir(), t.TempDir()
	file := writePublished(t, filepath.Join(dir, "a"), []byte("a"))
	if _, err := publishAlone(t, data, "", dir, file); err != nil {
		t.Fatal(err)
	}
	if said, err := publishAlone(t, data, "", "--remove", file); err != nil || !strings.Contains(said, "still public: it is a part of "+dir) {
		t.Errorf("got error %v, want a note that names the directory:\n%s", err, said)
	}
}
