package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Role is what an indexer is to a publisher.
type Role string

const (
	// RoleOwner takes new ads. A frozen indexer keeps the role and takes nothing.
	RoleOwner Role = "owner"
	// RoleHolder keeps a part of the publisher's ads: it applies removals and
	// updates to what it holds, answers lookups, and takes nothing new.
	RoleHolder Role = "holder"
)

// MaxBatch is how many publishers one call of a RoleKeeper names at most, and
// MaxOfferedAds how many ads an Offer lists.
const (
	MaxBatch      = 256
	MaxOfferedAds = 1024
)

// Range is a part of a publisher's chain: the ads after From, up to and with
// To. Both are CIDs as text. From empty: from the genesis on. To empty: up to
// the newest, and growing.
type Range struct {
	From string `json:",omitempty"`
	To   string `json:",omitempty"`
}

// PublisherRole is an indexer's role for one publisher, and the part of the chain that the indexer
// has.
type PublisherRole struct {
	Publisher peer.ID
	Role      Role
	Since     time.Time // of the role
	// Addr is where the publisher was last reached, as a multiaddr.
	Addr string `json:",omitempty"`
	// Continued is the indexer its last range was taken over from.
	Continued peer.ID `json:",omitempty"`
	// Ranges are what it holds, the oldest first. One may begin where the one
	// before ends: it was closed there. The last has no To as long as
	// the indexer owns the publisher and is not frozen.
	Ranges []Range
	// Mark is the newest ad with nothing undone at or below it, on disk. Height
	// counts the ads at or below, those of indexers it went on from included.
	Mark   string `json:",omitempty"`
	Height uint64
	// Of an owner that is frozen both are of when the latch fell. Top is the height
	// up to which another has to be to have all this one has, if that is above, and
	// Unsure says that it is not known yet.
	Top    uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Above is the number of advertisements above Mark that an owner has applied. It is an upper bound if Unsure is set.
	Above uint64 `json:",omitzero"`
	// LeftOut is how many ads a frozen owner has passed without taking their content.
	// Passed is the newest ad that it has passed, and PassedHeight the height of that.
	LeftOut      int    `json:",omitzero"`
	Passed       string `json:",omitempty"`
	PassedHeight uint64 `json:",omitzero"`
	// OffChain is true if the indexer has content that other indexers may be unable to fetch from
	// the publisher: the publisher restored a backup or restarted its chain, or the content
	// was imported.
	OffChain bool `json:",omitzero"`
	// OffChainParts names that content. Indexers that name the same part have the same of it. An empty
	// name stands for a part that is not known, and no names for nothing but that.
	OffChainParts []string `json:",omitempty"`
	// Pending are ads that are known and not done: the lag. Gaps are places where
	// the chain breaks off.
	Pending int
	Gaps    int `json:",omitzero"`
	// LeansOn are indexers that have content of ads within its ranges, which it has
	// not. Only indexers with data of an older release report any, until they have
	// fetched it.
	LeansOn []peer.ID `json:",omitempty"`
	// Filling says that the indexer fetches content that it lacks (Backfill).
	Filling bool `json:",omitzero"`
	// MultihashesPerSecond are those taken from entries while the publisher was
	// owned and followed as it publishes, a mean over the last twelve hours that
	// fades; RateWeight, 0 to 1, is how much of that time, faded alike, that was so.
	// Multihashes are those since the indexer was set up.
	MultihashesPerSecond float64
	RateWeight           float64
	Multihashes          uint64
	// NeverFetched: the indexer has asked the publisher, and never got a valid head. LastError says
	// why.
	NeverFetched bool   `json:",omitzero"`
	LastError    string `json:",omitempty"`
	// Awaited is true if the publisher has announced a new ad, and the indexer cannot fetch its head.
	Awaited bool `json:",omitzero"`
	// IndexSeconds is how long the newest announced ad took until it was indexed, or how long ads
	// have waited by now if that is longer; absent if the indexer does not know.
	IndexSeconds float64 `json:",omitzero"`
}

// Roles is the answer of GET /signpost/v1/roles.
type Roles struct {
	// Version changes whenever a role or a range does, not with progress.
	Version    string
	Publishers []PublisherRole // by publisher
	// Unassigned is content in the store that none of the roles covers. It is absent if there is none.
	Unassigned *Unassigned `json:",omitempty"`
}

