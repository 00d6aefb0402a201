package publisher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/text"
)

// Order is the work that one invocation of signpost publish requests. If another process is already serving the data
// directory, the order is forwarded to that process. That process uses its own settings for nil or empty fields.
type Order struct {
	Dir         string // base of relative paths
	Add, Remove []string
	publish.Options
	Update   []byte   // new metadata for all published content
	Addrs    []string // where clients fetch the content
	Announce []string // the URLs to announce to
	Find     string
	List     bool
	Wait     bool
	Limit    time.Duration
	JSON     bool
	// Settings holds the values of Server.Settings that the user gave explicitly.
	Settings map[string]string `json:",omitempty"`
	// CIDs is the list that --cids names, or nil.
	CIDs *CIDList `json:",omitempty"`

	AllowEmpty bool `json:",omitempty"`
	AutoAddrs  bool `json:",omitempty"` // --provider-addr is AutoAddr
	NoHidden   bool `json:",omitempty"` // --hidden=false is given explicitly
	NoLimit    bool `json:",omitempty"` // --wait-limit 0 is given explicitly

	isOwn bool // this is the serving process's own order
	stays bool // isOwn, and the process keeps serving afterwards

	// awaited collects the context IDs of the content that lookups must find before the order is reported as indexed.
	awaited map[string]bool
	// unchanged holds those of awaited for which the order has created no advertisement.
	unchanged map[string]bool
}

// absolute resolves a path that the user has given.
func (o Order) absolute(path string) string {
	if filepath.IsAbs(path) {
		return filepath.Clean(path)
	}
	return filepath.Join(o.Dir, path)
}

// expect records content that lookups must find.
func (o Order) expect(contextID []byte, unchanged bool) {
	id := string(contextID)
	if !unchanged {
		delete(o.unchanged, id)
	} else if !o.awaited[id] { // another path of this order may just have published the same content
		o.unchanged[id] = true
	}
	o.awaited[id] = true
}

// execute executes the work that one run of signpost publish has requested. A path that fails does not prevent the
// other paths from being published.
func (s *Server) execute(ctx context.Context, o Order, say *Reporter) error {
	watches, err := s.newWatches(o.Find, say)
	if err != nil {
		return err
	}
	if o.List {
		return s.list(ctx, say, watches)
	}
	if o.Wait || o.stays {
		s.waiting.Add(1)
		defer s.waiting.Add(-1)
	}
	before := s.surveyIndexes(ctx, watches)
	o.awaited, o.unchanged = make(map[string]bool), make(map[string]bool)
	if o.Wait && len(o.Add)+len(o.Remove) == 0 && o.CIDs == nil {
		for _, c := range s.Publisher.Contents() {
			o.expect(c.ContextID, true)
		}
	}
	failed, err := s.change(ctx, o, before.abandoned, say)
	if err == nil && len(before.abandoned) == 0 {
		err = s.restoreMissing(ctx, before.current, o.unchanged, say)
	}
	if err != nil {
		return err
	}
	s.supersedeAbandoned(ctx, o, watches, say)
	if o.isOwn || len(o.Addrs)+len(o.awaited) > 0 {
		s.warnOfUnusableAddrs(ctx, o, say)
	}
	head, err := s.Publisher.Head(ctx)
	switch {
	case errors.Is(err, ipnihttp.ErrNoHead) && o.CIDs != nil: // the first list is empty
		return failed
	case errors.Is(err, ipnihttp.ErrNoHead) && o.Wait:
		return settings.Misused("nothing is published yet: give a PATH")
	case errors.Is(err, ipnihttp.ErrNoHead):
		say.event("empty", nil, "nothing is published yet; give a PATH, here or in another run of this command")
		return nil
	case err != nil:
		return err
	}
	if err := s.announceFor(ctx, o, say); err != nil {
		return err
	}
	if o.Wait || o.stays {
		err = s.await(ctx, o, watches, head.Head, say)
	}
	if o.stays { // keep running despite errors, so that clients can fetch the content that was published
		if err != nil && ctx.Err() == nil {
			say.trouble(err)
		}
		return nil
	}
	if o.Wait {
		errs, _ := s.announce(ctx, o.Announce, say, false)
		err = errors.Join(append(errs, err)...)
	}
	return errors.Join(failed, err)
}

// await waits until head is indexed. With --wait, it then withdraws superseded content. o.Limit applies to both steps together.
func (s *Server) await(ctx context.Context, o Order, watches []*IndexWatch, head cid.Cid, say *Reporter) error {
	if o.Limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.Limit)
		defer cancel()
	}
	if err := s.waitIndexed(ctx, o, watches, head); err != nil || !o.Wait {
		return err
	}
	return s.finishUpdates(ctx, o, watches, say)
}

