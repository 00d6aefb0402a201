package admin

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/userinput"
)

// Paths of the IngestOperator interface, which are Signpost extensions.
const (
	progressPath = "/signpost/v1/progress/" // followed by the publisher
	adsPath      = "/signpost/v1/ads/"      // {ad}/requeue, {ad}/skip

	// MaxTrouble is the maximum length of Progress.Delayed.
	MaxTrouble = 100
	// maxReason limits the length of the reason for skipping an advertisement.
	maxReason = 500
)

// IngestOperator inspects and controls an indexer's ingestion. Both the indexer and Client implement it. It is safe for
// concurrent use.
type IngestOperator interface {
	// Progress reports how far the indexer has applied a publisher's chain, and what delays it. It returns ErrNotFound
	// for an unknown publisher.
	Progress(ctx context.Context, publisher peer.ID) (Progress, error)
	// Requeue tells the indexer to retry a rejected advertisement in the background. It returns ErrNotFound if the
	// advertisement was not rejected, and ErrBusy while a manual sync of the publisher is running.
	Requeue(ctx context.Context, ad cid.Cid) error
	// Skip tells the indexer to give up on an advertisement, and to record the reason. The advertisement must be
	// pending, or must be the one at which a missing section of the chain (a gap) starts. Otherwise Skip returns
	// ErrNotFound. In a pool, Skip affects all replicas.
	Skip(ctx context.Context, publisher peer.ID, ad cid.Cid, reason string) error
}

// Progress is the response to GET /signpost/v1/progress/{publisher}. CIDs are strings, which are empty if undefined.
type Progress struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // known addresses, the primary first
	// Mark is the checkpoint of the chain: the newest ad such that it and all older ads have been processed. Durable is
	// the checkpoint that would survive a power loss.
	Mark     string    `json:",omitempty"`
	MarkTime time.Time `json:",omitzero"`
	Durable  string    `json:",omitempty"`
	Above    int       // number of processed ads that are newer than Mark
	Pending  int       // ads waiting to be applied
	// Delayed lists up to MaxTrouble pending ads that have failed, oldest first. Gaps lists the missing sections of the
	// chain, newest first.
	Delayed []Trouble `json:",omitempty"`
	Gaps    []Trouble `json:",omitempty"`
	// NeverFetched is true if the publisher was announced but has never served a valid head.
	NeverFetched bool `json:",omitempty"`
	// NextTry is when the indexer will retry an unreachable publisher.
	NextTry time.Time `json:",omitzero"`
	// LastError is the publisher's most recent error.
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
	// Running describes the publisher's current sync session, if any.
	Running *Session `json:",omitempty"`
}

// Trouble describes an advertisement that the indexer could not fetch, and when it will retry.
type Trouble struct {
	Ad       string
	Attempts int       `json:",omitempty"`
	Since    time.Time `json:",omitzero"`
	Next     time.Time `json:",omitzero"`
	Reason   string    `json:",omitempty"`
}

// Session holds the counters of a running sync session.
type Session struct {
	Since       time.Time
	Scanned     int   // ads visited while walking the chain back from its head
	Done        int   // ads that were processed, whatever the outcome
	Failed      int   // failed attempts
	Bytes       int64 // total size of the entries fetched
	Multihashes int
	CurrentAd   string `json:",omitempty"`
}

func adAction(r *http.Request, op IngestOperator) error {
	text, action, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, adsPath), "/")
	ad, err := userinput.CID(text)
	if err != nil {
		return kindError{ErrBadRequest, userinput.Refusal("Cannot decode advertisement cid", err)}
	}
	switch action {
	case "requeue":
		return op.Requeue(r.Context(), ad)
	case "skip":
		query := r.URL.Query()
		publisher, err := userinput.PeerID(query.Get("publisher"))
		if err != nil {
			return kindError{ErrBadRequest, "specify the publisher of the chain: ?publisher=<peer ID>"}
		}
		reason := query.Get("reason")
		if reason == "" || len(reason) > maxReason {
			return kindError{ErrBadRequest, "specify a reason of at most 500 bytes: ?reason=<text>"}
		}
		return op.Skip(r.Context(), publisher, ad, reason)
	}
	return kindError{ErrNotFound, "unknown action for an advertisement: want requeue or skip"}
}
