package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// A cronJob runs signpost publish --wait against one indexer.
type cronJob struct {
	t         *testing.T
	ix        *harness.Indexer
	dir, data string
	listen    string
}

func newCronJob(t *testing.T) *cronJob {
	t.Parallel()
	dir := harness.WorkDir(t)
	return &cronJob{t, harness.StartIndexer(t, dir, "indexer"), dir, filepath.Join(dir, "data"), harness.FreeAddr(t)}
}

func (j *cronJob) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
}

// write creates a file that contains its own name, and returns its path.
func (j *cronJob) write(name string) string {
	j.t.Helper()
	path := filepath.Join(j.dir, name)
	j.must(os.MkdirAll(filepath.Dir(path), 0o755))
	j.must(os.WriteFile(path, []byte(name), 0o644))
	return path
}

// run checks the exit code of one run, and that its output contains a text.
func (j *cronJob) run(code int, says string, args ...string) {
	j.t.Helper()
	flags := []string{"--data", j.data, "--listen", j.listen, "--announce", j.ix.Ingest, "--find", j.ix.Find, "--wait"}
	r := harness.Command(j.t, slices.Concat([]string{"publish"}, args, flags)...)
	if r.Code != code || !strings.Contains(r.Stdout+r.Stderr, says) {
		j.t.Fatalf("%q: got exit code %d, want %d and %q:\n%s%s", args, r.Code, code, says, r.Stdout, r.Stderr)
	}
}

// finds checks whether lookups find the file that write has created.
func (j *cronJob) finds(name string, want bool) {
	j.t.Helper()
	key, err := cid.V1Builder{Codec: cid.Raw, MhType: multihash.SHA2_256}.Sum([]byte(name))
	j.must(err)
	held, err := harness.FindJSON(j.ix.Find, key)
	if err != nil || len(held) > 0 != want {
		j.t.Fatalf("%s: got %v and error %v, want found = %t", name, held, err, want)
	}
}

func (j *cronJob) copyDir(from, to string) {
	j.t.Helper()
	j.must(os.RemoveAll(to))
	j.must(os.CopyFS(to, os.DirFS(from)))
}

func TestPublishWithoutItsDiskWithdrawsNothing(t *testing.T) {
	j := newCronJob(t)
	photo, old := j.write("mnt/photo"), j.write("old")
	mnt := filepath.Dir(photo)
	j.run(0, "indexed", mnt, old)
	j.must(os.Remove(photo))
	j.run(1, "is empty", mnt)
	j.run(1, "nothing is removed", mnt, "--remove", old)
	j.finds("mnt/photo", true)
	j.finds("old", true)
	j.run(0, "indexed", mnt, "--allow-empty")
	j.finds("mnt/photo", false)
}

func TestPublishOverridesWhatItsBackupLacks(t *testing.T) {
	j := newCronJob(t)
	site, backup := filepath.Dir(j.write("site/page")), filepath.Join(j.dir, "backup")
	j.run(0, "indexed", site)
	j.copyDir(j.data, backup)
	for _, lost := range []string{"everything", "everything again", "only the manifest", "all but the key"} {
		t.Log("lost:", lost)
		j.run(0, "removed", "--remove", site)
		j.finds("site/page", false)
		switch lost {
		case "only the manifest": // as if the backup was copied over the newer files
			j.must(os.CopyFS(filepath.Join(j.dir, "chain"), os.DirFS(filepath.Join(j.data, "chain"))))
			j.copyDir(backup, j.data)
			j.copyDir(filepath.Join(j.dir, "chain"), filepath.Join(j.data, "chain"))
		case "all but the key":
			for _, name := range []string{"manifest", "chain", "cars", "remembered.json"} {
				j.must(os.RemoveAll(filepath.Join(j.data, name)))
			}
		default:
			j.copyDir(backup, j.data)
		}
		j.run(0, "advertised again", site)
		j.finds("site/page", true)
	}
}

func TestPublishWaitEndsAtFrozenIndex(t *testing.T) {
	j := newCronJob(t)
	a, b := j.write("a"), j.write("b")
	j.run(0, "indexed", a, b)
	j.must(j.ix.API().Freeze(t.Context()))
	j.run(1, "not indexed", j.write("new"), "--wait-limit", "1s")
	j.run(0, "indexed", "--remove", a)
	j.finds("a", false)
	j.run(0, "unchanged", b)
	j.finds("new", false)
}

func TestPublishFailsIfLookupsHaveNoUsableAddress(t *testing.T) {
	j := newCronJob(t)
	j.run(1, "no usable address", j.write("a"), "--provider-addr", "http://0.0.0.0:8080")
	j.run(0, "indexed", "--provider-addr", "auto")
}

func TestPublishReportsDamagedChain(t *testing.T) {
	j := newCronJob(t)
	a := j.write("a")
	j.run(0, "indexed", a)
	blocks, err := filepath.Glob(filepath.Join(j.data, "chain", "*", "*")) // one advertisement and its entries
	j.must(err)
	j.run(0, "indexed", j.write("b"))
	for _, block := range blocks {
		j.must(os.WriteFile(block, []byte("damaged"), 0o644))
	}
	j.run(0, "new indexes cannot fetch its entries", "--list")
	j.run(0, "new indexes cannot read the chain", "--list")
	j.run(0, "the entries are written again", a)
}
