package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/internal/userinput"
)

// order is the work that one invocation of signpost publish requests. If another process is already serving the data
// directory, the order is forwarded to that process. That process uses its own settings for nil or empty fields.
type order struct {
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
	// Settings holds the values of processSettings that the user gave explicitly.
	Settings map[string]string `json:",omitempty"`
	// CIDs is the list that --cids names, or nil.
	CIDs *cidList `json:",omitempty"`

	stays        bool // this is the serving process's own order, and the process keeps serving afterwards
	defaultAddrs bool // Addrs are the publisher's own addresses, because --provider-addr is not set
}

// maxOrder is the maximum size of an encoded request from another run of signpost publish. It is enough for several
// hundred thousand paths.
const maxOrder = 64 << 20

// socketIn returns the address of the Unix socket in dir, at which the serving process accepts requests from other runs
// of the command. Socket addresses must be short, so for a long path the address goes through a file descriptor of the
// directory. The caller must call the returned function when it no longer needs the address.
func socketIn(dir string) (addr *net.UnixAddr, done func(), err error) {
	addr = &net.UnixAddr{Name: filepath.Join(dir, "socket"), Net: "unix"}
	if len(addr.Name) < 100 {
		return addr, func() {}, nil
	}
	d, err := os.Open(dir)
	if err == nil {
		addr.Name = fmt.Sprintf("/proc/self/fd/%d/socket", d.Fd())
	}
	return addr, func() { _ = d.Close() }, err
}

// forwardOrder forwards this run's work to the process that serves dir, and returns the exit code of that work. It also
// passes this process's stdout and stderr, so that the other process can write to them, and the spool file of o.CIDs.
//
// connected is false if no process accepted the connection. finished is false if the other process closed the
// connection before it completed the work.
func (p *publishing) forwardOrder(dir string, o order) (code int, connected, finished bool) {
	addr, done, err := socketIn(dir)
	if err != nil {
		return 0, false, false
	}
	defer done()
	conn, err := net.DialUnix("unix", nil, addr)
	if err != nil {
		return 0, false, false
	}
	defer conn.Close()
	defer context.AfterFunc(p.c.Context, func() { _ = conn.Close() })()
	var files []int
	for _, w := range []io.Writer{p.c.App.Writer, p.c.App.ErrWriter} {
		f, ok := screen.Verbatim(w).(*os.File)
		if !ok {
			f = os.Stderr
		}
		files = append(files, int(f.Fd()))
	}
	if o.CIDs != nil {
		files = append(files, int(o.CIDs.spool.Fd()))
	}
	_, _, err = conn.WriteMsgUnix([]byte("\n"), unix.UnixRights(files...), nil)
	if err == nil {
		err = json.NewEncoder(conn).Encode(o)
	}
	var status [1]byte
	if err == nil {
		_, err = io.ReadFull(conn, status[:])
	}
	return int(status[0]), true, err == nil
}

// serveOrders accepts and executes requests from other runs of signpost publish until ctx is done.
func (p *publishing) serveOrders(ctx context.Context, ln *net.UnixListener) error {
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	for {
		conn, err := ln.AcceptUnix()
		switch {
		case err == nil:
			go p.serveOrder(ctx, conn)
		case ctx.Err() != nil:
			return nil
		default: // for example, out of file descriptors
			time.Sleep(watchInterval)
		}
	}
}

// serveOrder executes one request from another run of signpost publish, and replies with the exit code. It cancels the
// work if the requesting process exits.
func (p *publishing) serveOrder(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	rights := make([]byte, unix.CmsgSpace(3*4))
	_, n, _, _, _ := conn.ReadMsgUnix(make([]byte, 1), rights)
	var files []*os.File
	if messages, err := unix.ParseSocketControlMessage(rights[:n]); err == nil && len(messages) == 1 {
		fds, _ := unix.ParseUnixRights(&messages[0])
		for _, fd := range fds {
			f := os.NewFile(uintptr(fd), "forwarded file")
			defer f.Close()
			files = append(files, f)
		}
	}
	if len(files) < 2 { // the client is not signpost publish
		return
	}
	stdout, stderr := files[0], files[1]
	var o order
	in := json.NewDecoder(io.LimitReader(conn, maxOrder))
	in.DisallowUnknownFields()
	err := in.Decode(&o)
	if o.CIDs != nil {
		if len(files) < 3 {
			return
		}
		o.CIDs.spool = files[2]
	}
	say := newTeller(screen.Open(stdout), screen.Open(stderr), o.JSON)
	if err != nil {
		err = fmt.Errorf("the running publisher is a different version, restart it: %w", err)
	} else if p.own.Wait && !o.Wait && !o.List {
		return // this process exits when its own work is done, so it cannot serve the requested content
	} else if err = p.checkSettings(o.Settings); err == nil {
		go func() {
			_, _ = io.Copy(io.Discard, conn) // returns when the requesting process exits
			cancel()
		}()
		if o.Announce == nil {
			o.Announce = p.own.Announce
		}
		o.Find = cmp.Or(o.Find, p.own.Find)
		err = p.execute(ctx, o, say)
	}
	if ctx.Err() != nil {
		return
	}
	if err == nil && !o.List {
		say.event("ended", nil, "the change was applied by the running publisher, process %d", os.Getpid())
	}
	_, _ = conn.Write([]byte{byte(exitCode(err, say.err))})
}

