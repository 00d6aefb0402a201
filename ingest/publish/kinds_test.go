package publish

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	carv2 "github.com/ipld/go-car/v2"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sys/unix"
)

// told adds a path, and also returns the notes that Add reported.
func told(t *testing.T, p *Publisher, path string) (a Added, notes string) {
	t.Helper()
	a, err := p.Add(t.Context(), path, func(pr Progress) {
		if pr.Note != "" {
			notes += pr.Note + "\n"
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return a, notes
}

// rooted returns a CARv1 file with arbitrary roots.
func rooted(t *testing.T, roots []cid.Cid, blocks ...[]byte) []byte {
	t.Helper()
	head := fmt.Appendf(nil, "\xa2\x65roots%c", 0x80+len(roots))
	for _, r := range roots {
		b := r.Bytes()
		head = append(head, 0xd8, 0x2a, 0x58, byte(len(b)+1), 0)
		head = append(head, b...)
	}
	head = append(head, "\x67version\x01"...)
	out := append([]byte{byte(len(head))}, head...)
	for _, data := range blocks {
		out = append(out, section(rawCID(data), data)...)
	}
	return out
}

// TestAddCommonCARVariants covers irregular CAR files. All complete blocks must be published and served, only retrievable roots may be
// reported, and a one-line note must describe the irregularity.
func TestAddCommonCARVariants(t *testing.T) {
	one, two := numbered("one", 20), numbered("two", 20)
	a, b := carV1(one...), carV1(two...)
	indexed := func(v1 []byte) []byte { // returns a CARv2 with an index, as go-car writes it
		s := newSorter(t.Context(), t.TempDir())
		if err := s.add(rawCID(one[0]).Hash(), 0); err != nil {
			t.Fatal(err)
		}
		f, _ := buildIndex(t, s, 0)
		x, err := os.ReadFile(f.Name())
		if err != nil {
			t.Fatal(err)
		}
		var head bytes.Buffer
		head.Write(carv2.Pragma)
		_, _ = carv2.NewHeader(uint64(len(v1))).WriteTo(&head)
		return slices.Concat(head.Bytes(), v1, x)
	}
	crashed := slices.Concat(carv2.Pragma, make([]byte, carv2.HeaderSize), a)
	pad := func(b []byte, to int) []byte { return append(slices.Clip(b), make([]byte, (to-len(b)%to)%to)...) }
	placeholder := cid.MustParse("bafkqaaa")
	for _, c := range []struct {
		name   string
		car    []byte
		blocks int
		roots  int
		says   string
	}{
		{"whole", a, 20, 1, ""},
		{"root elsewhere", rooted(t, []cid.Cid{rawCID([]byte("elsewhere"))}, one...), 20, 0, "its root block bafk"},
		{"placeholder", rooted(t, []cid.Cid{placeholder}, one...), 20, 0, "placeholder"},
		{"no root", rooted(t, nil, one...), 20, 0, "no root"},
		{"one root of two", rooted(t, []cid.Cid{rawCID(one[0]), placeholder}, one...), 20, 1, "placeholder"},
		{"cat", slices.Concat(a, b), 40, 2, ""},
		{"zeros between and after", slices.Concat(pad(a, 1024), pad(b, 2048), make([]byte, 3<<20)), 40, 2, ""},
		{"parts of a piece and their index", slices.Concat(pad(a, 127*64), pad(b, 127*64), bytes.Repeat([]byte("index "), 20)), 40, 2, "is not a CAR"},
		{"two of version 2", slices.Concat(indexed(a), indexed(b)), 40, 2, ""},
		{"version 2, zeros, version 1", slices.Concat(pad(indexed(a), 512), b), 40, 2, ""},
		{"interrupted writer", crashed, 20, 1, "interrupted"},
		{"interrupted in a block", crashed[:len(crashed)-3], 19, 1, "interrupted"},
		{"interrupted in the index", append(slices.Clone(crashed), "\x81\x08\x01\x00\x00"...), 20, 1, "interrupted"},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := open(t, testConfig(t.TempDir()))
			added, notes := told(t, p, tempFile(t, "x.car", c.car))
			if added.Multihashes != c.blocks || len(added.Roots) != c.roots {
				t.Errorf("%d multihashes and roots %s", added.Multihashes, added.Roots)
			}
			if c.says == "" && notes != "" || !strings.Contains(notes, c.says) || strings.Count(notes, "\n") > 1 {
				t.Errorf("notes %q, want %q", notes, c.says)
			}
			for _, data := range slices.Concat(one, two)[:c.blocks] {
				if got, err := p.ReadBlock(t.Context(), rawCID(data)); err != nil || !bytes.Equal(got, data) {
					t.Fatalf("block %q reads %q, %v", data, got, err)
				}
			}
		})
	}
}

// TestAddMisnamedCARAsPlainFile checks that a file that is named like a CAR but is not one is added as a plain file, with a note.
func TestAddMisnamedCARAsPlainFile(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	for _, c := range []struct{ name, content, says string }{
		{"x.car", "<html>504 Gateway Time-out</html>", "not a CAR"},
		{"x.CAR", "", "not a CAR"},
		{"x.car", "\x1f\x8b\x08 packed", "unpack"},
		{"x.car.zst", "\x28\xb5\x2f\xfd packed", "unpack"},
		{"x.car.jpg", "\xff\xd8\xff a picture", ""},
		{"car", "text", ""},
	} {
		if _, notes := told(t, p, tempFile(t, c.name, []byte(c.content))); !strings.Contains(notes, c.says) || c.says == "" && notes != "" {
			t.Errorf("%s with %q: notes %q, want %q", c.name, c.content, notes, c.says)
		}
	}
}

// TestAddSkipsUnreadableEntries checks that unreadable entries are skipped and reported, and that the rest of the directory is published.
func TestAddSkipsUnreadableEntries(t *testing.T) {
	dir := write(t, map[string]string{"a": "stays", "b/c": "also", ".hidden": "x", "sub/.well-known/y": "z", "part.car": string(carV1([]byte("x")))})
	if err := errors.Join(
		os.Symlink(filepath.Join(dir, "nowhere"), filepath.Join(dir, "dangling")),
		unix.Mkfifo(filepath.Join(dir, "pipe"), 0o644),
		os.WriteFile(filepath.Join(dir, "latin-\xe9"), []byte("old name"), 0o644),
	); err != nil {
		t.Fatal(err)
	}
	p := open(t, testConfig(t.TempDir()))
	a, err := p.Add(t.Context(), dir, func(pr Progress) {
		if pr.Stage == StageReading && pr.Blocks == 0 { // Add has listed the directory, but not yet read the files
			_ = os.Remove(filepath.Join(dir, "b", "c"))
		}
	})
	if err != nil || a.Skipped != 1 || a.Unreadable != 0 {
		t.Errorf("added %+v, %v", a, err)
	}
	_, notes := told(t, p, dir)
	for _, want := range []string{"pipe is skipped", "2 hidden", "1 CARs"} {
		if !strings.Contains(notes, want) {
			t.Errorf("notes lack %q: %s", want, notes)
		}
	}
	if tree := readTree(t, p, a.Roots[0]); tree["a"] != "stays" || tree["latin-\xe9"] != "old name" {
		t.Errorf("published %q", tree)
	}
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, nil, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(secret); err == nil {
		t.Skip("this user may read everything")
	}
	if a, notes := told(t, p, dir); a.Unreadable != 1 || !strings.Contains(notes, secret) {
		t.Errorf("added %+v, notes %s", a, notes)
	}
}

// TestAddDirectoryUnderTwoNames checks that a directory and a symbolic link to it are the same content, which either name can update or
// remove.
func TestAddDirectoryUnderTwoNames(t *testing.T) {
	dir := write(t, map[string]string{"a": "old"})
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	state := t.TempDir()
	p := open(t, testConfig(state))
	for n, name := range []string{link, dir, link, dir} {
		if err := os.WriteFile(filepath.Join(dir, "a"), fmt.Append(nil, n), 0o644); err != nil {
			t.Fatal(err)
		}
		add(t, p, name)
		if c := p.Contents(); len(c) != 1 || !slices.Equal(c[0].Paths, []string{name}) || c[0].Since.IsZero() {
			t.Errorf("as %s: %+v", name, c)
		}
		p.Close()
		p = open(t, testConfig(state))
	}
	if _, err := p.Remove(t.Context(), link); err != nil || len(p.Contents()) != 0 {
		t.Errorf("%v, %d contents left", err, len(p.Contents()))
	}
	if _, err := p.Add(t.Context(), filepath.Join(dir, "latin-\xe9"), nil); err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("a path that is not UTF-8: %v", err)
	}
}

