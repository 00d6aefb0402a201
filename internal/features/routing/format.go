package routing

import (
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/answer"
)

const (
	// maxRecords is the maximum number of records in a JSON response. The value comes from the specification and from
	// indexstar's DELEGATED_ROUTING_MAX_JSON_ENTRIES.
	maxRecords = 100
	// maxLines is the maximum number of records in an NDJSON response.
	maxLines = 256
	// maxBodyBytes limits both kinds of response, because boxo stops reading after 1 MiB.
	maxBodyBytes = 1<<20 - 64
)

// firstBodyBytes is the initial capacity of an NDJSON body. It is enough for a typical record.
const firstBodyBytes = 512

// format implements answer.Format for providers requests.
type format struct{ ndjson bool }

func (f format) Encode(_ multihash.Multihash, results []find.ProviderResult, filter selection.Filter) (body []byte, sent, leftOut int) {
	if f.ndjson {
		return answer.EncodeLines(results, firstBodyBytes, f.NewEncoder(filter))
	}
	return encodeList("Providers", filterRecords(group(results), filter))
}

// NewEncoder returns a function that appends the records of a result as NDJSON lines. The function skips records that
// it has already appended.
func (format) NewEncoder(filter selection.Filter) func([]byte, *find.ProviderResult) ([]byte, bool) {
	seen := make(map[string]bool)
	size := 0
	return func(b []byte, result *find.ProviderResult) ([]byte, bool) {
		for _, rec := range filterRecords(group([]find.ProviderResult{*result}), filter) {
			key := rec.key()
			if seen[key] {
				continue
			}
			longer := append(rec.appendJSON(b), '\n')
			if len(seen) == maxLines || size+len(longer)-len(b) > maxBodyBytes {
				return b, false
			}
			seen[key] = true
			size += len(longer) - len(b)
			b = longer
		}
		return b, true
	}
}

// encodeList returns a JSON object with a single field, which has the given name and lists the records. Records that
// exceed the response limits are left out.
func encodeList(name string, records []record) (body []byte, sent, leftOut int) {
	body = append(make([]byte, 0, 512), `{"`+name+`":[`...)
	for _, rec := range records[:min(len(records), maxRecords)] {
		longer := body
		if sent > 0 {
			longer = append(longer, ',')
		}
		longer = rec.appendJSON(longer)
		if len(longer) >= maxBodyBytes {
			break
		}
		body = longer
		sent++
	}
	return append(body, "]}"...), sent, len(records) - sent
}
