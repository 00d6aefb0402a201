package main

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

// daemon is a child process.
type daemon struct {
	name   string
	cmd    *exec.Cmd
	exited chan struct{}
}

// command returns a command that ignores the user's SIGNPOST_ environment variables. The argument home becomes the
// command's home directory, and the directory for the files of storetheindex and indexstar.
func command(home, binary string, args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SIGNPOST_") })
	cmd.Env = append(cmd.Env, "HOME="+home, "STORETHEINDEX_PATH="+home, "INDEXSTAR_PATH="+home)
	return cmd
}

// startDaemon starts cmd and writes its output to logFile.
func startDaemon(name string, cmd *exec.Cmd, logFile string) (*daemon, error) {
	out, err := os.Create(logFile)
	if err != nil {
		return nil, err
	}
	defer out.Close()
	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	d := &daemon{name: name, cmd: cmd, exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the alive method reports an unexpected exit
		close(d.exited)
	}()
	return d, nil
}

func (d *daemon) alive() error {
	select {
	case <-d.exited:
		return fmt.Errorf("%s has exited: %s", d.name, d.cmd.ProcessState)
	default:
		return nil
	}
}

func (d *daemon) kill() {
	_ = d.cmd.Process.Kill() // fails only if it has already exited
	<-d.exited
}

func (d *daemon) readProc(file string) ([]byte, error) {
	if err := d.alive(); err != nil {
		return nil, err
	}
	return os.ReadFile(fmt.Sprintf("/proc/%d/%s", d.cmd.Process.Pid, file))
}

// cpu returns the user and system time that the daemon has used.
func (d *daemon) cpu() (time.Duration, error) {
	const tick = 10 * time.Millisecond // the unit of times in /proc
	stat, err := d.readProc("stat")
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

// peakMemory returns the largest resident set size that the daemon has had, in bytes.
func (d *daemon) peakMemory() (int64, error) {
	status, err := d.readProc("status")
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(status), "VmHWM:")
	var kib int64
	if _, err := fmt.Sscan(value, &kib); err != nil {
		return 0, fmt.Errorf("read the peak memory of %s: %w", d.name, err)
	}
	return kib << 10, nil
}

// diskUse returns the total size of the files below dir, and the part of it that is in logs. Those are the write-ahead logs, and
// the recent blocks that the indexers of a pool keep for each other. The size of both is limited.
func diskUse(dir string) (total, logs int64, err error) {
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
		isRecent := strings.Contains(strings.TrimPrefix(path, dir), "/recent/")
		if ext := filepath.Ext(path); ext == ".log" || ext == ".wal" || isRecent {
			logs += info.Size()
		}
		return nil
	})
	return total, logs, err
}
