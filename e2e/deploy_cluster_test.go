package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	announce "github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// steadyLoad sends 200 lookups per second for indexed and absent content to a frontend. If it has an announce URL, it also
// announces a new publisher every second.
type steadyLoad struct {
	t    testing.TB
	stop func()
	find string
	// none counts 503s for absent content, and lost counts all other failed lookups. taken and refused count announces.
	hits, misses, none, lost, taken, refused atomic.Int64

	mu        sync.Mutex
	wrong     []string          // unexpected responses, guarded by mu
	announced []*harness.Ledger // publishers whose content has not been looked up yet, guarded by mu
}

func startSteadyLoad(t testing.TB, announceTo, base string, known []multihash.Multihash) *steadyLoad {
	t.Helper()
	l := &steadyLoad{t: t, find: base}
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	unknown := harness.Multihashes("nobody has it", 1000)
	for n := range 8 {
		workers.Go(func() {
			tick := time.NewTicker(40 * time.Millisecond)
			defer tick.Stop()
			for at := n; ctx.Err() == nil; at += 8 {
				<-tick.C
				mh, status, count := known[at/2%len(known)], http.StatusOK, &l.hits
				if at/8%2 == 0 {
					mh, status, count = unknown[at%len(unknown)], http.StatusNotFound, &l.misses
				}
				a, err := harness.Get(base+"/multihash/"+mh.B58String(), harness.AsJSON)
				switch {
				case err == nil && a.Status == status:
					count.Add(1)
					continue
				case err == nil && a.Status == http.StatusServiceUnavailable && status == http.StatusNotFound:
					count = &l.none
				default:
					count = &l.lost
				}
				count.Add(1)
				l.note("%d, want %d, missing %q, %v", a.Status, status, a.Header.Get(find.HeaderPartial), err)
			}
		})
	}
	workers.Go(func() {
		for n := 0; ctx.Err() == nil && announceTo != ""; n++ {
			b := harness.NewLedger(t, fmt.Sprint("announced ", n))
			b.Publish(2)
			if err := announce.NewSender(harness.Client).Send(ctx, announceTo, b.Announced()); err == nil {
				l.taken.Add(1)
				l.mu.Lock()
				l.announced = append(l.announced, b)
				l.mu.Unlock()
			} else if ctx.Err() == nil {
				l.refused.Add(1)
				l.note("announce: %v", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(time.Second):
			}
		}
	})
	l.stop = func() { cancel(); workers.Wait() }
	t.Cleanup(l.stop)
	return l
}

func (l *steadyLoad) note(format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wrong = append(l.wrong, time.Now().UTC().Format(time.TimeOnly)+" "+fmt.Sprintf(format, args...))
}

// missesPerSecond is the rate at which a steadyLoad looks up content that was never published.
const missesPerSecond = 100

// during calls the function step, and logs the outcomes of the lookups and announces that were sent meanwhile. Indexed content must always
// be found, and announced content must be found eventually. At most max503 lookups of absent content may return 503.
func (l *steadyLoad) during(what string, max503 int64, step func()) {
	l.t.Helper()
	began, counts := time.Now(), []*atomic.Int64{&l.hits, &l.misses, &l.none, &l.lost, &l.taken, &l.refused}
	var n [6]int64
	for i, c := range counts {
		n[i] = -c.Load()
	}
	step()
	for i, c := range counts {
		n[i] += c.Load()
	}
	l.t.Logf("%-40s %4.0f s: %5d found, %5d not found, %d undecided (503), %d failed; %d announces, %d refused",
		what, time.Since(began).Seconds(), n[0], n[1], n[2], n[3], n[4], n[5])
	l.mu.Lock()
	announced, wrong := l.announced, l.wrong
	l.announced, l.wrong = nil, nil
	l.mu.Unlock()
	if n[3] > 0 || n[5] > 0 || n[2] > max503 {
		times := make(map[string]int)
		for _, w := range wrong {
			times[w]++
		}
		for _, w := range slices.Sorted(maps.Keys(times)) {
			l.t.Logf("%6d times %s", times[w], w)
		}
		l.t.Errorf("%s: lookups or announces failed", what)
	}
	if n[0] == 0 || n[1] == 0 {
		l.t.Errorf("%s: nothing was looked up", what)
	}
	for _, b := range announced {
		harness.Eventually(l.t, "what was announced is found", func() error { return b.Want.Check(l.find) })
	}
}

// run runs a command that must succeed, and returns its stdout.
func run(t testing.TB, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

const chart = "cmd/signpost/deploy/helm/signpost"

// TestKubernetes runs operational scenarios with the Helm chart, under continuous lookups, in the cluster that "make kubernetes"
// starts. If FROM names a checkout of an older release that contains bin/signpost, the pool starts with that release and only the
// upgrade is tested.
func TestKubernetes(t *testing.T) {
	dir := os.Getenv("CLUSTER")
	if dir == "" {
		t.Skip("make kubernetes runs it")
	}
	kubectl := func(args ...string) string { return run(t, "kubectl", append([]string{"-n", "signpost"}, args...)...) }
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(kubectl("logs", "--prefix", "--ignore-errors", "--tail=100", "-l", "app.kubernetes.io/name=signpost"))
		}
	})
	from := os.Getenv("FROM")
	for _, tag := range []string{"v1", "v2"} {
		archive, program := filepath.Join(dir, tag+".tar"), harness.Binary
		if tag == "v1" && from != "" {
			program = filepath.Join(from, "bin/signpost")
		}
		run(t, "../cmd/signpost/deploy/image.sh", program, runtime.GOARCH, "signpost:"+tag, archive)
		for _, node := range []string{"1", "2"} {
			run(t, "ctr", "-a", "/run/containerd"+node+".sock", "-n", "k8s.io", "images", "import", archive)
		}
	}
	var volumes strings.Builder
	volumes.WriteString("{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: disk}, provisioner: none, allowVolumeExpansion: true}\n")
	for n := range 12 {
		path := filepath.Join(dir, "volumes", fmt.Sprint(n))
		if err := errors.Join(os.Mkdir(path, 0o700), os.Chown(path, 65532, 65532)); err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&volumes, "---\n{apiVersion: v1, kind: PersistentVolume, metadata: {name: v%d}, spec: {storageClassName: disk, capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], hostPath: {path: %s}}}\n", n, path)
	}
	secrets := map[string]string{"index-secret": strings.Repeat("s", 32), "admin-token": strings.Repeat("t", 32), "volumes.yaml": volumes.String()}
	for name, text := range secrets {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	kubectl("create", "-f", filepath.Join(dir, "volumes.yaml"))
	kubectl("create", "namespace", "signpost")
	kubectl("create", "secret", "generic", "signpost", "--from-file="+filepath.Join(dir, "index-secret"), "--from-file="+filepath.Join(dir, "admin-token"))

	set := map[string]string{
		"image.tag": "v1", "indexer.storage.size": "1Gi", "indexer.extraArgs": "{--allow-private,--store-memory=64MiB,--ingest-memory=64MiB,--freeze-at=-1}",
		"assigner.extraArgs": "{--replication=2,--grace=45s}", "assigner.storage.size": "1Gi",
		"indexer.storage.className": "disk", "assigner.storage.className": "disk",
	}
	for _, role := range []string{"indexer", "assigner", "frontend"} {
		set[role+".resources.requests.cpu"], set[role+".resources.requests.memory"] = "10m", "10Mi"
	}
	helm := func(do string, changed ...string) string {
		for _, c := range changed {
			name, value, _ := strings.Cut(c, "=")
			set[name] = value
		}
		args := []string{do, "signpost", filepath.Join(cmp.Or(from, ".."), chart), "-n", "signpost", "--wait", "--timeout", "10m"}
		for name, value := range set {
			args = append(args, "--set", name+"="+value)
		}
		return run(t, "helm", args...)
	}
	// This pod reserves much of the second node, so that the scheduler prefers the first unless the chart prevents it.
	kubectl("run", "ballast", "--image=pause:1", "--override-type=strategic", "--overrides", fmt.Sprintf(
		`{"spec": {"nodeName": "node2", "containers": [{"name": "ballast", "resources": {"requests": {"cpu": "%dm"}}}]}}`, 500*runtime.NumCPU()))
	checkSpread := func(when string) {
		t.Helper()
		for _, role := range []string{"indexer", "assigner", "frontend"} {
			nodes := kubectl("get", "pods", "-l", "app.kubernetes.io/component="+role, "-o", "jsonpath={.items[*].spec.nodeName}")
			t.Logf("%s, the %ss run on %s", when, role, nodes)
			if !strings.Contains(nodes, "node1") || !strings.Contains(nodes, "node2") {
				t.Errorf("%s, the %ss share one node, want both nodes", when, role)
			}
		}
	}
	began := time.Now()
	helm("install")
	if from == "" {
		checkSpread("without zone labels")
	}
	t.Logf("all pods are ready after %.0f s", time.Since(began).Seconds())

	service := func(name string) string { return kubectl("get", "service", name, "-o", "jsonpath={.spec.clusterIP}") }
	assigners, frontends := "http://"+service("signpost-assigner")+":3001", "http://"+service("signpost-frontend")
	harness.ServeAt = "10.244.0.1:0" // the address at which pods reach this process
	var known []multihash.Multihash
	var ledgers []*harness.Ledger
	for n := range 4 {
		b := harness.NewLedger(t, fmt.Sprint("of Kubernetes ", n))
		for range 3 {
			b.Publish(20)
			known = append(known, b.Ads[len(b.Ads)-1].Multihashes...)
		}
		b.Announce(assigners)
		ledgers = append(ledgers, b)
	}
	pool := func(args ...string) string {
		return kubectl(append([]string{"exec", "signpost-assigner-0", "--", "/signpost", "pool"}, append(args, "--admin-token-file=/etc/signpost/secret/admin-token")...)...)
	}
	type member struct{ ID, State string }
	members := func() []member {
		var x struct{ Pool struct{ Members []member } }
		if err := json.Unmarshal([]byte(pool("list", "--json")), &x); err != nil {
			t.Fatal(err)
		}
		return x.Pool.Members
	}
	copies := func() {
		t.Helper()
		for _, b := range ledgers {
			harness.Eventually(t, "two copies", func() error {
				var x struct{ Whole int }
				out := pool("explain", "--json", b.ID.String())
				if err := json.Unmarshal([]byte(out), &x); err != nil || x.Whole < 2 {
					return fmt.Errorf("%d copies, %w\n%s", x.Whole, err, out)
				}
				return b.Want.Check(frontends)
			})
		}
	}
	copies()
	load := startSteadyLoad(t, assigners, frontends, known)
	load.during("nothing happens", 0, func() { time.Sleep(3 * time.Second) })
	if from != "" {
		from = ".."
		load.during("helm upgrade from an older release", math.MaxInt64, func() { helm("upgrade", "image.tag=v2"); copies() })
		return
	}
	if os.Getenv("STOP") != "" {
		fmt.Println("ready to look", assigners, frontends)
		time.Sleep(time.Hour)
	}
	all := []string{"statefulset/signpost-indexer", "statefulset/signpost-assigner", "deployment/signpost-frontend"}
	load.during("kubectl rollout restart of everything", 0, func() {
		kubectl(append([]string{"rollout", "restart"}, all...)...)
		for _, one := range all {
			kubectl("rollout", "status", one)
		}
	})
	load.during("helm upgrade to a new image", 0, func() { helm("upgrade", "image.tag=v2"); copies() })
	load.during("helm rollback", 0, func() {
		run(t, "helm", "rollback", "signpost", "-n", "signpost", "--wait", "--timeout", "10m")
		copies()
	})
	load.during("a node is drained", 0, func() {
		kubectl("drain", "node1", "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=8m")
		for _, one := range all {
			kubectl("rollout", "status", one)
		}
		kubectl("uncordon", "node1")
	})
	// In this step, the standby assigner becomes active and then passive again, while the pool still lists the indexer at the address of
	// its deleted pod.
	load.during("an indexer and the first assigner end", 0, func() {
		kubectl("delete", "pod", "signpost-assigner-0", "signpost-indexer-0")
		for _, pod := range []string{"pod/signpost-assigner-0", "pod/signpost-indexer-0"} {
			kubectl("wait", "--for=create", pod)
			kubectl("wait", "--for=condition=Ready", "--timeout=5m", pod)
		}
	})
	load.during("larger disks", 0, func() {
		before := kubectl("get", "pods", "-o", "name")
		_, steps, _ := strings.Cut(run(t, "helm", "get", "notes", "signpost", "-n", "signpost"), "with helm upgrade:\n")
		run(t, "sh", "-ec", strings.ReplaceAll(steps, "SIZE", "2Gi"))
		helm("upgrade", "image.tag=v1", "indexer.storage.size=2Gi")
		if after := kubectl("get", "pods", "-o", "name"); after != before {
			t.Errorf("pods were %s and are %s", before, after)
		}
		if sizes := kubectl("get", "pvc", "-l", "app.kubernetes.io/component=indexer", "-o", "jsonpath={.items[*].spec.resources.requests.storage}"); sizes != "2Gi 2Gi 2Gi" {
			t.Errorf("the disks have %s", sizes)
		}
	})
	load.during("an indexer and a frontend more", 0, func() { helm("upgrade", "indexer.replicas=4", "frontend.replicas=3"); copies() })
	var single []*harness.Ledger // publishers with one replica; some are on the indexers that will be removed
	for n := range 8 {
		b := harness.NewLedger(t, fmt.Sprint("with one copy ", n))
		b.Publish(5)
		pool("replication", b.ID.String(), "1")
		b.Announce(assigners)
		single = append(single, b)
	}
	found := func() {
		t.Helper()
		for _, b := range single {
			harness.Eventually(t, "what had one copy is found", func() error { return b.Want.Check(frontends) })
		}
	}
	found()
	load.during("two indexers fewer", 0, func() {
		helm("upgrade", "indexer.replicas=2", "frontend.replicas=2")
		found()
		copies()
		time.Sleep(35 * time.Second) // keep up the load until the pool no longer expects the removed indexers to restart
	})
	harness.Eventually(t, "the pool forgets those that went, and may have them again", func() error {
		var x struct {
			Pool   struct{ Members []struct{ State string } }
			Wishes struct{ Intents struct{ Drains []any } }
		}
		out := pool("list", "--json")
		if err := json.Unmarshal([]byte(out), &x); err != nil || len(x.Pool.Members) != 2 || len(x.Wishes.Intents.Drains) > 0 {
			return fmt.Errorf("%w\n%s", err, out)
		}
		return nil
	})
	// If the only replica of any content is lost, misses correctly return 503. The next step loses an indexer, so first give all content
	// two replicas again.
	for _, b := range single {
		pool("replication", b.ID.String(), "0")
	}
	ledgers = append(ledgers, single...)
	copies()
	// As after any single failure, lookups of absent content may return 503 for five seconds. Indexed content must still be found.
	load.during("an indexer is lost with its volume", 5*missesPerSecond, func() {
		before := members()
		kubectl("delete", "pvc", "data-signpost-indexer-1", "--wait=false")
		kubectl("delete", "pod", "signpost-indexer-1", "--force")
		harness.Within(t, 3*harness.Patience, "a new indexer has taken its place", func() error {
			now := members()
			if len(now) != 2 || now[0].State != "active" || now[1].State != "active" ||
				slices.Contains(before, now[0]) && slices.Contains(before, now[1]) {
				return fmt.Errorf("the members were %v and are %v", before, now)
			}
			return nil
		})
		copies()
	})
	load.stop()
	run(t, "helm", "uninstall", "signpost", "-n", "signpost", "--wait", "--cascade=foreground")
	kubectl("label", "node", "node1", "topology.kubernetes.io/zone=a")
	kubectl("label", "node", "node2", "topology.kubernetes.io/zone=b")
	helm("install")
	checkSpread("with zone labels")
	harness.Eventually(t, "all is there again after helm uninstall", func() error {
		_, err := harness.Get("http://"+service("signpost-frontend")+"/health", "")
		frontends = "http://" + service("signpost-frontend")
		return err
	})
	copies()
}
