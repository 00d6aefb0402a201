package intents

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/announcetest"
)

func poolLine(t *testing.T, text string) admin.PoolLine {
	t.Helper()
	l, err := admin.ParsePoolLine(text)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// changed applies changes to in, and fails the test if one is rejected.
func changed(t *testing.T, in Requests, changes ...func(*Requests) error) Requests {
	t.Helper()
	for i, change := range changes {
		if err := change(&in); err != nil {
			t.Fatalf("change %d: %v", i, err)
		}
	}
	return in
}

// fullIntents returns intents of every kind.
func fullIntents(t *testing.T) Requests {
	x, p := announcetest.Publisher(1), announcetest.Publisher(11)
	since := time.Date(2026, 11, 27, 3, 0, 0, 0, time.UTC)
	why := Wish{Since: since, By: "root", Reason: `disk is "dying"`}
	return changed(t, Requests{},
		func(in *Requests) error { return in.Add(poolLine(t, "find=a:1 ingest=a:2 admin=a:3 standby")) },
		func(in *Requests) error {
			return in.Add(poolLine(t, "dns=pool.example find-port=1 ingest-port=2 admin-port=3"))
		},
		func(in *Requests) error {
			return in.Remove(Removal{Admin: "http://b:3", Indexer: announcetest.Publisher(2), Wish: why}, true)
		},
		func(in *Requests) error { return in.Drain(Drain{Indexer: x, Wish: why}) },
		func(in *Requests) error { return in.Drain(Drain{Indexer: announcetest.Publisher(3)}) },
		func(in *Requests) error { return in.SetCopies(p, 3) },
		func(in *Requests) error { return in.Pin(p, []peer.ID{x, announcetest.Publisher(4)}) },
		func(in *Requests) error { return in.readSwitch("policy deny") },
		func(in *Requests) error { return in.SetAllowed(p, true) },
		func(in *Requests) error { return in.readSwitch("rebalance off") },
		func(in *Requests) error { return in.AddExemption(Exemption{Indexer: x, Wish: why}) },
		func(in *Requests) error {
			_, err := in.Propose(Proposal{ID: "k3jf7a", Ask: "PUT /a?b=\"c d\"", Text: `all "is" done`, Wish: why})
			return err
		},
	)
}

func TestIntentsReadBackAsWritten(t *testing.T) {
	for _, in := range []Requests{{}, fullIntents(t)} {
		again, err := parse(strings.NewReader(string(in.text())))
		if diff := cmp.Diff(in, again); diff != "" || err != nil {
			t.Errorf("%v\n%s%s", err, in.text(), diff)
		}
	}
}

// TestIntentsFileFormatIsStable pins the file format, because operators edit the file and older releases have written it.
func TestIntentsFileFormatIsStable(t *testing.T) {
	id := func(n int) string { return announcetest.Publisher(n).String() }
	why := ` since=2026-11-27T03:00:00Z by="root" reason="disk is \"dying\""`
	pinned := []string{id(1), id(4)}
	slices.SortFunc(pinned, func(a, b string) int {
		x, _ := peer.Decode(a)
		y, _ := peer.Decode(b)
		return strings.Compare(string(x), string(y))
	})
	drains := []string{"drain " + id(1) + why, "drain " + id(3)}
	if announcetest.Publisher(3) < announcetest.Publisher(1) {
		slices.Reverse(drains)
	}
	want := []string{
		"add find=http://a:1 ingest=http://a:2 admin=http://a:3 standby", "add dns=pool.example find-port=1 ingest-port=2 admin-port=3",
		"remove admin=http://b:3 indexer=" + id(2) + why, drains[0], drains[1],
		"replication " + id(11) + " 3", "pin " + id(11) + " " + strings.Join(pinned, ","), "policy deny", "except " + id(11), "rebalance off",
		"exempt " + id(1) + why, `proposal k3jf7a ask="PUT /a?b=\"c d\"" text="all \"is\" done"` + why,
	}
	if diff := cmp.Diff(version+"\n"+header+"\n"+strings.Join(want, "\n")+"\n", string(fullIntents(t).text())); diff != "" {
		t.Error(diff)
	}
}

func TestIntentsAnswerThePlan(t *testing.T) {
	in := fullIntents(t)
	p, q := announcetest.Publisher(11), announcetest.Publisher(12)
	if !in.Drained(announcetest.Publisher(1)) || in.Drained(announcetest.Publisher(4)) {
		t.Error("drained: want the first indexer only")
	}
	if len(in.Copies) != 1 || in.Copies[0].Publisher != p || in.Copies[0].Copies != 3 {
		t.Error("copies: want 3 of the publisher that has a number of its own")
	}
	if len(in.PinnedTo(p)) != 2 || in.PinnedTo(q) != nil {
		t.Error("pins: want two indexers for the publisher that is pinned")
	}
	if !in.Policy.Allows(p) || in.Policy.Allows(q) || !(Policy{}).Allows(q) {
		t.Error("policy: want the exception only, and everybody without a policy")
	}
	if !in.Removes("http://b:3", "") || !in.Removes("http://elsewhere", announcetest.Publisher(2)) || in.Removes("http://a:3", "") || (Requests{}).Removes("", "") {
		t.Error("removed: want one member, by URL or ID")
	}
}

func TestIntentsCanBeWithdrawn(t *testing.T) {
	p := announcetest.Publisher(11)
	in := changed(t, fullIntents(t),
		func(in *Requests) error { return in.Undrain(announcetest.Publisher(1)) },
		func(in *Requests) error { return in.Undrain(announcetest.Publisher(3)) },
		func(in *Requests) error { return in.SetCopies(p, 0) },
		func(in *Requests) error { return in.Pin(p, nil) },
		func(in *Requests) error { return in.SetAllowed(p, false) },
		func(in *Requests) error { in.Policy = Policy{}; return nil },
		func(in *Requests) error { return in.readSwitch("rebalance on") },
		func(in *Requests) error { return in.DropExemption(announcetest.Publisher(1)) },
		func(in *Requests) error {
			_, err := in.TakeProposal("k3jf7a")
			return err
		},
		func(in *Requests) error { return in.Remove(Removal{Admin: "http://a:3"}, false) },
		func(in *Requests) error { return in.Add(poolLine(t, "find=b:1 ingest=b:2 admin=b:3")) },
	)
	want := version + "\n" + header + "\nadd dns=pool.example find-port=1 ingest-port=2 admin-port=3\n" +
		"add find=http://b:1 ingest=http://b:2 admin=http://b:3\n"
	if diff := cmp.Diff(want, string(in.text())); diff != "" {
		t.Error(diff)
	}
}

// TestIntentsCopyDoesNotModifyOriginal checks that changing a copy of the intents never modifies the original.
func TestIntentsCopyDoesNotModifyOriginal(t *testing.T) {
	old := fullIntents(t)
	before := string(old.text())
	x, p := announcetest.Publisher(1), announcetest.Publisher(11)
	for _, change := range []func(in *Requests) error{
		func(in *Requests) error { return in.Drain(Drain{Indexer: x, Wish: Wish{Reason: "other"}}) },
		func(in *Requests) error { return in.Undrain(x) },
		func(in *Requests) error { return in.SetCopies(p, 5) },
		func(in *Requests) error { return in.Pin(p, nil) },
		func(in *Requests) error { return in.SetAllowed(p, false) },
		func(in *Requests) error { return in.Remove(Removal{Admin: "http://a:3"}, true) },
		func(in *Requests) error { return in.Add(poolLine(t, "find=b:1 ingest=b:2 admin=b:3")) },
	} {
		in := old
		if err := change(&in); err != nil {
			t.Error(err)
		}
	}
	if diff := cmp.Diff(before, string(old.text())); diff != "" {
		t.Error(diff)
	}
}

func TestIntentsAreValidated(t *testing.T) {
	in := fullIntents(t)
	many := make([]peer.ID, MaxPinned+1)
	for i := range many {
		many[i] = peer.ID("x" + string(rune('0'+i)))
	}
	for name, test := range map[string]struct {
		kind error
		do   func() error
	}{
		"copies below 0":   {admin.ErrBadRequest, func() error { return in.SetCopies("P", -1) }},
		"too many copies":  {admin.ErrBadRequest, func() error { return in.SetCopies("P", MaxCopies+1) }},
		"too many pins":    {admin.ErrBadRequest, func() error { return in.Pin("P", many) }},
		"undrain of none":  {admin.ErrNotFound, func() error { return in.Undrain("nobody") }},
		"added twice":      {admin.ErrRefused, func() error { return in.Add(poolLine(t, "find=c:1 ingest=c:2 admin=a:3")) }},
		"name added twice": {admin.ErrRefused, func() error { return in.Add(in.Added[1]) }},
		"removal of none":  {admin.ErrBadRequest, func() error { return in.Remove(Removal{}, true) }},
	} {
		if err := test.do(); !errors.Is(err, test.kind) {
			t.Errorf("%s: %v, want %v", name, err, test.kind)
		}
	}
}

// TestReasonsCannotBreakOutOfTheirLine checks that the free-text reason that an operator gives for an intent is read back unchanged from
// the intents file. Special characters in the reason must not inject fields or lines into the file.
func TestReasonsCannotBreakOutOfTheirLine(t *testing.T) {
	for _, reason := range []string{"a\nrebalance off", "\x1b[2J", `" by="x`, "\u202e", strings.Repeat("ü", 400), "# c", "\\"} {
		in := changed(t, Requests{}, func(in *Requests) error {
			return in.Drain(Drain{Indexer: announcetest.Publisher(1), Wish: Wish{Reason: reason, By: reason}})
		})
		again, err := parse(strings.NewReader(string(in.text())))
		if diff := cmp.Diff(in, again); err != nil || diff != "" || len(in.Drains[0].Reason) > MaxText {
			t.Errorf("%q: %v\n%s\n%s", reason, err, in.text(), diff)
		}
	}
}

func TestIntentsFilePersistsChanges(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	s, err := Open(file)
	if err != nil {
		t.Fatal(err)
	}
	want := fullIntents(t)
	heard := s.Changed()
	if err := s.Change(func(in *Requests) error { *in = want; return nil }); err != nil {
		t.Fatal(err)
	}
	select {
	case <-heard:
	default:
		t.Error("the change was not told")
	}
	refused := errors.New("no")
	if err := s.Change(func(in *Requests) error { *in = Requests{}; return refused }); !errors.Is(err, refused) {
		t.Errorf("got %v", err)
	}
	again, err := Open(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, got := range []Requests{s.Current(), again.Current()} {
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	}
	if left, err := filepath.Glob(file + ".*"); err != nil || len(left) != 1 || left[0] != file+versionsSuffix {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// TestIntentsChangeTakesEffectOnlyIfStored checks that a change takes effect only if it is stored, because it would otherwise be lost
// at the next start.
func TestIntentsChangeTakesEffectOnlyIfStored(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := Open(filepath.Join(dir, "intents"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := s.Change(func(in *Requests) error { return in.readSwitch("rebalance off") }); !errors.Is(err, admin.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
	if s.Current().NoRebalance {
		t.Error("the wish is in force")
	}
}

// TestIntentsAreReadInAnyTextFormat checks that a manually edited intents file may have a byte-order mark, CRLF line endings, tabs or
// capitalized keywords.
func TestIntentsAreReadInAnyTextFormat(t *testing.T) {
	want := string(fullIntents(t).text())
	for name, text := range map[string]string{
		"byte-order mark": "\ufeff" + want,
		"CRLF":            strings.ReplaceAll(want, "\n", "\r\n"),
		"tabs":            strings.NewReplacer("drain ", "drain\t", " since", "\tsince", "policy ", "policy\t").Replace(want),
		"capitals":        strings.NewReplacer("drain ", "Drain ", "since=", "Since=", "policy deny", "Policy Deny", "rebalance off", "REBALANCE OFF").Replace(want),
	} {
		in, err := parse(strings.NewReader(text))
		if got := string(in.text()); err != nil || got != want {
			t.Errorf("%s: %v, got\n%s\nwant\n%s", name, err, got, want)
		}
	}
}

func TestIntentsFileIsRejectedIfHostile(t *testing.T) {
	id := announcetest.Publisher(1).String()
	head := version + "\n"
	for name, test := range map[string]struct{ text, err string }{
		"empty":              {"", "the file is empty"},
		"other version":      {"# signpost intents 2\n", "line 1:"},
		"half a line":        {head + "drain 12D3Koo", "line 2: drain:"},
		"unknown word":       {head + "\n# c\nexplode " + id, "line 4: explode: unknown keyword"},
		"unknown key":        {head + "drain " + id + " until=x", `line 2: drain: unknown field "until"`},
		"bad time":           {head + "drain " + id + " since=yesterday", "line 2: drain:"},
		"open quote":         {head + "drain " + id + ` reason="x y`, "line 2: drain:"},
		"copies":             {head + "replication " + id + " 0", "line 2: replication:"},
		"pin to nobody":      {head + "pin " + id, "line 2: pin:"},
		"bad pool line":      {head + "add find=a:1", "line 2: add: no ingest"},
		"late policy":        {head + "except " + id + "\npolicy deny", "line 3: policy: the policy line must come before"},
		"long line":          {head + strings.Repeat("x", MaxLine+1), "line 2: longer than"},
		"binary":             {"\xff\x01\x00", "line 1:"},
		"long peer ID":       {head + "drain " + strings.Repeat("1", 512+1), "want a peer ID: failed to parse peer ID: too long"},
		"remove of none":     {head + "remove since=2026-01-01T00:00:00Z", "line 2: remove:"},
		"proposal of nobody": {head + "proposal k3 ask=x since=2026-01-01T00:00:00Z", "line 2: proposal: want an ID"},
		"exempt for what":    {head + "exempt " + id + " until=x", `line 2: exempt: unknown field "until"`},
		"switch of sorts":    {head + "rebalance maybe", "line 2: rebalance:"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "intents")
			if err := os.WriteFile(file, []byte(test.text), 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := Open(file); err == nil || !strings.Contains(err.Error(), test.err) || !strings.Contains(err.Error(), "move the file away") {
				t.Errorf("got %v", err)
			}
		})
	}
}

func FuzzParseIntents(f *testing.F) {
	f.Add(version + "\nadd find=a:1 ingest=a:2 admin=a:3\nremove admin=http://a:3 reason=\"x\"\nrebalance off\n")
	f.Add(version + "\ndrain 12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5 since=2026-11-27T03:00:00Z by=me\npolicy deny\n")
	f.Fuzz(func(t *testing.T, text string) {
		in, err := parse(strings.NewReader(text))
		if err != nil {
			return
		}
		again, err := parse(strings.NewReader(string(in.text())))
		if err != nil || string(again.text()) != string(in.text()) {
			t.Fatalf("%q becomes\n%s, which does not read back: %v\n%s", text, in.text(), err, again.text())
		}
	})
}
