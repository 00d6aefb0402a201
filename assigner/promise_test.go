package assigner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
)

// inBubble runs play in a synctest bubble, with a pool of the given members. It does not start an assigner.
func inBubble(t *testing.T, members string, play func(t *testing.T, s *story)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &story{t: t, fakes: make(map[string]*fakeIndexer)}
		defer s.stop()
		s.pool(members)
		play(t, s)
	})
}

// mustStart starts the story's assigner and lets it read the pool.
func (s *story) mustStart() {
	s.t.Helper()
	if got := s.start(new(datadriven.TestData)); got != "ok" {
		s.t.Fatal(got)
	}
}

func (s *story) assign(name string, publishers ...peer.ID) {
	f := s.fakes[name]
	f.set(func() {
		for _, p := range publishers {
			f.assigned[p], f.content[p] = "", true
		}
	})
}

// announcesTaken returns the number of announces that the indexer has accepted.
func (s *story) announcesTaken(name string) (n int) {
	s.fakes[name].set(func() { n = s.fakes[name].announces })
	return n
}

func (s *story) headOf(name string, publisher peer.ID) (word string) {
	f := s.fakes[name]
	f.set(func() {
		if h, ok := f.heads[publisher]; ok {
			word = headWord(h)
		}
	})
	return word
}

// putAnnounce sends an announce to the assigner's handler, as a publisher would, and returns the response.
func putAnnounce(a *Assigner, an message.Announce, asJSON bool) *httptest.ResponseRecorder {
	var m message.Message
	m.Cid = an.Head
	p2p := multiaddr.StringCast("/p2p/" + an.Publisher.ID.String())
	for _, addr := range an.Publisher.Addrs {
		m.Addrs = append(m.Addrs, addr.Encapsulate(p2p))
	}
	body, err := m.EncodeCBOR()
	contentType := "application/octet-stream"
	if asJSON {
		body, err = m.MarshalJSON()
		contentType = "application/json"
	}
	if err != nil {
		panic(err)
	}
	r := httptest.NewRequest(http.MethodPut, "/announce", bytes.NewReader(body))
	r.Header.Set("Content-Type", contentType)
	w := httptest.NewRecorder()
	a.handler().ServeHTTP(w, r)
	return w
}

func TestAnnounceIsAcceptedInBothForms(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.mustStart()
		for i, asJSON := range []bool{false, true} {
			word := fmt.Sprint("head ", i)
			if w := putAnnounce(s.assigner, announceOf(p, word), asJSON); w.Code != http.StatusNoContent || w.Body.Len() > 0 {
				t.Errorf("JSON %v: %d %s", asJSON, w.Code, w.Body)
			}
			if got := s.headOf("A", p); got != word {
				t.Errorf("JSON %v: answered 204, and the owner has %q", asJSON, got)
			}
		}
	})
}

func TestAnnounceWithoutJournalWaitsForOwner(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.mustStart()
		s.fakes["A"].set(func() { s.fakes["A"].mode = isDown })
		for range 2 { // repeating the announce must not make it succeed
			began := time.Now()
			w := putAnnounce(s.assigner, announceOf(p, "1"), false)
			if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") != "30" {
				t.Fatalf("nobody has it: %d %s", w.Code, w.Header())
			}
			if got := w.Body.String(); got != delivery.ErrNotTaken.Text+"\n" {
				t.Errorf("text %q", got)
			}
			if took := time.Since(began); took != 4*time.Second {
				t.Errorf("answered after %s, want 4s", took)
			}
		}
		// A waiting request succeeds as soon as an owner has accepted its announce or a newer one.
		codes := make(chan int, 2)
		for _, word := range []string{"1", "2"} {
			go func() { codes <- putAnnounce(s.assigner, announceOf(p, word), false).Code }()
			synctest.Wait()
		}
		s.fakes["A"].set(func() { s.fakes["A"].mode = up })
		for range 2 {
			if code := <-codes; code != http.StatusNoContent {
				t.Errorf("answered %d once the owner is back", code)
			}
		}
		if got := s.headOf("A", p); got != "2" {
			t.Errorf("the owner has %q, want the newest", got)
		}
	})
}

func TestAnnounceAssignsNewPublisherBeforeResponse(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A\nB", func(t *testing.T, s *story) {
		s.mustStart()
		if w := putAnnounce(s.assigner, announceOf(p, "1"), false); w.Code != http.StatusNoContent {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		if s.headOf("A", p) != "1" && s.headOf("B", p) != "1" {
			t.Error("answered 204, and no indexer has it")
		}
	})
}

