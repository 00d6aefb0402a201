package admin

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"sync"
	"time"
)

// The runtime samples one in mutexSampleFraction contended unlocks, and one blocking event per blockSamplePeriod of waiting.
const (
	mutexSampleFraction = 5
	blockSamplePeriod   = time.Millisecond
)

// contention is global, because the sampling rates apply to the whole process.
var contention contentionSampler

// serveProfile serves Go's named profiles and their index. Sampling contention costs CPU time, so it is enabled only while a request
// collects a mutex or block profile over a number of seconds.
func serveProfile(w http.ResponseWriter, r *http.Request) {
	isContention := r.URL.Path == "/debug/pprof/mutex" || r.URL.Path == "/debug/pprof/block"
	if isContention && r.URL.Query().Has("seconds") {
		contention.start()
		defer contention.stop()
	}
	pprof.Index(w, r)
}

// contentionSampler enables the mutex and block profiles while at least one request needs them.
type contentionSampler struct {
	mu       sync.Mutex
	requests int
	external bool // a program that embeds Signpost has enabled sampling itself, so its rates are left unchanged
}

func (s *contentionSampler) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.requests == 0 {
		s.external = runtime.SetMutexProfileFraction(-1) != 0
	}
	s.requests++
	if !s.external {
		runtime.SetMutexProfileFraction(mutexSampleFraction)
		runtime.SetBlockProfileRate(int(blockSamplePeriod))
	}
}

func (s *contentionSampler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests--
	if s.requests == 0 && !s.external {
		runtime.SetMutexProfileFraction(0)
		runtime.SetBlockProfileRate(0)
	}
}
