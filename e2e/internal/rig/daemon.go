package rig

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Daemon is a child process.
type Daemon struct {
	name   string
	cmd    *exec.Cmd
	exited chan struct{} // closed when err is set
	err    error
}

// Command returns a command that ignores the user's SIGNPOST_ environment variables. The argument home becomes the
// command's home directory, and the directory for the files of storetheindex and indexstar.
func Command(home, binary string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SIGNPOST_") })
	cmd.Env = append(cmd.Env, "HOME="+home, "STORETHEINDEX_PATH="+home, "INDEXSTAR_PATH="+home)
	return cmd
}

// StartDaemon starts cmd and appends its output to logFile, except for the streams that the caller has redirected.
func StartDaemon(name string, cmd *exec.Cmd, logFile string) (*Daemon, error) {
	out, err := os.OpenFile(logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	fmt.Fprintf(out, "\n$ %s %s\n", filepath.Base(cmd.Path), strings.Join(cmd.Args[1:], " "))
	if cmd.Stdout == nil {
		cmd.Stdout = out
	}
	if cmd.Stderr == nil {
		cmd.Stderr = out
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &Daemon{name: name, cmd: cmd, exited: make(chan struct{})}
	go func() {
		d.err = cmd.Wait()
		close(d.exited)
	}()
	return d, nil
}

// Name returns the name that the daemon was started with.
func (d *Daemon) Name() string { return d.name }

// Alive returns an error if the daemon has exited.
func (d *Daemon) Alive() error {
	select {
	case <-d.exited:
		return fmt.Errorf("%s has exited: %s", d.name, d.cmd.ProcessState)
	default:
		return nil
	}
}

// PID returns the daemon's process ID.
func (d *Daemon) PID() int { return d.cmd.Process.Pid }

// Signal sends a signal to the daemon.
func (d *Daemon) Signal(s os.Signal) error { return d.cmd.Process.Signal(s) }

// Exited returns a channel that is closed when the daemon has exited, and all of its output has been written.
func (d *Daemon) Exited() <-chan struct{} { return d.exited }

// Wait waits for the daemon's exit, and returns an error unless its status is 0. It may be called repeatedly.
func (d *Daemon) Wait() error {
	<-d.exited
	return d.err
}

// Kill kills the daemon, and waits for its exit.
func (d *Daemon) Kill() {
	_ = d.cmd.Process.Kill() // fails only if it has already exited
	<-d.exited
}

func (d *Daemon) readProc(file string) ([]byte, error) {
	if err := d.Alive(); err != nil {
		return nil, err
	}
	return os.ReadFile(fmt.Sprintf("/proc/%d/%s", d.cmd.Process.Pid, file))
}

// CPU returns the user and system time that the daemon has used.
func (d *Daemon) CPU() (time.Duration, error) {
	if err := d.Alive(); err != nil {
		return 0, err
	}
	return CPUOf(d.PID())
}

// CPUOf returns the user and system time that any process has used.
func CPUOf(pid int) (time.Duration, error) {
	const tick = 10 * time.Millisecond // the unit of times in /proc
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	// The command name, in parentheses, may contain spaces. utime and stime are the 12th and 13th fields after it.
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	var total time.Duration
	for _, field := range fields[11:13] {
		ticks, err := strconv.ParseInt(field, 10, 64)
		if err != nil {
			return 0, err
		}
		total += time.Duration(ticks) * tick
	}
	return total, nil
}

// PeakMemory returns the largest resident set size that the daemon has had, in bytes.
func (d *Daemon) PeakMemory() (int64, error) {
	kib, err := d.ProcNumber("status", "VmHWM:")
	return kib << 10, err
}

// Memory returns the daemon's resident set size, in bytes.
func (d *Daemon) Memory() (int64, error) {
	kib, err := d.ProcNumber("status", "VmRSS:")
	return kib << 10, err
}

// Written returns the number of bytes that the daemon has written to files.
func (d *Daemon) Written() (int64, error) { return d.ProcNumber("io", "\nwrite_bytes:") }

// ProcNumber returns the number that follows the label in one of the daemon's files in /proc.
func (d *Daemon) ProcNumber(file, label string) (int64, error) {
	text, err := d.readProc(file)
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), label)
	var number int64
	if _, err := fmt.Sscan(value, &number); err != nil {
		return 0, fmt.Errorf("read %q of %s: %w", label, d.name, err)
	}
	return number, nil
}

// DiskUse returns the total size of the files below dir, and the part of it that is in write-ahead logs, whose size is limited.
func DiskUse(dir string) (total, logs int64, err error) {
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if os.IsNotExist(err) { // a compaction has just deleted the file
			return nil
		}
		if err != nil || !info.Mode().IsRegular() {
			return err
		}
		total += info.Size()
		if ext := filepath.Ext(path); ext == ".log" || ext == ".wal" {
			logs += info.Size()
		}
		return nil
	})
	return total, logs, err
}
