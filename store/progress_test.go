package store

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestArgumentsOutOfBoundsAreRefused(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	good := storetest.Link(1, 0)
	long := make([]byte, 2000)
	begin := func(ad Ad, e Effect) error { _, err := tryWrite(s, ad, e); return err }
	for name, err := range map[string]error{
		"no publisher":      begin(Ad{AdRef: good}, storetest.Address),
		"no position":       begin(Ad{AdRef: AdRef{Ad: good.Ad}, Publisher: "p"}, storetest.Address),
		"huge position":     begin(Ad{AdRef: AdRef{Ad: good.Ad, Pos: MaxPosition + 1}, Publisher: "p"}, storetest.Address),
		"no CID":            begin(Ad{AdRef: AdRef{Pos: 1}, Publisher: "p"}, storetest.Address),
		"no provider":       begin(Ad{AdRef: good, Publisher: "p"}, storetest.Metadata),
		"long context":      begin(Ad{AdRef: good, Publisher: "p", Provider: "q", ContextID: long[:65]}, storetest.Metadata),
		"long metadata":     begin(Ad{AdRef: good, Publisher: "p", Provider: "q", Metadata: long[:1025]}, storetest.Metadata),
		"no verdict":        begin(Ad{AdRef: good, Publisher: "p", Provider: "q"}, Effect{Kind: EffectContent}),
		"pending verdict":   begin(Ad{AdRef: good, Publisher: "p", Provider: "q"}, Effect{Verdict: Pending}),
		"rejected content":  begin(Ad{AdRef: good, Publisher: "p", Provider: "q"}, Effect{Kind: EffectContent, Verdict: Rejected}),
		"skipped removal":   begin(Ad{AdRef: good, Publisher: "p", Provider: "q"}, Effect{Kind: EffectRemove, Verdict: SkippedFrozen}),
		"unknown effect":    begin(Ad{AdRef: good, Publisher: "p", Provider: "q"}, Effect{Kind: 9, Verdict: Applied}),
		"mark without CID":  s.SetMark("p", AdRef{Pos: 3}),
		"pending by nobody": s.AddPending("", []AdRef{good}),
		"long provider":     s.RegisterProvider(Provider{ID: "p", Publisher: "123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789012345678901234567890123456789"}),
		"too many addrs":    s.SetPublisherAddrs("p", make([]string, 5000)),
	} {
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v, want ErrInvalid", name, err)
		}
	}
	w, err := s.Begin(Ad{AdRef: good, Publisher: "p", Provider: "q"})
	storetest.Must(t, err)
	for _, n := range []int{0, 1, MaxMultihashBytes + 1} {
		if err := w.Put(append(storetest.MHs(0, 1), long[:n])); !errors.Is(err, ErrInvalid) {
			t.Errorf("multihash of %d bytes: %v, want ErrInvalid", n, err)
		}
	}
	if got := found(t, s, storetest.MH(0)); len(got) != 0 {
		t.Errorf("refused put left %v", got)
	}
	if _, err := s.Find(long); err != nil {
		t.Errorf("find of a long multihash: %v, want none", err)
	}
	// A malformed ad can still be recorded as rejected.
	unreadable := Ad{AdRef: good, Publisher: "p", Provider: "", ContextID: long}
	write(t, s, unreadable, Effect{Verdict: Rejected, Reason: "malformed"})
	if p := s.Progress("p"); p.Mark != good {
		t.Errorf("mark %v after a rejected ad", p.Mark)
	}
}
