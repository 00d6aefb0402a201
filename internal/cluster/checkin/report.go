package checkin

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
)

// Header carries a frontend's report when it polls an assigner. The value is a list of words separated by spaces.
// Only the port and the ID are required, and unknown words are ignored:
//
//	3000                          the port at which the frontend serves lookups
//	lookups=12.5/0.042            lookups per second, and their p99 latency in seconds
//	backend-down                  a health code that is present
//	id=aB3xY9kQ                   identifies the process, which reports every second and announces its shutdown
//	age=3600                      the seconds since the process began to send reports
//	denylist=9f86d081             identifies its denylist; see DenylistID
//	stopped                       the announcement of a clean shutdown
//	failed=0.3/0.01               the shares of failed and of partial lookups
//	hits=970/30                   with a fallback: the recent hits of the pool itself, and those of the fallback
//	fallback=ok                   it has a fallback; while that fails, the value is the URL-encoded reason
//	ix=1c291ca3/9.5/0.002/0/ok    one indexer: the hash of its find URL, lookups per second, p99, failed share, state
//
// Any client can send a report, so an assigner keeps the only free text, that reason, only from a member of its pool.
const Header = "X-Signpost-Frontend"

const (
	// maxIndexers limits the indexers in a report, to keep it below the 8 KiB that proxies commonly allow for a header.
	maxIndexers = 150
	maxWords    = maxIndexers + 32
	maxID       = 64
	maxFallback = 250
)

// States of an indexer as one frontend sees it.
const (
	IndexerOK          = "ok"
	IndexerFailing     = "failing"     // its lookups fail or are slow
	IndexerUnreachable = "unreachable" // it does not respond to anything
)

// indexerStates lists the states, the worst first.
var indexerStates = []string{IndexerUnreachable, IndexerFailing, IndexerOK}

// Indexer holds a frontend's measurements of one indexer over the last 15 seconds.
type Indexer struct {
	Find        string  // base URL of its find API
	State       string  // "ok", "failing" or "unreachable"
	PerSecond   float64 // rate of the lookups that needed the indexer
	Seconds99   float64 // p99 latency of the lookups that needed the indexer
	FailedShare float64 // from 0 to 1
}

// CompareIndexers orders measurements from worst to best.
func CompareIndexers(a, b Indexer) int {
	return cmp.Or(
		slices.Index(indexerStates, a.State)-slices.Index(indexerStates, b.State),
		cmp.Compare(b.FailedShare, a.FailedShare),
		cmp.Compare(b.Seconds99, a.Seconds99),
	)
}

// Report is the status that a frontend sends to an assigner.
type Report struct {
	Port string
	// ID identifies the process.
	ID string
	// Age is the time since the process began to send reports, whether or not they arrived. It is 0 if unknown.
	Age                       time.Duration
	Denylist                  string // a result of DenylistID
	Stopped                   bool
	Codes                     []health.Code
	PerSecond, Seconds99      float64
	FailedShare, PartialShare float64
	LocalHits, FallbackHits   uint64
	Fallback                  string    // FallbackOK, the reason why the fallback fails, or "" if there is none
	Indexers                  []Indexer // in a parsed report, Find is the hash of the URL
}

// FallbackOK is the value of Report.Fallback if no failure is known.
const FallbackOK = "ok"

// NoDenylist is the DenylistID of a daemon without a denylist.
const NoDenylist = "none"

// DenylistID abbreviates the hexadecimal SHA-256 of a denylist. It returns NoDenylist for any other text.
func DenylistID(digest string) string {
	const length = 8
	if len(digest) < length || strings.Trim(digest, "0123456789abcdef") != "" {
		return NoDenylist
	}
	return strings.Clone(digest[:length])
}

// hashOf returns a short hash of an indexer's find URL. The assigner maps the hash back to a member of its pool.
func hashOf(find string) string {
	h := fnv.New32a()
	_, _ = h.Write([]byte(strings.TrimRight(find, "/"))) // it never fails
	return fmt.Sprintf("%08x", h.Sum32())
}

