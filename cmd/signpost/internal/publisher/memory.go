package publisher

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/text"
)

// memoryFile is the file in the data directory that holds a remembered.
const memoryFile = "remembered.json"

// remembered is what later runs must know about earlier ones, beyond what the chain records. Without it, a run that omits a flag would
// replace what was published with that flag.
type remembered struct {
	Version        int
	PublisherAddrs []string `json:",omitempty"` // the last value of --publisher-addr
	ProviderAddrs  []string `json:",omitempty"` // the last value of --provider-addr
	// Imports has the paths that are published with other than the default options.
	Imports map[string]importOptions `json:",omitempty"`
	// Abandoned lists advertisements that an index has reported, that are not in the chain, and for which the content has already been
	// advertised again. The newest is last.
	Abandoned []string `json:",omitempty"`
	// Missed has the time since which lookups miss some content, by index and context ID, until that is confirmed. See missing.go.
	Missed map[string]map[string]time.Time `json:",omitempty"`
}

// importOptions are the flags that determine the blocks of a path.
type importOptions struct {
	Hidden  bool   `json:",omitempty"`
	Profile string `json:",omitempty"` // empty for the default
}

// A memory keeps a remembered in a file. The zero value has no file. It is safe for concurrent use.
type memory struct {
	path string

	mu      sync.Mutex // serializes updates
	current remembered // its slices and maps are replaced, never modified
}

func (m *memory) get() remembered {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

// update applies change, and makes the result durable if it differs.
func (m *memory) update(change func(*remembered)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.current
	next.Version = 1
	change(&next)
	if m.path != "" && !reflect.DeepEqual(next, m.current) {
		if err := durable.ReplaceJSON(m.path, next); err != nil {
			return fmt.Errorf("remember the flags for later runs: %w", err)
		}
	}
	m.current = next
	return nil
}

// Recall reads what earlier runs have remembered in the data directory, and sets Addrs from it unless --publisher-addr is given. It must be
// called once, before Prepare.
func (s *Server) Recall(ctx context.Context, dir string) error {
	s.memory.path = filepath.Join(dir, memoryFile)
	if err := durable.ReadJSON(s.memory.path, &s.memory.current); err != nil {
		return fmt.Errorf("%w; restore the file, or delete it and give the addresses and the options of each path again", err)
	}
	if s.memory.current.Version == 0 { // an earlier release has written the directory
		s.memory.current.ProviderAddrs = s.inferProviderAddrs(ctx)
	}
	earlier := s.memory.current.PublisherAddrs
	if len(s.Addrs) > 0 || s.AutoAddrs || len(earlier) == 0 {
		return nil
	}
	var err error
	if s.Addrs, err = parseAddrs(earlier); err != nil {
		return fmt.Errorf("%s: %w; give --%s", text.Name(s.memory.path), err, cliflag.PublisherAddr)
	}
	s.Reporter.recalled(cliflag.PublisherAddr, earlier)
	return nil
}

// An addGroup is a set of paths that are published with the same options.
type addGroup struct {
	options publish.Options
	paths   []string
}

// groupByOptions determines the options of each of the absolute paths, and remembers them. For the flags that o omits, a published path
// keeps the options of its previous version.
func (s *Server) groupByOptions(o Order, paths []string) ([]addGroup, error) {
	if len(paths) == 0 {
		return nil, nil
	}
	type version struct {
		path     string
		metadata []byte
	}
	published := make(map[string]version) // by path, both as given and with symbolic links resolved
	for _, c := range s.Publisher.Contents() {
		for _, path := range c.Paths {
			published[resolved(path)] = version{path, c.Metadata}
			published[path] = version{path, c.Metadata}
		}
	}
	var groups []addGroup
	err := s.memory.update(func(r *remembered) {
		imports := make(map[string]importOptions)
		maps.Copy(imports, r.Imports)
		maps.DeleteFunc(imports, func(path string, _ importOptions) bool { return published[path].path == "" })
		for _, path := range paths {
			previous, ok := published[path]
			if !ok {
				previous = published[resolved(path)]
			}
			chosen := o.importOptions(r.Imports[previous.path])
			imports[path] = chosen
			options := o.Options
			options.Hidden, options.Profile = chosen.Hidden, chosen.Profile
			if options.Metadata == nil {
				options.Metadata = previous.metadata
			}
			n := slices.IndexFunc(groups, func(g addGroup) bool { return reflect.DeepEqual(g.options, options) })
			if n < 0 {
				n, groups = len(groups), append(groups, addGroup{options: options})
			}
			groups[n].paths = append(groups[n].paths, path)
		}
		maps.DeleteFunc(imports, func(_ string, options importOptions) bool { return options == importOptions{} })
		if !maps.Equal(imports, r.Imports) {
			r.Imports = imports
		}
	})
	return groups, err
}

// importOptions overrides the previous options of a path with the flags that o gives.
func (o Order) importOptions(options importOptions) importOptions {
	options.Hidden = o.Hidden || options.Hidden && !o.NoHidden
	switch o.Profile {
	case "":
	case publish.ProfileKubo:
		options.Profile = ""
	default:
		options.Profile = o.Profile
	}
	return options
}

// resolved returns path with symbolic links resolved, or unchanged if that fails.
func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}
