package rows

import (
	"bytes"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"
)

// Verdict is the outcome of an advertisement, as the APIs and the metrics know it. The ledgers of formats 8 to 10 store these values.
type Verdict uint8

const (
	// Pending means that a chain walk has found the ad, and it is waiting to be applied.
	Pending Verdict = iota + 1
	// Applied means that the ad's effect is in the store.
	Applied
	// Superseded means that the ad was skipped because a newer ad removes its context.
	Superseded
	// Rejected means that the ad is permanently unusable. The reason is stored.
	Rejected
	// SkippedFrozen means that the ad was processed while the store did not accept content. Its multihashes
	// were not stored. If its record already existed, the metadata was updated.
	SkippedFrozen
	// MarkedDone means that this store has not applied the ad, but no longer waits for it, because the checkpoint was set to this ad or
	// to a newer one.
	MarkedDone
)

var verdictNames = [...]string{"unknown", "pending", "applied", "superseded", "rejected", "skipped-frozen", "marked-done"}

// String returns the name of the verdict, as used in logs and test scripts.
func (v Verdict) String() string {
	if int(v) >= len(verdictNames) {
		return verdictNames[0]
	}
	return verdictNames[v]
}

// ledgerEpoch is 2025-01-01 in Unix milliseconds. Some times are encoded relative to it.
const ledgerEpoch = 1_735_689_600_000

// Trouble is the retry state of an ad or a chain walk, and is stored in the row of that ad or walk. The zero
// value means that nothing has failed.
type Trouble struct {
	Attempts uint32
	Since    time.Time // time of the first failure
	Next     time.Time // earliest time of the next attempt
	Reason   string    // last error, truncated to 1 KiB
}

// IsZero reports whether no failure is recorded.
func (t Trouble) IsZero() bool {
	return t.Attempts == 0 && nanos(t.Since) == 0 && nanos(t.Next) == 0 && t.Reason == ""
}

// fields encodes or decodes a Trouble. The zero Trouble is encoded as no bytes, and the reason is truncated to
// MaxReasonBytes.
func (t *Trouble) fields(c *codec) {
	if !c.hasOptional(!t.IsZero()) {
		return
	}
	c.uint32(&t.Attempts)
	c.time(&t.Since)
	c.time(&t.Next)
	reason := CutReason(t.Reason)
	text(c, &reason, MaxReasonBytes)
	if c.reading {
		t.Reason = reason
	}
	c.require(!t.IsZero())
}

// MaxReasonBytes is the maximum length of a stored reason or error text.
const MaxReasonBytes = 1 << 10

// CutReason converts s to valid UTF-8 and truncates it to at most MaxReasonBytes.
func CutReason(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= MaxReasonBytes {
		return s
	}
	n := MaxReasonBytes
	for !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n]
}

// MaxCursorBytes is the maximum length of the resume point of an upload or an import.
const MaxCursorBytes = 512

// ImportedReason is the reason in the outcome of an advertisement that storetheindex had applied before an import.
const ImportedReason = "imported from storetheindex"

// IsPlaceholder reports whether a checkpoint is a placeholder instead of a real advertisement. Formats 8 to 10 had placeholders for content
// whose position in its chain was unknown, and a converted log keeps such a checkpoint until its chain is read. No publisher serves one.
func IsPlaceholder(mark cid.Cid) bool {
	return mark.Defined() && mark.Prefix().MhType == multihash.IDENTITY && bytes.Contains(mark.Hash(), []byte("unknown position "))
}
