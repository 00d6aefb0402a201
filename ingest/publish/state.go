package publish

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/signpost-index/signpost/ingest/schema"
)

// A state is a snapshot of the publisher between two changes. It is immutable once it is stored in Publisher.current,
// so readers need no lock. Each change is made to a clone of the snapshot.
type state struct {
	head            cid.Cid
	signed          *schema.SignedHead // nil before the first advertisement
	ads             int
	addrs           []string // provider addresses for new advertisements
	advertisedAddrs []string // addresses in the newest advertisement
	metadata        []byte   // default metadata for new contexts
	updated         []byte   // the value last set by UpdateMetadata
	contents        map[string]*content
	withdrawn       int // multihashes of the contexts that were removed since the chain was last pruned
}

// unknownWithdrawn is the value of state.withdrawn if the manifest has none. It is large enough to make pruning due.
const unknownWithdrawn = 1 << 30

func (s *state) clone() *state {
	c := *s
	c.contents = maps.Clone(s.contents)
	return &c
}

// keys returns the context IDs in sorted order.
func (s *state) keys() []string { return slices.Sorted(maps.Keys(s.contents)) }

func (s *state) sign(topic string, key crypto.PrivKey) (err error) {
	s.signed = nil
	if s.head.Defined() {
		s.signed, err = schema.SignHead(s.head, topic, key)
	}
	return err
}

// files returns the set of file names in cars/ that are in use.
func (s *state) files() map[string]bool {
	used := make(map[string]bool)
	for _, c := range s.contents {
		for _, src := range c.Sources {
			used[src.CAR], used[src.Index] = true, true
		}
	}
	delete(used, "") // an unset CAR or Index field is not a file name
	return used
}

// change returns the manifest line that transforms the given previous state into s.
func (s *state) change(p *Publisher, before *state) change {
	c := change{
		Time: time.Now().UTC(), Head: s.head, Ads: s.ads,
		Publisher: p.id.String(), Provider: p.provider.String(), Addrs: s.advertisedAddrs, Metadata: s.updated,
		Withdrawn: &s.withdrawn,
	}
	for _, k := range before.keys() {
		if s.contents[k] == nil {
			c.Drop = append(c.Drop, []byte(k))
		}
	}
	for _, k := range s.keys() {
		if s.contents[k] != before.contents[k] {
			c.Put = append(c.Put, s.contents[k])
		}
	}
	return c
}

// A content is everything that is published under one context ID, together with the paths from which it is published.
// It is immutable once committed.
type content struct {
	ContextID   []byte    `json:"context"`
	Ads         []cid.Cid `json:"ads"`     // advertisements that carry the entries, oldest first
	Entries     []cid.Cid `json:"entries"` // the Entries link of each advertisement in Ads
	Metadata    []byte    `json:"metadata"`
	Multihashes int       `json:"multihashes"`
	Blocks      int       `json:"blocks"`
	Bytes       int64     `json:"bytes"`
	Since       time.Time `json:"since,omitzero"`
	Sources     []*source `json:"sources"` // sorted by path

	// Parts is the ID of the list that has the other multihashes of divided content (divided.go). Ads, Entries and Multihashes exclude
	// them.
	Parts []byte `json:"parts,omitempty"`

	// Forked is set if indexes may have a version of this content that only an abandoned branch of the chain knows (abandoned.go).
	Forked bool `json:"forked,omitempty"`

	// FormerPath is the path from which superseded content was published, unless it is a part of a list. Such content has no sources.
	FormerPath string `json:"formerPath,omitempty"`

	// The remaining fields are set only for a part of a list (list.go), and for superseded content.
	List       []byte `json:"list,omitempty"`       // the ID of the list
	Height     int    `json:"height,omitempty"`     // the length of the chain up to the last of Ads; 0 if unknown
	Superseded bool   `json:"superseded,omitempty"` // other parts have all its multihashes that are still listed
}

// id returns the context ID that Publisher.Contents reports for c. All parts of a list have the same one.
func (c *content) id() []byte {
	if c.List != nil {
		return c.List
	}
	return c.ContextID
}

// source returns the source of c that refers to the same file or directory as o, or nil.
func (c *content) source(o *source) *source {
	if n := slices.IndexFunc(c.Sources, o.samePath); n >= 0 {
		return c.Sources[n]
	}
	return nil
}

// withSource returns a copy of c that includes src, replacing any source for the same file or directory.
func (c *content) withSource(src *source) *content {
	out := c.withoutSource(src)
	out.Sources = append(out.Sources, src)
	slices.SortFunc(out.Sources, func(a, b *source) int { return strings.Compare(a.Path, b.Path) })
	return out
}

// withoutSource returns a copy of c without the source for the same file or directory as src. The copy may have no
// sources.
func (c *content) withoutSource(src *source) *content {
	out := *c
	out.Sources = slices.DeleteFunc(slices.Clone(c.Sources), src.samePath)
	return &out
}

// Content describes the content that is published under one context ID.
type Content struct {
	// ContextID is the sha2-256 multihash of the content's sorted multihashes, or the ID passed to AddMultihashes.
	// For AddList and UpdateList, it is derived from the path.
	ContextID []byte
	// Since is the time at which the content was published.
	Since time.Time
	// Paths are the absolute paths from which this content is published, in sorted order. The slice is empty for
	// content from AddMultihashes.
	Paths []string
	// Roots are the roots of the content's CARs, excluding any whose block is missing.
	Roots []cid.Cid
	// Ads are the advertisements that carry the entries, oldest first. Later advertisements may have updated the
	// metadata. For content in parts, they are grouped by context, and the last one is the newest.
	Ads []cid.Cid
	// Metadata is the current metadata of the context.
	Metadata []byte
	// Multihashes is the number of advertised multihashes. Blocks and Bytes are the number and total size of the
	// blocks.
	Multihashes, Blocks int
	Bytes               int64
	// Problems has one message for each path whose blocks cannot be served. It is normally empty.
	Problems []string
}

func (c *content) describe() Content {
	d := Content{
		ContextID: c.ContextID, Ads: slices.Clone(c.Ads), Metadata: c.Metadata,
		Multihashes: c.Multihashes, Blocks: c.Blocks, Bytes: c.Bytes, Since: c.Since,
	}
	for _, s := range c.Sources {
		if s.Path != "" {
			d.Paths = append(d.Paths, s.Path)
		}
		for _, r := range s.Roots {
			if !slices.Contains(d.Roots, r) {
				d.Roots = append(d.Roots, r)
			}
		}
		if err := s.problem(); err != nil {
			d.Problems = append(d.Problems, err.Error())
		}
	}
	return d
}
