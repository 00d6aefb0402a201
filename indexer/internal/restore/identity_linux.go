package restore

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// identityOf returns a line that identifies the inode of a file. Unlike the change time, its parts survive a change of the file's owner
// or mode. The time of birth is 0 if the file system does not keep it.
func identityOf(path string) (string, error) {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_INO|unix.STATX_BTIME, &st); err != nil {
		return "", &fs.PathError{Op: "statx", Path: path, Err: err}
	}
	return fmt.Sprintf("%d %d.%09d\n", st.Ino, st.Btime.Sec, st.Btime.Nsec), nil
}
