// Package filter replicates an approximate set of each indexer's multihashes to frontends, so that a lookup queries
// only the indexers that may have a result. The sets hold 64-bit fingerprints of multihashes. Identifiers and the
// protocol call a fingerprint a "key", and an indexer a "node".
//
// This is an implementation detail of Signpost. To serve lookups for a pool, use
// [github.com/signpost-index/signpost/api/frontend].
//
// A frontend that has the pool's index secret subscribes to an indexer, and is then called a follower. It downloads the
// existing fingerprints once, region by region, into a [keyset.Set], and long-polls for new ones:
//
//	frontend ── POST /signpost/v1/keys/open ─────────► node   epoch, sequence number
//	         ── GET  /signpost/v1/keys/region ×256 ──►        one region of the set
//	         ── GET  /signpost/v1/keys/tail ─────────►        new fingerprints and a lease
//	         ── GET  /signpost/v1/keys/tail … ───────►        (long poll)
//
// # Guarantees
//
//   - There are no false negatives: [Filter.Lacks] returns true only for content that the indexer has not reported
//     as indexed. Leases enforce this. An advertisement does not become durable, and so is not reported as indexed,
//     until every follower has acknowledged its fingerprints or that follower's 2 s lease has expired. A frontend
//     uses a set only during its lease, measured from when the frontend sent the request. Otherwise it queries the
//     indexer.
//   - An indexer is queried for every lookup if it does not serve fingerprints, if it has a different secret, or if
//     its set does not fit in memory.
//   - Without the secret, fingerprints reveal nothing about multihashes. An indexer serves them only to clients
//     that prove they have the secret.
//
// # Protocol
//
// Requests carry "Authorization: Bearer" with [keyset.Token], which is HMAC-SHA256(index secret, "signpost key
// set") in hex. Other requests get 401. An indexer that runs with --no-filter responds with 404.
//
// A fingerprint is the first 64 bits of the multihash's SipHash-2-4-128, read as a big-endian number. The SipHash
// key is the first 16 bytes of SHA-256("signpost index hash" 0x00 index secret). A region is the set of
// fingerprints with the same first byte.
//
//	POST open?follower=NAME&epoch=E&from=N
//		Subscribes a follower: the indexer retains new fingerprints for it from
//		now on. NAME must be unique and at most 64 bytes. The response is Opened
//		as JSON. To resume after a restart, a frontend sends the epoch E and the
//		sequence number N that it had reached. If the indexer has retained all
//		fingerprints since then, it responds with the same E and N. A frontend
//		that also needs to download regions must first open without E, because
//		only that makes the indexer flush all fingerprints to its regions.
//	GET region?region=R&values=M&from=V
//		Returns the fingerprints of region R (0 to 255) as a keyset.Part of the
//		offsets floor(fingerprint * M / 2^64) - R * M / 256. It includes all that
//		were added before the last open started, and possibly more. M must be a
//		multiple of 256, at most 2^56. The status is 503 if some may be missing.
//		With V, the response is a page of at most 8 Mi offsets, starting at V. If
//		there are more, X-Signpost-Next is the V for the next request.
//	GET tail?epoch=E&follower=NAME&from=N&regions=R
//		Waits up to 0.5 s for fingerprints with sequence number N or higher, and
//		returns them as 8 little-endian bytes each. R optionally selects regions.
//		It is a bitmap of 64 hex digits, whose most significant bit is region 0.
//		X-Signpost-Next is the N for the next request, which acknowledges all
//		earlier fingerprints. X-Signpost-Lease-Ms is how long the follower may
//		rely on its set, measured from when it sent the request. It is 0 if the
//		follower has not caught up. After a 410, the follower must open again.
package filter

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/internal/content/keyset"
)

// The endpoints, all served on an indexer's find listener.
const (
	openPath   = "/signpost/v1/keys/open"
	regionPath = "/signpost/v1/keys/region"
	tailPath   = "/signpost/v1/keys/tail"
)

