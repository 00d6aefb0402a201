package publisher

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

const (
	listedV0 = "QmSKCd5kDqiTAKEH9bjyszNcsDbpPudbn6hYZDY7v4vcgo"
	listedV1 = "bafkreihwnekmuqe35xnpcbnp2g7h2urrmxtrubw2o7i66bunpqdsfb4c7u"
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
		"pin remote ls":       "$A\tpinned\t\n$A\tqueued\tx\n$A\tpinning\t\n$A\tfailed\tpinned\n$B\tpinned\tcopy of $A\n",
		"cluster pin ls": "$A |  | PIN | Repl. Factor: -1 | Allocations: [everywhere] | Recursive | Metadata: no | Exp: ∞\n" +
			"$B | #2 | $A | SHARD-PIN | Repl. Factor: 2--3 | Allocations: [$A $A $A] | Recursive-1\n",
		"refs --edges": "$A -> $B\n",
		"identity":     "$A\nbafkqaaa\n$B direct\n",
		"longest line": "$A" + strings.Repeat(" ", maxCIDLineBytes-len(listedV0)) + "\r\n$B\n",
	} {
		var got bytes.Buffer
		err := copyCIDs(&got, iotest.OneByteReader(strings.NewReader(withCIDs(list))), 5)
		if err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("%s: got %x and error %v, want %x", name, got.Bytes(), err, want)
		}
	}
}

func TestCIDListRejectsInvalidInput(t *testing.T) {
	long, _ := multihash.Encode(make([]byte, 129), multihash.SHAKE_256)
	for _, c := range []struct{ list, want string }{
		{"", "no CIDs"},
		{"# nothing\nbafkqaaa\n", "no CIDs"},
		{"$A\r\n\r\nError: no daemon\r\n", `line 3: "Error:" is`},
		{"$A\n" + listedV1[:40], "line 2: "},
		{"$A photo.jpg\n", `line 1: "photo.jpg" is`},
		{"$A | $B\n", "line 1: "},
		{"$A\tqueued\t\n", "no CIDs"},
		{"$A\nrequest failed\n", "line 2: "},
		{"$A,$B\n", "line 1: "},
		{"/ipfs/$A/photo.jpg\n", "a path below a CID"},
		{"12D3KooWGBQWXP5ozntxe3GfzV2Su5zhVJjWScznAcGCCYsVxwNK\n", "a peer ID"},
		{cid.NewCidV1(cid.Raw, long).String(), "line 1: the digest has 129 bytes"},
		{"\xff\xfeQ\x00m\x00", `line 1: "Qm"`},
		{"$A\n" + strings.Repeat("x", 2*maxCIDLineBytes), "line 2 is longer than 4096 bytes"},
		{strings.Repeat("$A\n", 6), "more than 5 lines"},
	} {
		err := copyCIDs(io.Discard, strings.NewReader(withCIDs(c.list)), 5)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.80q: got error %v, want %q", c.list, err, c.want)
		}
	}
}
