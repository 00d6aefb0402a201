package e2e

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// denyFile is a denylist that a test changes.
type denyFile struct {
	t    testing.TB
	path string
}

func newDenyFile(t testing.TB, dir, name string) *denyFile {
	f := &denyFile{t, filepath.Join(dir, name)}
	f.set("# nothing yet")
	return f
}

// set replaces the file atomically, as an operator's editor would.
func (f *denyFile) set(lines ...string) {
	f.t.Helper()
	next := f.path + ".new"
	if err := errors.Join(os.WriteFile(next, []byte(strings.Join(lines, "\n")+"\n"), 0o600), os.Rename(next, f.path)); err != nil {
		f.t.Fatal(err)
	}
}

// denies waits until the server at base denies lookups of key with the given reason.
func denies(t testing.TB, base string, key cid.Cid, reason string) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s denied for %q", key, reason), func() error {
		for _, accept := range []string{harness.AsJSON, harness.AsNDJSON} {
			a, err := harness.Get(base+"/cid/"+key.String(), accept)
			if err != nil {
				return err
			}
			if a.Status != http.StatusGone || string(a.Body) != reason+"\n" {
				return fmt.Errorf("%s: status %d: %s", accept, a.Status, a.Body)
			}
		}
		return nil
	})
}

// finds waits until the server at base returns a complete response with results for key.
func finds(t testing.TB, base string, key cid.Cid) {
	t.Helper()
	harness.Eventually(t, fmt.Sprintf("%s found at %s", key, base), func() error {
		a, err := harness.Get(base+"/cid/"+key.String(), harness.AsJSON)
		if err != nil {
			return err
		}
		return harness.ExpectOK(a, harness.AsJSON)
	})
}

