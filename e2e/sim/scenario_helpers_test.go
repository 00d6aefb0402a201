package sim

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
)

// This file has the assertions that scenarios share. Those that return an error work with both must and within.

// ok ends the test if an operator's command has failed.
func (w *world) ok(_ assigner.Done, err error) {
	w.t.Helper()
	w.must(err)
}

// expect returns the formatted error unless the condition holds.
func expect(condition bool, format string, args ...any) error {
	if condition {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// throughout checks a condition every 100 ms for the given duration.
func (w *world) throughout(d time.Duration, check func() error) {
	w.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		w.must(check())
	}
}

// request is like get, for any method.
func (w *world) request(method, url, body string) (response, error) {
	req, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return response{}, err
	}
	resp, err := w.client.Do(req)
	if err != nil {
		return response{}, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return response{resp.StatusCode, resp.Header, text}, err
}

// page returns the body of a response.
func (m *machine) page(port int, path string) string {
	m.w.t.Helper()
	resp, err := m.w.get(m.url(port) + path)
	m.w.must(err)
	return string(resp.body)
}

// shows checks that a page contains a text.
func (m *machine) shows(port int, path, text string) error {
	got := m.page(port, path)
	return expect(strings.Contains(got, text), "%s at %s: got %.1000s, want %q in it", path, m, got, text)
}

// answers checks the status of a lookup, and that it names the missing indexer. If that is nil, it must be complete.
func (m *machine) answers(mh multihash.Multihash, status int, missing *machine) error {
	resp, err := m.w.get(m.url(findPort) + "/multihash/" + mh.B58String())
	partial := resp.header.Get(find.HeaderPartial)
	named := missing == nil && partial == "" || missing != nil && strings.Contains(partial, missing.url(findPort))
	return cmp.Or(err, expect(resp.status == status && named, "%s: got %d without %q, want %d without %v",
		m, resp.status, partial, status, missing))
}

// finds checks that lookups are complete, and return exactly what the publishers last advertised about the records.
func (m *machine) finds(records ...*record) error {
	for _, r := range records {
		for _, mh := range r.multihashes {
			if err := m.findsMultihash(r, mh); err != nil {
				return fmt.Errorf("%s at %s: %w", r.name, m, err)
			}
		}
	}
	return nil
}

func (m *machine) findsMultihash(r *record, mh multihash.Multihash) error {
	if r.removal != nil {
		return m.answers(mh, http.StatusNotFound, nil)
	}
	resp, err := m.w.get(m.url(findPort) + "/multihash/" + mh.B58String())
	if err != nil {
		return err
	}
	var got find.Response
	partial := resp.header.Get(find.HeaderPartial)
	if partial != "" || json.Unmarshal(resp.body, &got) != nil || len(got.MultihashResults) != 1 {
		return fmt.Errorf("got %d %s without %q, want a complete result", resp.status, resp.body, partial)
	}
	results := got.MultihashResults[0].ProviderResults
	exact := len(results) == 1 && results[0].Provider.ID == r.publisher.id && len(results[0].Provider.Addrs) > 0 &&
		string(results[0].ContextID) == r.name && bytes.Equal(results[0].Metadata, r.metadata)
	return expect(exact, "got %s, want one result with the metadata %x", resp.body, r.metadata)
}

// frontendsFind checks the records, and a miss, at every running frontend.
func (w *world) frontendsFind(records ...*record) (err error) {
	for _, f := range w.running(frontendKind) {
		err = errors.Join(err, f.finds(records...), f.answers(neverPublished, http.StatusNotFound, nil))
	}
	return err
}

// awaitContent waits until the frontends return exactly what has been advertised.
func (w *world) awaitContent(limit time.Duration) {
	w.t.Helper()
	w.within(limit, "the frontends find everything", func() error { return w.frontendsFind(w.records...) })
}

// reportsIndexed checks that a daemon reports an advertisement as indexed.
func (m *machine) reportsIndexed(ad cid.Cid) error {
	port := ingestPort
	if m.kind() == frontendKind {
		port = findPort
	}
	statuses, err := adstatus.NewClient(m.url(port), m.w.client).Ads(m.w.ctx, []cid.Cid{ad})
	return expect(len(statuses) == 1 && statuses[0].Indexed, "%s reports %+v, %v; want indexed", m, statuses, err)
}

// awaitIndexed waits until a daemon reports a publisher's whole chain as indexed.
func (m *machine) awaitIndexed(limit time.Duration, p *publisher) {
	m.w.t.Helper()
	m.w.within(limit, p.name+" is indexed", func() (err error) {
		for _, a := range p.chain {
			err = errors.Join(err, m.reportsIndexed(a.cid))
		}
		return err
	})
}

// announceTo sends one announce to an indexer or an assigner.
func (p *publisher) announceTo(m *machine) error {
	defer p.client.CloseIdleConnections() // the daemon may restart before the next announce
	return message.NewSender(p.client).Send(p.w.ctx, m.url(ingestPort), p.announcement())
}

// assignment returns a publisher's assignment to an indexer, if there is one.
func (m *machine) assignment(p *publisher) (admin.Assignment, bool) {
	list, err := m.admin().Assigned(m.w.ctx)
	m.w.must(err)
	for _, a := range list {
		if a.Publisher == p.id {
			return a, true
		}
	}
	return admin.Assignment{}, false
}

// roles returns the publishers of which an indexer has a range.
func (m *machine) roles() []admin.PublisherRole {
	roles, err := m.admin().Roles(m.w.ctx, "")
	m.w.must(err)
	return roles.Publishers
}

// ownerAndOther returns the indexer to which a publisher is assigned in a pool of two, and the other one.
func (w *world) ownerAndOther(p *publisher) (owner, other *machine) {
	w.t.Helper()
	_, first := w.machine("i1").assignment(p)
	_, second := w.machine("i2").assignment(p)
	w.must(expect(first != second, "%s is assigned to i1: %v, and to i2: %v; want one of them", p.name, first, second))
	if first {
		return w.machine("i1"), w.machine("i2")
	}
	return w.machine("i2"), w.machine("i1")
}

// pin pins a publisher to indexers at an assigner.
func (m *machine) pin(publisher string, indexers ...string) {
	m.w.t.Helper()
	var ids []string
	for _, name := range indexers {
		ids = append(ids, m.w.machine(name).id.String())
	}
	m.w.ok(m.operator().Pin(m.w.ctx, m.w.publisher(publisher).id, ids, assigner.Wish{}))
}

// writePoolFile lists indexers in the pool file, and returns its path.
func (w *world) writePoolFile(indexers ...string) string {
	var text []byte
	for _, name := range indexers {
		m := w.machine(name).poolMember()
		text = fmt.Appendf(text, "find=%s ingest=%s admin=%s\n", m.Find, m.Ingest, m.Admin)
	}
	path := filepath.Join(w.dir, "pool.txt")
	w.must(os.WriteFile(path+".new", text, 0o600))
	w.must(os.Rename(path+".new", path))
	return path
}

// standalone configures an indexer to accept all announces.
func standalone(c *indexer.Config) { c.AssignedOnly = false }

// publishAt announces a new context directly to an indexer, and returns as soon as that reports it as indexed.
func (p *publisher) publishAt(ix *machine, multihashes int) *record {
	p.w.t.Helper()
	r := p.add(multihashes)
	p.w.must(p.announceTo(ix))
	p.w.within(3*time.Second, r.name+" is indexed", func() error { return ix.reportsIndexed(p.head()) })
	return r
}
