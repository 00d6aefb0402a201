package text

import "io/fs"

// QuotePath applies [Name] to the path in an error of the file system, for use in a message. It returns other errors unchanged.
func QuotePath(err error) error {
	if failed, ok := err.(*fs.PathError); ok {
		return &fs.PathError{Op: failed.Op, Path: Name(failed.Path), Err: failed.Err}
	}
	return err
}