// TestDenylistIsLive adds a multihash to the denylist of one of two indexers that have the same content. Without a restart, that
// indexer must deny the multihash within five seconds, and the frontend must then deny it too. If the file later becomes invalid, the
// denials must remain in effect. The frontend's own denylist must also work.
func TestDenylistIsLive(t *testing.T) {
	// This test is not parallel, because it checks a time limit.
	dir := harness.WorkDir(t)
	atA, atFront := newDenyFile(t, dir, "a.txt"), newDenyFile(t, dir, "front.txt")
	a := harness.StartIndexer(t, dir, "a", "--denylist", atA.path)
	b := harness.StartIndexer(t, dir, "b")
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, a, b),
		"--denylist", atFront.path, "--listen-metrics", harness.AnyPort)
	front := fe.AwaitReady()
	c := harness.NewChain(t, "taken down")
	mhs := harness.Multihashes("taken down", 4)
	c.Add("set 17", mhs[:2])
	c.Add("set 18", mhs[2:])
	c.Announce(a.Ingest)
	c.Announce(b.Ingest)
	keys := []cid.Cid{harness.Raw(mhs[0]), harness.Raw(mhs[1]), harness.Raw(mhs[2]), harness.Raw(mhs[3])}
	for _, key := range keys {
		finds(t, a.Find, key)
		finds(t, b.Find, key)
		finds(t, front.HTTP, key)
	}

	changed := time.Now()
	atA.set("multihash " + keys[0].String() + " order 7")
	denies(t, a.Find, keys[0], "order 7")
	if took := time.Since(changed); took > 5*time.Second {
		t.Errorf("a change was in force after %s", took)
	}
	harness.Eventually(t, "the whole pool denies it", func() error { return goneOrEnded(front.HTTP, keys[0], "order 7") })
	finds(t, b.Find, keys[0])
	finds(t, front.HTTP, keys[1])
	if r := harness.Command(t, "find", keys[0].String(), "--find", front.HTTP); r.Code != 1 || !strings.Contains(r.Stderr, "denied: order 7") {
		t.Errorf("signpost find: status %d, %s", r.Code, r.Stderr)
	}
	if r := harness.Command(t, "find", keys[0].String(), keys[1].String(), "--find", front.HTTP, "--json"); r.Code != 1 ||
		!strings.Contains(r.Stderr, "denied: order 7") || !strings.Contains(r.Stdout, `"Denied":[{"Key":"`+keys[0].String()+`","Kind":"multihash","Reason":"order 7"}]`) {
		t.Errorf("signpost find of two: status %d, %s, %s", r.Code, r.Stdout, r.Stderr)
	}

	atA.set("multihash oops")
	harness.Eventually(t, "the broken list is told of", func() error {
		m, err := harness.Get(a.Admin+"/metrics", "")
		if err != nil || !bytes.Contains(m.Body, []byte("signpost_denylist_stale 1")) {
			return fmt.Errorf("metrics do not tell: %v", err)
		}
		if log := a.Log(); !strings.Contains(log, atA.path+":1: ") || !strings.Contains(log, "the previous version remains in effect") {
			return fmt.Errorf("log: %s", log)
		}
		return nil
	})
	denies(t, a.Find, keys[0], "order 7")

	atA.set("provider "+c.ID.String()+" spam", "context "+c.ID.String()+" c2V0IDE3 malware")
	a.Signal(syscall.SIGHUP)
	denies(t, a.Find, keys[0], "spam")
	finds(t, front.HTTP, keys[0]) // indexer b also has the content, and does not deny the provider

	salted := sha256.Sum256(append(append([]byte("CR_DOUBLEHASH"), make([]byte, 64-13)...), mhs[2]...))
	atFront.set(fmt.Sprintf("double-hash 5620%x order 8", salted), "context "+c.ID.String()+" c2V0IDE3 malware")
	denies(t, front.HTTP, keys[2], "order 8")
	denies(t, front.HTTP, keys[1], "malware")
	finds(t, front.HTTP, keys[3])
	finds(t, b.Find, keys[2])
	if m := harness.MustGet(t, front.Metrics+"/metrics", ""); !bytes.Contains(m.Body, []byte(`signpost_denylist_entries{kind="double-hash"} 1`)) ||
		!bytes.Contains(m.Body, []byte(`signpost_denylist_denied_total{kind="context"}`)) {
		t.Errorf("metrics: %s", m.Body)
	}
	if log := fe.Log(); !strings.Contains(log, "entries.double-hash=1 entries.context=1 before=0") || !strings.Contains(log, "lookup denied") || strings.Contains(log, mhs[2].B58String()) {
		t.Errorf("log: %s", log)
	}

	atA.set("# confirm 0 entries")
	atFront.set("# confirm 0 entries")
	for _, key := range keys {
		finds(t, a.Find, key)
		finds(t, front.HTTP, key)
	}
}

// goneOrEnded returns nil if lookups of key are denied. A streamed response may already have started with another indexer's results,
// in which case the denial is in its HTTP trailer.
func goneOrEnded(base string, key cid.Cid, reason string) error {
	for _, accept := range []string{harness.AsJSON, harness.AsNDJSON} {
		a, err := harness.Get(base+"/cid/"+key.String(), accept)
		if err != nil {
			return err
		}
		ended := accept == harness.AsNDJSON && a.Status == http.StatusOK && a.Header.Get(find.HeaderDenied) == "multihash "+reason
		if !ended && (a.Status != http.StatusGone || string(a.Body) != reason+"\n") {
			return fmt.Errorf("%s: status %d: %s %v", accept, a.Status, a.Body, a.Header)
		}
	}
	return nil
}

// TestDevHasADenylist checks that the denylist of "signpost dev" applies to its frontend and all of its indexers.
func TestDevHasADenylist(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	list := newDenyFile(t, dir, "deny.txt")
	dev := harness.Spawn(t, dir, "dev", "dev", "--data", filepath.Join(dir, "data"), "--listen", harness.AnyPort,
		"--listen-announce", harness.AnyPort, "--listen-p2p", "none", "--denylist", list.path)
	r := dev.AwaitReady()
	key := harness.Raw(harness.Multihashes("dev", 1)[0])
	list.set("multihash " + key.String() + " order 7")
	for _, base := range []string{r.Frontend.HTTP, r.Indexers[0].Find, r.Indexers[1].Find} {
		denies(t, base, key, "order 7")
	}
}
