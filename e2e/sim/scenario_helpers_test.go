package sim

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// This file has the assertions that scenarios share. An assertion that returns an error can be used with world.must, which checks it once,
// or with world.within, which retries it.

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

// inBackground starts a call of fn at every interval, even if earlier calls are still running. The returned function
// waits for the calls, fails the test if any has failed, and returns their number. It may be called repeatedly.
func (w *world) inBackground(interval time.Duration, fn func(n int) error) (stop func() int) {
	ctx, cancel := context.WithCancel(w.ctx)
	var calls errgroup.Group
	var n int
	calls.Go(func() error {
		for ; wait.For(ctx, interval); n++ {
			call, at := n, elapsed()
			calls.Go(func() error {
				err := fn(call)
				return expect(err == nil, "in the background at %v: %v", at, err)
			})
		}
		return nil
	})
	return sync.OnceValue(func() int {
		cancel()
		if err := calls.Wait(); err != nil {
			w.t.Error(err)
		}
		return n
	})
}

// request is like world.get, but takes an HTTP method and a request body.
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

// page sends a GET request to one of the machine's ports, and returns the response body.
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

// countsIndexers matches the header of a response that lacks the results of an indexer with an address.
var countsIndexers = regexp.MustCompile(`^\d+ indexer`)

// answers looks up mh and checks the status code. The response must be marked as partial because of the indexer missing, or be complete if
// that argument is nil.
func (m *machine) answers(mh multihash.Multihash, status int, missing *machine) error {
	resp, err := m.w.get(m.url(findPort) + "/multihash/" + mh.B58String())
	partial := resp.header.Get(find.HeaderPartial)
	named := missing == nil && partial == "" || missing != nil && countsIndexers.MatchString(partial)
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
	exact := r.isExactly(got.MultihashResults[0].ProviderResults)
	return expect(exact, "got %s, want one result with the metadata %x", resp.body, r.metadata)
}

// findsInBatches is like finds, but is much cheaper for many multihashes. The records must not have been removed.
func (m *machine) findsInBatches(records ...*record) error {
	client, err := find.NewClient(m.url(findPort), m.w.client)
	if err != nil {
		return err
	}
	var keys []multihash.Multihash
	recordOf := make(map[string]*record)
	for _, r := range records {
		keys = append(keys, r.multihashes...)
		for _, mh := range r.multihashes {
			recordOf[string(mh)] = r
		}
	}
	for keys := range slices.Chunk(keys, find.MaxBatch) {
		batch, err := client.FindBatch(m.w.ctx, keys)
		if err != nil {
			return err
		}
		if len(batch.Results) != len(keys) || len(batch.Missing) > 0 {
			return fmt.Errorf("%s finds %d of %d multihashes, without %v", m, len(batch.Results), len(keys), batch.Missing)
		}
		for _, got := range batch.Results {
			if r := recordOf[string(got.Multihash)]; !r.isExactly(got.ProviderResults) {
				return fmt.Errorf("%s at %s: got %+v, want one result with the metadata %x", r.name, m, got.ProviderResults, r.metadata)
			}
		}
	}
	return nil
}

// isExactly reports whether a lookup has exactly one result, and that result matches r.
func (r *record) isExactly(results []find.ProviderResult) bool {
	return len(results) == 1 && results[0].Provider.ID == r.publisher.id && len(results[0].Provider.Addrs) > 0 &&
		string(results[0].ContextID) == r.name && bytes.Equal(results[0].Metadata, r.metadata)
}

// frontendsFind checks that every running frontend finds the records, and returns 404 for a multihash that was never published.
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

// roles returns the indexer's role, such as owner, for each publisher of whose chain it stores a part.
func (m *machine) roles() []admin.PublisherRole {
	roles, err := m.admin().Roles(m.w.ctx, "")
	m.w.must(err)
	return roles.Publishers
}

// roleFor returns the indexer's role for a publisher, or the zero value.
func (m *machine) roleFor(p *publisher) admin.PublisherRole {
	for _, role := range m.roles() {
		if role.Publisher == p.id {
			return role
		}
	}
	return admin.PublisherRole{}
}

// hasCaughtUp checks that an indexer is not frozen, and has processed a publisher's whole chain.
func (m *machine) hasCaughtUp(p *publisher) error {
	role, frozenBy := m.roleFor(p), m.frozenBy()
	isCurrent := frozenBy == "" && role.Mark == p.head().String() && role.Gaps == 0 && role.Pending == 0
	return expect(isCurrent, "%s has not caught up with %s: it is frozen by %q, and has the role %+v", m, p.name, frozenBy, role)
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

// pin tells the assigner m to pin a publisher to the given indexers.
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
	return w.replacePoolFile(text)
}

