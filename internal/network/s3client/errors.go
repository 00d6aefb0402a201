package s3client

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/minio/minio-go/v7"
)

// ErrCredentials means that the source of the credentials has failed. The next request asks it again.
var ErrCredentials = errors.New("cannot get credentials")

// Status returns the HTTP status of the error response that err wraps, or 0 if there was no response.
func Status(err error) int {
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	return resp.StatusCode
}

// IsArchived reports whether err says that an object is in an archive storage class, such as GLACIER or DEEP_ARCHIVE. The object is
// intact, but cannot be read until someone restores it.
func IsArchived(err error) bool {
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	return resp.Code == "InvalidObjectState"
}

// IsTransient reports whether a transfer that failed with err may succeed later. Refusals and local disk errors are
// permanent.
func IsTransient(err error) bool {
	if _, local := errors.AsType[*fs.PathError](err); local {
		return false
	}
	resp, _ := errors.AsType[minio.ErrorResponse](err)
	switch resp.Code {
	case "RequestTimeout", "ExpiredToken", "SlowDown", "InternalError", "OperationAborted":
		return true
	}
	switch resp.StatusCode {
	case 0, http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	}
	return resp.StatusCode >= http.StatusInternalServerError && resp.StatusCode != http.StatusNotImplemented
}

// Explain adds the status and code to an error response, whose text has only the server's message. If an anonymous
// request was refused, Explain also says why there were no credentials. Other errors are returned unchanged.
func (c *Credentials) Explain(err error) error {
	resp, ok := errors.AsType[minio.ErrorResponse](err)
	if !ok {
		return err
	}
	err = fmt.Errorf("%w (HTTP %d, %s)", err, resp.StatusCode, resp.Code)
	if IsArchived(err) {
		return fmt.Errorf("%w; the object is archived, usually by a lifecycle rule of the bucket", err)
	}
	if why := c.whyAnonymous.Load(); why != nil && resp.StatusCode == http.StatusForbidden {
		return fmt.Errorf("%w; the request had no credentials: %s", err, *why)
	}
	return err
}