// TestAnnounceIsForwardedAgainIfRepeated checks that a repeated announce is forwarded again, because the publisher may have fixed
// what prevented the owner from fetching the head.
func TestAnnounceIsForwardedAgainIfRepeated(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.mustStart()
		for n := range 3 {
			if w := putAnnounce(s.assigner, announceOf(p, "1"), false); w.Code != http.StatusNoContent {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
			if got := s.announcesTaken("A"); got != n+1 {
				t.Errorf("announced %d times, and the owner heard %d", n+1, got)
			}
		}
	})
}

func TestAnnounceAcceptedOnlyByHolderIsNotDelivered(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.fakes["A"].frozen = true
		s.mustStart()
		w := putAnnounce(s.assigner, announceOf(p, "1"), false)
		if got := s.headOf("A", p); got != "1" {
			t.Errorf("the frozen indexer has %q", got)
		}
		if w.Code != http.StatusServiceUnavailable {
			t.Errorf("answered %d, and nobody will follow the announce", w.Code)
		}
	})
	inBubble(t, "A\nB", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.assign("B", p)
		s.fakes["A"].frozen = true
		s.mustStart()
		if w := putAnnounce(s.assigner, announceOf(p, "1"), false); w.Code != http.StatusNoContent {
			t.Errorf("answered %d, and an owner has it", w.Code)
		}
		synctest.Wait()
		if s.headOf("A", p) != "1" || s.headOf("B", p) != "1" {
			t.Error("one of the two did not get it")
		}
	})
}

func TestAnnounceReplacesPendingOne(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.announces.Journal = t.TempDir()
		s.mustStart()
		s.fakes["A"].set(func() { s.fakes["A"].mode = isDown })
		for i := range 100 {
			if w := putAnnounce(s.assigner, announceOf(p, fmt.Sprint(i)), false); w.Code != http.StatusNoContent {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
		}
		s.fakes["A"].set(func() { s.fakes["A"].mode = up })
		time.Sleep(time.Minute)
		if n, got := s.announcesTaken("A"), s.headOf("A", p); n != 1 || got != "99" {
			t.Errorf("%d announces sent, the last %q; want one, the newest", n, got)
		}
		s.stop()
		s.mustStart()
		time.Sleep(time.Minute)
		if n := s.announcesTaken("A"); n != 1 {
			t.Error("it was in the journal still")
		}
	})
}

const journalFile = "announces.journal"

// killed copies the journal in dir to a new directory, which it returns. The copy has the contents that kill -9 would leave.
func killed(t *testing.T, dir string) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, journalFile))
	if err != nil {
		t.Fatal(err)
	}
	to := t.TempDir()
	if err := os.WriteFile(filepath.Join(to, journalFile), b, 0o600); err != nil {
		t.Fatal(err)
	}
	return to
}

func TestAnnounceSurvivesRestartOnceAcknowledged(t *testing.T) {
	p, q := realID(t, 1), realID(t, 2)
	inBubble(t, "A\nB", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.announces.Journal = t.TempDir()
		s.fakes["A"].mode, s.fakes["B"].mode = isDown, isDown
		s.mustStart()
		for _, an := range []message.Announce{announceOf(p, "old"), announceOf(p, "new"), announceOf(q, "stranger")} {
			if w := putAnnounce(s.assigner, an, false); w.Code != http.StatusNoContent {
				t.Fatalf("%d %s", w.Code, w.Body)
			}
		}
		s.announces.Journal = killed(t, s.announces.Journal)
		s.stop()
		s.fakes["A"].mode, s.fakes["B"].mode = up, up
		s.mustStart()
		time.Sleep(5 * time.Second)
		if got := s.headOf("A", p); got != "new" {
			t.Errorf("the owner has %q, want the newest that was promised", got)
		}
		if s.headOf("A", q)+s.headOf("B", q) != "stranger" {
			t.Error("the publisher that nobody had was not assigned with its announce")
		}
		// A delivered announce is not sent again after a restart.
		s.stop()
		taken := s.announcesTaken("A") + s.announcesTaken("B")
		s.mustStart()
		time.Sleep(5 * time.Second)
		if n := s.announcesTaken("A") + s.announcesTaken("B"); n != taken {
			t.Errorf("%d announces sent again", n-taken)
		}
	})
}

