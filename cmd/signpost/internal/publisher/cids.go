package publisher

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/metadata"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

const (
	// maxCIDListLines and maxCIDLineBytes limit a list of CIDs, so that an endless input does not fill the disk.
	maxCIDListLines = 10_000_000
	maxCIDLineBytes = 4096

	// stdinList is the name and the context ID of the list that was read from standard input or a pipe.
	stdinList = "stdin"
)

var errEmptyList = errors.New("the list has no CIDs to advertise (with --" + cliflag.AllowEmpty +
	", an empty file withdraws its previous list)")

// CIDList is a validated list of CIDs from --cids. The command reads the whole list into a spool file before it changes
// anything. An invalid list therefore has no effect, and a list from a pipe can be forwarded to the serving process again
// if the first attempt fails.
type CIDList struct {
	Name string // the file as the user typed it, or stdinList
	Path string // the absolute path of the file; empty for stdinList

	spool *os.File // an unlinked file of concatenated multihashes
}

// ReadCIDList reads the list in file into a spool file in dir. The file "-" stands for stdin. The caller must close the list.
func ReadCIDList(ctx context.Context, dir, file string, stdin io.Reader, allowEmpty bool) (_ *CIDList, err error) {
	spool, err := os.CreateTemp(dir, "cids-")
	if err != nil {
		return nil, fmt.Errorf("--%s: %w", cliflag.CIDs, err)
	}
	defer func() {
		if err != nil {
			_ = spool.Close()
		}
	}()
	if err := os.Remove(spool.Name()); err != nil {
		return nil, fmt.Errorf("--%s: %w", cliflag.CIDs, err)
	}
	list := &CIDList{Name: stdinList, spool: spool}
	if !isStream(file) {
		list.Name = file
		if list.Path, err = filepath.Abs(file); err != nil {
			return nil, err
		}
	}
	// Opening or reading a pipe cannot be canceled, so it runs in a goroutine that an interrupt leaves behind.
	done := make(chan error, 1)
	go func() { done <- spoolCIDs(spool, file, stdin) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = errors.New("interrupted")
	}
	if err != nil && !(allowEmpty && errors.Is(err, errEmptyList)) {
		return nil, fmt.Errorf("--%s %s: %w; nothing was changed", cliflag.CIDs, text.Name(file), text.QuotePath(err))
	}
	return list, nil
}

// Close releases the spool file.
func (l *CIDList) Close() error { return l.spool.Close() }

// isStream reports whether file is standard input or a pipe. Its path, if it has one, does not identify a list.
func isStream(file string) bool {
	if file == "-" || file == "/dev/stdin" || strings.HasPrefix(file, "/dev/fd/") {
		return true
	}
	info, err := os.Stat(file)
	return err == nil && !info.Mode().IsRegular()
}

// spoolCIDs writes the multihashes of the CIDs in file to spool. The file "-" stands for stdin.
func spoolCIDs(spool io.Writer, file string, stdin io.Reader) error {
	if file == "-" {
		return copyCIDs(spool, stdin, maxCIDListLines)
	}
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	return copyCIDs(spool, f, maxCIDListLines)
}

// copyCIDs parses the list in r and writes its multihashes to w. It fails if there are none, because an empty list
// usually means that the command that should have printed it has failed.
func copyCIDs(w io.Writer, r io.Reader, maxLines int) error {
	out := bufio.NewWriter(w)
	lines := bufio.NewScanner(userinput.Decode(r))
	lines.Buffer(nil, maxCIDLineBytes+len("\r\n"))
	lines.Split(scanAnyLines)
	line, count := 0, 0
	for lines.Scan() {
		line++
		if line > maxLines {
			return fmt.Errorf("the list has more than %d lines: split it into several files", maxLines)
		}
		hashes, err := parseCIDLine(lines.Bytes())
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		for _, mh := range hashes {
			if _, err := out.Write(mh); err != nil {
				return err
			}
		}
		count += len(hashes)
	}
	switch err := lines.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("line %d is longer than %d bytes: give one CID per line", line+1, maxCIDLineBytes)
	case err != nil:
		return err
	case count == 0:
		return errEmptyList
	}
	return out.Flush()
}