// TestAddRetargetedSymlink checks that adding a symbolic link with a new target replaces the content of the previous target.
func TestAddRetargetedSymlink(t *testing.T) {
	current := filepath.Join(t.TempDir(), "current")
	p := open(t, testConfig(t.TempDir()))
	for _, release := range []string{"1", "2", "3"} {
		_ = os.Remove(current)
		if err := os.Symlink(write(t, map[string]string{"a": release}), current); err != nil {
			t.Fatal(err)
		}
		add(t, p, current)
	}
	if got := kinds(t, p); got != "put remove put remove put" || len(p.Contents()) != 1 {
		t.Errorf("chain is %s, %d contents", got, len(p.Contents()))
	}
}

// TestContentWhoseRecordIsLost checks that content can be removed by its context ID even if the publisher no longer has a record of it. A
// mistyped path must not be mistaken for a context ID.
func TestContentWhoseRecordIsLost(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	dir := write(t, map[string]string{"cars/1.car": string(carV1([]byte("1"))), "cars/2.car": string(carV1([]byte("2")))})
	a := add(t, p, filepath.Join(dir, "cars/1.car"))
	add(t, p, filepath.Join(dir, "cars/2.car"))
	lost := ContextText(append(slices.Clone(a.ContextID[:33]), 7))
	for name, want := range map[string]string{
		lost:                               lostPrefix + lost,
		"base64:AQ==":                      "base64:AQ==",
		"MQ==":                             "base64:MQ==",
		"cars":                             filepath.Join(dir, "cars/1.car") + " " + filepath.Join(dir, "cars/2.car"),
		"photos":                           "",
		"photos/2024/december":             "",
		"0123456789abcdef0123456789abcdef": "base64:ASNFZ4mrze8BI0VniavN7w==",
	} {
		names, err := p.NamedIn(dir, name)
		if got := strings.Join(names, " "); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", name, got, err, want)
		}
	}
	if _, err := p.Remove(t.Context(), lostPrefix+lost); err != nil {
		t.Fatal(err)
	}
	if ads := walk(t, p); len(ads) != 3 || !ads[2].IsRm || ContextText(ads[2].ContextID) != lost {
		t.Errorf("the removal is %+v", ads[len(ads)-1])
	}
}