// change applies the requested changes in this order, each as one batch: addresses, the override of abandoned advertisements,
// removals, metadata, the list of CIDs, paths. The first error lists the paths and files that were skipped. The second error aborts the
// whole request.
func (s *Server) change(ctx context.Context, o Order, abandoned []cid.Cid, say *Reporter) (failed, err error) {
	if o.CIDs != nil && s.providerAddrs(o) == nil {
		return nil, settings.Misused("--%s requires --%s, the address of the node that serves the CIDs, "+
			"such as /ip4/203.0.113.7/tcp/4001; nothing was changed", cliflag.CIDs, cliflag.ProviderAddr)
	}
	if err := checkReplacements(o); err != nil {
		return nil, err
	}
	if err := s.setAddrs(ctx, o, say); err != nil {
		return nil, err
	}
	if err := s.overrideAbandoned(ctx, abandoned, say); err != nil {
		return nil, err
	}
	if len(o.Remove) > 0 {
		if err := s.remove(ctx, o, say); err != nil {
			return nil, fmt.Errorf("--%s: %w", cliflag.Remove, err)
		}
	}
	if o.Update != nil {
		ads, err := s.Publisher.UpdateMetadata(ctx, o.Update)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", cliflag.UpdateMetadata, err)
		}
		say.event("metadata", map[string]any{"ads": len(ads)}, "metadata updated (%s)", text.Count(len(ads), "ad"))
	}
	if o.CIDs != nil {
		if err := s.addCIDs(ctx, o, say); err != nil {
			return nil, err
		}
	}
	return s.add(ctx, o, say)
}

// remove withdraws the content that o.Remove names. It tells the user if some content stays published because other
// paths have it too.
func (s *Server) remove(ctx context.Context, o Order, say *Reporter) error {
	names, err := s.Publisher.NamedIn(o.Dir, o.Remove...)
	if err != nil {
		return fmt.Errorf("%w; nothing is removed", err)
	}
	before := s.Publisher.Contents()
	removals, err := s.Publisher.RemoveAll(ctx, names)
	if err != nil {
		return err
	}
	relative := func(path string) string { return strings.TrimPrefix(path, o.Dir+string(filepath.Separator)) }
	for _, r := range removals {
		what := relative(r.Name)
		if r.Ad.Defined() {
			say.event("removed", map[string]any{"what": what, "ad": r.Ad.String()}, "removed %s (ad %s)", text.Name(what), r.Ad)
			continue
		}
		var others []string
		for _, path := range r.KeptBy {
			others = append(others, relative(path))
		}
		const maxNamed = 3
		say.event("removed", map[string]any{"what": what, "ad": "", "kept": r.KeptBy},
			"%s is no longer listed, but the same content stays published from %s",
			text.Name(what), text.Some(quoted(others), maxNamed, ", "))
	}
	s.noteStillServed(ctx, before, say)
	return nil
}

// noteStillServed tells the user about content that has been withdrawn since before, but whose root is also a block of other content.
func (s *Server) noteStillServed(ctx context.Context, before []publish.Content, say *Reporter) {
	remaining := make(map[string]bool)
	for _, c := range s.Publisher.Contents() {
		remaining[string(c.ContextID)] = true
	}
	for _, c := range before {
		if remaining[string(c.ContextID)] || len(c.Roots) == 0 {
			continue
		}
		if _, err := s.Publisher.ReadBlock(ctx, c.Roots[0]); err != nil {
			continue
		}
		if _, err := s.Publisher.Named(c.Roots[0].String()); errors.Is(err, publish.ErrNotPublished) {
			say.note("the content of %s is still public: %v", contentName(c), errors.Unwrap(err))
		}
	}
}