// scanAnyLines is a bufio.SplitFunc for lines that end in LF, CRLF or CR.
func scanAnyLines(data []byte, atEOF bool) (advance int, line []byte, err error) {
	n := bytes.IndexAny(data, "\r\n")
	if n >= 0 && data[n] == '\r' && n+1 < len(data) && data[n+1] != '\n' {
		return n + 1, data[:n], nil
	}
	return bufio.ScanLines(data, atEOF)
}

// pinTypes are the words that "ipfs pin ls" prints after a CID. The pin's name or its root may follow.
var pinTypes = []string{"recursive", "direct", "indirect"}

// unpinnedStatuses are the words that "ipfs pin remote ls" prints after a CID that the service does not have.
var unpinnedStatuses = []string{"queued", "pinning", "failed"}

// parseCIDLine returns the multihashes to advertise for one line of a list. It omits identity multihashes, because they
// contain their block.
func parseCIDLine(line []byte) (hashes []multihash.Multihash, err error) {
	words := userinput.Words(string(userinput.Clean(line)))
	switch {
	case len(words) >= 2 && slices.Contains(pinTypes, words[1]):
		words = words[:1]
	case len(words) >= 2 && words[1] == "pinned": // ipfs pin remote ls: CID, status, name
		words = words[:1]
	case len(words) >= 2 && slices.Contains(unpinnedStatuses, words[1]):
		_, err := parseListedCID(words[0])
		return nil, err
	case len(words) >= 2 && words[1] == "|" && bytes.Contains(line, []byte("Repl.")):
		words = words[:1] // ipfs-cluster-ctl pin ls: CID | name | PIN | Repl. Factor: ...
	case len(words) == 3 && words[1] == "->": // ipfs refs --edges
		words = []string{words[0], words[2]}
	}
	for _, word := range words {
		mh, err := parseListedCID(word)
		if err != nil {
			return nil, err
		}
		decoded, err := multihash.Decode(mh)
		switch {
		case err != nil:
			return nil, err
		case decoded.Code == multihash.IDENTITY:
			continue
		case decoded.Length > schema.DefaultLimits.MaxDigest:
			return nil, fmt.Errorf("the digest has %d bytes, but the limit is %d", decoded.Length, schema.DefaultLimits.MaxDigest)
		}
		hashes = append(hashes, mh)
	}
	return hashes, nil
}

// parseListedCID is find.ParseKey with a fast path for plain CIDs, which a list may have millions of.
func parseListedCID(word string) (multihash.Multihash, error) {
	if c, err := cid.Decode(word); err == nil && c.Type() != cid.Libp2pKey {
		return c.Hash(), nil
	}
	return find.ParseKey(word)
}

// multihashes iterates over the spool file. It does not use the file offset, which other processes share.
func (l *CIDList) multihashes(yield func(multihash.Multihash, error) bool) {
	r := multihash.NewReader(bufio.NewReader(io.NewSectionReader(l.spool, 0, math.MaxInt64)))
	for {
		mh, err := r.ReadMultihash()
		if err == io.EOF || !yield(mh, err) || err != nil {
			return
		}
	}
}