// execute executes the work that one run of signpost publish has requested. A path that fails does not prevent the
// other paths from being published.
func (p *publishing) execute(ctx context.Context, o order, say *reporter) error {
	watches, err := newIndexWatches(o.Find, p.hc, say)
	if err != nil {
		return err
	}
	if o.List {
		return p.list(ctx, say, watches)
	}
	if o.Wait || o.stays {
		for _, w := range watches {
			w.warnIfIndexIsAhead(ctx, p.pub)
		}
	}
	failed, err := p.change(ctx, o, say)
	if err != nil {
		return err
	}
	head, err := p.pub.Head(ctx)
	switch {
	case errors.Is(err, ipnisync.ErrNoHead) && o.Wait:
		return misused("nothing is published yet: give a PATH")
	case errors.Is(err, ipnisync.ErrNoHead):
		say.event("empty", nil, "nothing is published yet; give a PATH, here or in another run of this command")
		return nil
	case err != nil:
		return err
	}
	if err := p.announceFor(ctx, o, say); err != nil {
		return err
	}
	if o.Wait || o.stays {
		err = p.waitIndexed(ctx, o, watches, head.Head)
	}
	if o.stays { // keep running despite errors, so that clients can fetch the content that was published
		if err != nil && ctx.Err() == nil {
			say.trouble(err)
		}
		return nil
	}
	if o.Wait {
		errs, _ := p.announce(ctx, o.Announce, say, false)
		err = errors.Join(append(errs, err)...)
	}
	return errors.Join(failed, err)
}

// change applies the requested changes in this order, each as one batch: addresses, removals, metadata, the list of
// CIDs, paths. The first error lists the paths and files that were skipped. The second error aborts the whole request.
func (p *publishing) change(ctx context.Context, o order, say *reporter) (failed, err error) {
	if o.CIDs != nil && p.providerAddrs(o) == nil {
		return nil, misused("--%s requires --%s, the address of the node that serves the CIDs, such as /ip4/203.0.113.7/tcp/4001; "+
			"nothing was changed", flagCIDs, flagProviderAddr)
	}
	if len(o.Addrs) > 0 {
		var addrs []multiaddr.Multiaddr
		for _, a := range o.Addrs {
			addrs = append(addrs, multiaddr.StringCast(a))
		}
		if ad, err := p.pub.SetAddrs(ctx, addrs); err != nil {
			return nil, err
		} else if ad.Defined() {
			say.event("addresses", map[string]any{"ad": ad.String()}, "addresses changed (ad %s)", ad)
		}
	}
	if len(o.Remove) > 0 {
		if err := p.remove(ctx, o, say); err != nil {
			return nil, fmt.Errorf("--%s: %w", flagRemove, err)
		}
	}
	if o.Update != nil {
		ads, err := p.pub.UpdateMetadata(ctx, o.Update)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", flagUpdateMetadata, err)
		}
		say.event("metadata", map[string]any{"ads": len(ads)}, "metadata updated (%s)", text.Count(len(ads), "ad"))
	}
	if o.CIDs != nil {
		if err := p.addCIDs(ctx, o, say); err != nil {
			return nil, err
		}
	}
	return p.add(ctx, o, say)
}

// remove withdraws the content that o.Remove names. It tells the user if some content stays published because other
// paths have it too.
func (p *publishing) remove(ctx context.Context, o order, say *reporter) error {
	names, err := userinput.Published(p.pub, o.Dir, o.Remove)
	if err != nil {
		return fmt.Errorf("%w; nothing is removed", err)
	}
	removals, err := p.pub.RemoveAll(ctx, names)
	if err != nil {
		return err
	}
	relative := func(path string) string { return strings.TrimPrefix(path, o.Dir+string(filepath.Separator)) }
	for _, r := range removals {
		what := relative(r.Name)
		if r.Ad.Defined() {
			say.event("removed", map[string]any{"what": what, "ad": r.Ad.String()}, "removed %s (ad %s)", what, r.Ad)
			continue
		}
		var others []string
		for _, path := range r.KeptBy {
			others = append(others, relative(path))
		}
		const maxNamed = 3
		say.event("removed", map[string]any{"what": what, "ad": "", "kept": r.KeptBy},
			"%s is no longer listed, but the same content stays published from %s", what, text.Some(others, maxNamed, ", "))
	}
	return nil
}