// String returns the value of Header.
func (r Report) String() string {
	words := []string{r.Port}
	if r.PerSecond > 0 {
		words = append(words, fmt.Sprintf("lookups=%.4g/%.4g", r.PerSecond, r.Seconds99))
	}
	for _, code := range r.Codes {
		words = append(words, string(code))
	}
	if r.ID != "" {
		words = append(words, "id="+r.ID)
	}
	if r.Age >= time.Second {
		words = append(words, fmt.Sprintf("age=%d", r.Age/time.Second))
	}
	if r.Denylist != "" {
		words = append(words, "denylist="+r.Denylist)
	}
	if r.Stopped {
		words = append(words, "stopped")
	}
	if r.FailedShare+r.PartialShare > 0 {
		words = append(words, fmt.Sprintf("failed=%.3g/%.3g", r.FailedShare, r.PartialShare))
	}
	if r.LocalHits+r.FallbackHits > 0 {
		words = append(words, fmt.Sprintf("hits=%d/%d", r.LocalHits, r.FallbackHits))
	}
	if r.Fallback != "" {
		words = append(words, "fallback="+url.QueryEscape(r.Fallback[:min(len(r.Fallback), maxFallback)]))
	}
	worst := slices.SortedStableFunc(slices.Values(r.Indexers), CompareIndexers)
	for _, ix := range worst[:min(len(worst), maxIndexers)] {
		words = append(words, fmt.Sprintf("ix=%s/%.3g/%.3g/%.3g/%s", hashOf(ix.Find), ix.PerSecond, ix.Seconds99, ix.FailedShare, ix.State))
	}
	return strings.Join(words, " ")
}

// parseReport parses the value of Header. It skips invalid words, and reports false if there is no valid port. The
// result shares no memory with the input string.
func parseReport(value string) (Report, bool) {
	words := strings.Fields(value)
	if len(words) == 0 {
		return Report{}, false
	}
	port, err := strconv.ParseUint(words[0], 10, 16)
	if err != nil {
		return Report{}, false
	}
	r := Report{Port: strconv.FormatUint(port, 10)}
	for _, word := range words[1:min(len(words), maxWords)] {
		r.parseWord(word)
	}
	return r, true
}

func (r *Report) parseWord(word string) {
	const limit = 1e9 // upper bound of rates, latencies and ages
	key, value, _ := strings.Cut(word, "=")
	parts := strings.Split(value, "/")
	switch key {
	case "lookups":
		if n := parseNumbers(parts, limit, limit); n != nil {
			r.PerSecond, r.Seconds99 = n[0], n[1]
		}
	case "failed":
		if n := parseNumbers(parts, 1, 1); n != nil {
			r.FailedShare, r.PartialShare = n[0], n[1]
		}
	case "hits":
		const maxHits = 1e12
		if n := parseNumbers(parts, maxHits, maxHits); n != nil {
			r.LocalHits, r.FallbackHits = uint64(n[0]), uint64(n[1])
		}
	case "fallback":
		reason, _ := url.QueryUnescape(value) // empty if it is invalid
		r.Fallback = strings.Clone(api.PlainText(reason, maxFallback))
	case "id":
		r.ID = strings.Clone(value[:min(len(value), maxID)])
	case "age":
		if n := parseNumbers(parts, limit); n != nil {
			r.Age = time.Duration(n[0]) * time.Second
		}
	case "denylist":
		r.Denylist = DenylistID(value)
	case "stopped":
		r.Stopped = true
	case "ix":
		if len(parts) != 5 || len(parts[0]) != len(hashOf("")) {
			return
		}
		n, state := parseNumbers(parts[1:4], limit, limit, 1), slices.Index(indexerStates, parts[4])
		if n != nil && state >= 0 {
			r.Indexers = append(r.Indexers, Indexer{strings.Clone(parts[0]), indexerStates[state], n[0], n[1], n[2]})
		}
	default:
		d, defined := health.Of(health.Code(word))
		if defined && strings.Contains(d.Roles, "frontend") && !slices.Contains(r.Codes, d.Code) {
			r.Codes = append(r.Codes, d.Code)
		}
	}
}

// parseNumbers parses each text as a number. It returns nil unless there is one text per limit, and each number is
// between 0 and its limit.
func parseNumbers(texts []string, limits ...float64) []float64 {
	if len(texts) != len(limits) {
		return nil
	}
	values := make([]float64, len(texts))
	for n, text := range texts {
		v, err := strconv.ParseFloat(text, 64)
		if err != nil || !(v >= 0 && v <= limits[n]) {
			return nil
		}
		values[n] = v
	}
	return values
}
