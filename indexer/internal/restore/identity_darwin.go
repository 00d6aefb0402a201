package restore

import (
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// identityOf returns a line that identifies the inode of a file.
func identityOf(path string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return "", &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	return fmt.Sprintf("%d %d.%09d\n", st.Ino, st.Btim.Sec, st.Btim.Nsec), nil
}
