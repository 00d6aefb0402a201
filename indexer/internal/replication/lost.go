package replication

// A lost member's last report can have names that no log knows any more. Reports alone then never show that the pool has its content again.
// The reader does instead, once it has stored everything that the publisher serves.

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"reflect"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// replacement has the values of admin.Log.Replaces and admin.Log.Superseded.
type replacement struct {
	members    []peer.ID
	superseded segment.Lengths
}

// noteReplacement reports the lost members of a census as replaced, if the log has everything up to a head that was fetched since.
func (m *Member) noteReplacement(cs *census) {
	publisher, lost := cs.order.Publisher, cs.lost
	if cs.replaced.IsZero() || m.ingester.Activity(publisher).Synced.Before(cs.replaced) {
		return
	}
	failing, isAll := m.failingAds(publisher)
	if !isAll {
		return
	}
	// A lost reader may have fetched anything since its last report, unless it had failed to. Other members have fetched nothing.
	var excused []uint64
	for _, member := range lost {
		excused = append(excused, member.Remains.Failing...)
	}
	isExcused := !slices.ContainsFunc(failing, func(ad uint64) bool { return !slices.Contains(excused, ad) })
	var r replacement
	for _, member := range lost {
		isReplaced := isExcused || !member.WasReading
		if member.HasUnknownItems {
			isReplaced = isExcused && m.hasReadSameChain(publisher, member.Remains) || m.hasSameItems(publisher, member.Remains)
		}
		if isReplaced {
			r.members = append(r.members, member.ID)
		}
	}
	if len(r.members) > 0 {
		r.superseded = cs.superseded
	}
	m.setReplacement(publisher, r)
}

// hasReadSameChain reports whether the log has all advertisements from which a lost member can have had items.
func (m *Member) hasReadSameChain(publisher peer.ID, lost roleops.Remains) bool {
	if lost.Unreadable > m.unreadable(publisher) {
		return false
	}
	checkpoint, err := userinput.CID(lost.Checkpoint)
	if err != nil {
		return lost.Checkpoint == ""
	}
	known, err := m.cfg.Store.InChain(publisher, checkpoint)
	return known && err == nil
}

// hasSameItems reports whether the log has items of the same advertisements as a lost one had at the same head. The advertisements that
// cannot be read again, on an abandoned branch or in a gap, then have no items that are missing.
func (m *Member) hasSameItems(publisher peer.ID, lost roleops.Remains) bool {
	reader := m.cfg.Store.Reader
	if lost.Digest == 0 || apiform.CID(reader.Reading(publisher).Newest) != lost.Checkpoint || reader.Work(publisher).Unstored > 0 {
		return false
	}
	digest, err := m.logs.LiveDigest(publisher)
	return err == nil && digest == lost.Digest
}

// unreadable returns the value of roleops.Remains.Unreadable.
func (m *Member) unreadable(publisher peer.ID) uint64 {
	head := m.logs.Head(publisher)
	if head.IsConverted {
		return head.Reading.Forks + 1
	}
	return head.Reading.Forks
}

// maxFailing limits roleops.Remains.Failing.
const maxFailing = 32

// failingAds returns the value of roleops.Remains.Failing, and reports whether the log has no other work.
func (m *Member) failingAds(publisher peer.ID) (fingerprints []uint64, isAll bool) {
	reader := m.cfg.Store.Reader
	work := reader.Work(publisher)
	if work.Unread+work.Unstored > maxFailing || m.Duty(publisher) == placement.Follow {
		return nil, false
	}
	unread, unreadErr := reader.Unread(publisher, maxFailing)
	unstored, unstoredErr := reader.Backlog(publisher, facts.Position{}, maxFailing)
	for _, ad := range slices.Concat(unread, unstored) {
		if ad.Trouble.Attempts > 0 {
			sum := sha256.Sum256(ad.CID.Bytes())
			fingerprints = append(fingerprints, binary.BigEndian.Uint64(sum[:]))
		}
	}
	isAll = len(fingerprints) == len(unread)+len(unstored) && !work.NeedsHead && !work.IsLocal
	return fingerprints, isAll && unreadErr == nil && unstoredErr == nil
}

func (m *Member) setReplacement(publisher peer.ID, r replacement) {
	m.mu.Lock()
	c := m.chains[publisher]
	isChange := c != nil && !reflect.DeepEqual(c.replacement, r)
	m.mu.Unlock()
	if !isChange || len(r.members) > 0 && m.cfg.Store.Sync() != nil { // the report must already have the new items
		return
	}
	m.mu.Lock()
	c.replacement = r
	m.mu.Unlock()
	m.cfg.Store.ChangeLog.Note(publisher)
}

// WithLostItems returns those of the publishers whose logs have live items that no responding member has, and that have not been stored
// again.
func (m *Member) WithLostItems(ctx context.Context, publishers []peer.ID) map[peer.ID]bool {
	own, wanted := make(map[peer.ID]segment.Report), make(map[peer.ID][]peer.ID)
	lost := make(map[peer.ID]bool)
	for _, publisher := range publishers {
		report, err := m.logs.Report(publisher)
		lost[publisher] = err != nil
		isStoredAgain := report.HasDuplicates && m.cfg.Store.Reader.Work(publisher).Unstored == 0
		if err != nil || isStoredAgain || placement.Covers([]segment.Report{report}, placement.Logged(report)) {
			continue
		}
		own[publisher] = report
		for _, member := range m.mayKeep(publisher) {
			wanted[member] = append(wanted[member], publisher)
		}
	}
	others := m.survey(ctx, wanted).Members
	for publisher, report := range own {
		all := []segment.Report{report}
		for _, member := range others {
			all = append(all, member.Reports[publisher])
		}
		lost[publisher] = !placement.Covers(all, placement.Logged(report))
	}
	return lost
}

// Unreplicated returns the publishers of which this indexer has items that no other has, according to a pool map.
func (m *Member) Unreplicated(pool admin.PoolMap) (publishers []peer.ID) {
	own, others := make(map[peer.ID]segment.Report), make(map[peer.ID][]segment.Report)
	for _, member := range pool.Members {
		for _, p := range member.Publishers {
			switch {
			case p.Log == nil:
			case member.ID == m.cfg.Self:
				own[p.Publisher] = p.Log.Report
			default:
				others[p.Publisher] = append(others[p.Publisher], p.Log.Report)
			}
		}
	}
	for publisher, report := range own {
		if !placement.Covers(others[publisher], report) {
			publishers = append(publishers, publisher)
		}
	}
	slices.Sort(publishers)
	return publishers
}
