package main

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
)

func TestPublishRemovalReportsRemainingContent(t *testing.T) {
	if ranAside(t) {
		return
	}
	publish := servedIn(t, map[string]string{"a": "same", "b": "same", "c": "same", "d": "same"})
	for _, c := range []struct{ args, want, not string }{
		{"a b c d", "published a", "removed"},
		{"--remove a", "stays published from b, c, d", "(ad "},
		{"--remove b --json", `"ad":"",`, `"ad":"b"`},
		{"--remove c,d", "removed c (ad bagu", "stays"},
	} {
		code, said := publish(strings.Fields(c.args)...)
		if code != 0 || !strings.Contains(said, c.want) || strings.Contains(said, c.not) {
			t.Errorf("%s: exit code %d, want 0 and %q without %q:\n%s", c.args, code, c.want, c.not, said)
		}
	}
}

// providerIndex starts a server that resembles the find port of storetheindex: it serves /providers/{id}, but not the status of
// advertisements. It calls last to get the provider's latest advertisement.
func providerIndex(t *testing.T, last func() cid.Cid) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /providers/{id}", func(w http.ResponseWriter, r *http.Request) {
		id, _ := peer.Decode(r.PathValue("id"))
		_ = json.NewEncoder(w).Encode(find.ProviderInfo{AddrInfo: peer.AddrInfo{ID: id}, LastAdvertisement: last()})
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestPublishDoesNotCallLaggingIndexUnresponsive(t *testing.T) {
	if ranAside(t) {
		return
	}
	publish := servedIn(t, map[string]string{"a": "a", "b": "b"})
	_, said := publish("--json", "a")
	var first struct{ Ad string }
	if err := json.NewDecoder(strings.NewReader(said)).Decode(&first); err != nil {
		t.Fatal(err)
	}
	index := providerIndex(t, func() cid.Cid { return cid.MustParse(first.Ad) })
	for _, args := range []string{"--wait --wait-limit 2s b", "--list"} {
		_, said := publish(append(strings.Fields(args), "--find", index)...)
		if strings.Contains(said, "no answer") || strings.Contains(said, "0 ads left") || !strings.Contains(said, "has not caught up") {
			t.Errorf("%s: want to read that the index has not caught up:\n%s", args, said)
		}
	}
}

func TestPublishReportsMovedCAROnlyWhileUnservable(t *testing.T) {
	if ranAside(t) {
		return
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	var head atomic.Value
	receiver := httptest.NewServer(message.NewHandler(func(_ context.Context, a message.Announce) error {
		head.Store(a.Head)
		return nil
	}))
	t.Cleanup(receiver.Close)
	index := providerIndex(t, func() cid.Cid {
		last, _ := head.Load().(cid.Cid)
		return last
	})
	publish := func(args ...string) string {
		t.Helper()
		flags := []string{"--data", in("data"), "--listen", "127.0.0.1:0", "--announce", receiver.URL, "--find", index, "--wait"}
		code, said := publishes(t, append(append(flags, "--wait-limit", "1m"), args...)...)
		if code != 0 {
			t.Fatalf("%q: exit code %d:\n%s", args, code, said)
		}
		return said
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	block := []byte("block")
	root, err := cid.V1Builder{Codec: cid.Raw, MhType: multihash.SHA2_256}.Sum(block)
	must(err)
	car := slices.Concat([]byte("\x3a\xa2\x65roots\x81\xd8\x2a\x58\x25\x00"), root.Bytes(), []byte("\x67version\x01"),
		[]byte{byte(root.ByteLen() + len(block))}, root.Bytes(), block)
	const warning = "clients cannot fetch"

	must(os.WriteFile(in("old.car"), car, 0o600))
	publish(in("old.car"))
	must(os.Rename(in("old.car"), in("new.car")))
	if said := publish(); !strings.Contains(said, warning) {
		t.Errorf("no warning about the moved CAR:\n%s", said)
	}
	if said := publish(in("new.car")) + publish("--list"); strings.Contains(said, "old.car") {
		t.Errorf("the old path is mentioned after the CAR was published again:\n%s", said)
	}

	// The CAR is moved by copying it, publishing the copy, and deleting the original.
	must(os.WriteFile(in("copy.car"), car, 0o600))
	publish(in("copy.car"))
	must(os.Remove(in("new.car")))
	if said := publish(); strings.Contains(said, warning) {
		t.Errorf("a warning although the copy is served:\n%s", said)
	}
	if said := publish("--remove", in("copy.car")); !strings.Contains(said, "(ad bagu") {
		t.Errorf("the deleted CAR keeps the content published:\n%s", said)
	}
}