// replacePoolFile writes the pool file atomically, and returns its path.
func (w *world) replacePoolFile(text []byte) string {
	path := filepath.Join(w.dir, "pool.txt")
	w.must(os.WriteFile(path+".new", text, 0o600))
	w.must(os.Rename(path+".new", path))
	return path
}

// usePoolFile configures an assigner to take its members only from a file.
func (m *machine) usePoolFile(path string) {
	m.configureAssigner = func(c *assigner.Config) {
		c.Members = nil
		c.Operating.PoolFile = path
	}
}

// startMember starts an indexer that joins the pool without a command, for example through the pool file.
func (w *world) startMember(name string) *machine {
	m := w.machine(name)
	m.start()
	w.locked(func() { m.member = true })
	return m
}

// renumber gives a stopped indexer another address.
func (m *machine) renumber() {
	addr := m.addr.As4()
	addr[3] += 100
	m.w.locked(func() { m.addr = netip.AddrFrom4(addr) })
}

// isIn checks the state in which the primary assigner lists an indexer.
func (m *machine) isIn(state assigner.State) error {
	members := m.w.machine("a1").poolPage().Members
	matches := func(ix assigner.Member) bool { return ix.Admin == m.url(adminPort) && ix.State == state }
	return expect(slices.ContainsFunc(members, matches), "got %+v, want %s %s", members, m, state)
}

func (m *machine) awaitState(limit time.Duration, state assigner.State) {
	m.w.t.Helper()
	m.w.within(limit, fmt.Sprint(m, " is ", state), func() error { return m.isIn(state) })
}

// mustRefuseRemoval checks that the assigner refuses to remove an indexer, with all the given texts in its reason.
func (m *machine) mustRefuseRemoval(texts ...string) {
	m.w.t.Helper()
	_, err := m.w.machine("a1").operator().Remove(m.w.ctx, m.url(adminPort), false, assigner.Wish{})
	for _, text := range texts {
		refused := errors.Is(err, admin.ErrRefused) && strings.Contains(err.Error(), text)
		m.w.must(expect(refused, "removal of %s: got %v, want a refusal with %q", m, err, text))
	}
}

func (m *machine) drain() {
	m.w.t.Helper()
	m.w.ok(m.w.machine("a1").operator().Drain(m.w.ctx, m.id.String(), assigner.Wish{}))
	m.w.locked(func() { m.draining = true })
}

// retire waits until a draining indexer can be removed, removes it and stops it.
func (m *machine) retire(limit time.Duration) {
	w := m.w
	w.t.Helper()
	operator := w.machine("a1").operator()
	w.within(limit, m.name+" can be removed", func() error {
		_, err := operator.Remove(w.ctx, m.id.String(), true, assigner.Wish{})
		return err
	})
	roles := m.roles()
	w.must(expect(len(roles) == 0, "%s can be removed, but still has %+v", m, roles))
	w.ok(operator.Remove(w.ctx, m.id.String(), false, assigner.Wish{}))
	w.locked(func() { m.member = false })
	m.stop()
}

// finishJob runs a job on an indexer's store, and checks that it succeeds.
func (m *machine) finishJob(kind admin.JobKind) {
	m.w.t.Helper()
	m.w.must(m.admin().StartJob(m.w.ctx, kind))
	m.w.within(5*time.Second, fmt.Sprint("the job ", kind, " succeeds"), func() error {
		status, err := m.admin().Store(m.w.ctx)
		job := status.Job
		succeeded := job != nil && job.Kind == kind && !job.Running() && job.Error == "" && job.Damages == 0
		return expect(succeeded, "got %+v, %v", job, err)
	})
}

// standalone configures an indexer to accept all announces.
func standalone(c *indexer.Config) { c.AssignedOnly = false }

// publishAt announces a new context directly to an indexer, and returns as soon as the indexer reports it as indexed.
func (p *publisher) publishAt(ix *machine, multihashes int) *record {
	p.w.t.Helper()
	r := p.add(multihashes)
	p.w.must(p.announceTo(ix))
	p.w.within(3*time.Second, r.name+" is indexed", func() error { return ix.reportsIndexed(p.head()) })
	return r
}
