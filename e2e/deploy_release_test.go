package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"debug/elf"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

const (
	shippedVersion = "v1.2.3-rc4"
	debVersion     = "1.2.3~rc4" // the same version, spelled so that Debian sorts it correctly
)

var shippedMachines = map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64}

// goWithoutDarwin is a shell script that wraps the go command. Instead of compiling for macOS, it writes the target platform and
// the linker flags to the output file.
const goWithoutDarwin = `test "$GOOS" = darwin || exec go "$@"
while test $# -gt 1; do
	case $1 in -o) out=$2 ;; -ldflags) flags=$2 ;; esac
	shift
done
echo "$GOOS/$GOARCH $flags" >"$out"
`

// TestReleaseIsStaticAndRuns checks that "make release" builds a static binary stamped with the version, and puts it into packages and
// images. A second build in another directory must produce identical bytes. The binary for this architecture must run a pool without any
// other files. With SIGNPOST_SOAK=1, the test builds for both amd64 and arm64. The macOS archives contain placeholders, because each
// additional platform would take minutes to compile.
func TestReleaseIsStaticAndRuns(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	dist := filepath.Join(dir, "release")
	archs := []string{runtime.GOARCH}
	if harness.Soak() {
		archs = slices.Sorted(maps.Keys(shippedMachines))
	}
	goCommand := filepath.Join(dir, "go.sh")
	if err := os.WriteFile(goCommand, []byte(goWithoutDarwin), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{dist, filepath.Join(dir, "again")} {
		// Use the local toolchain, because the release toolchain might have to be downloaded.
		build := exec.Command("make", "release", "TOOLCHAIN=local", "VERSION="+shippedVersion, "RELEASE="+to,
			"DIST_ARCHS="+strings.Join(archs, " "), "GO=sh "+goCommand)
		build.Dir = copySources(t)
		// The default compression level would take half of this test's CPU time.
		build.Env = append(os.Environ(), "SOURCE_DATE_EPOCH=1", "DPKG_DEB_COMPRESSOR_LEVEL=1")
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	if out, err := exec.Command("diff", "-r", dist, filepath.Join(dir, "again")).CombinedOutput(); err != nil {
		t.Errorf("another directory gives other bytes: %v, %s", err, out)
	}
	files := []string{"signpost-1.2.3-rc4.tgz"}
	for _, arch := range archs {
		name := "signpost-linux-" + arch
		file := filepath.Join(dist, name)
		binary, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		mustBeStatic(t, file, shippedMachines[arch])
		if !bytes.Contains(binary, []byte(shippedVersion)) {
			t.Errorf("%s has no stamp", name)
		}
		deb, image := "signpost_1.2.3-rc4_"+arch+".deb", "signpost-image-"+shippedVersion+"-"+arch+".tar"
		mustBePackage(t, filepath.Join(dist, deb), arch, binary)
		mustBeImage(t, filepath.Join(dist, image), binary)
		files = append(files, name, deb, image)
	}
	for arch := range shippedMachines {
		name := "signpost-darwin-" + arch + ".tar.gz"
		mustBeMacOSArchive(t, filepath.Join(dist, name), arch)
		files = append(files, name)
	}
	mustHaveNamesThatGitHubKeeps(t, dist)
	check := exec.Command("sha256sum", "--check", "SHA256SUMS")
	check.Dir = dist
	out, err := check.CombinedOutput()
	for _, name := range files {
		if err != nil || !strings.Contains(string(out), name+": OK") {
			t.Errorf("the checksum of %s: %v, %s", name, err, out)
		}
	}
	content := filepath.Join(dir, "content")
	if err := os.MkdirAll(content, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(content, "hello.txt"), []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, args := range map[string][]string{
		shippedVersion: {"--version"},
		"all in": {"dev", "--data", filepath.Join(dir, "data"), "--listen", harness.AnyPort, "--listen-announce", harness.AnyPort,
			"--demo", content, "--exit"},
	} {
		cmd := exec.Command(filepath.Join(dist, "signpost-linux-"+runtime.GOARCH), args...)
		cmd.Env, cmd.Dir = []string{"SIGNPOST_FREEZE_AT=-1"}, dir
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("signpost %s: %v, no %q in:\n%s", strings.Join(args, " "), err, want, out)
		}
	}
}

// mustHaveNamesThatGitHubKeeps checks the names of the files in dir. GitHub renames release files with special characters, and SHA256SUMS
// would then list files that cannot be downloaded.
func mustHaveNamesThatGitHubKeeps(t *testing.T, dir string) {
	t.Helper()
	renamed, err := fs.Glob(os.DirFS(dir), `*[^A-Za-z0-9._\-]*`)
	if err != nil || len(renamed) > 0 {
		t.Errorf("got the file names %q and the error %v, want only letters, digits, dots, hyphens and underscores", renamed, err)
	}
}

// copySources copies the working tree to a directory outside git, because make release refuses a checkout with uncommitted changes.
func copySources(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	const script = `cd .. && for name in *; do test "$name" = bin || cp -RP "$name" "$0" || exit; done`
	if out, err := exec.Command("sh", "-c", script, dir).CombinedOutput(); err != nil {
		t.Fatalf("copying the sources: %v: %s", err, out)
	}
	return dir
}

func mustBeStatic(t *testing.T, file string, machine elf.Machine) {
	t.Helper()
	f, err := elf.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Machine != machine {
		t.Errorf("%s is for %v", file, f.Machine)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC {
			t.Errorf("%s is not static: it has %v", file, p.Type)
		}
	}
}

// packed is a file in a package.
type packed struct {
	mode int64
	body []byte
}

// mustBeMacOSArchive checks an archive that contains the output of goWithoutDarwin.
func mustBeMacOSArchive(t *testing.T, file, arch string) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	members := readTar(t, unzipped(t, raw))
	binary := members["signpost"]
	built := string(binary.body)
	if binary.mode != 0o755 || !strings.HasPrefix(built, "darwin/"+arch+" ") || !strings.Contains(built, shippedVersion) {
		t.Errorf("%s: got a binary %q with mode %o, want darwin/%s of %s with mode 755", file, built, binary.mode, arch, shippedVersion)
	}
	if len(members["LICENSE"].body) == 0 {
		t.Errorf("%s lacks the license", file)
	}
}

// mustBePackage checks a Debian package, which is an ar archive that contains two tar archives.
func mustBePackage(t *testing.T, file, arch string, binary []byte) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	members := readAr(t, raw)
	if string(members["debian-binary"]) != "2.0\n" {
		t.Errorf("%s: format %q", file, members["debian-binary"])
	}
	control, data := readTar(t, unzipped(t, members["control.tar.gz"])), readTar(t, unzipped(t, members["data.tar.gz"]))
	for _, want := range []string{"Package: signpost\n", "Version: " + debVersion + "\n", "Architecture: " + arch + "\n", "Maintainer: ", "Description: "} {
		if !strings.Contains(string(control["./control"].body), want) {
			t.Errorf("%s: no %q in\n%s", file, want, control["./control"].body)
		}
	}
	if _, asks := control["./conffiles"]; asks {
		t.Errorf("%s: dpkg would ask about settings that are there before", file)
	}
	for _, script := range []string{"./postinst", "./prerm", "./postrm"} {
		if p := control[script]; p.mode != 0o755 || !bytes.HasPrefix(p.body, []byte("#!/bin/sh\nset -e\n")) && !bytes.Contains(p.body, []byte("\nset -e\n")) {
			t.Errorf("%s: %s: %+v", file, script, p)
		}
	}
	if p := data["./usr/bin/signpost"]; p.mode != 0o755 || !bytes.Equal(p.body, binary) {
		t.Errorf("%s: the program has mode %o and %d bytes, want %d", file, p.mode, len(p.body), len(binary))
	}
	for _, path := range []string{"copyright", "README.md", "CHANGELOG.md", "manual/pool.md", "reference/commands.md", "reference/alerts.yml", "reference/dashboard.json"} {
		if p := data["./usr/share/doc/signpost/"+path]; p.mode != 0o644 || len(p.body) == 0 {
			t.Errorf("%s: %s has mode %o and %d bytes", file, path, p.mode, len(p.body))
		}
	}
	for _, path := range []string{"man/man1/signpost.1.gz", "bash-completion/completions/signpost", "zsh/vendor-completions/_signpost", "fish/vendor_completions.d/signpost.fish"} {
		if len(data["./usr/share/"+path].body) == 0 {
			t.Errorf("%s lacks %s", file, path)
		}
	}
	for _, role := range []string{"indexer", "assigner", "frontend", "publisher"} {
		unit := "./usr/lib/systemd/system/signpost-" + role + ".service"
		if p := data[unit]; p.mode != 0o644 || !strings.Contains(string(p.body), "ExecStart=/usr/bin/signpost "+strings.Replace(role, "publisher", "publish", 1)) {
			t.Errorf("%s: %s: %+v", file, unit, p)
		}
	}
}

