package deny

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// ruleOf returns the rule in IPFS's compact denylist format for mhOf(text).
func ruleOf(text string) string { return "/ipfs/" + cid.NewCidV1(cid.Raw, mhOf(text)).String() }

// doubleRuleOf is like ruleOf, but returns a double-hash rule that uses the given hash function.
func doubleRuleOf(text string, function uint64) string {
	mh, err := multihash.Sum([]byte(mhOf(text).B58String()), function, -1)
	if err != nil {
		panic(err)
	}
	return "//" + mh.B58String()
}

// TestParseAcceptsIPFSDenylists checks, for each form of the compact denylist format, whether it denies the key "a".
func TestParseAcceptsIPFSDenylists(t *testing.T) {
	a, b := ruleOf("a"), ruleOf("b")
	sha, blake := doubleRuleOf("a", multihash.SHA2_256), doubleRuleOf("a", multihash.BLAKE3)
	legacy := "//" + legacyOf(cid.NewCidV1(cid.Raw, mhOf("a")))
	for _, c := range []struct {
		name   string
		lines  []string
		denied string // kind of denial, or "" if the key is allowed
		left   string
	}{
		{"CID", []string{a}, "multihash", ""},
		{"multihash", []string{"/ipfs/" + mhOf("a").B58String()}, "multihash", ""},
		{"hints", []string{a + " gateway_status:451 x:y"}, "multihash", ""},
		{"long hints", []string{a + " " + strings.Repeat("é:x ", 9000)}, "multihash", ""},
		{"CRLF and white space", []string{"\ufeff---\r", "  " + a + " \t\r"}, "multihash", ""},
		{"CID with a slash", []string{a + "/"}, "multihash", ""},
		{"CID and all below it", []string{a + "/*"}, "multihash", ""},
		{"sha2-256", []string{sha}, "double-hash", ""},
		{"blake3", []string{blake}, "double-hash", ""},
		{"sha2-512", []string{doubleRuleOf("a", multihash.SHA2_512)}, "double-hash", ""},
		{"sha1", []string{doubleRuleOf("a", multihash.SHA1)}, "double-hash", ""},
		{"legacy", []string{legacy}, "double-hash", ""},
		{"header", []string{"version: 1", "name: mine", "description: >", "  provider of", "", "  takedowns", "tags:", "- a", "hints:", "  x: y", "---", a}, "multihash", ""},
		{"two files in one", []string{"name: one", "---", a, "", "# two", "name: two", "---", b}, "multihash", ""},

		{"exception", []string{a, "!" + a}, "", ""},
		{"exception as others write it", []string{a, "+" + a}, "", ""},
		{"exception before the rule", []string{"!" + a, a}, "multihash", ""},
		{"exception of another", []string{a, "!" + b}, "multihash", ""},
		{"exception in clear", []string{legacy, blake, "!" + a}, "", ""},
		{"exception as a double hash", []string{a, "!" + blake}, "", ""},
		{"rule after an exception in another form", []string{a, "!" + blake, sha}, "double-hash", ""},
		{"exception and an entry", []string{multihashLine("a", ""), "!" + a}, "multihash", ""},
		{"exception and an entry below", []string{"!" + sha, "!" + a, doubleLine("a", "")}, "double-hash", ""},

		{"path", []string{a + "/path", a + "/path*", "!" + a + "/other"}, "", "3 for paths below a CID"},
		{"exception below a CID", []string{a, "!" + a + "/photo.jpg"}, "multihash", "1 for paths below a CID"},
		{"names", []string{"/ipns/domain.example", "/mime/image/*", a, "+/mime/image/gif"}, "multihash", "3 for names and other things that an index does not store"},
		{"not understood", []string{"//", "/ipfs/bafyoops", "//oops", "//" + mhOf("a").B58String()[:40], a, "//" + strings.Repeat("1", 3000)}, "multihash", "5 not understood, the first in line 1"},
		{"short functions", []string{a, doubleRuleOf("a", multihash.MURMUR3X64_64), "//" + multihashText(multihash.IDENTITY, "0123456789abcdef")}, "multihash", "2 not understood, the first in line 2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := parsed(t, strings.Join(c.lines, "\n"))
			got := ""
			if m := s.matchKey(mhOf("a")); m != nil {
				got = string(kindNames[m.kind])
			}
			if got != c.denied || s.left.String() != c.left {
				t.Errorf("denied by %q, want %q; left out %q, want %q", got, c.denied, s.left, c.left)
			}
			if s.matchKey(mhOf("z")) != nil {
				t.Error("something else is denied")
			}
		})
	}
}

