package e2e

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// diskEnv is the environment variable that makes this test binary run as a keeper, the helper process that mounts a small disk (see
// smallDisk). Its value is "SIZE DIR", where DIR is the mount point.
const diskEnv = "SIGNPOST_E2E_DISK"

func init() {
	if spec := os.Getenv(diskEnv); spec != "" {
		os.Exit(keepDisk(spec))
	}
}

// smallDisk creates a file system of the given size. It creates dir, and returns the path of a symlink in dir that leads to the
// file system.
//
// A separate process, the keeper, mounts the file system in its own namespaces, which requires no privileges on most systems.
// Other processes access it through the keeper's root directory in /proc. The kernel releases the file system when the last
// process that uses it exits, regardless of how the test ends.
func smallDisk(t testing.TB, dir string, bytes int) string {
	t.Helper()
	at := filepath.Join(dir, "mounted") // appears empty to every process except the keeper
	if err := os.MkdirAll(at, 0o700); err != nil {
		t.Fatal(err)
	}
	var errs []error
	// Try with and without a user namespace, because a container may allow root to mount in only one of these two ways.
	for _, flags := range []uintptr{syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS, syscall.CLONE_NEWNS} {
		keeper, err := startKeeper(t, flags, fmt.Sprintf("%d %s", bytes, at))
		if err == nil {
			link := filepath.Join(dir, "disk")
			if err := os.Symlink(filepath.Join("/proc", fmt.Sprint(keeper), "root", at), link); err != nil {
				t.Fatal(err)
			}
			return link
		}
		errs = append(errs, err)
	}
	t.Fatalf("no small disk can be mounted: %v\n"+
		"This test fills real disks. It needs user name spaces (sysctl user.max_user_namespaces above 0, and where they exist "+
		"kernel.unprivileged_userns_clone=1 and kernel.apparmor_restrict_unprivileged_userns=0), or root with CAP_SYS_ADMIN; "+
		"in a container: --privileged, or --security-opt seccomp=unconfined.", errors.Join(errs...))
	return ""
}

// startKeeper starts a keeper, waits until it has mounted its disk, and returns its process ID.
func startKeeper(t testing.TB, flags uintptr, spec string) (pid int, err error) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = append(os.Environ(), diskEnv+"="+spec)
	attr := &syscall.SysProcAttr{Cloneflags: flags}
	if flags&syscall.CLONE_NEWUSER != 0 {
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	cmd.SysProcAttr = attr
	in, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	stop := func() error { return errors.Join(in.Close(), cmd.Wait()) }
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil || line != "mounted\n" {
		return 0, errors.Join(fmt.Errorf("the keeper of the disk said %q", line), stop())
	}
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Errorf("keeper of a disk: %v", err)
		}
	})
	return cmd.Process.Pid, nil
}

// keepDisk is the main function of a keeper. It returns when stdin is closed.
func keepDisk(spec string) int {
	size, dir, _ := strings.Cut(spec, " ")
	// Keep the mount from propagating to the parent namespace.
	err := syscall.Mount("none", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, "")
	if err == nil {
		err = syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_NOSUID|syscall.MS_NODEV, "mode=0700,size="+size)
	}
	if err != nil {
		fmt.Println("mount:", err)
		return 1
	}
	fmt.Println("mounted")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return 0
}

// fileSystem returns the total and the available size of a file system in bytes.
func fileSystem(t testing.TB, dir string) (size, free int64) {
	t.Helper()
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		t.Fatal(err)
	}
	return int64(s.Blocks) * s.Bsize, int64(s.Bavail) * s.Bsize
}
