package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

// Binary is the path of the binary under test, built by Main.
var Binary string

// Main builds the binary, runs the tests, checks for leaked goroutines, and returns the exit code. root is the path of the
// repository.
func Main(m *testing.M, root string) int {
	if err := useTestBuckets(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	dir, err := os.MkdirTemp("", "signpost-e2e-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	Binary = filepath.Join(dir, "signpost")
	if err := errors.Join(touchSources(root), build(root)); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	code := m.Run()
	Client.CloseIdleConnections()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return code
}

// Soak reports whether the long variants of the tests were requested.
func Soak() bool { return os.Getenv("SIGNPOST_SOAK") == "1" }

// useTestBuckets sets the credentials of the tests' S3 servers for this process and its children, and hides the machine's own AWS
// configuration.
func useTestBuckets() error {
	var errs []error
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "", "AWS_DEFAULT_REGION": "",
		"AWS_CONFIG_FILE": os.DevNull, "AWS_SHARED_CREDENTIALS_FILE": os.DevNull,
	} {
		errs = append(errs, os.Setenv(name, value))
	}
	return errors.Join(errs...)
}

// build builds the binary with the same flags as "make dist", except for the version. If SIGNPOST_BENCH_BINARY names a binary,
// the benchmarks measure that one instead.
func build(root string) error {
	if other := os.Getenv("SIGNPOST_BENCH_BINARY"); other != "" {
		if !filepath.IsAbs(other) {
			return fmt.Errorf("SIGNPOST_BENCH_BINARY=%s: give the whole path, as tests run in a directory of their own", other)
		}
		return os.Symlink(other, Binary)
	}
	cmd := exec.Command("go", "build", "-trimpath", "-ldflags", "-s -w", "-o", Binary, "./cmd/signpost")
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build the binary: %w\n%s", err, out)
	}
	return nil
}

// touchSources reads every directory of the module. This tells the go command that these tests depend on sources that they do not
// import, so that it does not reuse a cached result after those sources change.
func touchSources(root string) error {
	return filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin") {
			return fs.SkipDir
		}
		return err
	})
}