func TestAnnounceTreatsFailingJournalAsAbsent(t *testing.T) {
	p := realID(t, 1)
	inBubble(t, "A", func(t *testing.T, s *story) {
		s.assign("A", p)
		s.announces.Journal = t.TempDir()
		var burning atomic.Bool
		s.journal.Sync = func(f *os.File) error {
			if burning.Load() {
				return errors.New("disk is on fire")
			}
			return f.Sync()
		}
		s.mustStart()
		burning.Store(true)
		if w := putAnnounce(s.assigner, announceOf(p, "1"), false); w.Code != http.StatusNoContent {
			t.Errorf("the owner has it: %d", w.Code)
		}
		s.fakes["A"].set(func() { s.fakes["A"].mode = isDown })
		if w := putAnnounce(s.assigner, announceOf(p, "2"), false); w.Code != http.StatusServiceUnavailable {
			t.Errorf("nobody has it: %d", w.Code)
		}
	})
}

func TestAnnounceGets503IfJournalIsFull(t *testing.T) {
	a := idleWith(t, AnnounceConfig{Journal: t.TempDir()}, "A")
	a.announces.Close()
	a.cfg.Announces.Journal, a.links.journal.Bytes = t.TempDir(), 4<<10
	if err := a.openAnnounces(); err != nil {
		t.Fatal(err)
	}
	codes := make(map[int]int)
	for i := range 20 {
		w := putAnnounce(a, announceOf(realID(t, int64(i)), "h"), false)
		codes[w.Code]++
		if w.Code == http.StatusServiceUnavailable &&
			(w.Body.String() != delivery.ErrJournalFull.Text+"\n" || w.Header().Get("Retry-After") == "") {
			t.Errorf("%s %s", w.Body, w.Header())
		}
	}
	if codes[http.StatusNoContent] == 0 || codes[http.StatusServiceUnavailable] == 0 || len(codes) != 2 {
		t.Errorf("answers: %v", codes)
	}
	if got := testutil.ToFloat64(a.announceMetrics.Unavailable.WithLabelValues("journal_full")); int(got) != codes[503] {
		t.Errorf("counted %v of %v", got, codes)
	}
	// Although the journal is full, it must accept an announce that replaces an older one of the same publisher.
	if w := putAnnounce(a, announceOf(realID(t, 0), "i"), false); w.Code != http.StatusNoContent {
		t.Errorf("newer one: %d %s", w.Code, w.Body)
	}
}

func TestAnnounceGets403IfPublisherIsDenied(t *testing.T) {
	bad := realID(t, 1)
	dir := t.TempDir()
	a := idleWith(t, AnnounceConfig{Journal: dir}, "A")
	if w := putAnnounce(a, announceOf(bad, "h"), false); w.Code != http.StatusNoContent {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	a.Close()
	intents := filepath.Join(t.TempDir(), "intents")
	if err := os.WriteFile(intents, []byte("# signpost intents 1\nexcept "+bad.String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a = idleConfigured(t, Config{Announces: AnnounceConfig{Journal: dir}, Operating: Operating{IntentsFile: intents}}, "A")
	if len(a.announces.Publishers()) > 0 {
		t.Error("what the journal had of it was kept")
	}
	w := putAnnounce(a, announceOf(bad, "h"), true)
	if w.Code != http.StatusForbidden || w.Body.String() != "announce requests not allowed from peer "+bad.String()+"\n" {
		t.Errorf("%d %s", w.Code, w.Body)
	}
	if err := a.announces.Hear(t.Context(), announceOf(bad, "h")); !errors.Is(err, message.ErrNotAllowed) {
		t.Errorf("by gossip: %v", err)
	}
	if w := putAnnounce(a, announceOf(realID(t, 2), "h"), false); w.Code != http.StatusNoContent {
		t.Errorf("another: %d", w.Code)
	}
}

func TestAnnounceIsAcceptedIfOversized(t *testing.T) {
	an := announceOf(realID(t, 1), "h")
	for i := range 5000 {
		an.Publisher.Addrs = append(an.Publisher.Addrs, multiaddr.StringCast(fmt.Sprintf("/dns4/host-%d.example/tcp/3104/http", i)))
	}
	a := idleWith(t, AnnounceConfig{Journal: t.TempDir()}, "A")
	if err := a.announces.Accept(context.Background(), an); err != nil {
		t.Error(err)
	}
}