// MaxUnassigned is the maximum length of each list in Unassigned.
const MaxUnassigned = 100

// Unassigned describes content that lookups find at an indexer and that the pool cannot move to
// another indexer. An indexer that reports any is never drained, and cannot be removed while it runs.
type Unassigned struct {
	// Publishers have records in the store, and the indexer neither owns nor holds them.
	Publishers []peer.ID `json:",omitempty"`
	// Relayed are providers whose records a storetheindex daemon keeps at the indexer.
	Relayed []peer.ID `json:",omitempty"`
	// Unreadable is true if the store could not be read, so that its content is unknown.
	Unreadable bool `json:",omitzero"`
}

// Offer tells the next owner of a publisher where to go on.
type Offer struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // where the publisher is reached
	// Mark is where to go on: everything up to it is here. Empty: nothing is, and
	// the whole chain is new. Height is that of PublisherRole.
	Mark   string `json:",omitempty"`
	Height uint64
	// Chain and ChainHeight are the place of Mark, as far as it is known: the same
	// on all indexers (find.Position).
	Chain       []byte `json:",omitempty"`
	ChainHeight uint64 `json:",omitzero"`
	// Applied is empty, and ignored in what older indexers offer: the next owner fetches
	// everything above Mark.
	Applied []string `json:",omitempty"`
	// Providers are the publisher's, each as GET /providers shows it.
	Providers []json.RawMessage `json:",omitempty"`
	// Error says why this publisher cannot be offered; the rest is empty then.
	Error string `json:",omitempty"`
}

// TakeOver tells an indexer to go on with publishers where From stopped.
type TakeOver struct {
	From   peer.ID
	Offers []Offer // at most MaxBatch
}

// Outcome is what became of one publisher of a batch. Error is empty if it is
// done.
type Outcome struct {
	Publisher peer.ID
	Error     string `json:",omitempty"`
}

// PoolMap says which indexers had which publishers when the assigner last read them.
// The assigner leaves it at the indexers. After a restart it shows whether a publisher
// is new, or is on an indexer that is down.
type PoolMap struct {
	Version  uint64 // grows
	Time     time.Time
	Assigner peer.ID `json:",omitempty"`
	Members  []MappedMember
	// Added are the lines by which an operator added members to those of the pool file.
	Added []string `json:",omitempty"`
	// Replicas is the number of replicas that the pool keeps of each publisher by default.
	Replicas int `json:",omitzero"`
	// Summary replaces Members in the map of a large pool. It lists the members without their publishers.
	Summary []MemberSummary `json:",omitempty"`
	// Packed accompanies Summary at a few indexers. It is the map with Members, as gzipped JSON.
	Packed []byte `json:",omitempty"`
}

// MappedMember is one indexer of a PoolMap.
type MappedMember struct {
	ID         peer.ID
	Admin      string // base URL of its admin API
	Find       string `json:",omitempty"` // base URL of its find API
	Plain      bool   `json:",omitzero"`  // it has no roles API
	Frozen     bool   `json:",omitzero"`
	Draining   bool   `json:",omitzero"` // an operator wished it empty
	Publishers []MappedPublisher
	// HeldUntil is until when the indexer is sure to stay frozen, by the assigner's clock (Node.Hold).
	HeldUntil time.Time `json:",omitzero"`
}

// MemberSummary has the fields of a MappedMember that other indexers need.
type MemberSummary struct {
	ID    peer.ID `json:",omitempty"`
	Find  string  `json:",omitempty"`
	Plain bool    `json:",omitzero"`
}

// MappedPublisher is what an indexer was to a publisher.
type MappedPublisher struct {
	Publisher peer.ID
	Role      Role
	Continued peer.ID `json:",omitempty"`
	Ranges    []Range
	Height    uint64    `json:",omitzero"` // as in PublisherRole, when the map was made
	LeansOn   []peer.ID `json:",omitempty"`
	// The rest is as in PublisherRole.
	Top           uint64   `json:",omitzero"`
	Unsure        bool     `json:",omitzero"`
	Mark          string   `json:",omitempty"`
	Addr          string   `json:",omitempty"`
	OffChain      bool     `json:",omitzero"`
	OffChainParts []string `json:",omitempty"`
}

