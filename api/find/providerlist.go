package find

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/features/answer"
)

const (
	// longListBytes is the size from which requests share a provider list. It is that of about 750 providers.
	longListBytes = 256 << 10
	// A long list is reused for listRestFactor times the duration of its computation, so that computing it takes about 1 % of
	// the time. maxListAge limits that.
	listRestFactor = 100
	maxListAge     = 30 * time.Second
	// maxFailedListAge replaces maxListAge after an error, when the duration may be that of a timeout.
	maxFailedListAge = 5 * time.Second
	// slowFailure is the duration after which a failure without any records is attributed to a long list.
	slowFailure = 2 * time.Second
)

// encodedList is the outcome of listing the providers. It is immutable.
type encodedList struct {
	answer.Answer
	expires time.Time
}

// providerList computes the response to GET /providers. A short list is computed for each request, and is therefore always
// current. The zero value is ready for use.
type providerList struct {
	isLong atomic.Bool // the list is known or presumed to be long

	mu   wait.Mutex // held while a long list is computed
	last atomic.Pointer[encodedList]
}

// get returns the list of f.
func (l *providerList) get(ctx context.Context, f Finder) *encodedList {
	if !l.isLong.Load() {
		return l.compute(ctx, f)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if last := l.last.Load(); last != nil && time.Now().Before(last.expires) {
		return last
	}
	// Other requests share the result, so the computation continues if this client leaves.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), api.WriteTimeout)
	defer cancel()
	return l.compute(ctx, f)
}

// compute lists the providers, and keeps the result if it is long.
func (l *providerList) compute(ctx context.Context, f Finder) *encodedList {
	start := time.Now()
	list := encodeList(ctx, f)
	if errors.Is(ctx.Err(), context.Canceled) {
		return list // the client has left, which says nothing about the list
	}
	age := min(listRestFactor*time.Since(start), maxListAge)
	isLong := len(list.Body) >= longListBytes
	if list.Err != nil {
		// The list may be short only because the indexer with most of it is too busy to respond.
		isLong = isLong || l.isLong.Load() || list.Count == 0 && time.Since(start) >= slowFailure
		age = min(age, maxFailedListAge)
	}
	l.isLong.Store(isLong)
	if isLong {
		list.expires = time.Now().Add(age)
		l.last.Store(list)
		time.AfterFunc(age, func() { l.last.CompareAndSwap(list, nil) }) // frees the memory
	}
	return list
}

// encodeList returns the current list of f.
func encodeList(ctx context.Context, f Finder) *encodedList {
	infos, err := f.Providers(ctx)
	if errors.Is(ctx.Err(), context.Canceled) {
		return &encodedList{Answer: answer.Answer{Err: ctx.Err()}}
	}
	if infos == nil {
		infos = []ProviderInfo{} // encoded as [], not as null
	}
	body, encodeErr := json.Marshal(infos)
	if encodeErr != nil {
		return &encodedList{Answer: answer.Answer{Err: encodeErr}}
	}
	return &encodedList{Answer: answer.Answer{Body: body, Count: len(infos), Err: err}}
}

// serveProviders handles GET /providers.
func (h *handler) serveProviders(w http.ResponseWriter, r *http.Request) {
	if !h.jsonGet(w, r) {
		return
	}
	// An indexer of a pool never reuses its list, because a handoff may depend on it.
	get := encodeList
	if h.cfg.isComplete() {
		get = h.list.get
	}
	list := get(r.Context(), h.finder)
	switch {
	case !h.checkResult(w, r, list.Count > 0, list.Err):
	case h.cfg.isComplete() && len(list.Body) >= longListBytes:
		list.Send(w, r, answer.CompressedJSON)
	default:
		api.JSONBytes(w, http.StatusOK, list.Body)
	}
}
