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
	"testing/iotest"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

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

func TestCIDListFormats(t *testing.T) {
	want := slices.Concat(cid.MustParse(listedV0).Hash(), cid.MustParse(listedV1).Hash())
	for name, list := range map[string]string{
		"plain":               "$A\n$B\n",
		"no final newline":    "$A\n$B",
		"Windows":             "\ufeff$A\r\n$B\r\n",
		"CR":                  "$A\r$B\r",
		"blanks and comments": "# pins\n\n \t$A\u00a0 # first\n\n$B\n",
		"paths":               "/ipfs/$A\nipfs://$B/\n",
		"quoted":              "\"$A\",\n'$B'\n",
		"one line":            "$A $B\n",
		"pin ls":              "$A recursive my photos\n$B indirect through $A\n",
		"refs --edges":        "$A -> $B\n",
		"identity":            "$A\nbafkqaaa\n$B direct\n",
		"longest line":        "$A" + strings.Repeat(" ", maxCIDLineBytes-len(listedV0)) + "\r\n$B\n",
	} {
		var got bytes.Buffer
		err := copyCIDs(&got, iotest.OneByteReader(strings.NewReader(withCIDs(list))), 5)
		if err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s: got %x and error %v, want %x", name, got.Bytes(), err, want)
		}
	}
}

func TestInvalidCIDLists(t *testing.T) {
	long, _ := multihash.Encode(make([]byte, 129), multihash.SHAKE_256)
	for _, c := range []struct{ list, want string }{
		{"", "no CIDs"},
		{"# nothing\nbafkqaaa\n", "no CIDs"},
		{"$A\r\n\r\nError: no daemon\r\n", `line 3: "Error:" is`},
		{"$A\n" + listedV1[:40], "line 2: "},
		{"$A photo.jpg\n", `line 1: "photo.jpg" is`},
		{"$A,$B\n", "line 1: "},
		{"/ipfs/$A/photo.jpg\n", "a path below a CID"},
		{"12D3KooWGBQWXP5ozntxe3GfzV2Su5zhVJjWScznAcGCCYsVxwNK\n", "a peer ID"},
		{cid.NewCidV1(cid.Raw, long).String(), "line 1: the digest has 129 bytes"},
		{"\xff\xfeQ\x00m\x00", "line 1: it is UTF-16"},
		{"$A\n" + strings.Repeat("x", 2*maxCIDLineBytes), "line 2 is longer than 4096 bytes"},
		{strings.Repeat("$A\n", 6), "more than 5 lines"},
	} {
		err := copyCIDs(io.Discard, strings.NewReader(withCIDs(c.list)), 5)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80q: got error %v, want %q", c.list, err, c.want)
		}
	}
}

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
		{"--cids -", "$B\n", 0, "replaces what was published from stdin"},
		{"--list --json", "", 0, `"name":"stdin","problems":null`},
		{"--list --json", "", 0, `"name":"` + filepath.Join(dir, "pins.txt") + `","problems":null`},
		{"--remove pins.txt,stdin", "", 0, "removed stdin"},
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

// TestCIDListNeedsProviderAddr checks that the publisher does not silently name itself as the source of blocks that it lacks.
func TestCIDListNeedsProviderAddr(t *testing.T) {
	data := t.TempDir()
	if _, err := publishAlone(t, data, "$A", "--cids", "-"); !strings.Contains(fmt.Sprint(err), "requires --provider-addr") {
		t.Errorf("got error %v, want a request for --provider-addr", err)
	}
	const warning = "no provider address"
	if said, err := publishAlone(t, data, "$A", "--cids", "-", "--provider-addr", kuboAddr); err != nil || strings.Contains(said, warning) {
		t.Fatalf("got error %v, want success without a warning:\n%s", err, said)
	}
	if said, err := publishAlone(t, data, ""); err != nil || !strings.Contains(said, warning) {
		t.Errorf("restart without --provider-addr: got error %v, want a warning:\n%s", err, said)
	}
}

func TestReadingCIDsCanBeInterrupted(t *testing.T) {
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