// Coverage is the answer of GET /signpost/v1/coverage: what of which chain an
// indexer owns or holds, and when that was so.
type Coverage struct {
	ID      peer.ID
	Version string // as in Roles
	AsOf    time.Time
	Frozen  bool
	// HeldSeconds is how long from AsOf the indexer is sure to stay frozen, whether it
	// runs or not (Node.Hold).
	HeldSeconds float64 `json:",omitzero"`
	// Replicas is the pool's number of replicas, if that is at least 2 and Publishers accounts for all of the indexer's
	// content. The pool then reports nothing as indexed that is neither replicated nor in a recent Coverage, so a
	// frontend may rely on this Coverage after the indexer has stopped responding.
	Replicas   int                `json:",omitzero"`
	Publishers []CoveredPublisher // by publisher
}

// CoveredPublisher is the part of one publisher's chain that an indexer has.
type CoveredPublisher struct {
	Publisher peer.ID
	Role      Role
	Ranges    []Range
	// Mark is the newest ad with nothing undone at or below it, in Ranges; Height
	// counts the ads of the whole chain up to it. Gaps are ads, or the tops of
	// missing stretches of the chain, that are not held, at most MaxOfferedAds;
	// More says that there are others.
	Mark   string `json:",omitempty"`
	Height uint64 `json:",omitzero"`
	// Top, of a frozen owner, is the height up to which another has to be to have
	// all this one has, if that is above Height.
	Top  uint64   `json:",omitzero"`
	Gaps []string `json:",omitempty"`
	More bool     `json:",omitzero"`
	// Above and Unsure are those of PublisherRole.
	Above  uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Passed is the newest ad that the indexer has followed without its content, if that is above Mark.
	Passed string `json:",omitempty"`
	// OffChain and OffChainParts are those of PublisherRole.
	OffChain      bool     `json:",omitzero"`
	OffChainParts []string `json:",omitempty"`
	// Lacks are ads within Ranges whose content only another indexer has. Only
	// indexers with data of an older release report any, until they have fetched it.
	// Also names ads after Ranges, if there is content of some here.
	Lacks []Lack   `json:",omitempty"`
	Also  []string `json:",omitempty"`
}

// Lack names ads whose content one other indexer has.
type Lack struct {
	Indexer peer.ID
	Ads     []string
}

// RoleKeeper has the methods by which the assigner reads and moves the roles of a Signpost indexer.
// The indexer implements it, and so does the Client. Batches name at most MaxBatch publishers; an
// error is about the whole batch, outcomes are in its order. The assigner can repeat all calls. It
// is safe for concurrent use.
type RoleKeeper interface {
	// Roles returns nil if the version is still the given one.
	Roles(ctx context.Context, version string) (*Roles, error)
	// Close makes the indexer a holder of publishers that it owns: it takes no more of
	// their new content. It returns an offer for each, also if it was a holder
	// already, with what the next owner has to know. The change is on disk before it
	// returns.
	Close(ctx context.Context, publishers []peer.ID) ([]Offer, error)
	// TakeOver makes the indexer the owner of publishers that another indexer has closed.
	TakeOver(ctx context.Context, t TakeOver) ([]Outcome, error)
	// Open makes the indexer the owner of publishers that it holds, or of new ones. The indexer
	// then fetches the content that it skipped as a holder.
	Open(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Backfill has the indexer fetch the advertisements before its ranges, down to the genesis, in
	// the background.
	Backfill(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Release has the indexer give up its role for the publishers, and remove their content.
	Release(ctx context.Context, publishers []peer.ID) ([]Outcome, error)
	// Coverage says what the indexer owns and holds.
	Coverage(ctx context.Context) (Coverage, error)
	// PoolMap returns the pool map that an assigner left last, or ErrNotFound. SetPoolMap replaces
	// an older map, and keeps a newer one.
	PoolMap(ctx context.Context) (PoolMap, error)
	SetPoolMap(ctx context.Context, m PoolMap) error
}

// Paths of a RoleKeeper, all ours. CoveragePath is served on the find listener
// of an indexer too.
const (
	RolesPath    = "/signpost/v1/roles"
	CoveragePath = "/signpost/v1/coverage"
	PoolMapPath  = "/signpost/v1/poolmap"
	// PoolStatePath serves the copy of the pool's intents that an indexer stores for the assigners.
	PoolStatePath = "/signpost/v1/poolstate"

	closePath    = RolesPath + "/close"
	takeOverPath = RolesPath + "/takeover"
	openPath     = RolesPath + "/open"
	backfillPath = RolesPath + "/backfill"
	releasePath  = RolesPath + "/release"
)

const (
	// maxTakeOver bounds the body of a takeover: a batch that lists all ads it may
	// takes 17 MB.
	maxTakeOver = 32 << 20
	// MaxPoolMapBytes bounds a PoolMap as JSON.
	MaxPoolMapBytes = 64 << 20
	// maxVersionText bounds the version a caller names.
	maxVersionText = 256
)

// limitBodies bounds the bodies of requests by their path.
func limitBodies(h http.Handler) http.Handler {
	limits := map[string]int64{takeOverPath: maxTakeOver, PoolMapPath: MaxPoolMapBytes, PoolStatePath: MaxPoolMapBytes}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, cmp.Or(limits[r.URL.Path], maxRequestBody))
		h.ServeHTTP(w, r)
	})
}

