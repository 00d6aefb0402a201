// Package failure converts the error of a command to a message for the user and an exit code.
package failure

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os/user"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/cmd/signpost/internal/cliflag"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/cmd/signpost/internal/settings"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
)

// DefaultCode is the exit code for an error that does not specify one.
const DefaultCode = 1

// Report prints err, if any, and returns the corresponding exit code. setup completes the commands that err suggests.
func Report(err error, setup advice.Setup, stderr io.Writer) int {
	if err == nil {
		return 0
	}
	if said := Text(err); said != "" {
		layout := screen.For(stderr, false)
		layout.Setup = setup
		fmt.Fprintf(stderr, "signpost: %s\n", layout.Suggest(advice.CommandsOf(err).In(said)))
	}
	if exit, ok := errors.AsType[cli.ExitCoder](err); ok {
		return exit.ExitCode()
	}
	return DefaultCode
}

// Text formats err for users. If a server has named the kind of the error, its message is self-contained, and Text omits the
// request and the HTTP status. It adds hints for common TLS and permission errors.
func Text(err error) string {
	said := plainMessage(err)
	if status, ok := errors.AsType[*api.StatusError](err); ok && status.Kind != "" {
		said = strings.Replace(said, status.Error(), status.Body, 1)
	}
	if refused, ok := errors.AsType[*message.StatusError](err); ok && refused.Kind != "" {
		said = strings.Replace(said, refused.Error(), api.PlainText(refused.Body, 0), 1)
	}
	said = settings.HideSecrets(said)
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		said += "; if you trust that certificate authority, give its certificate with --" + cliflag.TLSRoots
	}
	if errors.Is(err, syscall.EACCES) { // a service often runs as a different user
		if _, isNetwork := errors.AsType[*net.OpError](err); !isNetwork {
			said += "; if sudo has left files of root in a data directory, give them back with chown -R"
		}
		if u, err := user.Current(); err == nil {
			said += "; signpost runs as user " + u.Username
		}
	}
	return said
}

// plainMessage returns the text of err with a line for each of the errors that it joins. All other line breaks become spaces, because
// they may come from outside text.
func plainMessage(err error) string {
	said := err.Error()
	if !strings.Contains(said, "\n") {
		return text.Brief(err)
	}
	switch wrapper := err.(type) {
	case interface{ Unwrap() []error }:
		if joined := errors.Join(wrapper.Unwrap()...); joined != nil && joined.Error() == said {
			var lines []string
			for _, one := range wrapper.Unwrap() {
				lines = append(lines, plainMessage(one))
			}
			return strings.Join(lines, "\n")
		}
	case interface{ Unwrap() error }:
		if inner := wrapper.Unwrap(); inner != nil {
			if before, after, ok := strings.Cut(said, inner.Error()); ok {
				return oneLine(before) + plainMessage(inner) + oneLine(after)
			}
		}
	}
	return oneLine(text.Brief(err))
}

func oneLine(s string) string { return strings.ReplaceAll(s, "\n", " ") }
