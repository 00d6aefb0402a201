package deny

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multibase"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

func parsed(t *testing.T, text string) *set {
	t.Helper()
	s, err := parse(strings.NewReader(text), fileLimits)
	if err != nil {
		t.Fatalf("%q%v", text, err)
	}
	return s
}

// saltedOf returns the double hash of mh, as defined by IPNI's reader privacy specification.
func saltedOf(mh multihash.Multihash) multihash.Multihash {
	sum := salted(mh)
	second, err := multihash.Encode(sum[:], multihash.DBL_SHA2_256)
	if err != nil {
		panic(err)
	}
	return second
}

// TestParseAcceptsEveryKeyNotation checks that each notation of a key denies its multihash and no other.
func TestParseAcceptsEveryKeyNotation(t *testing.T) {
	mh := mhOf("a")
	base36, err := cid.NewCidV1(cid.Raw, mh).StringOfBase(multibase.Base36)
	if err != nil {
		t.Fatal(err)
	}
	sum := salted(mh)
	for form, want := range map[string]find.DenyKind{
		"multihash " + mh.B58String():                             find.DenyMultihash,
		"multihash " + hex.EncodeToString(mh):                     find.DenyMultihash,
		"multihash " + cid.NewCidV1(cid.DagProtobuf, mh).String(): find.DenyMultihash,
		"cid " + base36: find.DenyMultihash,
		"double-hash " + saltedOf(mh).B58String():                       find.DenyDoubleHash,
		"double-hash 5620" + hex.EncodeToString(sum[:]):                 find.DenyDoubleHash,
		"double-hash " + cid.NewCidV1(cid.Raw, saltedOf(mh)).String():   find.DenyDoubleHash,
		"double-hash " + mhOf(mh.B58String()).B58String():               find.DenyDoubleHash,
		"//" + mhOf(mh.B58String()).B58String():                         find.DenyDoubleHash,
		"//" + legacyOf(cid.NewCidV1(cid.Raw, mh)):                      find.DenyDoubleHash,
		"double-hash " + legacyOf(cid.NewCidV1(cid.DagProtobuf, mh)):    find.DenyDoubleHash,
		"\ufeff  multihash\t" + mh.B58String() + " \t because of it \r": find.DenyMultihash,
	} {
		s := parsed(t, form+"\n")
		m := s.matchKey(mh)
		if m == nil || kindNames[m.kind] != want {
			t.Errorf("%q: got %+v", form, m)
		}
		if other := s.matchKey(mhOf("b")); other != nil {
			t.Errorf("%q denies another: %+v", form, other)
		}
	}
}

func legacyOf(c cid.Cid) string {
	return hex.EncodeToString(mhOf(c.String() + "/")[2:])
}

// TestDoubleHashesMatchOtherImplementations uses vectors from go-libipni's dhash package and from the README of nopfs.
func TestDoubleHashesMatchOtherImplementations(t *testing.T) {
	for _, v := range []struct{ key, line string }{
		{"QmbKKpEWFQMhASzcsMJSnbMKBmbHTaSb6Lr2RgFsnKmeir", "double-hash 2wvp2A4RPC7KDB2c8qFUQAu1BWGZSm7xeHNPAKyJzfGzvhb"},
		{"QmVTF1yEejXd9iMgoRTFDxBv7HAz9kuZcQNBzHrceuK9HR", "//QmX9dhRcQcKUw3Ws8485T5a9dtjrSCQaUAHnG4iK9i4ceM"},
		{"bafkreieuzubjrl6r4uwi4s63e5ptkmd6q7soosgxt2e76sifxqybdj335q", "//gWD1MdQiEUbRFRQ5zfP82dVj3CstQLxFSWRZBxT1APHPz5"},
		{"bafybeiefwqslmf6zyyrxodaxx4vwqircuxpza5ri45ws3y5a62ypxti42e", "//d9d295bde21f422d471a90f2a37ec53049fdf3e5fa3ee2e8f20e10003da429e7"},
	} {
		mh, err := find.ParseKey(v.key)
		if err != nil {
			t.Fatal(err)
		}
		if parsed(t, v.line).matchKey(mh) == nil {
			t.Errorf("%s does not deny %s", v.line, v.key)
		}
	}
}

// TestReasonsAreTheRestOfTheLine checks that the rest of a line becomes the reason, as sanitized text. For duplicate entries, the first
// reason wins.
func TestReasonsAreTheRestOfTheLine(t *testing.T) {
	key := mhOf("a").B58String()
	for line, want := range map[string]string{
		"":                                   "",
		" takedown 2026-114":                 "takedown 2026-114",
		"\t # ticket #7  ":                   "ticket #7",
		" #7":                                "#7",
		" für\x00alle\u202e\xff":             "für alle",
		" <b>\nmultihash " + key + " second": "<b>",
		" a\n  multihash " + key:             "a",
		" " + strings.Repeat("x", maxReason): strings.Repeat("x", maxReason),
	} {
		if m := parsed(t, "multihash "+key+line).matchKey(mhOf("a")); m == nil || m.reason != want {
			t.Errorf("%q: got %+v, want %q", line, m, want)
		}
	}
}