// NewCoverageHandler serves CoveragePath without authentication. It logs failures to
// the Logger of cfg.
func NewCoverageHandler(k RoleKeeper, cfg HandlerConfig) http.Handler {
	h := newHandler(nil, cfg)
	return h.serve(methods{http.MethodGet: coverage(k)})
}

func coverage(k RoleKeeper) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		c, err := k.Coverage(r.Context())
		c.Publishers = whole(c.Publishers)
		return c, err
	}
}

// rolesSince answers 204 if the version is the one the caller has.
func rolesSince(r *http.Request, k RoleKeeper) (any, error) {
	version := r.URL.Query().Get("version")
	if len(version) > maxVersionText {
		version = "" // none of ours
	}
	roles, err := k.Roles(r.Context(), version)
	if err != nil || roles == nil {
		return http.StatusNoContent, err
	}
	roles.Publishers = whole(roles.Publishers)
	return roles, nil
}

// batch answers a call about several publishers, unless check refuses it.
func batch[In, Out any](check func(In) error, call func(context.Context, In) ([]Out, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		var in In
		if err := readBody(r, &in); err != nil {
			return nil, err
		}
		if err := check(in); err != nil {
			return nil, badRequest(err)
		}
		out, err := call(r.Context(), in)
		return whole(out), err
	}
}

func checkBatch[T any](list []T) error {
	if len(list) > MaxBatch {
		return fmt.Errorf("batch of %d publishers, at most %d", len(list), MaxBatch)
	}
	return nil
}

func checkTakeOver(t TakeOver) error {
	for _, o := range t.Offers {
		if len(o.Applied) > MaxOfferedAds {
			return fmt.Errorf("%d applied advertisements of %s, at most %d", len(o.Applied), o.Publisher, MaxOfferedAds)
		}
	}
	return checkBatch(t.Offers)
}

// errNoBody is the error of readBody for an empty body, in the words of package json.
var errNoBody error = &kindError{ErrBadRequest, "unexpected end of JSON input"}

// readBody reads JSON with peer IDs in it. Fields that are not known are passed
// over, so that a newer assigner may add some.
func readBody(r *http.Request, v any) error {
	b, err := io.ReadAll(r.Body)
	if err != nil {
		return badRequest(err)
	}
	if len(b) == 0 {
		return errNoBody
	}
	if longText(b) {
		return badRequest(errors.New("peer ID or CID too long"))
	}
	if err := json.Unmarshal(b, v); err != nil {
		return badRequest(err)
	}
	return nil
}

// longText tells whether JSON has a string that would be taken for base58 and
// is longer than any peer ID: decoding takes time in the square of its length.
func longText(b []byte) bool {
	for {
		at := bytes.IndexByte(b, '"')
		if at < 0 {
			return false
		}
		b = b[at+1:]
		if len(b) > maxPeerText && (b[0] == '1' || b[0] == 'Q') && bytes.IndexByte(b[:maxPeerText], '"') < 0 {
			return true
		}
	}
}
