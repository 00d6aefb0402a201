package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
)

const (
	listedV0 = "QmSKCd5kDqiTAKEH9bjyszNcsDbpPudbn6hYZDY7v4vcgo"
	listedV1 = "bafkreihwnekmuqe35xnpcbnp2g7h2urrmxtrubw2o7i66bunpqdsfb4c7u"
	kuboAddr = "/ip4/127.0.0.1/tcp/4001" // only advertised, never dialed
)

// withCIDs replaces $A and $B in text with two CIDs.
var withCIDs = strings.NewReplacer("$A", listedV0, "$B", listedV1).Replace

// TestCIDListsAreForwarded publishes, replaces and removes lists through a running publisher.
func TestCIDListsAreForwarded(t *testing.T) {
	if ranAside(t) {
		return
	}
	dir := t.TempDir()
	t.Chdir(dir)
	served(t, "--data", "data", "--announce", "none", "--find", "none", "--provider-addr", kuboAddr)
	for _, c := range []struct {
		args string
		list string // the content of pins.txt and of standard input
		code int
		says string
	}{
		{"--cids pins.txt --allow-empty", "", 0, "unchanged pins.txt: 0 multihashes"},
		{"pins.txt", "$A\n", 0, "published pins.txt: root"},
		{"--cids pins.txt", "$A\n$B\n$A\n", 0, "replaces what was published from pins.txt"},
		{"--cids ./pins.txt", "$B\n$A\n", 0, "unchanged ./pins.txt: 2 multihashes"},
		{"--cids pins.txt", "$A\n", 0, "published pins.txt: 1 multihash"},
		{"--cids pins.txt", "$B\nnonsense\n", 1, "--cids pins.txt: line 2: "},
		{"--cids pins.txt", "", 1, "no CIDs"},
		{"--cids missing", "", 1, "no such file"},
		{"--cids .", "", 1, "is a directory"},
		{"--cids=", "", 2, "--cids is empty"},
		{"--cids pins.txt pins.txt", "$B\n", 2, "takes one list"},
		{"--cids pins.txt --cids -", "$B\n", 2, "takes one list"},
		{"--cids pins.txt --list", "$B\n", 2, "read-only"},
		{"pins.txt", "$B\n", 1, "published as a list of CIDs"},
		{"--cids pins.txt", "$A\n", 0, "unchanged pins.txt"},
		{"--cids -", "$A\n$B\n", 0, "published stdin: 2 multihashes"},
		{"--cids -", "$B\n", 0, "unchanged stdin: 2 multihashes"},
		{"--remove stdin --cids -", "$B\n", 0, "published stdin: 1 multihash"},
		{"--cids -", "$A\n", 0, "published stdin: 2 multihashes"},
		{"--list --json", "", 0, `"name":"stdin","problems":null`},
		{"--list --json", "", 0, `"name":"` + filepath.Join(dir, "pins.txt") + `","problems":null`},
		{"--remove pins.txt,stdin", "", 0, "removed stdin"},
		{"--cids - --provider-addr /ip4/0.0.0.0/tcp/4001", "$A\n", 0, "/ip4/0.0.0.0/tcp/4001 names no machine"},
		{"--cids - --allow-empty", "Error: no daemon\n", 1, "line 1: "},
		{"--cids - --allow-empty", "", 0, "unchanged stdin: 1 multihash"},
		{"--cids pins.txt --remove stdin", "$A\n", 0, "published pins.txt: 1 multihash"},
		{"--cids pins.txt --allow-empty", "", 0, "0 added, 1 dropped"},
		{"--list", "", 0, "nothing is published yet"},
	} {
		if err := os.WriteFile("pins.txt", []byte(withCIDs(c.list)), 0o600); err != nil {
			t.Fatal(err)
		}
		stdin, err := os.Open("pins.txt")
		if err != nil {
			t.Fatal(err)
		}
		os.Stdin = stdin
		code, said := publishes(t, append(strings.Fields(c.args), "--data", "data")...)
		stdin.Close()
		if code != c.code || !strings.Contains(said, c.says) {
			t.Errorf("%s: got exit code %d, want %d with %q:\n%s", c.args, code, c.code, c.says, said)
		}
	}
	if left, _ := filepath.Glob("data/cids-*"); len(left) > 0 {
		t.Errorf("got spool files %q, want none", left)
	}
}

