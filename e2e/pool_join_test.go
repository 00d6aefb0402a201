package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/postings"
)

// importedRecord is one context of a provider in an index that is imported.
type importedRecord struct {
	provider peer.ID
	context  string
	metadata []byte
	mhs      []multihash.Multihash
}

// importRecords writes records into a data directory as signpost import does: in bulk, and without
// their advertisements. mark is undefined if the position in the chain is unknown. The interop tests
// run the command itself on the data of a real storetheindex.
func importRecords(t testing.TB, dir, secretFile string, c *chain, mark cid.Cid, records ...importedRecord) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	secret, err := os.ReadFile(secretFile)
	check(err)
	st, err := store.Open(store.Config{Dir: filepath.Join(dir, "store"), Secret: secret, MemoryBytes: 64 << 20})
	check(err)
	defer func() { check(st.Close()) }()
	if mark.Defined() {
		check(st.SetMark(c.id, store.AdRef{Ad: mark, Pos: 1 << 32}))
		check(bulk.InventoryOf(st).AddImportedAds([]cid.Cid{mark}))
	}
	_, err = st.UpdatePublisherState(c.id, func(*store.PublisherState) {})
	check(err)
	loader, err := bulk.Of(st).Loader("test")
	check(err)
	for _, r := range records {
		check(st.RegisterProvider(store.Provider{
			ID: r.provider, Addrs: []string{"/dns/example.org/tcp/4001"}, Publisher: c.id, PublisherAddrs: []string{c.addr.String()},
		}))
		record := bulk.LoadRecord{Publisher: c.id, Provider: r.provider, ContextID: []byte(r.context), Metadata: r.metadata}
		ids, err := loader.Add([]bulk.LoadRecord{record})
		check(err)
		var batch []postings.Posting
		for _, mh := range r.mhs {
			batch = append(batch, postings.Posting{Hash: loader.Hash(mh), ID: ids[0]})
		}
		check(loader.Put(batch, nil))
	}
	check(loader.End())
}

// joinStory is a pool whose indexers are prepared one by one before the assigner starts.
type joinStory struct {
	pool
	t      *testing.T
	secret string
}