// mustBeImage checks the archive of a container image.
func mustBeImage(t *testing.T, file string, binary []byte) {
	t.Helper()
	raw, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	files := readTar(t, bytes.NewReader(raw))
	for name, f := range files {
		if _, digest, ok := strings.Cut(name, "blobs/sha256/"); ok && digest != "" && digest != fmt.Sprintf("%x", sha256.Sum256(f.body)) {
			t.Errorf("%s: %s has other bytes", file, name)
		}
	}
	type blob struct{ Digest string }
	read := func(name string, into any) {
		t.Helper()
		if err := json.Unmarshal(files[strings.Replace(name, "sha256:", "blobs/sha256/", 1)].body, into); err != nil {
			t.Fatalf("%s: %s: %v", file, name, err)
		}
	}
	var index struct{ Manifests []blob }
	var manifest struct {
		Config blob
		Layers []blob
	}
	var config struct {
		Config struct {
			User       string
			Entrypoint []string
		}
	}
	read("index.json", &index)
	read(index.Manifests[0].Digest, &manifest)
	read(manifest.Config.Digest, &config)
	inside := readTar(t, unzipped(t, files[strings.Replace(manifest.Layers[0].Digest, "sha256:", "blobs/sha256/", 1)].body), "./var/lib/signpost/")
	if p := inside["./signpost"]; p.mode != 0o755 || !bytes.Equal(p.body, binary) || config.Config.User != "65532:65532" || !slices.Equal(config.Config.Entrypoint, []string{"/signpost"}) {
		t.Errorf("%s: %+v starts a program of mode %o and %d bytes", file, config, p.mode, len(p.body))
	}
	if len(inside["./etc/ssl/certs/ca-certificates.crt"].body) == 0 {
		t.Errorf("%s has no certificate authorities", file)
	}
}

