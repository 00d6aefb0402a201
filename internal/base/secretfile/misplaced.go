package secretfile

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MinTokenLength is the length of the shortest valid token of an admin or relay listener.
const MinTokenLength = 16

// ErrMisplaced describes a value for which IsMisplaced is true, without repeating it.
var ErrMisplaced = errors.New("no such file, and the value is not shown because it looks like a secret; " +
	"write the secret to a file, and give the path of that file, such as ./NAME")

var (
	extension  = regexp.MustCompile(`\.[a-z]{2,6}$`)
	base64Text = regexp.MustCompile(`^[A-Za-z0-9+/]+=*$`)
)

// IsMisplaced reports whether a value that should be the path of a secret file seems to be the secret itself. Such a value must not be
// printed, or become the name of a new file. minLength is the length of the shortest valid secret.
//
// Almost any string is both a valid token and a valid path. A value counts as a path if the file exists, or if it has a directory or
// an extension.
func IsMisplaced(value string, minLength int) bool {
	switch {
	case mayExist(value):
		return false
	case !utf8.ValidString(value), strings.ContainsFunc(value, unicode.IsControl):
		return true
	case strings.Contains(value, "-----BEGIN"), strings.Contains(value, " token="):
		return true
	case len(value) < minLength, extension.MatchString(value):
		return false
	case !strings.Contains(value, "/"):
		return true
	}
	// Base64 has slashes too.
	firstDir := value[:strings.Index(value[1:], "/")+1]
	return base64Text.MatchString(value) && value != strings.ToLower(value) && !mayExist(firstDir)
}

func mayExist(path string) bool {
	_, err := os.Lstat(path)
	// A service may be unable to search its working directory, so that error says nothing about a relative path.
	return err == nil || errors.Is(err, fs.ErrPermission) && strings.HasPrefix(path, "/")
}
