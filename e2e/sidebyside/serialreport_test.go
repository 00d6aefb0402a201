package main

import (
	"slices"
	"testing"
	"time"
)

func TestWaitsAreAttributedToTheUserOfTheLock(t *testing.T) {
	p := parseTraces(`Type: delay
-----------+-------------------------------------------------------
    pebble:  compact
2000000000ns   runtime.chansend1
             example/internal/wait.(*Mutex).Lock (inline)
             example/cache.(*Cache[struct { a/b.C }]).Get
-----------+-------------------------------------------------------
     500ns   sync.(*Mutex).Lock (inline)
             example/log.Append
-----------+-------------------------------------------------------
9000000000ns   runtime.selectgo
             example/idle.Loop
-----------+-------------------------------------------------------
`)
	sites, delays := p.within(queueing.MatchString).bySite()
	var names []string
	for _, site := range sites {
		names = append(names, shortName(site))
	}
	want := []string{"cache.(*Cache).Get", "log.Append"}
	if !slices.Equal(names, want) || delays[sites[0]] != 2*time.Second {
		t.Errorf("got %q with the delays %v, want %q with 2s for the first", names, delays, want)
	}
}