// add publishes the paths in o.Add. The first error lists the paths and files that were skipped. The second error
// aborts the whole request.
func (s *Server) add(ctx context.Context, o Order, say *Reporter) (failed, err error) {
	paths := make([]string, len(o.Add))
	given := make(map[string]string) // maps each absolute path to the path as the user typed it
	for n, path := range o.Add {
		paths[n] = o.absolute(path)
		given[paths[n]] = path
	}
	progress := func(at publish.Progress) {
		if at.Note != "" {
			say.event("note", map[string]any{"path": given[at.Path], "note": at.Note}, "%s", at.Note)
		}
		if at.Stage != publish.StageDone {
			say.progress(fmt.Sprintf("%s of %s: %s", screen.Bytes(at.Bytes), screen.Bytes(at.TotalBytes), text.Name(given[at.Path])))
		}
	}
	o.Incremental = true
	o.RefuseEmptied, o.RefuseUnreadable = !o.AllowEmpty, true
	if len(paths) > 0 {
		s.lastAddOrder.Store(&o)
	}
	var bad []string
	var onlyErr error // the error of the only path, if there is just one
	report := func(r publish.AddResult) {
		say.progress("")
		path := given[r.Path]
		switch {
		case r.Err != nil && len(paths) == 1:
			onlyErr = r.Err
		case r.Err != nil:
			bad = append(bad, path)
			say.event("failed", map[string]any{"path": path, "error": r.Err.Error()}, "%v", r.Err)
		default:
			o.expect(r.Added.ContextID, r.Added.Unchanged)
			say.added(path, r.Added, r.Elapsed)
		}
		if n := r.Added.Unreadable; n > 0 {
			failed = errors.Join(failed,
				fmt.Errorf("%s of %s could not be read, and the rest is published", text.Count(n, "file"), text.Name(path)))
		}
	}
	groups, err := s.groupByOptions(o, paths)
	for _, group := range groups {
		if err == nil {
			err = s.Publisher.AddAll(ctx, group.paths, group.options, progress, report)
		}
	}
	say.progress("")
	err = cmp.Or(err, onlyErr)
	if err != nil {
		return nil, err
	}
	if len(bad) > 0 {
		failed = errors.Join(failed, fmt.Errorf("not published: %s", strings.Join(quoted(bad), ", ")))
	}
	if len(bad) > 0 && len(bad) == len(paths) {
		return nil, failed
	}
	return failed, nil
}

func (t *Reporter) added(path string, added publish.Added, elapsed time.Duration) {
	roots := text.All(added.Roots)
	fields := map[string]any{
		"path": path, "context": added.ContextID, "roots": roots, "multihashes": added.Multihashes,
		"bytes": added.Bytes, "unchanged": added.Unchanged, "ad": "", "seconds": elapsed.Seconds(),
	}
	if added.Ad.Defined() { // an empty list has no advertisement
		fields["ad"] = added.Ad.String()
	}
	verb, root := "published", ""
	if added.Unchanged {
		verb = "unchanged"
	}
	if len(roots) > 0 {
		root = "root " + strings.Join(roots, " ") + ", "
	}
	t.event("added", fields, "%s %s: %s%s, %v",
		verb, text.Name(path), root, text.Count(added.Multihashes, "multihash"), elapsed.Round(time.Millisecond))
}

// list prints all published content, and the indexes that have it.
func (s *Server) list(ctx context.Context, say *Reporter, watches []*IndexWatch) error {
	contents, head := s.Publisher.Contents(), cid.Undef
	if signed, err := s.Publisher.Head(ctx); err == nil {
		head = signed.Head
	}
	indexed := make([][]string, len(contents))
	ads := make([]cid.Cid, len(contents))
	damage := s.Publisher.Damage(ctx)
	for n, c := range contents {
		ads[n], indexed[n] = c.Ads[len(c.Ads)-1], []string{}
		if err := damage[string(c.ContextID)]; err != nil {
			contents[n].Problems = append(c.Problems, damageText(err))
		}
	}
	if err := s.checkChain(ctx); err != nil {
		say.trouble(err)
	}
	for _, w := range watches {
		_, known, err := w.fetchStatus(ctx, s.Publisher.ProviderID(), head, ads)
		if err != nil {
			say.trouble(err)
		}
		causes := w.lookUp(ctx, s.Publisher, contents[:len(known)])
		for n, ad := range known {
			c := &contents[n]
			cause := causes[string(c.ContextID)]
			switch {
			case len(c.Ads) > 1 && !ad.Complete: // the earlier advertisements may still be pending
			case ad.Indexed && cause == nil:
				indexed[n] = append(indexed[n], w.Client.String())
			case ad.Indexed:
				c.Problems = append(slices.Clip(c.Problems), fmt.Sprintf("at %s: %v", w.Client, cause))
			}
		}
	}
	var rows [][]any
	for n, c := range contents {
		name, context, where := strings.Join(quoted(namesOf(c)), "\n"), publish.ContextText(c.ContextID), indexed[n]
		if say.json != nil {
			say.event("content", map[string]any{
				"name": rawName(c), "roots": text.All(c.Roots), "context": context, "multihashes": c.Multihashes, "bytes": c.Bytes,
				"since": c.Since, "indexed": indexed[n], "problems": c.Problems,
			}, "")
			continue
		}
		rows = append(rows, []any{name, text.All(c.Roots), context, c.Multihashes, screen.Bytes(c.Bytes),
			c.Since.Local().Format("2006-01-02 15:04"), where, c.Problems})
	}
	if len(rows) > 0 {
		fmt.Fprint(say.out, screen.For(say.out, false).Table([]string{"name", screen.Below + "root",
			screen.Below + "context ID", "multihashes", "size", "since", screen.Below + "indexed at", screen.Below + "problems"}, rows))
	} else if len(contents) == 0 {
		say.event("empty", nil, "nothing is published yet")
	}
	return nil
}
