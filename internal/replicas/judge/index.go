package judge

import "github.com/signpost-index/signpost/api/admin"

// Shortfall says why a whole index lacks content that it is meant to have. The zero value means that no reason is known. It has no
// free text, because it is public.
type Shortfall struct {
	// Stopped is true if new content cannot be stored. Full is true if the cause is a lack of space.
	Stopped bool `json:",omitzero"`
	Full    bool `json:",omitzero"`
	// These fields are about followed indexes. FirstSync is true during the initial sync, and Behind for a long lag after it. CutOff is
	// true if such an index, or every one of its publishers, is unreachable.
	FirstSync bool `json:",omitzero"`
	Behind    bool `json:",omitzero"`
	CutOff    bool `json:",omitzero"`
	// Lacking is admin.Followed.Lacking, for any followed index.
	Lacking bool `json:",omitzero"`
}

// Sentences explains the shortfall to visitors.
func (s Shortfall) Sentences() (all []string) {
	switch {
	case s.Full:
		all = append(all, "It is full, so new content is not being indexed.")
	case s.Stopped:
		all = append(all, "It is frozen, so new content is not being indexed.")
	}
	switch {
	case s.FirstSync && s.Stopped:
		all = append(all, "Its first sync has not finished, so older content is missing too.")
	case s.FirstSync:
		all = append(all, "It is still in its first sync with the index that it follows.")
	case (s.Behind || s.Lacking && !s.CutOff) && !s.Stopped:
		all = append(all, "It is behind the index that it follows.")
	}
	if s.CutOff {
		all = append(all, "It cannot reach the index that it follows, or that index's publishers.")
	}
	return all
}

// IsOutOfSpace reports whether the cause of a freeze is a full disk or quota.
func IsOutOfSpace(frozenBy admin.FrozenBy) bool {
	return frozenBy == admin.FrozenByPercent || frozenBy == admin.FrozenByFree || frozenBy == admin.FrozenByQuota
}
