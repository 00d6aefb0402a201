package userinput

import (
	"errors"
	"os"
	"regexp"
	"strings"
)

// errRemote does not quote the path, which may contain a password.
var errRemote = errors.New("this looks like a location on another machine, but would be used as a local path; " +
	"mount that location and give the mount point, or start a local path with ./")

// mistypedRemote matches a remote location that lacks its colon: USER@HOST/PATH, or SCHEME//HOST/PATH.
var mistypedRemote = regexp.MustCompile(`^(?:[^/@]+@[^/]+|(?i:s3|gs|b2|s?ftp|ssh|smb|nfs|https?|file)//)`).MatchString

// timeOfDay matches the time in a name such as pool-2027-01-05T04:00:00+01:00, whose colons do not follow a host name.
var timeOfDay = regexp.MustCompile(`(?:^|[T_ -])\d\d:\d\d(?::\d\d)?(?:[+-]\d\d:\d\d)?`)

// CheckLocalPath returns an error if a path that Signpost may create has the notation of a remote location: HOST:PATH, as for scp, NFS,
// restic and rclone, a URL, or a Windows share. A path that exists is accepted, because it may have the data of a daemon.
func CheckLocalPath(path string) error {
	withoutPunctuation := strings.ReplaceAll(path, ": ", " ") // as in "Talks: 2026"
	if _, err := os.Lstat(path); err != nil && looksRemote(withoutPunctuation) {
		return errRemote
	}
	return nil
}

// CheckLocalBackup is a stricter CheckLocalPath for the directory of a backup or a mirror, where the mistake would remain unnoticed
// until the machine is lost. It also rejects a path that exists, because an earlier run may have created it.
func CheckLocalBackup(path string) error {
	switch {
	case path == "-":
		return errors.New("- would be used as the name of a directory, because this cannot be a stream; give a directory")
	case looksRemote(path), mistypedRemote(path):
		return errRemote
	}
	return nil
}

func looksRemote(path string) bool {
	if rest, ok := strings.CutPrefix(path, "//"); ok {
		// This is //HOST/SHARE, unless a script has appended an absolute path to "/".
		host, _, _ := strings.Cut(strings.TrimLeft(rest, "/"), "/")
		_, err := os.Stat("/" + host)
		return err != nil
	}
	first, _, _ := strings.Cut(path, "/")
	first = timeOfDay.ReplaceAllString(first, "")
	return strings.Contains(first, ":") || strings.HasPrefix(first, `\`) // a shell reduces \\HOST to \HOST
}