// TestErrorsNameLineAndRemedy checks that each parse error gives the line number and a remedy.
func TestErrorsNameLineAndRemedy(t *testing.T) {
	key, id := mhOf("a").B58String(), peerOf("P").String()
	long := strings.Repeat("x", maxEntry)
	for _, c := range []struct{ text, want string }{
		{"multihash " + key + "\n\nmultihash", `:3: "multihash" has no value; want multihash KEY`},
		{"# ok\n" + key, `:2: "` + key + `" has no value; want`},
		{"deny " + key, `:1: "deny" is not a kind of entry; want`},
		{"multihash zzz", `:1: "zzz" is neither a CID nor a multihash in base58 or hex; correct or remove it`},
		{"multihash " + strings.Repeat("1", 3000), `:1: "111`},
		{"double-hash " + mhOf("a").B58String() + "x", "is not a double hash: want a multihash in base58 or hex, or 64 hex digits"},
		{"double-hash 1214" + strings.Repeat("00", 20), "is not a double hash: want a complete digest"},
		{"version: 1\nname: x\nmultihash " + key, `:1: "version:" is not a kind of entry; want`},
		{"multihash: " + key + "\nversion: 1\n---", `:1: "multihash:" is not a kind of entry; want`},
		{"multihahs: " + key + "\nversion: 1\n---", `:1: "multihahs:" is not a kind of entry; want`},
		{key + ": phishing\nversion: 1\n---", `:1: "` + key + `:" is not a kind of entry; want`},
		{"- " + key + "\nversion: 1\n---", `:1: "-" is not a kind of entry; want`},
		{" " + key + " phishing\nversion: 1\n---", `:1: "` + key + `" is not a kind of entry; want`},
		{"reported: today\nmultihash " + key + "\nversion: 1\n---", `:1: "reported:" is not a kind of entry; want`},
		{"multihahs " + key + "\n---", `:1: "multihahs" is not a kind of entry; want`},
		{"name: x\n" + strings.Repeat("#"+long+"\n", maxHeader/maxEntry) + "\n---", `:1: "name:" is not a kind of entry; want`},
		{"name: x\nversion: \"2\"\n---", `:2: version "2" of IPFS's denylist format is not supported; want version 1`},
		{"provider nobody", `:1: "nobody" is not a peer ID; want one such as`},
		{"provider " + strings.Repeat("1", 3000), "is not a peer ID"},
		{"context " + id, `:1: "" is not a context ID; want at most 64 bytes in base64 after the peer ID`},
		{"context " + id + " ***", `:1: "***" is not a context ID`},
		{"context " + id + " " + base64.StdEncoding.EncodeToString(make([]byte, 65)), "is not a context ID"},
		{"multihash " + key + " " + strings.Repeat("é", 501), ":1: the reason has 1002 bytes; shorten it to 1000"},
		{"#\nprovider " + long, ":2: longer than 4096 bytes; shorten the reason"},
		{"provider " + strings.Repeat(long, 40), ":1: longer than 4096 bytes"},
		{"#\n#" + strings.Repeat(long, 513), ":2: longer than 2097152 bytes; break the line"},
		{"\x00\x01\x02 \x1b[31m", `:1: "\x1b[31m`},
		{"mult\x1b[31m\u202e x", `:1: "mult [31m`},
	} {
		_, err := parse(strings.NewReader(c.text), fileLimits)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			// The error omits unprintable characters, so for such input only the line number is checked.
			if err == nil || c.text[0] != 0 || !strings.HasPrefix(err.Error(), ":1: ") {
				t.Errorf("%.60q: got %v, want %s", c.text, err, c.want)
			}
		}
		if err != nil && (strings.ContainsAny(err.Error(), "\x1b\u202e\n") || len(err.Error()) > 400) {
			t.Errorf("%.60q: error %q", c.text, err)
		}
	}
}

// TestFilesAreBounded checks the limits on the size of a file and on its number of entries.
func TestFilesAreBounded(t *testing.T) {
	var text bytes.Buffer
	for n := range 10 {
		fmt.Fprintf(&text, "multihash %s\n", mhOf(fmt.Sprint(n)).B58String())
	}
	fmt.Fprintf(&text, "multihash %s again\n", mhOf("3").B58String())
	for _, c := range []struct {
		limits limits
		want   string
	}{
		{limits{int64(text.Len()), 10}, ""},
		{limits{int64(text.Len()), 9}, ":10: more than 9 entries; remove some"},
		{limits{int64(text.Len()) - 1, 10}, fmt.Sprintf(": more than %d bytes; remove entries or shorten their reasons", text.Len()-1)},
		{limits{100, 10}, ": more than 100 bytes"},
	} {
		_, err := parse(bytes.NewReader(text.Bytes()), c.limits)
		if err == nil != (c.want == "") || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.limits, err, c.want)
		}
	}
	parsed(t, "#"+strings.Repeat("x", maxLine-1)+"\r\n")
}