// add publishes the paths in o.Add. The first error lists the paths and files that were skipped. The second error
// aborts the whole request.
func (p *publishing) add(ctx context.Context, o order, say *reporter) (failed, err error) {
	paths := make([]string, len(o.Add))
	given := make(map[string]string) // maps each absolute path to the path as the user typed it
	for n, path := range o.Add {
		paths[n] = path
		if !filepath.IsAbs(path) {
			paths[n] = filepath.Join(o.Dir, path)
		}
		given[paths[n]] = path
	}
	progress := func(p publish.Progress) {
		if p.Note != "" {
			say.event("note", map[string]any{"path": given[p.Path], "note": p.Note}, "%s", p.Note)
		}
		if p.Stage != publish.StageDone {
			say.progress(fmt.Sprintf("%s of %s: %s", bytesText(p.Bytes), bytesText(p.TotalBytes), given[p.Path]))
		}
	}
	var bad []string
	var onlyErr error // the error of the only path, if there is just one
	err = p.pub.AddAll(ctx, paths, o.Options, progress, func(r publish.AddResult) {
		say.progress("")
		path := given[r.Path]
		switch {
		case r.Err != nil && len(paths) == 1:
			onlyErr = r.Err
		case r.Err != nil:
			bad = append(bad, path)
			say.event("failed", map[string]any{"path": path, "error": r.Err.Error()}, "%v", r.Err)
		default:
			say.added(path, r.Added, r.Elapsed)
		}
		if n := r.Added.Unreadable; n > 0 {
			failed = errors.Join(failed, fmt.Errorf("%s of %s could not be read, and the rest is published", text.Count(n, "file"), path))
		}
	})
	say.progress("")
	err = cmp.Or(err, onlyErr)
	if err != nil {
		return nil, err
	}
	if len(bad) > 0 {
		failed = errors.Join(failed, fmt.Errorf("not published: %s", strings.Join(bad, ", ")))
	}
	if len(bad) > 0 && len(bad) == len(paths) {
		return nil, failed
	}
	return failed, nil
}

func (t *reporter) added(path string, added publish.Added, elapsed time.Duration) {
	roots := text.All(added.Roots)
	fields := map[string]any{
		"path": path, "context": added.ContextID, "roots": roots, "multihashes": added.Multihashes,
		"bytes": added.Bytes, "unchanged": added.Unchanged, "ad": added.Ad.String(), "seconds": elapsed.Seconds(),
	}
	verb, root := "published", ""
	if added.Unchanged {
		verb = "unchanged"
	}
	if len(roots) > 0 {
		root = "root " + strings.Join(roots, " ") + ", "
	}
	t.event("added", fields, "%s %s: %s%s, %v",
		verb, path, root, text.Count(added.Multihashes, "multihash"), elapsed.Round(time.Millisecond))
}

// list prints all published content, and the indexes that have it.
func (p *publishing) list(ctx context.Context, say *reporter, watches []*indexWatch) error {
	contents, head := p.pub.Contents(), cid.Undef
	if signed, err := p.pub.Head(ctx); err == nil {
		head = signed.Head
	}
	indexed := make([][]string, len(contents))
	ads := make([]cid.Cid, len(contents))
	for n, c := range contents {
		ads[n], indexed[n] = c.Ads[len(c.Ads)-1], []string{}
	}
	for _, w := range watches {
		_, known, err := w.fetchStatus(ctx, p.pub.ProviderID(), head, ads)
		if err != nil {
			say.trouble(err)
		}
		for n, ad := range known {
			if ad.Indexed {
				indexed[n] = append(indexed[n], w.client.String())
			}
		}
	}
	var rows [][]any
	for n, c := range contents {
		name, context, where := contentName(c), publish.ContextText(c.ContextID), strings.Join(indexed[n], "\n")
		if say.json != nil {
			say.event("content", map[string]any{
				"name": name, "roots": text.All(c.Roots), "context": context, "multihashes": c.Multihashes, "bytes": c.Bytes,
				"since": c.Since, "indexed": indexed[n], "problems": c.Problems,
			}, "")
			continue
		}
		rows = append(rows, []any{name, strings.Join(text.All(c.Roots), "\n"), context, c.Multihashes, bytesText(c.Bytes),
			c.Since.Local().Format("2006-01-02 15:04"), where, strings.Join(c.Problems, "\n")})
	}
	if len(rows) > 0 {
		fmt.Fprint(say.out, screen.For(say.out, false).Table([]string{"name", screen.Below + "root",
			screen.Below + "context ID", "multihashes", "size", "since", screen.Below + "indexed at", screen.Below + "problems"}, rows))
	} else if len(contents) == 0 {
		say.event("empty", nil, "nothing is published yet")
	}
	return nil
}