func newJoinStory(t *testing.T) *joinStory {
	dir := workDir(t)
	s := &joinStory{pool: pool{dir: dir}, t: t, secret: filepath.Join(dir, "secret")}
	if err := os.WriteFile(s.secret, []byte((rand.Text() + rand.Text())[:32]), 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// publish adds a context to a chain, and returns it as a record. Its multihashes derive from its name.
func (s *joinStory) publish(c *chain, context string) importedRecord {
	mhs := multihashes(context, 5)
	c.add(context, mhs)
	return importedRecord{c.id, context, bitswap, mhs}
}

func (s *joinStory) startIndexer(name string, flags ...string) *indexer {
	ix := startIndexer(s.t, s.dir, name, append([]string{"--index-secret", s.secret}, flags...)...)
	s.indexers = append(s.indexers, ix)
	return ix
}

// restartWith restarts an indexer with these flags in place of its former ones.
func (s *joinStory) restartWith(ix *indexer, flags ...string) {
	ix.stop()
	ix.extra = append([]string{"--index-secret", s.secret}, flags...)
	ix.restart()
}

// start starts the assigner and a frontend.
func (s *joinStory) start(flags ...string) {
	s.file = writePool(s.t, s.dir, s.indexers...)
	s.startAssigner(s.t, freeAddr(s.t), flags...)
	s.frontend = spawn(s.t, s.dir, "frontend", "frontend", "--listen", anyPort, "--assigner", s.announce, "--cache-for", "0").ready().HTTP
}

// awaitStatus waits until lookups of some contexts at a frontend or indexer return a status.
func (s *joinStory) awaitStatus(base string, want int, contexts ...string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("lookups of %v return %d", contexts, want), func() error {
		for _, context := range contexts {
			a, err := get(base+"/multihash/"+multihashes(context, 5)[0].B58String(), "application/json")
			if err != nil {
				return err
			}
			if a.status != want {
				return fmt.Errorf("%s: status %d: %s", context, a.status, a.body)
			}
		}
		return nil
	})
}

// retire drains, removes and stops an indexer as doc/manual/pool.md describes.
func (s *joinStory) retire(ix *indexer) {
	s.t.Helper()
	eventually(s.t, ix.name+" is read", func() error {
		return s.stateIs(ix, assigner.StateActive, assigner.StateFrozen, assigner.StateDraining, assigner.StateDrained)
	})
	if s.stateIs(ix, assigner.StateDraining, assigner.StateDrained) != nil {
		s.mustSucceed("drain", ix.ID)
	}
	eventually(s.t, ix.name+" can be removed", func() error {
		if r := s.command(s.t, "remove", ix.ID, "--dry-run"); r.code != 0 {
			return fmt.Errorf("%s roles: %+v", r.stderr, ix.roles())
		}
		return nil
	})
	s.mustSucceed("remove", ix.ID)
	ix.stop()
}

func (s *joinStory) mustSucceed(args ...string) {
	s.t.Helper()
	if r := s.command(s.t, args...); r.code != 0 {
		s.t.Fatalf("pool %v: exit code %d: %s", args, r.code, r.stderr)
	}
}

// mustRefuseRemoval checks that the assigner refuses to remove an indexer, and names a reason.
func (s *joinStory) mustRefuseRemoval(ix *indexer, reason string) {
	s.t.Helper()
	r := s.command(s.t, "remove", ix.Admin)
	if r.code != 1 || !strings.Contains(r.stderr, reason) {
		s.t.Fatalf("pool remove: exit code %d, want 1 and %q: %s%s", r.code, reason, r.stdout, r.stderr)
	}
}

// goneChain returns a chain whose publisher does not answer.
func goneChain(t *testing.T, name string) *chain {
	c := newChain(t, name)
	c.addr = c.serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	return c
}

// TestImportedContentSurvivesDrains imports a pool of storetheindex whose publishers are gone. One
// publisher was handed off, so each import has a different part of its chain. The position of another
// is unknown. Both imported indexers are then retired.
func TestImportedContentSurvivesDrains(t *testing.T) {
	t.Parallel()
	s := newJoinStory(t)
	split, unplaced := goneChain(t, "handed off"), goneChain(t, "without a position")
	older := s.publish(split, "older")
	importRecords(t, filepath.Join(s.dir, "first"), s.secret, split, split.head, older)
	newer := s.publish(split, "newer")
	importRecords(t, filepath.Join(s.dir, "second"), s.secret, split, split.head, newer)
	importRecords(t, filepath.Join(s.dir, "second"), s.secret, unplaced, cid.Undef, s.publish(unplaced, "unplaced"))
	first, second := s.startIndexer("first", "--assigned-only"), s.startIndexer("second", "--assigned-only")
	s.startIndexer("new", "--assigned-only")
	s.start()
	s.awaitStatus(s.frontend, http.StatusOK, "older", "newer", "unplaced")

	a, err := get(s.frontend+"/providers", "application/json")
	if err != nil || !strings.Contains(string(a.body), split.id.String()) || !strings.Contains(string(a.body), unplaced.id.String()) {
		t.Errorf("/providers: %s, %v; want both providers", a.body, err)
	}
	if strings.Count(string(a.body), `"LastAdvertisement":{`) != 1 {
		t.Errorf("/providers: %s; want no advertisement for the provider without a position", a.body)
	}
	for _, ix := range []*indexer{first, second} {
		s.mustRefuseRemoval(ix, "drain it first")
	}
	s.mustSucceed("clean")
	s.mustSucceed("drain", second.ID)
	s.retire(first)
	s.retire(second)
	s.awaitStatus(s.frontend, http.StatusOK, "older", "newer", "unplaced")
	s.awaitStatus(s.frontend, http.StatusNotFound, "never published")
}

// TestImportedContentIsReplicated checks that a second replica includes what only the import has, so
// that the imported indexer can restart without a failed lookup.
func TestImportedContentIsReplicated(t *testing.T) {
	t.Parallel()
	s := newJoinStory(t)
	c := newChain(t, "imported and replicated")
	notInChain := importedRecord{c.id, "not in the chain", bitswap, multihashes("not in the chain", 5)}
	inChain := s.publish(c, "in the chain")
	importRecords(t, filepath.Join(s.dir, "imported"), s.secret, c, c.head, inChain, notInChain)
	imported, other := s.startIndexer("imported", "--assigned-only", "--away-for", "2m"), s.startIndexer("other", "--assigned-only")
	s.start("--replication", "2")
	s.awaitStatus(other.Find, http.StatusOK, "in the chain", "not in the chain")
	eventually(t, "the copy is complete", func() error {
		if roles := other.roles(); len(roles) != 1 || roles[0].Filling {
			return fmt.Errorf("roles %+v", roles)
		}
		return nil
	})
	s.awaitStatus(s.frontend, http.StatusNotFound, "never published")
	imported.stop()
	s.awaitStatus(s.frontend, http.StatusNotFound, "never published")
	s.awaitStatus(s.frontend, http.StatusOK, "in the chain", "not in the chain")
}

// TestRelayedContentJoinsThePool checks that an indexer cannot leave while storetheindex keeps its
// index there. Once the relay is off, the pool applies removals to that content and can move it.
func TestRelayedContentJoinsThePool(t *testing.T) {
	t.Parallel()
	s := newJoinStory(t)
	c := newChain(t, "relayed")
	relayAddr := freeAddr(t)
	relay := s.startIndexer("relay", "--listen-relay", relayAddr)
	s.publish(c, "kept")
	s.publish(c, "withdrawn")
	for _, context := range []string{"kept", "withdrawn", "not in the chain"} {
		url := fmt.Sprintf("http://%s/ipni/v0/relay/ingest/%s/%s", relayAddr, c.id, base64.StdEncoding.EncodeToString([]byte(context)))
		body := fmt.Sprintf(`{"entries":[%q],"metadata":"gBI="}`, base64.StdEncoding.EncodeToString(multihashes(context, 5)[0]))
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(req)
		if err != nil || resp.Body.Close() != nil || resp.StatusCode >= 300 {
			t.Fatalf("PUT %s: %v, %v", url, resp, err)
		}
	}
	s.startIndexer("new", "--assigned-only")
	s.start()
	eventually(t, "the assigner has read it", func() error { return s.stateIs(relay, assigner.StateStandalone) })
	s.mustRefuseRemoval(relay, "restart it with --assigned-only")

	s.restartWith(relay, "--assigned-only")
	eventually(t, "the assigner knows the publisher", func() error {
		if r := s.command(t, "explain", c.id.String()); !strings.Contains(r.stdout, "owner") {
			return errors.New(r.stdout + r.stderr)
		}
		return nil
	})
	c.remove("withdrawn")
	c.announce(s.announce)
	s.awaitStatus(s.frontend, http.StatusNotFound, "withdrawn")
	commandOK(t, "store", "check", "--admin", relay.Admin)
	s.retire(relay)
	s.awaitStatus(s.frontend, http.StatusOK, "kept", "not in the chain")
	s.awaitStatus(s.frontend, http.StatusNotFound, "withdrawn")
}

// TestUnassignedContentKeepsAnIndexerInThePool unassigns a publisher behind the assigner's back, as
// storetheindex's tools can.
func TestUnassignedContentKeepsAnIndexerInThePool(t *testing.T) {
	t.Parallel()
	s := newJoinStory(t)
	c := goneChain(t, "unassigned")
	record := s.publish(c, "unassigned")
	importRecords(t, filepath.Join(s.dir, "old"), s.secret, c, c.head, record)
	old := s.startIndexer("old", "--assigned-only")
	if err := old.api().Unassign(t.Context(), c.id); err != nil {
		t.Fatal(err)
	}
	s.startIndexer("new", "--assigned-only")
	s.start()
	eventually(t, "the assigner has read it", func() error { return s.stateIs(old, assigner.StateActive) })
	s.mustRefuseRemoval(old, c.id.String())
	s.mustSucceed("drain", old.ID)
	eventually(t, "health says why the drain does not finish", func() error {
		if r := command(t, "health", s.admin); !strings.Contains(r.stdout, "remove-provider") {
			return errors.New(r.stdout)
		}
		return nil
	})
	if err := s.stateIs(old, assigner.StateDraining); err != nil {
		t.Error(err)
	}
	commandOK(t, "store", "remove-provider", c.id.String(), "--admin", old.Admin)
	s.retire(old)
}
