package publisher

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/ingest/publish"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// maxOrder is the maximum size of an encoded request from another run of signpost publish. It is enough for several
// hundred thousand paths.
const maxOrder = 64 << 20

// startTimeout is how long to wait for another signpost publish process, which has locked the data directory, to start
// accepting requests.
const startTimeout = 20 * time.Second

// OpenOrForward opens the publisher in cfg.Dir. If another process holds the directory, it forwards o to that process, and
// returns a nil publisher and the exit code of the forwarded work.
func OpenOrForward(ctx context.Context, cfg publish.Config, o Order, say *Reporter) (pub *publish.Publisher, code int, err error) {
	begin, told := time.Now(), false
	for range wait.Ticks(ctx, watchInterval) {
		if pub, err = publish.Open(cfg); !errors.Is(err, publish.ErrLocked) {
			return pub, 0, err
		}
		code, reached, ended := forwardOrder(ctx, cfg.Dir, o, say)
		switch {
		case ended:
			return nil, code, nil
		case reached: // the other process declined or abandoned the request; wait until it exits
			begin = time.Now()
			if !told {
				told = true
				say.trouble(fmt.Errorf("another run of this command is using %s; waiting for it to finish", text.Name(cfg.Dir)))
			}
		}
		if time.Since(begin) > startTimeout {
			return nil, 0, fmt.Errorf(
				"%w; the process that uses the directory does not accept changes: restart it, or give another --%s", err, cliflag.Data)
		}
	}
	return nil, 0, ctx.Err()
}

// ListenOrders opens the socket in dir at which other runs of the command submit orders. The caller must hold the lock on
// dir, and must call done after the listener is closed.
func ListenOrders(dir string) (ln *net.UnixListener, done func(), err error) {
	addr, done, err := socketIn(dir)
	if err != nil {
		return nil, nil, err
	}
	if info, err := os.Lstat(addr.Name); err == nil && info.Mode().Type() == os.ModeSocket {
		_ = os.Remove(addr.Name) // a killed process has left the socket behind
	}
	if ln, err = net.ListenUnix("unix", addr); err != nil {
		done()
		return nil, nil, err
	}
	if err := os.Chmod(addr.Name, 0o600); err != nil { // only this user and root may connect, regardless of the umask
		_ = ln.Close()
		done()
		return nil, nil, err
	}
	return ln, done, nil
}

// socketIn returns the address of the Unix socket in dir, at which the serving process accepts requests from other runs
// of the command. Socket addresses must be short, so for a long path the address goes through a file descriptor of the
// directory, which only Linux supports. The caller must call the returned function when it no longer needs the address.
func socketIn(dir string) (addr *net.UnixAddr, done func(), err error) {
	addr = &net.UnixAddr{Name: filepath.Join(dir, "socket"), Net: "unix"}
	if len(addr.Name) < 100 {
		return addr, func() {}, nil
	}
	if runtime.GOOS != "linux" {
		return nil, nil, fmt.Errorf("%s is too long for the address of a Unix socket: give a shorter --%s",
			text.Name(addr.Name), cliflag.Data)
	}
	d, err := os.Open(dir)
	if err == nil {
		addr.Name = fmt.Sprintf("/proc/self/fd/%d/socket", d.Fd())
	}
	return addr, func() { _ = d.Close() }, err
}

// forwardOrder forwards this run's work to the process that serves dir, and returns the exit code of that work. It also
// passes this process's stdout and stderr, so that the other process can write to them, and the spool file of o.CIDs.
//
// connected is false if no process accepted the connection. finished is false if the other process closed the
// connection before it completed the work.
func forwardOrder(ctx context.Context, dir string, o Order, say *Reporter) (code int, connected, finished bool) {
	addr, done, err := socketIn(dir)
	if err != nil {
		return 0, false, false
	}
	defer done()
	conn, err := net.DialUnix("unix", nil, addr)
	if err != nil {
		return 0, false, false
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	var files []int
	for _, w := range []io.Writer{say.out, say.err} {
		f, ok := screen.Verbatim(w).(*os.File)
		if !ok {
			f = os.Stderr
		}
		files = append(files, int(f.Fd()))
	}
	if o.CIDs != nil {
		files = append(files, int(o.CIDs.spool.Fd()))
	}
	_, _, err = conn.WriteMsgUnix([]byte("\n"), unix.UnixRights(files...), nil)
	if err == nil {
		err = json.NewEncoder(conn).Encode(o)
	}
	var status [1]byte
	if err == nil {
		_, err = io.ReadFull(conn, status[:])
	}
	return int(status[0]), true, err == nil
}

// ServeOrders accepts and executes requests from other runs of signpost publish until ctx is done.
func (s *Server) ServeOrders(ctx context.Context, ln *net.UnixListener) error {
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	for {
		conn, err := ln.AcceptUnix()
		switch {
		case err == nil:
			go s.serveOrder(ctx, conn)
		case ctx.Err() != nil:
			return nil
		default: // for example, out of file descriptors
			time.Sleep(watchInterval)
		}
	}
}

// serveOrder executes one request from another run of signpost publish, and replies with the exit code. It cancels the
// work if the requesting process exits.
func (s *Server) serveOrder(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	rights := make([]byte, unix.CmsgSpace(3*4))
	_, n, _, _, _ := conn.ReadMsgUnix(make([]byte, 1), rights)
	var files []*os.File
	if messages, err := unix.ParseSocketControlMessage(rights[:n]); err == nil && len(messages) == 1 {
		fds, _ := unix.ParseUnixRights(&messages[0])
		for _, fd := range fds {
			f := os.NewFile(uintptr(fd), "forwarded file")
			defer f.Close()
			files = append(files, f)
		}
	}
	if len(files) < 2 { // the client is not signpost publish
		return
	}
	stdout, stderr := files[0], files[1]
	var o Order
	in := json.NewDecoder(io.LimitReader(conn, maxOrder))
	in.DisallowUnknownFields()
	err := in.Decode(&o)
	if o.CIDs != nil {
		if len(files) < 3 {
			return
		}
		o.CIDs.spool = files[2]
	}
	say := NewReporter(screen.Open(stdout), screen.Open(stderr), o.JSON)
	if err != nil {
		err = fmt.Errorf("the running publisher is a different version, restart it: %w", err)
	} else if s.Own.Wait && !o.Wait && !o.List {
		return // this process exits when its own work is done, so it cannot serve the requested content
	} else if err = s.checkSettings(o.Settings); err == nil {
		go func() {
			_, _ = io.Copy(io.Discard, conn) // returns when the requesting process exits
			cancel()
		}()
		if o.Announce == nil {
			o.Announce = s.Own.Announce
		}
		o.Find = cmp.Or(o.Find, s.Own.Find)
		err = s.execute(ctx, o, say)
	}
	if ctx.Err() != nil {
		return
	}
	if err == nil && !o.List {
		say.event("ended", nil, "the change was applied by the running publisher, process %d", os.Getpid())
	}
	_, _ = conn.Write([]byte{byte(failure.Report(err, advice.Setup{}, say.err))})
}