// addCIDs advertises o.CIDs. A list from a file replaces the previous one from that file. A list from a pipe is added to the earlier
// ones, because nothing shows whether it is complete, or describes the same content.
func (s *Server) addCIDs(ctx context.Context, o Order, say *Reporter) error {
	start, list := time.Now(), o.CIDs
	md, err := s.listMetadata(o)
	if err != nil {
		return err
	}
	s.lastAddOrder.Store(&o)
	update, err := s.updateList(ctx, list, md)
	if err != nil {
		return err
	}
	hadContent := update.Removed.Defined() || update.New < update.Multihashes
	switch {
	case !hadContent:
	case list.Path == "":
		note := fmt.Sprintf("a list from a pipe withdraws nothing: %d added to the earlier %d; to replace them, add --%s %s, or use a file",
			update.New, update.Multihashes-update.New, cliflag.Remove, stdinList)
		say.event("note", map[string]any{"path": list.Name, "note": note, "added": update.New, "dropped": 0}, "%s", note)
	case update.New+update.Dropped > 0:
		note := fmt.Sprintf("this list replaces what was published from %s before: %d added, %d dropped",
			text.Name(list.Name), update.New, update.Dropped)
		if !o.Wait && s.Publisher.Superseded() != nil {
			note += "; dropped CIDs are withdrawn when the indexes confirm the rest of the list, or after an hour if none reports"
		}
		say.event("note", map[string]any{"path": list.Name, "note": note, "added": update.New, "dropped": update.Dropped}, "%s", note)
	}
	o.expect(update.ContextID, update.Unchanged)
	say.added(list.Name, update.Added, time.Since(start))
	return nil
}

// updateList passes a list to the publisher. For a list from a pipe, it prepends the multihashes that are already published.
func (s *Server) updateList(ctx context.Context, list *CIDList, md []byte) (publish.ListUpdate, error) {
	if list.Path != "" {
		return s.Publisher.UpdateList(ctx, list.Path, md, list.multihashes)
	}
	s.extending.Lock()
	defer s.extending.Unlock()
	var earlier []cid.Cid
	for _, c := range s.Publisher.Contents() {
		if string(c.ContextID) == stdinList {
			earlier = c.Ads
		}
	}
	return s.Publisher.UpdateList(ctx, "", md, func(yield func(multihash.Multihash, error) bool) {
		more := true
		for _, ad := range earlier {
			_, err := s.forEachChunk(ctx, ad, func(entries []multihash.Multihash) {
				for _, mh := range entries {
					more = more && yield(mh, nil)
				}
			})
			if more && err != nil {
				yield(nil, fmt.Errorf("read the earlier lists: %w; to replace them, add --%s %s", err, cliflag.Remove, stdinList))
			}
			if !more || err != nil {
				return
			}
		}
		list.multihashes(yield)
	})
}

// listMetadata returns the metadata for o.CIDs. Without --metadata, a published list keeps its metadata, and a new list
// gets the protocols that the provider's addresses imply.
func (s *Server) listMetadata(o Order) ([]byte, error) {
	if o.Metadata != nil {
		return o.Metadata, nil
	}
	for _, c := range s.Publisher.Contents() {
		if isCIDList(c) && rawName(c) == cmp.Or(o.CIDs.Path, stdinList) {
			return c.Metadata, nil
		}
	}
	addrs := s.providerAddrs(o)
	var codes []metadata.Code
	if slices.ContainsFunc(addrs, func(a string) bool { return !isHTTPAddr(a) }) {
		codes = append(codes, metadata.Bitswap)
	}
	if slices.ContainsFunc(addrs, isHTTPAddr) {
		codes = append(codes, metadata.IPFSGatewayHTTP)
	}
	return metadata.Encode(codes...)
}

func isHTTPAddr(addr string) bool {
	return slices.ContainsFunc(multiaddr.StringCast(addr).Protocols(), func(p multiaddr.Protocol) bool {
		return p.Code == multiaddr.P_HTTP || p.Code == multiaddr.P_HTTPS
	})
}

// isCIDList reports whether c is only advertised here, and another node serves it.
func isCIDList(c publish.Content) bool { return c.Blocks == 0 }

// namesOf returns the names that --remove accepts for c.
func namesOf(c publish.Content) []string {
	if string(c.ContextID) == stdinList {
		return []string{stdinList}
	}
	return c.Paths
}

// rawName returns the names of c, one per line, for programs.
func rawName(c publish.Content) string { return strings.Join(namesOf(c), "\n") }

// contentName returns the names of c for use in a sentence.
func contentName(c publish.Content) string { return strings.Join(quoted(namesOf(c)), ", ") }

// quoted applies text.Name to each name.
func quoted(names []string) (all []string) {
	for _, name := range names {
		all = append(all, text.Name(name))
	}
	return all
}