func multihashText(code uint64, digest string) string {
	mh, err := multihash.Encode([]byte(digest), code)
	if err != nil {
		panic(err)
	}
	return multihash.Multihash(mh).B58String()
}

// TestHashFunctionsAreBounded checks the limit on the number of hash functions, each of which slows down every lookup.
func TestHashFunctionsAreBounded(t *testing.T) {
	var lines []string
	for n := range uint64(40) {
		lines = append(lines, doubleRuleOf("a", multihash.BLAKE2B_MIN+20+n))
	}
	s := parsed(t, strings.Join(append(lines, ruleOf("b")), "\n"))
	if len(s.doubles.functions) != maxFunctions || s.left.unclear != len(lines)-maxFunctions || s.matchKey(mhOf("a")) == nil || s.matchKey(mhOf("b")) == nil {
		t.Errorf("%d functions, %d rules left out", len(s.doubles.functions), s.left.unclear)
	}
}

// TestEmptyBlockAndDirectoryAreNeverDenied checks that no kind of rule can deny the empty block or the empty directory.
func TestEmptyBlockAndDirectoryAreNeverDenied(t *testing.T) {
	for _, text := range []string{
		"bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku", // raw, no bytes
		"QmdfTbBqBPQ7VNxZEYEj14VmRuZBkqFbiwReogJgS1zR1n",              // dag-pb, no bytes
		"QmUNLLsPACCz1vLxQVkXqqLX5R1X345qqfHbsf67hvA3Nn",              // a UnixFS directory
		"bafybeiczsscdsbs7ffqz55asqdf3smv6klcw3gofszvwlyarci47bgf354",
	} {
		mh, err := find.ParseKey(text)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{"multihash " + text, "/ipfs/" + text, "double-hash " + saltedOf(mh).B58String(), "//" + mhOf(mh.B58String()).B58String()} {
			if parsed(t, line).matchKey(mh) != nil {
				t.Errorf("%s is denied by %s", text, line)
			}
		}
	}
}

// TestListShrinkageNeedsConfirmation checks that a much shorter list takes effect only if the file has a line "# confirm N entries"
// with the correct number.
func TestListShrinkageNeedsConfirmation(t *testing.T) {
	lines := func(n int, more ...string) (out []string) {
		for k := range n {
			out = append(out, multihashLine(fmt.Sprint(k), ""))
		}
		return append(out, more...)
	}
	watched(t, lines(9), func(b *bench) {
		within()
		for n, next := range [][]string{nil, {"# comment"}, lines(4), lines(4, "# confirm 5 entries"), lines(4, "confirmed: 4", "---")} {
			b.log.take()
			b.write(next...)
			pass(time.Minute)
			is := min(n/2, 1) * 4
			want := fmt.Sprintf("%s has %d entries, but the active denylist has 9: restore the file, or add the line: # confirm %d entries", b.file, is, is)
			if b.list.Shrunk() != want || b.list.Stale() != "" || !b.denies("8") {
				t.Errorf("%d: shrunk %q, stale %q", n, b.list.Shrunk(), b.list.Stale())
			}
			if log := b.log.take(); n == 0 && (strings.Count(log, "\n") != 1 || !strings.Contains(log, "the previous version remains in effect")) {
				t.Errorf("log: %s", log)
			}
			if err := b.list.Reload(); err == nil || !strings.Contains(err.Error(), want) || !b.denies("8") {
				t.Errorf("%d: reload: %v", n, err)
			}
		}
		b.write("multihash oops")
		within()
		if b.list.Shrunk() != "" || b.list.Stale() == "" {
			t.Error("a file that does not parse has not shrunk")
		}
		for _, next := range []struct {
			lines   []string
			entries int
		}{{lines(5), 5}, {lines(2, "# confirm 2 entries"), 2}, {lines(1), 1}, {[]string{"# confirm 0 entries"}, 0}, {lines(9), 9}} {
			b.write(next.lines...)
			within()
			if n := b.list.now.Load().len(); n != next.entries || b.list.Shrunk() != "" || b.list.Stale() != "" {
				t.Errorf("%d entries in force, want %d; %s", n, next.entries, b.list.Shrunk())
			}
		}
	})
}

// TestListReportsUnsupportedRules checks that unsupported rules are reported in the log and by List.Left.
func TestListReportsUnsupportedRules(t *testing.T) {
	watched(t, []string{"/ipns/domain.example", ruleOf("a")}, func(b *bench) {
		if log := b.log.take(); !strings.Contains(log, "level=WARN") || !strings.Contains(log, `rules="1 for names`) || !b.denies("a") {
			t.Errorf("log: %s", log)
		}
		if b.list.Left() == "" {
			t.Error("nothing is told to config check")
		}
	})
}
