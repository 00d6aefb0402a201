package sim

import (
	"fmt"
	"slices"
	"time"
)

// hiddenAfter returns the time after a publisher's death by which every indexer has hidden its content. The downtime starts at the first
// poll that is due after the publisher died, and an indexer notices its end only at the next retry.
func (w *world) hiddenAfter() time.Duration {
	timers := w.shape.timers
	return timers.Interval + timers.DeactivateAfter + timers.Retry + time.Hour
}

// expire keeps a publisher offline for longer than --deactivate-after. It checks that the publisher's content is hidden, and that it is
// found again when the publisher returns.
//
// Silence counts only while another publisher responds, so expire first adds one.
func (w *world) expire(p *publisher) {
	alive := w.publisher("p-alive")
	alive.add(3)
	alive.announce()
	w.settle()
	p.stop()
	var stored []*record
	w.locked(func() {
		stored = slices.DeleteFunc(p.live(), func(r *record) bool {
			return !r.visible() || len(w.holders(r)) == 0 || len(r.provider().agents) > 0
		})
	})

	w.idle(w.hiddenAfter())
	time.Sleep(noticeWithin)
	w.checkAnswers(stored, notFound, "after its publisher has become inactive")
	w.locked(func() { p.returning = true })
	p.start()
	p.announce()
	time.Sleep(noticeWithin)
	w.checkAnswers(stored, found, "after its inactive publisher has returned")
	w.locked(func() { p.returning = false })
	w.log.printf("", "%d records of %s were hidden, and have returned", len(stored), p.name)
}

// checkAnswers reports a violation of the recovery property unless every frontend returns the wanted outcome for the records.
func (w *world) checkAnswers(records []*record, want outcome, when string) {
	for _, f := range w.running(frontendKind) {
		s := w.lookUpBatch(f, records)
		for _, r := range records {
			if got := s.outcomes[r]; got != want {
				text := fmt.Sprintf("is %q %s, want %q", got, when, want)
				w.locked(func() { w.report(violation{property: recovers, record: r, machine: f, text: text}) })
			}
		}
	}
}
