// Package filter tells frontends which keys an indexer has, so that a lookup asks only
// the indexers that may have the key.
//
// A frontend that has the pool's index secret opens the keys of a node, reads them
// once, region by region, as a [keyset.Set], and follows what is put from then on:
//
//	frontend ── POST /signpost/v1/keys/open ─────────► node   epoch, from
//	         ── GET  /signpost/v1/keys/region ×256 ──►        a part of the set
//	         ── GET  /signpost/v1/keys/tail ─────────►        keys, and a lease
//	         ── GET  /signpost/v1/keys/tail … ───────►        (waits for keys)
//
// What it promises:
//
//   - [Filter.Lacks] is true only of a key that the node has not reported as
//     indexed. The node reports an advertisement as indexed only once each frontend with a
//     lease has its keys. A frontend uses a set only while the set's lease lasts, counted
//     from when the frontend sent the request. After that the frontend asks the node itself.
//   - A node that does not offer its keys, or has another secret, or whose set
//     finds no room, is asked itself always.
//   - Keys tell nothing of multihashes without the secret, and a node gives them only to
//     callers that have the secret.
//
// # On the wire
//
// Requests carry "Authorization: Bearer" and [keyset.Token], the hex of
// HMAC-SHA256(index secret, "signpost key set"). Other callers get 401, and all
// get 404 from a node with --no-filter. A key is the first 64 bits, read as a
// big-endian number, of SipHash-2-4-128 of the multihash under the first 16 bytes
// of SHA-256("signpost index hash" 0x00 index secret).
//
//	POST open?follower=NAME&epoch=E&from=N
//		NAME has up to 64 bytes, and no other follower has it. The answer is Opened
//		as JSON. The node keeps keys that are put from now on for the follower. A
//		frontend that starts again sends the epoch E and the number N that it had
//		reached. If the node has kept all keys since then, it answers with the same E
//		and N, and the frontend goes on there. A frontend that also has to read regions
//		opens without E first: only then does the node write all keys to them.
//	GET region?region=R&values=M&from=V
//		The keys whose first byte is R, 0 to 255: all that were put before the last
//		open began, and maybe more, as floor(key * M / 2^64) - R * M / 256. M is a
//		multiple of 256 up to 2^56. Package keyset draws the bytes. 503 if something
//		may be missing. With V the answer has only values from V on, and no more than
//		8 Mi. X-Signpost-Next is then the V of the next call, if there are more.
//	GET tail?epoch=E&follower=NAME&from=N&regions=R
//		Waits up to half a second for keys from number N on: 8 bytes each,
//		little-endian. With R the answer has only keys of these regions: 64 hex digits,
//		of which the first stands for regions 0 to 3, its highest bit for region 0.
//		X-Signpost-Next is the N of the next call, which confirms that all before has
//		arrived. For X-Signpost-Lease-Ms from when it sent this
//		request, the follower may rely on the keys it has; 0 if some are still to
//		come. 410: open anew.
//
// No ad becomes durable, so none is reported as indexed, before each follower
// with a lease has confirmed its keys or its lease of 2 s is over.
package filter

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/keyset"
)

// Paths, all on the find listener of a node.
const (
	openPath   = "/signpost/v1/keys/open"
	regionPath = "/signpost/v1/keys/region"
	tailPath   = "/signpost/v1/keys/tail"
)

// Prefix is what all paths begin with.
const Prefix = "/signpost/v1/keys/"

// mediaKeys is what regions and tails are sent as.
const mediaKeys = "application/octet-stream"

// How many milliseconds the frontend's lease lasts, and where the next tail or the next page of
// a region begins.
const (
	headerLease = "X-Signpost-Lease-Ms"
	headerNext  = "X-Signpost-Next"
)

// ErrGone: the node has not kept keys that are wanted. They have to be opened anew.
var ErrGone = errors.New("keys are gone")

// Opened is the answer of opening keys.
type Opened struct {
	Epoch   string // of this life of the node
	From    uint64 // where the tail begins
	Entries uint64 // about how many keys there are
}

// Source gives the keys of a node: store.Store.
type Source interface {
	// OpenKeys begins to keep what is put from now on for a follower.
	OpenKeys(ctx context.Context, follower string) (Opened, error)
	// ScanKeys calls fn with the keys of a region, ascending.
	ScanKeys(region int, fn func(key uint64)) error
	// FollowKeys waits a while for keys from a number on. ErrGone.
	FollowKeys(ctx context.Context, epoch, follower string, from uint64) (keys []uint64, lease time.Duration, err error)
}

// pager is a Source that can begin within a region.
type pager interface {
	// ScanKeysFrom calls fn with the keys of a region from one of them on, until fn returns
	// false.
	ScanKeysFrom(from uint64, fn func(key uint64) bool) error
}

// resumer is a Source that lets a follower go on where an earlier one has stopped.
type resumer interface {
	ResumeKeys(epoch, follower string, from uint64) (Opened, error)
}

// Ratio is how many values a set's space has for each key when it is made, and
// worstRatio how many there are when it is made anew: 1 in so many other keys
// is taken to be in it.
const (
	Ratio      = 128
	worstRatio = 50
)

// While all sets together take less than a sharpShare of Config.MemoryBytes, a new one gets sharpRatio
// instead, for three bits more a key. That takes 3 % of the memory from later sets at most.
const (
	sharpRatio = 8 * Ratio
	sharpShare = 8
)

// pageValues is how many values a page of a region has at most.
const pageValues = 8 << 20

// scanFrom calls fn with the keys of a region from one of them on, until fn returns false.
func scanFrom(src Source, from uint64, fn func(key uint64) bool) error {
	if src, ok := src.(pager); ok {
		return src.ScanKeysFrom(from, fn)
	}
	more := true
	return src.ScanKeys(int(from>>56), func(key uint64) { more = more && (key < from || fn(key)) })
}

// page is what a region of a source has from a value on, up to so many values. The next page
// begins at next; 0: there is none.
func page(src Source, space keyset.Space, region int, from uint64, most int) (p *keyset.Part, next uint64, err error) {
	var values []uint64
	err = scanFrom(src, space.First(uint64(region)*space.Width()+from), func(key uint64) bool {
		_, at := space.Split(space.Value(key))
		if len(values) > 0 && values[len(values)-1] == at {
			return true
		}
		if len(values) == most {
			next = at
			return false
		}
		values = append(values, at)
		return true
	})
	return keyset.NewPart(values, space.Width()), next, err
}
