package diskwatch

import (
	"regexp"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/api/admin"
)

// This file converts between the reason for a freeze and the text that the store keeps. Other releases read and write that text too, so
// its format is fixed: the cause, a colon and a description. No other code looks inside it.

// RestartReason is the reason for the hold that an indexer starts when it shuts down.
const RestartReason = "it is being restarted"

// reason says why an indexer is frozen. The zero value means that there is no reason, or that an old release has stored none.
type reason struct {
	by          admin.FrozenBy
	description string

	// parseReason derives the remaining fields from the description.
	quota   quotaSize // the quota that was full; empty for other causes
	restart bool      // the freeze is the maintenance hold of a restart
}

// quotaSize is the size of a quota, rounded as in a stored reason.
type quotaSize string

func quotaSizeOf(bytes uint64) quotaSize { return quotaSize(humanize.IBytes(bytes)) }

// phrase returns the words that name the quota in the description of a freeze.
func (q quotaSize) phrase() string { return "of the " + string(q) + " quota" }

var quotaPhrase = regexp.MustCompile(`of the ([0-9.]+ \w+) quota`)

// String returns the text that the store keeps.
func (r reason) String() string { return string(r.by) + ": " + r.description }

// parseReason is the inverse of reason.String.
func parseReason(stored string) reason {
	by, description, ok := strings.Cut(stored, ": ")
	if !ok {
		return reason{}
	}
	r := reason{by: admin.FrozenBy(by), description: description}
	r.restart = r.by == admin.FrozenByMaintenance && description == RestartReason
	if match := quotaPhrase.FindStringSubmatch(description); match != nil && r.by == admin.FrozenByQuota {
		r.quota = quotaSize(match[1])
	}
	return r
}

// storedReason returns the reason for the current freeze. It is zero if the indexer is not frozen.
func (w *Watch) storedReason() reason {
	_, stored := w.store.FrozenSince()
	return parseReason(stored)
}
