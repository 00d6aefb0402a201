package advice

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/signpost-index/signpost/internal/base/text"
)

// CoveredByFallback is the remedy of the conditions that result from a full quota in a partial index.
const CoveredByFallback = "no action is needed, because the fallback has what does not fit into --disk-quota"

// JoinOptions describes what a new indexer needs to become a member of a pool.
type JoinOptions struct {
	Member     string // the pool port of any machine, if the pool has one
	WithToken  bool   // the lines of the pool file name token files
	QuotaBytes int64  // the largest quota of the members, or 0
}

// JoinCommand returns the command that adds a machine. It includes the quota unless that is 0, because the machine would otherwise fetch
// all of a followed index.
func JoinCommand(dir, member string, quotaBytes int64) Text {
	if quotaBytes <= 0 {
		return Join.With(dir, member)
	}
	const maxNumber = 100 << 10 // beyond it, rounding up to the next unit adds at most 1 %
	size, units := quotaBytes, []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for len(units) > 1 && (size%1024 == 0 || size > maxNumber) {
		size, units = (size+1023)/1024, units[1:]
	}
	return JoinWithQuota.With(dir, member, fmt.Sprint(size, units[0]))
}

// AddIndexers says how to add the indexers that Machines describes.
func (s Setup) AddIndexers(n int, bytesEach int64, zones []string, to JoinOptions) Text {
	if to.QuotaBytes > 0 {
		to.QuotaBytes = cmp.Or(bytesEach, to.QuotaBytes)
	}
	if s.Joined() {
		target := "it"
		if n > 1 {
			target = "each"
		}
		return Textf("add %s: copy join-token from a member's data directory to %s, and there run %s",
			Machines("machine", n, bytesEach, zones), target, JoinCommand("NEW_DIR", to.Member, to.QuotaBytes))
	}
	command := PoolAdd
	if to.WithToken {
		command = PoolAddWithToken
	}
	return Textf("add %s: run %s", Machines("indexer", n, bytesEach, zones), command.With())
}

// Machines describes new machines, as in "2 machines with 1.0 TiB of space each (1 in zone a, 1 in zone b)". The noun is "machine" or
// "indexer". It omits a size of 0. zones has the zone of each machine, sorted, or is empty.
func Machines(noun string, n int, bytesEach int64, zones []string) string {
	description, each := text.Count(n, noun), " each"
	if n == 1 {
		description, each = "a "+noun, ""
		if noun == "indexer" {
			description = "an indexer"
		}
	}
	if bytesEach > 0 {
		description += " with " + humanize.IBytes(uint64(bytesEach)) + " of space" + each
	}
	var places []string
	for len(zones) > 0 {
		same := 1
		for same < len(zones) && zones[same] == zones[0] {
			same++
		}
		place := "in zone " + zones[0]
		if n > 1 {
			place = strconv.Itoa(same) + " " + place
		}
		places = append(places, place)
		zones = zones[same:]
	}
	if len(places) > 0 {
		description += " (" + strings.Join(places, ", ") + ")"
	}
	return description
}

// Quarantine returns the command that sets aside the damaged files in the data directory of this machine's stopped indexer.
func (s Setup) Quarantine(dir string) Text {
	if s.SecretFile != "" {
		return QuarantineWithSecret.With(dir, s.SecretFile)
	}
	return Quarantine.With(dir)
}

// MakeRoom says how to get an indexer away from a disk limit, and names the setting behind that limit. limit is a value of
// admin.FrozenBy.
func MakeRoom(limit string) string {
	switch limit {
	case "quota":
		return "restart the indexer with a larger --disk-quota"
	case "free":
		return "free disk space, or restart the indexer with a smaller --disk-reserve"
	}
	return "free disk space, or restart the indexer with a higher --freeze-at"
}

// ResumesWithRoom follows MakeRoom in the remedy of an indexer that has frozen for lack of space.
const ResumesWithRoom = "; it resumes automatically once a tenth of its space is left before the limit"

// Shape returns a remedy without the arguments of its commands. Remedies of the same shape give the same advice about different objects.
func Shape(remedy Text) string {
	return remedy.mapCommands(func(c *call) { c.args, c.access = nil, nil }).words
}

// maxMerged limits the number of commands that Merge lists in one place. The others appear when those have been run.
const maxMerged = 5

// Merge combines remedies of the same Shape. Where their commands differ, it lists them with semicolons, as a shell accepts them.
func Merge(remedies []Text) (merged Text) {
	if len(remedies) == 0 {
		return Text{}
	}
	variants := make([][]string, len(remedies[0].Parts()))
	for _, remedy := range remedies {
		for i, part := range remedy.Parts() {
			if i < len(variants) && len(variants[i]) < maxMerged && !slices.Contains(variants[i], part.Text) {
				variants[i] = append(variants[i], part.Text)
				merged.commands = merged.commands.And(remedy.commands)
			}
		}
	}
	for _, texts := range variants {
		merged.words += strings.Join(texts, "; ")
	}
	return merged
}
