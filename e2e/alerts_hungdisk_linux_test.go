package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// syncsEnv is the environment variable that makes this test binary act as a wrapper. Its value is the path of a program, which the
// wrapper executes after it has arranged for a syncGate to intercept the program's fsync calls.
const syncsEnv = "SIGNPOST_E2E_SYNCS"

func init() {
	if program := os.Getenv(syncsEnv); program != "" {
		fmt.Fprintln(os.Stderr, "cannot become", program, becomeWatched(program))
		os.Exit(1)
	}
}

// syncGate simulates a busy or failing disk by blocking a process's fsync calls. With seccomp, the kernel notifies the test of
// each call and executes it only after the test allows it. This requires no privileges.
type syncGate struct {
	t      testing.TB
	shut   sync.Mutex // locked while fsync calls are blocked
	open   func()     // unblocks fsync calls; may be called more than once
	socket [2]int     // socket pair that passes the seccomp listener: [0] is the test's end, [1] the process's
	done   chan struct{}
	wg     sync.WaitGroup
}

// startGatedIndexer is like StartIndexer, but also returns a syncGate, which is initially open.
func startGatedIndexer(t testing.TB, dir, name string) (*harness.Indexer, *syncGate) {
	t.Helper()
	g := &syncGate{t: t, open: func() {}, done: make(chan struct{})}
	var err error
	if g.socket, err = unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0); err != nil {
		t.Fatal(err)
	}
	if err := unix.SetsockoptTimeval(g.socket[0], unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: int64(harness.Patience.Seconds())}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { close(g.done); g.wg.Wait() })
	ix := &harness.Indexer{Dir: filepath.Join(dir, name)}
	ix.Process = (&harness.Process{
		T: t, Name: name, Args: ix.Flags(harness.AnyPort, harness.AnyPort, harness.AnyPort), Stderr: filepath.Join(dir, name+".log"), Prepare: g.prepare,
	}).Start()
	t.Cleanup(func() { g.open() }) // runs before the cleanup that stops the indexer
	ix.ReadyLine = ix.AwaitReady()
	return ix, g
}

// hang blocks all fsync calls until g.open is called.
func (g *syncGate) hang() {
	g.shut.Lock()
	g.open = sync.OnceFunc(g.shut.Unlock)
}

// prepare changes cmd to run this test binary as a wrapper around the original program (see syncsEnv). It also starts a goroutine that
// receives the seccomp listener from the new process, and then handles the listener's notifications.
func (g *syncGate) prepare(cmd *exec.Cmd) {
	theirs := os.NewFile(uintptr(g.socket[1]), "socket")
	cmd.Env = append(cmd.Env, syncsEnv+"="+cmd.Path)
	cmd.Path = "/proc/self/exe"
	cmd.ExtraFiles = []*os.File{theirs}
	g.wg.Go(func() {
		defer unix.Close(g.socket[0])
		defer theirs.Close()
		oob := make([]byte, unix.CmsgSpace(4))
		_, n, _, _, err := unix.Recvmsg(g.socket[0], make([]byte, 1), oob, unix.MSG_CMSG_CLOEXEC)
		for err == unix.EINTR { // interrupted by the Go scheduler's preemption signal
			_, n, _, _, err = unix.Recvmsg(g.socket[0], make([]byte, 1), oob, unix.MSG_CMSG_CLOEXEC)
		}
		if err == nil {
			var messages []unix.SocketControlMessage
			if messages, err = unix.ParseSocketControlMessage(oob[:n]); err == nil && len(messages) == 1 {
				var fds []int
				if fds, err = unix.ParseUnixRights(&messages[0]); err == nil {
					defer unix.Close(fds[0])
					err = g.serve(fds[0])
				}
			}
		}
		if err != nil {
			g.t.Errorf("gate of syncs: %v", err)
		}
	})
}

// seccompNotice and seccompReply are the kernel's struct seccomp_notif and
// seccomp_notif_resp.
type (
	seccompNotice struct {
		id         uint64
		pid, flags uint32
		call       [64]byte
	}
	seccompReply struct {
		id    uint64
		value int64
		err   int32
		flags uint32
	}
)

// serve reads notifications from the seccomp listener fd, and lets each fsync call proceed as soon as the gate is open. It returns when the
// process exits or the test ends.
func (g *syncGate) serve(fd int) error {
	for {
		select {
		case <-g.done:
			return nil
		default:
		}
		ready := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		if n, err := unix.Poll(ready, int(harness.PollEvery/time.Millisecond)); n == 0 || err == unix.EINTR {
			continue
		} else if err != nil {
			return err
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return nil // the process has ended
		}
		var notice seccompNotice
		if err := control(fd, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&notice)); err == unix.ENOENT || err == unix.EINTR {
			continue // a signal interrupted the process's fsync call, which will be restarted
		} else if err != 0 {
			return err
		}
		g.shut.Lock()
		reply := seccompReply{id: notice.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
		err := control(fd, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply))
		g.shut.Unlock()
		if err != 0 && err != unix.ENOENT && err != unix.EINTR {
			return err
		}
	}
}

func control(fd int, request uintptr, arg unsafe.Pointer) syscall.Errno {
	_, _, err := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(arg))
	return err
}

// becomeWatched installs a seccomp filter for this thread's fsync and fdatasync calls, sends the filter's listener to the
// test, and execs the program. It returns only on failure.
func becomeWatched(program string) error {
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	ask := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // load the system call number
	calls := []uint32{unix.SYS_FSYNC, unix.SYS_FDATASYNC}
	for n, call := range calls {
		ask = append(ask, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: call, Jt: uint8(len(calls) - n)})
	}
	ask = append(ask,
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	filter := unix.SockFprog{Len: uint16(len(ask)), Filter: &ask[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&filter)))
	if errno != 0 {
		return fmt.Errorf("seccomp: %w", errno)
	}
	const socket = 3 // the file descriptor of the first entry in cmd.ExtraFiles
	if err := unix.Sendmsg(socket, []byte{1}, unix.UnixRights(int(fd)), nil, 0); err != nil {
		return err
	}
	unix.CloseOnExec(socket)
	unix.CloseOnExec(int(fd))
	if err := os.Unsetenv(syncsEnv); err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

// TestAlertsWhenADiskHangs blocks an indexer's fsync calls. The alert for a slow store must fire, and ingest must continue once the calls
// are unblocked.
func TestAlertsWhenADiskHangs(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	ix, disk := startGatedIndexer(t, dir, "indexer")
	o := &observed{t: t, dir: dir, daemons: map[string]string{"indexer": ix.Admin}}
	c := harness.NewChain(t, "waits for the disk")
	c.Add("before", harness.Multihashes("before", 10))
	c.Announce(ix.Ingest)
	harness.UntilDone(t, ix.Ingest, c)
	o.untilHealthy()

	taken := make(chan error, 1)
	f := o.after(func() {
		disk.hang()
		c.Add("after", harness.Multihashes("after", 10))
		a := c.Announced()
		// Send blocks until the indexer has made the announce durable.
		go func() { taken <- message.NewSender(harness.Client).Send(t.Context(), ix.Ingest, a) }()
	}, map[string]string{"indexer": "store-slow"})
	f.fires(t, dir, map[string][]string{"SignpostStoreSlow": {"indexer"}, "SignpostStoreFailed": nil})

	disk.open()
	if err := <-taken; err != nil {
		t.Error(err)
	}
	harness.UntilDone(t, ix.Ingest, c)
}