// TestAddMultihashes checks that AddMultihashes accepts multihashes in any order, and replaces the previous content of the
// context ID.
func TestAddMultihashes(t *testing.T) {
	state := t.TempDir()
	p := open(t, testConfig(state))
	list := func(from, to int) iter.Seq2[multihash.Multihash, error] {
		return func(yield func(multihash.Multihash, error) bool) {
			for n := range to - from {
				if !yield(rawCID(fmt.Append(nil, to-1-n)).Hash(), nil) {
					return
				}
			}
		}
	}
	put := func(id string, md []byte, from, to int) Added {
		t.Helper()
		a, err := p.AddMultihashes(t.Context(), []byte(id), md, list(from, to))
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	other := []byte{0x80, 0x12}
	put("deal-1", nil, 0, 50)
	put("deal-2", other, 10, 20)
	if !put("deal-1", nil, 0, 50).Unchanged {
		t.Error("the same again is advertised again")
	}
	p.Close()
	p = open(t, testConfig(state))
	if a := put("deal-1", nil, 5, 50); a.Unchanged || !a.Removed.Defined() || a.Multihashes != 45 {
		t.Errorf("after a change: %+v", a)
	}
	put("deal-2", []byte{0x80, 0x12, 0}, 10, 20)
	if got := kinds(t, p); got != "put put remove put again" {
		t.Errorf("chain is %s", got)
	}
	known := indexer(t, p)
	if len(known["deal-1"]) != 45 || len(known["deal-2"]) != 10 || len(p.Contents()) != 2 {
		t.Errorf("an indexer knows %d and %d, contents %+v", len(known["deal-1"]), len(known["deal-2"]), p.Contents())
	}
	if _, err := p.Remove(t.Context(), "deal-1"); err != nil || len(p.Contents()) != 1 {
		t.Errorf("removed: %v", err)
	}
	broken := errors.New("broken")
	for want, list := range map[error]iter.Seq2[multihash.Multihash, error]{
		ErrEmpty: list(0, 0),
		broken:   func(yield func(multihash.Multihash, error) bool) { yield(nil, broken) },
	} {
		if _, err := p.AddMultihashes(t.Context(), []byte("x"), nil, list); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestNewMetadataForTheMultihashesOfAFileKeepsTheFile(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	file := add(t, p, filepath.Join(write(t, map[string]string{"a": "content"}), "a"))
	want := p.Contents()[0]
	md := []byte{0x80, 0x12}
	_, err := p.AddMultihashes(t.Context(), file.ContextID, md, func(yield func(multihash.Multihash, error) bool) {
		yield(file.Roots[0].Hash(), nil)
	})
	if err != nil {
		t.Fatal(err)
	}
	got := p.Contents()[0]
	if !bytes.Equal(got.Metadata, md) || !slices.Equal(got.Paths, want.Paths) || got.Bytes != want.Bytes || len(got.Problems) > 0 {
		t.Errorf("got %+v, want the metadata %x and otherwise %+v", got, md, want)
	}
}

func TestMetadataThatDoesNotTakeEffectIsNoted(t *testing.T) {
	p := open(t, testConfig(t.TempDir()))
	dir := write(t, map[string]string{"file": "content", "a.car": string(carV1([]byte("block")))})
	first, other := []byte{0x80, 0x12}, []byte{0x80, 0x12, 0}
	for _, name := range []string{"file", "a.car"} {
		for n, md := range [][]byte{first, first, nil, other} {
			var notes string
			_, err := p.AddWith(t.Context(), filepath.Join(dir, name), Options{Metadata: md}, func(p Progress) { notes += p.Note })
			if err != nil {
				t.Fatal(err)
			}
			if want := bytes.Equal(md, other); strings.Contains(notes, "--update-metadata") != want {
				t.Errorf("%s, call %d: got the notes %q; want a note about the metadata: %t", name, n+1, notes, want)
			}
		}
	}
}
