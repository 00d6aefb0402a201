package main

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

// TestHealthOfUnreachableDaemonIsUnknown checks that the health of an unreachable daemon is reported as unknown, rather than healthy
// or critical.
func TestHealthOfUnreachableDaemonIsUnknown(t *testing.T) {
	if code := run([]string{"signpost", "health", "http://127.0.0.1:1"}, io.Discard, io.Discard); code != exitUnknown {
		t.Errorf("status %d, want %d", code, exitUnknown)
	}
}

// TestHealthStartsWithProblemCount checks that the report starts with the number of problems, and lists each problem
// once even if several daemons report it.
func TestHealthStartsWithProblemCount(t *testing.T) {
	full := health.Condition{Code: health.NoSpace, Severity: health.Critical, Detail: "1 MiB is free", Meaning: "no content is taken", Remedy: "make room"}
	told := full
	told.From, told.Detail = "10.0.0.1:3002", "2 MiB are free" // the same problem, as the assigner saw it slightly earlier
	frozen := health.Condition{Code: health.Frozen, Severity: health.Warning, From: "10.0.0.2:3002", Detail: "by root"}
	daemons := []daemon{
		{Role: "assigner", PID: 1, URL: "http://10.0.0.9:3004", Report: health.Report{Conditions: []health.Condition{frozen, told}}},
		{Role: "indexer", PID: 2, URL: "http://10.0.0.1:3002", Report: health.Report{Conditions: []health.Condition{full}}},
		{Role: "indexer", PID: 3, Error: "does not answer"},
	}
	found := problemsOf(daemons)
	if got := summary(daemons); got != "1 critical, 1 warning, 1 daemon not known" {
		t.Error(got)
	}
	text := problemLines(screen.Layout{}, found)
	if strings.Count(text, "10.0.0.1:3002: ") != 1 || strings.Index(text, "no-space") > strings.Index(text, "frozen") {
		t.Error(text)
	}
	for want, said := range map[string]health.Report{"ok": {}, "Waiting for 3 indexers": {Doubt: "Waiting for 3 indexers"}} {
		if got := summary([]daemon{{Report: said}}); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestHealthTLSErrorNamesFlag checks that a certificate error names --tls-ca, the flag that trusts the server's certificate authority.
func TestHealthTLSErrorNamesFlag(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.NotFoundHandler())
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.StartTLS()
	defer srv.Close()
	for _, args := range []string{"pool list --admin ", "find bafkqaaa --find ", "health "} {
		var errs strings.Builder
		if code := run(append([]string{"signpost"}, strings.Fields(args+srv.URL)...), io.Discard, &errs); code == 0 || !strings.Contains(errs.String(), "with --tls-ca") {
			t.Errorf("%s: status %d, %s", args, code, errs.String())
		}
	}
}

// TestHealthLooksBelowHostProc checks that the command searches for daemons below $HOST_PROC, which lets a test query only its
// own daemons.
func TestHealthLooksBelowHostProc(t *testing.T) {
	t.Setenv("HOST_PROC", filepath.Join(t.TempDir(), "proc"))
	if err := os.Mkdir(os.Getenv("HOST_PROC"), 0o755); err != nil {
		t.Fatal(err)
	}
	var errs strings.Builder
	if code := run([]string{"signpost", "health"}, io.Discard, &errs); code != exitUnknown || !strings.Contains(errs.String(), "no signpost daemon runs") {
		t.Errorf("status %d: %s", code, errs.String())
	}
}

func TestHealthOfAMachineFollowsItsAssignerAboutPublishers(t *testing.T) {
	gap := health.PublisherGap.Since(time.Now())
	note := gap
	note.From, note.Severity = "10.0.0.1:3002", health.Info
	for url, want := range map[string]health.Severity{"http://10.0.0.1:3002": health.Info, "http://10.0.0.2:3002": health.Warning} {
		daemons := withAssignersVerdicts([]daemon{
			{Role: "indexer", URL: url, Report: health.ReportOf([]health.Condition{gap})},
			{Role: "assigner", URL: "http://10.0.0.1:3004", Report: health.ReportOf([]health.Condition{note})},
		})
		if got := daemons[0].Severity; got != want || (summary(daemons) == "ok") != (want == health.Info) {
			t.Errorf("%s: got the severity %q and the summary %q, want %s", url, got, summary(daemons), want)
		}
	}
}

func TestHealthFirstLineReportsSurvival(t *testing.T) {
	for _, c := range []struct {
		report, want string
		code         int
	}{
		{`{}`, "ok", 0},
		{`{"Survival":"the pool would survive"}`, "ok; the pool would survive", 0},
		{`{"Severity":"warning","Conditions":[{"Code":"frozen","Severity":"warning"}],"Survival":"the pool would not\nsurvive"}`,
			"1 warning; the pool would not survive", exitWarning},
	} {
		url, _ := servePool(t, map[string]string{health.Path: c.report})
		var out strings.Builder
		code := run([]string{"signpost", "health", url}, &out, io.Discard)
		if first, _, _ := strings.Cut(out.String(), "\n"); first != c.want || code != c.code {
			t.Errorf("got %q and the exit code %d, want %q and %d", first, code, c.want, c.code)
		}
	}
}