// TestReleasePackageVersionsIncrease checks that apt treats every later build as an upgrade, whether or not it is tagged.
func TestReleasePackageVersionsIncrease(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../cmd/signpost/deploy/debian/version.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir, before := harness.WorkDir(t), "0~0123abc" // the previous version; initially 0~COMMIT, which existing installations may have
	in := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.Command(name, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s %q: %v, %s", name, args, err, out)
		}
		return string(out)
	}
	in("git", "init", "-q")
	for n, version := range []string{"ffff", "0000", "v0.9.0-rc1", "v0.9.0", "eeee", "1111", "v0.9.1", "dddd"} {
		date := fmt.Sprintf("2026-12-24T10:00:%02dZ", n)
		in("env", "GIT_COMMITTER_DATE="+date, "git", "-c", "user.name=t", "-c", "user.email=t@example.com", "commit", "-q", "--allow-empty", "-m", "x", "--date", date)
		if version[0] == 'v' {
			in("git", "tag", version)
		}
		deb := in(script, version)
		in("dpkg", "--compare-versions", before, "lt", deb)
		before = deb
	}
}

func readAr(t *testing.T, raw []byte) map[string][]byte {
	t.Helper()
	rest, ok := bytes.CutPrefix(raw, []byte("!<arch>\n"))
	if !ok {
		t.Fatal("no ar archive")
	}
	members := make(map[string][]byte)
	for len(rest) >= 60 {
		var size int
		if _, err := fmt.Sscan(string(rest[48:58]), &size); err != nil || size > len(rest)-60 {
			t.Fatalf("a member of %d bytes, %v", size, err)
		}
		members[strings.TrimRight(string(rest[:16]), "/ ")] = rest[60 : 60+size]
		rest = rest[min(60+size+size%2, len(rest)):]
	}
	return members
}

func unzipped(t *testing.T, zipped []byte) io.Reader {
	t.Helper()
	z, err := gzip.NewReader(bytes.NewReader(zipped))
	if err != nil {
		t.Fatal(err)
	}
	return z
}

// readTar returns the files of a tar archive by path. It checks that root owns every path, except that the paths in the argument others
// must have a different owner.
func readTar(t *testing.T, from io.Reader, others ...string) map[string]packed {
	t.Helper()
	files := make(map[string]packed)
	for r := tar.NewReader(from); ; {
		h, err := r.Next()
		if err == io.EOF {
			return files
		}
		if err != nil {
			t.Fatal(err)
		}
		if (h.Uid != 0 || h.Gid != 0) != slices.Contains(others, h.Name) {
			t.Errorf("%s is of %d:%d", h.Name, h.Uid, h.Gid)
		}
		body, err := io.ReadAll(r)
		if err != nil {
			t.Fatal(err)
		}
		files[h.Name] = packed{h.Mode, body}
	}
}
