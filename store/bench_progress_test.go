package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// progressReport periodically prints the progress of a case.
type progressReport struct {
	c     benchCase
	dir   string
	say   func(format string, args ...any)
	quit  chan struct{}
	ended chan struct{}

	mu    sync.Mutex
	name  string
	begun time.Time
	done  *atomic.Uint64 // number of multihashes written; nil if the phase does not count them
	last  uint64         // value of done at the last report, or at the start of the phase
	from  uint64         // value of done at the start of the phase
}

func startProgress(c benchCase, dir string, say func(format string, args ...any)) *progressReport {
	p := &progressReport{c: c, dir: dir, say: say, quit: make(chan struct{}), ended: make(chan struct{})}
	p.phase("open", nil)
	go p.report()
	return p
}

func (p *progressReport) stop() {
	close(p.quit)
	<-p.ended
}

// phase starts the next phase of the case. If done is not nil, it counts the written multihashes.
func (p *progressReport) phase(name string, done *atomic.Uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.name, p.begun, p.done, p.last = name, time.Now(), done, 0
	if done != nil {
		p.last = done.Load()
	}
	p.from = p.last
}

func (p *progressReport) phaseName() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.name
}

func (p *progressReport) report() {
	defer close(p.ended)
	tick := time.NewTicker(p.c.Every)
	defer tick.Stop()
	for said := time.Now(); ; said = time.Now() {
		select {
		case <-p.quit:
			return
		case <-tick.C:
			p.say("%s", p.line(time.Since(said)))
		}
	}
}

// line formats a progress report. The interval is the time since the previous report.
func (p *progressReport) line(interval time.Duration) string {
	bytes, err := dirBytes(p.dir)
	if err != nil {
		return err.Error()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	elapsed := time.Since(p.begun)
	text := fmt.Sprintf("%s: %s for %s", p.c.Name, p.name, elapsed.Round(time.Second))
	if p.done != nil {
		done := p.done.Load()
		text += fmt.Sprintf(", %s mhs done, %s mhs/s, %s mhs/s of late", number(float64(done)),
			number(float64(done-p.from)/elapsed.Seconds()), number(float64(done-p.last)/min(interval, elapsed).Seconds()))
		p.last = done
	}
	return text + fmt.Sprintf(", %s MB on disk, %s MB resident", number(float64(bytes)/1e6), number(float64(residentBytes())/1e6))
}
