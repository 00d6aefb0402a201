package publish

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/userinput"
)

// A catalog is an index from paths to the content that is published from them. Without the index, each path of a batch
// would need a scan of all published content.
type catalog struct {
	*state
	// byPath maps each published path to context IDs. A path is listed both as it was given and with symbolic links
	// resolved. Entries are only added, so the map may be stale for a path that the current draft has removed.
	byPath map[string][]string
}

func newCatalog(s *state) *catalog {
	x := &catalog{s, make(map[string][]string, len(s.contents))}
	for _, c := range s.contents {
		for _, src := range c.Sources {
			x.add(c, src)
		}
	}
	return x
}

// add records that the content c is published from the path of src.
func (x *catalog) add(c *content, src *source) {
	if src.Path == "" {
		return
	}
	id := string(c.ContextID)
	for _, path := range []string{src.Path, src.place} {
		if !slices.Contains(x.byPath[path], id) {
			x.byPath[path] = append(x.byPath[path], id)
		}
	}
}

// publishedFrom returns all content that is published from the same file or directory as the given source.
func (x *catalog) publishedFrom(probe *source) []*content {
	var found []*content
	for _, id := range slices.Concat(x.byPath[probe.Path], x.byPath[probe.place]) {
		if c := x.contents[id]; c != nil && c.source(probe) != nil && !slices.Contains(found, c) {
			found = append(found, c)
		}
	}
	return found
}

// Named splits a comma-separated list and resolves its items to names that [Publisher.Remove] accepts.
//
// Spaces belong to the items. A published path that contains commas is recognized and not split, and neither is a list
// that names an existing file. A directory that is not published itself expands to all published paths below it.
// A context ID is accepted even if it is not published. For any other name that is not
// published, Named returns no names and [ErrNotPublished]. It returns [ErrAmbiguous] for a root CID that matches
// several contents.
func (p *Publisher) Named(list string) (names []string, err error) { return p.NamedIn("", list) }

// NamedIn is like [Publisher.Named], but accepts several lists and resolves relative paths against dir. An empty dir means the working
// directory.
func (p *Publisher) NamedIn(dir string, lists ...string) (names []string, err error) {
	x := newCatalog(p.current.Load())
	maxCommas := 0 // the most commas in any published path
	for path := range x.byPath {
		maxCommas = max(maxCommas, strings.Count(path, ","))
	}
	for _, list := range lists {
		parts := strings.Split(list, ",")
		if _, err := os.Lstat(absolute(dir, list)); err == nil {
			parts = []string{list}
		}
		for len(parts) > 0 {
			var name string
			var found []string
			n := min(len(parts), maxCommas+1)
			for ; n > 0; n-- {
				name = strings.Join(parts[:n], ",")
				if found, err = x.resolveName(dir, name); err == nil {
					break
				}
			}
			if errors.Is(err, ErrNotPublished) && name != "" {
				err = x.explainNotPublished(p.chain, dir, name)
			}
			if err != nil {
				return nil, fmt.Errorf("%q: %w", name, err)
			}
			names, parts = append(names, found...), parts[n:]
		}
	}
	return names, nil
}

// resolveName resolves one name from the user to the names that must be passed to Remove. A relative path is resolved
// against dir.
func (x *catalog) resolveName(dir, name string) (names []string, err error) {
	_, src, err := x.find(dir, name)
	if src != nil {
		return []string{src.Path}, nil
	}
	if !errors.Is(err, ErrNotPublished) || name == "" {
		return []string{name}, err
	}
	below := sourceAt(absolute(dir, name)).place + "/"
	for _, c := range x.contents {
		for _, src := range c.Sources {
			if strings.HasPrefix(src.place, below) {
				names = append(names, src.Path)
			}
		}
	}
	if id, ok := lostContext(name); ok && len(names) == 0 {
		names = []string{lostPrefix + ContextText(id)}
	}
	if len(names) == 0 {
		return nil, err
	}
	slices.Sort(names)
	return slices.Compact(names), nil // the parts of a list have the same path
}

// absolute returns path as an absolute path. A relative path is resolved against dir, or against the working directory
// if dir is empty.
func absolute(dir, path string) string {
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, path)
	}
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

const lostPrefix = "base64:"

// lostContext parses text as a context ID, even if the publisher has no record of that ID. After the prefix "base64:"
// (lostPrefix), any base64 is accepted. Without the prefix, only forms that are unlikely to be a file path are
// accepted: padded base64, hexadecimal of at least 16 bytes, or a CID or multihash in base64.
func lostContext(text string) (id []byte, ok bool) {
	text, given := strings.CutPrefix(text, lostPrefix)
	if id, err := hex.DecodeString(text); err == nil && len(id) >= 16 && !given {
		return id, len(id) <= schema.MaxContextIDBytes
	}
	id, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(id) == 0 || len(id) > schema.MaxContextIDBytes {
		return nil, false
	}
	_, noCID := cid.Cast(id)
	_, noHash := multihash.Cast(id)
	return id, given || strings.HasSuffix(text, "=") || noCID == nil || noHash == nil
}

// find looks up published content by path (relative to dir), context ID or root CID. The returned source is nil unless
// the name is a path.
func (x *catalog) find(dir, name string) (c *content, src *source, err error) {
	if name == "" { // filepath.Abs would return the working directory
		return nil, nil, ErrNotPublished
	}
	probe := sourceAt(absolute(dir, name))
	// If a symbolic link has been changed, the path can match more than one content item. Prefer the item that was
	// published under this exact path.
	for _, holder := range x.publishedFrom(probe) {
		if match := holder.source(probe); src == nil || match.Path == probe.Path {
			c, src = holder, match
		}
	}
	if c == nil {
		c, err = x.byName(name)
	}
	return c, src, err
}

// byName finds published content by context ID or root CID. For the ID of a list, it returns one of the parts. For a part of
// divided content, it returns that content.
func (s *state) byName(name string) (*content, error) {
	var ids [][]byte
	asIs := func(name string) ([]byte, error) { return []byte(name), nil }
	for _, decode := range []func(string) ([]byte, error){
		asIs, hex.DecodeString, base64.StdEncoding.DecodeString, base64.RawStdEncoding.DecodeString,
		base64.URLEncoding.DecodeString, base64.RawURLEncoding.DecodeString,
	} {
		id, err := decode(strings.TrimPrefix(name, lostPrefix))
		if err != nil {
			continue
		}
		if c := s.contents[string(id)]; c != nil {
			return s.owner(c), nil
		}
		ids = append(ids, id)
	}
	for _, id := range ids {
		if parts := s.parts(id); len(parts) > 0 {
			return s.owner(parts[0]), nil
		}
	}
	root, err := userinput.CID(name)
	if err != nil {
		return nil, ErrNotPublished
	}
	found := slices.DeleteFunc(s.keys(), func(k string) bool {
		return !slices.ContainsFunc(s.contents[k].Sources, func(src *source) bool { return slices.Contains(src.Roots, root) })
	})
	switch len(found) {
	case 0:
		return nil, ErrNotPublished
	case 1:
		return s.contents[found[0]], nil
	}
	return nil, fmt.Errorf("%w has this root: contexts %s and %s",
		ErrAmbiguous, ContextText([]byte(found[0])), ContextText([]byte(found[1])))
}

// ContextText formats a context ID as base64. This form is shown to users and accepted by [Publisher.Remove].
//
// This is an implementation detail of Signpost.
func ContextText(contextID []byte) string { return base64.StdEncoding.EncodeToString(contextID) }
