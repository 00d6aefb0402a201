package publish

import (
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/userinput"
)

// A catalog indexes the contents of a state by path, so that the cost of a batch is not quadratic in its size.
type catalog struct {
	*state
	// byPath maps the paths of sources, as given and with symbolic links resolved, to context IDs. If the state is that
	// of a draft, it may also list contexts that no longer have the path.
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

// add records that src is a source of c.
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

// holders returns the contents that have a source at the same file or directory as probe.
func (x *catalog) holders(probe *source) []*content {
	var found []*content
	for _, id := range slices.Concat(x.byPath[probe.Path], x.byPath[probe.place]) {
		if c := x.contents[id]; c != nil && c.source(probe) != nil && !slices.Contains(found, c) {
			found = append(found, c)
		}
	}
	return found
}

// Named resolves a comma-separated list to names that [Publisher.Remove] accepts.
//
// A published path that contains commas is recognized and not split. A directory that is not published itself expands
// to all published paths below it. A context ID is accepted even if it is not published. For any other name that is not
// published, Named returns no names and [ErrNotPublished]. It returns [ErrAmbiguous] for a root CID that matches
// several contents.
func (p *Publisher) Named(list string) (names []string, err error) { return p.namedIn("", list) }

func init() {
	userinput.Published = func(p any, dir string, lists []string) ([]string, error) {
		return p.(*Publisher).namedIn(dir, lists...)
	}
}

// namedIn is like Named for several lists, with paths that are relative to dir.
func (p *Publisher) namedIn(dir string, lists ...string) (names []string, err error) {
	x := newCatalog(p.now.Load())
	maxCommas := 0 // the most commas in any published path
	for path := range x.byPath {
		maxCommas = max(maxCommas, strings.Count(path, ","))
	}
	for _, list := range lists {
		for parts := strings.Split(list, ","); len(parts) > 0; {
			var name string
			var found []string
			n := min(len(parts), maxCommas+1)
			for ; n > 0; n-- {
				name = strings.TrimSpace(strings.Join(parts[:n], ","))
				if found, err = x.named(dir, name); err == nil {
					break
				}
			}
			if err != nil {
				return nil, fmt.Errorf("%q: %w", name, err)
			}
			names, parts = append(names, found...), parts[n:]
		}
	}
	return names, nil
}

// named resolves one name, relative to dir, to the names to pass to Remove.
func (x *catalog) named(dir, name string) (names []string, err error) {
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
	return names, nil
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

// lostContext parses text as a context ID that the publisher may have no record of. With lostPrefix, it accepts any
// base64. Without it, it accepts only forms that are unlikely to be a file path: padded base64, hexadecimal of at least
// 16 bytes, or a CID or multihash in base64.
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

// find looks up a content by path (relative to dir), context ID or root CID. src is nil unless name is a path.
func (x *catalog) find(dir, name string) (c *content, src *source, err error) {
	if name == "" { // filepath.Abs would return the working directory
		return nil, nil, ErrNotPublished
	}
	probe := sourceAt(absolute(dir, name))
	// If a symbolic link has been changed, several contents can match. Prefer the one published under this exact path.
	for _, holder := range x.holders(probe) {
		if match := holder.source(probe); src == nil || match.Path == probe.Path {
			c, src = holder, match
		}
	}
	if c == nil {
		c, err = x.byName(name)
	}
	return c, src, err
}

// byName finds a content by context ID or root.
func (s *state) byName(name string) (*content, error) {
	asIs := func(name string) ([]byte, error) { return []byte(name), nil }
	for _, decode := range []func(string) ([]byte, error){
		asIs, hex.DecodeString, base64.StdEncoding.DecodeString, base64.RawStdEncoding.DecodeString,
		base64.URLEncoding.DecodeString, base64.RawURLEncoding.DecodeString,
	} {
		if id, err := decode(strings.TrimPrefix(name, lostPrefix)); err == nil && s.contents[string(id)] != nil {
			return s.contents[string(id)], nil
		}
	}
	root, err := cid.Decode(name)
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
func ContextText(contextID []byte) string { return base64.StdEncoding.EncodeToString(contextID) }
