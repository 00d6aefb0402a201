package damage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/branch"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file decides from which members lost postings can be restored.

// askWithin is the timeout for querying all members.
const askWithin = 10 * time.Second

// member is another member's answer.
type member struct {
	url      string
	coverage admin.Coverage
	known    branch.Known
}

// askMembers returns the coverage of the members that respond, and an error if any does not.
func askMembers(ctx context.Context, hc *http.Client, find map[peer.ID]string, own admin.Coverage) (responding []member, err error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	ends := make(map[peer.ID]branch.End)
	for _, replica := range holdings.ReplicasOf(own, nil) {
		ends[replica.Publisher] = replica.End
	}
	urls := slices.Sorted(maps.Values(find))
	members, errs := fetch.All(urls, max(len(urls), 1), func(url string) (member, error) { return askMember(ctx, hc, url, ends) })
	for i, m := range members {
		switch {
		case errs[i] == nil:
			responding = append(responding, m)
		case lost.IsURL(urls[i]):
			err = errors.New("a lost indexer may have had the content")
		default:
			err = fmt.Errorf("ask %s for its content: %w", urls[i], errs[i])
		}
	}
	return responding, err
}

// askMember returns a member's coverage, and finds out whether it is on the same branches as the given ends of this indexer.
func askMember(ctx context.Context, hc *http.Client, url string, ends map[peer.ID]branch.End) (member, error) {
	m := member{url: url}
	server, err := fetch.At(url, hc, "")
	if err != nil {
		return m, err
	}
	client, err := admin.NewClient(url, hc, "")
	if err != nil {
		return m, err
	}
	if m.coverage, err = client.Coverage(ctx); err != nil {
		return m, err
	}
	var questions []branch.Question
	for _, theirs := range holdings.ReplicasOf(m.coverage, nil) {
		if end, shared := ends[theirs.Publisher]; shared && theirs.Log == nil {
			questions = append(questions,
				branch.Question{Own: theirs.End, Other: end, Unasked: theirs.Role != admin.RoleOwner, Parts: theirs.OffChainParts})
		}
	}
	m.known, err = branch.Known{}.Ask(ctx, branch.Client{Server: server}, questions)
	return m, err
}

// sources lists the members from which one publisher's postings can be restored.
type sources struct {
	urls    []string
	contain bool // together they have all of this indexer's content
	all     bool // urls has every other member that keeps the publisher
}

// chooseSources returns the sources for each publisher that has content here. allAnswered is false if members omits any.
func (r *Restorer) chooseSources(own admin.Coverage, members []member, allAnswered bool) map[peer.ID]sources {
	type candidate struct {
		*member
		holdings.Replica
	}
	candidates := make(map[peer.ID][]candidate)
	for i, m := range members {
		for _, replica := range holdings.ReplicasOf(m.coverage, m.known) {
			candidates[replica.Publisher] = append(candidates[replica.Publisher], candidate{&members[i], replica})
		}
	}
	chosen := make(map[peer.ID]sources)
	for _, needed := range holdings.ReplicasOf(own, nil) {
		from := sources{all: allAnswered}
		var complete []holdings.Replica
		for _, c := range candidates[needed.Publisher] {
			if holdings.MayMissRemovals(c.CoveredPublisher, needed.CoveredPublisher) {
				from.all = false
				continue
			}
			from.urls = append(from.urls, c.url)
			if c.coverage.Replicas > 1 && !c.coverage.Incomplete && (r.Member != nil || r.HasCompared(c.coverage.ID, needed.Publisher)) {
				complete = append(complete, c.Replica)
			}
		}
		// A backfill stores content before the ranges include it.
		if request, _, err := r.store.Revisit(needed.Publisher); err != nil || request.Fill {
			whole := *needed.CoveredPublisher
			whole.Ranges = []admin.Range{{}}
			needed.CoveredPublisher = &whole
		}
		from.contain = holdings.Compare(complete, needed, holdings.ReportedContent, 1).Enough()
		chosen[needed.Publisher] = from
	}
	return chosen
}
