package sim

import (
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/internal/base/secretfile"
	"github.com/signpost-index/signpost/internal/content/backupfile"
	"github.com/signpost-index/signpost/internal/features/snapshot"
	"github.com/signpost-index/signpost/internal/serve/backup"
	"github.com/signpost-index/signpost/internal/serve/checkpoints"
)

// poolBackup is a backup of a pool of signpost serve.
type poolBackup struct {
	taken     time.Time
	snapshots []backup.Result
	secret    []byte
}

// backUp runs signpost pool snapshot.
func (w *world) backUp() {
	at := w.workingMember(nil)
	if at == nil {
		return
	}
	dir, err := os.MkdirTemp(w.dir, "backup-")
	w.must(err)
	client := *at.commandClient()
	client.HTTP = &http.Client{Transport: checkpointExporter{w, client.HTTP.Transport}}
	cfg := backup.Config{TakeConfig: snapshot.TakeConfig{URL: dir, Logger: slog.New(slog.DiscardHandler)}}

	w.backup = poolBackup{taken: time.Now(), secret: at.currentImage()[secretfile.IndexSecretName]}
	if w.backup.snapshots, err = backup.Pool(w.ctx, &client, at.proc.disk.Dir, cfg); err != nil {
		w.locked(func() { w.report(violation{property: recovers, text: "the backup fails: " + err.Error()}) })
	}
}

// checkpointReadTime makes a backup outlast a check of the disk, as a real one does.
const checkpointReadTime = 300 * time.Millisecond

// checkpointExporter copies a machine's checkpoint to the real file system before a request reads it. The store writes it to memory, but
// the pool port serves real files.
type checkpointExporter struct {
	w    *world
	next http.RoundTripper
}

func (e checkpointExporter) RoundTrip(r *http.Request) (*http.Response, error) {
	if rest, reads := strings.CutPrefix(r.URL.Path, checkpoints.Path); reads && !strings.Contains(rest, "/") {
		for _, m := range e.w.running(serveKind) {
			if err := m.proc.disk.ExportCheckpoint(backupfile.Checkpoints + "/" + rest); err != nil {
				return nil, err
			}
		}
		time.Sleep(checkpointReadTime)
	}
	return e.next.RoundTrip(r)
}

// restorePool destroys all machines, and restores the last backup at new addresses, as the manual says. The machines start at the
// given interval.
func (w *world) restorePool(interval time.Duration) {
	members := w.members()
	if len(w.backup.snapshots) != len(members) {
		return
	}
	w.locked(func() {
		w.faultlessSince = time.Time{}
		w.reviveExpired()
	})
	for i, m := range members {
		m.crash()
		m.renumber()
		dir, err := os.MkdirTemp(w.dir, "restored-")
		w.must(err)
		_, err = snapshot.Restore(w.ctx, snapshot.RestoreConfig{URL: w.backup.snapshots[i].URL, Dir: dir, Secret: w.backup.secret})
		w.must(err)
		m.image, err = simdisk.ReadImage(dir)
		w.must(err)
		m.restored, m.flags = time.Now(), serveFlags{}
		m.flags.settings.AnyPublisher = w.shape.anyPublisher // a backup does not have this setting
	}
	time.Sleep(time.Second) // for the responses that are in flight
	w.locked(func() { w.forgetReportsSince(w.backup.taken) })
	w.announceAll()
	w.startNewPool(interval)
}

// forgetReportsSince withdraws the promises that a backup from the given time cannot keep. Newer content is lost if its publisher no
// longer serves it, and newer removals take effect only when they have been fetched again. The caller must hold world.mu.
func (w *world) forgetReportsSince(taken time.Time) {
	for _, r := range w.records {
		isKnown := slices.ContainsFunc(r.publisher.chain, func(a *ad) bool { return a.reportedBefore(taken) })
		if !r.added.reportedBefore(taken) && !(isKnown && r.publisher.serves(r.added)) {
			r.added.reported = time.Time{}
		}
		if r.removal != nil && !r.removal.reportedBefore(taken) {
			r.removal.reported = time.Time{}
		}
	}
}