// publishAlone runs a publisher with the given standard input until it has made its changes, and returns its messages.
func publishAlone(t *testing.T, data, stdin string, args ...string) (said string, err error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &cancelWhenServing{cancel: cancel}
	app := newApp(out, io.Discard)
	app.Reader = strings.NewReader(withCIDs(stdin))
	common := []string{"signpost", "publish", "--json", "--data", data, "--listen", "127.0.0.1:0", "--announce", "none", "--find", "none"}
	err = app.RunContext(ctx, append(common, args...))
	return out.said.String(), err
}

type cancelWhenServing struct {
	said   bytes.Buffer
	cancel func()
}

func (w *cancelWhenServing) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(`"event":"waiting"`)) {
		w.cancel()
	}
	return w.said.Write(b)
}

// TestCIDListMetadata checks that a new list gets the protocols of the provider's addresses, and that a replacement keeps the
// protocols of the list that it replaces. The publisher restarts for each step.
func TestCIDListMetadata(t *testing.T) {
	const gateway = "https://127.0.0.1:8443"
	for _, c := range []struct{ addrs, firstMetadata, want string }{
		{kuboAddr, "", "bitswap"},
		{gateway, "", "ipfs-gateway-http"},
		{gateway + "," + kuboAddr, "", "bitswap,ipfs-gateway-http"},
		{gateway + "," + kuboAddr, "bitswap", "bitswap"},
	} {
		data, file := t.TempDir(), filepath.Join(t.TempDir(), "pins.txt")
		for n, md := range []string{c.firstMetadata, ""} {
			list := []string{listedV0, listedV1}[n]
			if err := os.WriteFile(file, []byte(list), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, from := range []string{file, "-"} {
				if said, err := publishAlone(t, data, list, "--provider-addr", c.addrs, "--metadata", md, "--cids", from); err != nil {
					t.Fatalf("%v\n%s", err, said)
				}
			}
		}
		if err := os.Remove(file); err != nil { // a published list does not depend on its file
			t.Fatal(err)
		}
		key, err := loadIdentity(filepath.Join(data, "identity.key"))
		if err != nil {
			t.Fatal(err)
		}
		pub, err := publish.Open(publish.Config{Dir: data, Key: key})
		if err != nil {
			t.Fatal(err)
		}
		contents := pub.Contents()
		pub.Close()
		want, _ := metadata.ParseNames(c.want)
		isWrong := func(got publish.Content) bool { return !bytes.Equal(got.Metadata, want) || got.Problems != nil }
		if len(contents) != 2 || slices.ContainsFunc(contents, isWrong) {
			t.Errorf("%s: got %+v, want two lists with metadata %s and no problems", c.addrs, contents, c.want)
		}
	}
}

// TestCIDListNeedsProviderAddr checks that publishing a list of CIDs requires --provider-addr. The publisher does not have the listed
// blocks, so it must not silently advertise itself as their source.
func TestCIDListNeedsProviderAddr(t *testing.T) {
	data := t.TempDir()
	if _, err := publishAlone(t, data, "$A", "--cids", "-"); !strings.Contains(fmt.Sprint(err), "requires --provider-addr") {
		t.Errorf("got error %v, want a request for --provider-addr", err)
	}
	const warning = "no provider address"
	if said, err := publishAlone(t, data, "$A", "--cids", "-", "--provider-addr", kuboAddr); err != nil || strings.Contains(said, warning) {
		t.Fatalf("got error %v, want success without a warning:\n%s", err, said)
	}
	if said, err := publishAlone(t, data, "$B", "--cids", "-"); err != nil || strings.Contains(said, "addresses") {
		t.Errorf("restart without --provider-addr: got error %v, want success with the same address:\n%s", err, said)
	}
	if said, err := publishAlone(t, data, "", "--provider-addr", "auto"); err != nil || !strings.Contains(said, warning) {
		t.Errorf("restart with --provider-addr auto: got error %v, want a warning:\n%s", err, said)
	}
}

func TestCIDListReadCanBeInterrupted(t *testing.T) {
	r, w := io.Pipe()
	defer w.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		fmt.Fprintln(w, listedV0)
		cancel()
	}()
	app := newApp(io.Discard, io.Discard)
	app.Reader = r
	err := app.RunContext(ctx, []string{"signpost", "publish", "--data", t.TempDir(), "--announce", "none", "--find", "none", "--cids", "-"})
	if !strings.Contains(fmt.Sprint(err), "interrupted; nothing was changed") {
		t.Errorf("got error %v, want an interruption", err)
	}
}
