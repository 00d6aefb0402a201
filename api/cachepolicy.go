package api

import (
	"fmt"
	"sync/atomic"
	"time"
)

// The default lifetimes of lookup responses in HTTP caches. They are short, so that new content appears within seconds
// and removed content disappears within minutes.
const (
	DefaultHitLifetime  = time.Minute
	DefaultMissLifetime = 5 * time.Second
)

// CachePolicy provides the Cache-Control values of complete lookup responses. A nil or zero CachePolicy uses the
// default lifetimes. It is safe for concurrent use.
type CachePolicy struct {
	values atomic.Pointer[cacheValues]
}

// cacheValues holds the formatted header values, so that a lookup does not have to format them.
type cacheValues struct {
	hit, hitOrStale, miss string
}

var defaultCacheValues = newCacheValues(DefaultHitLifetime, DefaultMissLifetime)

func newCacheValues(hit, miss time.Duration) *cacheValues {
	v := &cacheValues{hit: cacheControl(hit), hitOrStale: cacheControl(hit), miss: cacheControl(miss)}
	// Cap the time for which a cache may serve an expired response, even if hits have a long lifetime. Removed content
	// stays visible during that time.
	if stale := min(hit, DefaultHitLifetime) / time.Second; stale > 0 {
		v.hitOrStale += fmt.Sprintf(", stale-while-revalidate=%d, stale-if-error=%d", stale, 2*stale)
	}
	return v
}

func cacheControl(lifetime time.Duration) string {
	if lifetime < time.Second {
		return "no-store"
	}
	return fmt.Sprintf("public, max-age=%d", lifetime/time.Second)
}

// Set replaces the lifetimes of hits and misses. They are rounded down to whole seconds, and 0 forbids caching.
func (p *CachePolicy) Set(hit, miss time.Duration) {
	p.values.Store(newCacheValues(hit, miss))
}

// Hit returns the Cache-Control value for a response with results.
//
// This is an implementation detail of Signpost.
func (p *CachePolicy) Hit() string { return p.current().hit }

// HitOrStale is like Hit, but also lets a cache serve the expired response for up to a minute while it revalidates, and
// for up to two minutes if revalidation fails. The Delegated Routing specification recommends both directives.
//
// This is an implementation detail of Signpost.
func (p *CachePolicy) HitOrStale() string { return p.current().hitOrStale }

// Miss returns the Cache-Control value for a response without results. It never allows stale responses, because a
// cache must not report "not found" in place of an error.
//
// This is an implementation detail of Signpost.
func (p *CachePolicy) Miss() string { return p.current().miss }

func (p *CachePolicy) current() *cacheValues {
	if p == nil {
		return defaultCacheValues
	}
	if v := p.values.Load(); v != nil {
		return v
	}
	return defaultCacheValues
}