// Prefix is the common prefix of the paths that NewHandler serves.
const Prefix = "/signpost/v1/keys/"

// mediaKeys is the content type of the responses that carry fingerprints, from regionPath and tailPath.
const mediaKeys = "application/octet-stream"

// Response headers: the lease duration in milliseconds, and the "from" parameter for the next tail or region
// request.
const (
	headerLease = "X-Signpost-Lease-Ms"
	headerNext  = "X-Signpost-Next"
)

// ErrGone means that the indexer no longer retains the requested fingerprints. The frontend must open a new
// subscription.
var ErrGone = errors.New("the indexer has discarded the requested fingerprints")

// Opened is the response to an open request.
type Opened struct {
	Epoch   string // changes when the indexer restarts; sequence numbers are valid only within one epoch
	From    uint64 // sequence number for the first tail request
	Entries uint64 // approximate number of fingerprints
}

// Source provides the fingerprints of an indexer. It is backed by a store.Store.
type Source interface {
	// OpenKeys subscribes the named frontend (a follower), and starts retaining new fingerprints for it.
	OpenKeys(ctx context.Context, follower string) (Opened, error)
	// ScanKeys calls fn with the fingerprints of a region in ascending order.
	ScanKeys(region int, fn func(key uint64)) error
	// FollowKeys waits briefly for fingerprints with the given sequence number or a higher one, and returns them with a
	// lease. It returns ErrGone if those fingerprints are no longer retained.
	FollowKeys(ctx context.Context, epoch, follower string, from uint64) (keys []uint64, lease time.Duration, err error)
}

// pager is implemented by Sources that can start a scan in the middle of a region.
type pager interface {
	// ScanKeysFrom calls fn for each fingerprint in ascending order, starting at the given fingerprint. It stops at the
	// end of the region, or when fn returns false.
	ScanKeysFrom(from uint64, fn func(key uint64) bool) error
}

// resumer is implemented by Sources that let a frontend resume an earlier subscription.
type resumer interface {
	ResumeKeys(epoch, follower string, from uint64) (Opened, error)
}

// Ratio determines the false-positive rate of a new set, which is 1 in Ratio. A set of n fingerprints maps them to
// n*Ratio possible values. The rate rises as the set grows, and the set is rebuilt when the rate exceeds 1 in
// worstRatio.
const (
	Ratio      = 128
	worstRatio = 50
)

// While memory is plentiful, a new set gets the lower false-positive rate of 1 in preciseRatio. Memory is plentiful as
// long as all sets together use at most Config.MemoryBytes/preciseShare. The lower rate costs three more bits per
// fingerprint, and at most 3% of the memory budget in total.
const (
	preciseRatio = 8 * Ratio
	preciseShare = 8
)

// pageValues is the maximum number of values in one page of a region.
const pageValues = 8 << 20

// scanFrom calls pager.ScanKeysFrom, or emulates it if src is not a pager.
func scanFrom(src Source, from uint64, fn func(key uint64) bool) error {
	if src, ok := src.(pager); ok {
		return src.ScanKeysFrom(from, fn)
	}
	more := true
	return src.ScanKeys(int(from>>56), func(key uint64) { more = more && (key < from || fn(key)) })
}

// readPage returns up to limit values of a region, starting at the given offset. It also returns the offset of the
// following page, or 0 if this page is the last.
func readPage(src Source, space keyset.Space, region int, from uint64, limit int) (p *keyset.Part, next uint64, err error) {
	var values []uint64
	err = scanFrom(src, space.First(uint64(region)*space.Width()+from), func(key uint64) bool {
		_, at := space.Split(space.Value(key))
		if len(values) > 0 && values[len(values)-1] == at {
			return true
		}
		if len(values) == limit {
			next = at
			return false
		}
		values = append(values, at)
		return true
	})
	return keyset.NewPart(values, space.Width()), next, err
}
