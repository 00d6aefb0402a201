package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// TestServeRefusesOtherLocalUsers calls each port that needs no token, as the daemon's user and as another one.
func TestServeRefusesOtherLocalUsers(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("curl"); err != nil || os.Geteuid() != 0 {
		t.Skip("it takes root and curl to send a request as another user")
	}
	const owner, other = 0, 65534
	check := func(uid uint32, url, want string) {
		t.Helper()
		curl := exec.CommandContext(t.Context(), "curl", "-qs", "--noproxy", "*", "-o", os.DevNull, "-w", "%{http_code}", url)
		curl.Dir, curl.SysProcAttr = "/", &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
		if got, err := curl.Output(); err != nil || string(got) != want {
			t.Errorf("user %d gets %s and error %v for %s, want %s", uid, got, err, url, want)
		}
	}
	dir := harness.WorkDir(t)
	s, p := harness.StartServed(t, dir, "serve"), harness.StartPool(t, dir, 1)
	relay := harness.FreeAddr(t)
	alone := harness.Spawn(t, dir, "alone", "indexer", "--data", path.Join(dir, "alone"), "--listen-p2p", "none", "--listen-find", harness.AnyPort,
		"--listen-ingest", harness.AnyPort, "--listen-admin", harness.AnyPort, "--listen-relay", relay).AwaitReady()
	var printed struct{ Page string }
	page := harness.Spawn(t, dir, "page", "pool", "page", "--data", s.Dir, "--listen", harness.AnyPort, "--json")
	page.Await(0, "the URL of the page", func(line []byte) bool { return json.Unmarshal(line, &printed) == nil })
	withoutSecret := strings.TrimSuffix(printed.Page, path.Base(printed.Page)+"/")

	for _, url := range []string{
		alone.Admin + "/status", "http://" + relay + "/openapi.json", p.Admin + "/signpost/v1/intents", withoutSecret + "signpost/v1/intents",
	} {
		check(owner, url, "200")
		check(other, url, "403")
	}
	check(other, printed.Page+"signpost/v1/intents", "200")
	check(other, withoutSecret+"GUESSED/signpost/v1/intents", "403")
	check(owner, p.Announce+"/signpost/v1/pool", "200")
	check(other, p.Announce+"/signpost/v1/pool", "401")
}