// TestOpenReadsOnlyRegularFiles checks that Open rejects special and oversized files, which could block the start or never end.
func TestOpenReadsOnlyRegularFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{dir, os.DevNull, filepath.Join(dir, "none")} {
		if _, err := Open(Config{File: name}); err == nil || !strings.Contains(err.Error(), name) || !strings.Contains(err.Error(), ";") {
			t.Errorf("%s: %v", name, err)
		}
	}
	big := filepath.Join(dir, "big")
	if err := os.WriteFile(big, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(big, fileLimits.bytes+1); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(Config{File: big}); err == nil || !strings.Contains(err.Error(), "more than 268435456 bytes") {
		t.Errorf("%v", err)
	}
}

// TestParseManualExample checks that the example in the manual parses, and has the expected kinds of entries.
func TestParseManualExample(t *testing.T) {
	doc, err := os.ReadFile("../../../doc/manual/policy.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile("(?s)```\n(# takedowns.*?)```").FindSubmatch(doc)
	if m == nil {
		t.Fatal("no example")
	}
	if got := parsed(t, string(m[1])).counts(); got != (counts{2, 1, 0, 0}) {
		t.Errorf("got the counts %v, want two multihashes and one double hash", got)
	}
}

// TestParseAcceptsAnyTextFormat covers files from various editors, from Windows and from spreadsheets.
func TestParseAcceptsAnyTextFormat(t *testing.T) {
	text := "# takedowns\nmultihash " + mhOf("a").B58String() + " court order 7\nprovider " + peerOf("P").String() + " spam\n"
	want := parsed(t, text)
	for name, saved := range map[string]string{
		"byte-order mark":     "\ufeff" + text,
		"CRLF":                strings.ReplaceAll(text, "\n", "\r\n"),
		"CR alone":            strings.ReplaceAll(text, "\n", "\r"),
		"non-breaking spaces": strings.ReplaceAll(text, " ", "\u00a0"),
		"tabs":                strings.ReplaceAll(text, " ", "\t"),
		"capitals":            strings.ReplaceAll(text, "provider", "Provider"),
		"UTF-16":              "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00",
		"no last line end":    strings.TrimSuffix(text, "\n"),
	} {
		got := parsed(t, saved)
		if got.counts() != want.counts() || !slices.Equal(got.reasons, want.reasons) || got.matchKey(mhOf("a")) == nil {
			t.Errorf("%s: %v, %q; want %v, %q", name, got.counts(), got.reasons, want.counts(), want.reasons)
		}
	}
}

// FuzzParse checks that no input makes the parser panic, and that every accepted list supports lookups and has valid reasons.
func FuzzParse(f *testing.F) {
	f.Add([]byte("multihash " + mhOf("a").B58String() + " x\n//" + legacyOf(cid.NewCidV1(cid.Raw, mhOf("a")))))
	f.Add([]byte("name: x\n---\n" + ruleOf("a") + " x:y\n!" + ruleOf("a") + "/path\n# confirm 1 entries"))
	f.Add([]byte("provider " + peerOf("P").String() + "\ncontext " + peerOf("P").String() + " AA=="))
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := parse(bytes.NewReader(text), fileLimits)
		if err != nil {
			return
		}
		r := result("P", "a")
		s.matchKey(mhOf("a"))
		s.matchResult(&r)
		for _, reason := range s.reasons {
			if len(reason) > maxReason || strings.ContainsAny(reason, "\r\n\x00") {
				t.Errorf("reason %q", reason)
			}
		}
	})
}

// BenchmarkLookup measures the time that a denylist adds to an allowed lookup. The list has a million entries of each kind.
func BenchmarkLookup(b *testing.B) {
	s := &set{reasons: []string{""}, doubles: doubleForms{salted: true, legacy: true, functions: []uint64{multihash.SHA2_256}}}
	for k := range s.entries {
		s.entries[k] = make(map[digest]entry)
		for n := range 1_000_000 {
			s.entries[k][digestOf([]byte{byte(k), byte(n), byte(n >> 8), byte(n >> 16)})] = entry{rank: always}
		}
	}
	mh := mhOf("a")
	r := find.ProviderResult{Provider: &peer.AddrInfo{ID: peerOf("P")}, ContextID: []byte("context")}
	for b.Loop() {
		if s.matchKey(mh) != nil || s.matchResult(&r) != nil {
			b.Fatal("denied")
		}
	}
}
