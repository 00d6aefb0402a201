package intake

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/text"
)

// maxProbes limits concurrent probes, because each may dial 16 addresses for 30 s.
const maxProbes = 8

// Probe fetches from an announced publisher as a sync would, and describes what is wrong.
func (in *Receiver) Probe(ctx context.Context, a message.Announce) (any, error) {
	select {
	case in.probes <- struct{}{}:
		defer func() { <-in.probes }()
	default:
		return nil, fmt.Errorf("%d probes are running: try again later", maxProbes)
	}
	if err := in.probeLimits.admit(ctx, a.Publisher); err != nil {
		return nil, err
	}
	verdict := in.cfg.Client.Probe(ctx, a.Publisher)
	in.probeLimits.refund(ctx, a.Publisher, verdict)
	if remarks := in.probeRemarks(a, verdict); len(remarks) > 0 {
		isFaulty := func(at ipnihttp.AddressVerdict) bool { return !at.OK || at.Head != verdict.Head }
		if slices.ContainsFunc(verdict.Addresses, isFaulty) {
			remarks = append(remarks, verdict.Summary)
		}
		verdict.Summary = strings.Join(remarks, "; ")
	}
	return verdict, nil
}

// probeRemarks returns reasons why a publisher's content may not be indexed even though a probe succeeded. The probe
// itself cannot find these reasons, because it fetches only the newest advertisement.
func (in *Receiver) probeRemarks(a message.Announce, verdict ipnihttp.Verdict) (remarks []string) {
	if !verdict.OK {
		return nil
	}
	if a.Head.Defined() && a.Head.String() != verdict.Head {
		if _, known, err := in.cfg.Store.AdState(a.Head); err == nil && !known {
			remarks = append(remarks, fmt.Sprintf("the signed head is %s, not the announced %s: if a cache serves an old head,"+
				" the content is indexed when the cache expires", verdict.Head, a.Head))
		}
	}
	progress := in.cfg.Store.ProgressSummary(a.Publisher.ID)
	failure, _ := in.cfg.Store.PublisherError(a.Publisher.ID)
	if failure != "" && (progress.Pending > 0 || len(progress.Scans) > 0) {
		remarks = append(remarks, "the newest advertisement can be fetched, but part of the chain is not indexed yet; the last error: "+
			text.Cause(failure))
	}
	return remarks
}
