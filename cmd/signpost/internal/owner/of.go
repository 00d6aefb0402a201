package owner

import "os"

// Of returns the ID of the user who owns the data at path, if this process runs as root. Otherwise it returns this process's user.
func Of(path string) int {
	if uid, _, found := otherUser(path); found {
		return uid
	}
	return os.Geteuid()
}
