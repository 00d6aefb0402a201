package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/internal/base/text"
)

// readingPoolCommands are the subcommands of signpost pool that find the local index automatically. A command that changes a pool must
// name it.
var readingPoolCommands = []string{"list", "explain", "events", "history", "plan", "tasks"}

// findLocalIndex sets --data to the directory of the signpost serve that runs on this machine, if the command names no pool. An assigner at
// the default address takes precedence.
func findLocalIndex(c *cli.Context) error {
	name := strings.TrimPrefix(c.Command.HelpName, "signpost pool ")
	if !slices.Contains(readingPoolCommands, name) || c.IsSet(flagAdmin) || c.IsSet(flagData) {
		return nil
	}
	if conn, err := net.DialTimeout("tcp", text.Host(defaultAssignerAdmin), time.Second); err == nil {
		return conn.Close()
	}
	dir := localIndexDir(c.Context)
	if dir == "" {
		return nil // the command's own error asks for --data
	}
	return c.Set(flagData, dir)
}

// localIndexDir returns the data directory of signpost serve, if that runs exactly once on this machine. Otherwise it returns "".
func localIndexDir(ctx context.Context) string {
	daemons, _ := localDaemons(ctx) // an error leaves the list empty
	daemons = slices.DeleteFunc(daemons, func(d daemon) bool { return d.Role != "serve" })
	if len(daemons) != 1 {
		return ""
	}
	return daemons[0].dataDir
}

// plainHTTPRefusal is the response of Go's HTTPS servers to a plain request. Only its text distinguishes it from other
// responses with status 400.
const plainHTTPRefusal = "Client sent an HTTP request to an HTTPS server"

// suggestData adds a remedy to the error of a command that may have failed for lack of --data. Without that flag, a command knows neither
// the ports of signpost serve, nor the credentials for its pool port.
func suggestData(c *cli.Context, err error) error {
	if err == nil || err.Error() == "" || isExplained(err) || isMisuse(err) || memberOf(c) != nil {
		return err
	}
	said, at := err.Error(), c.String(flagAdmin)
	isDefault := !c.IsSet(flagAdmin) && !c.IsSet(flagFind) && !c.IsSet(flagTo)
	if c.Command.Name == "health" && c.Args().Present() {
		at, isDefault = c.Args().First(), false
	}
	needsTLS := strings.Contains(said, plainHTTPRefusal)
	var remedy string
	switch {
	case needsTLS && isDefault:
		remedy = "for signpost serve, add --data " + text.Shell(cmp.Or(localIndexDir(c.Context), "DIR"))
	case needsTLS && at != "":
		remedy = "for signpost serve, give --data DIR and --admin HOST:PORT, and for another daemon, an https URL"
	case needsTLS:
		remedy = "give an https URL or, for signpost serve on this machine, --data DIR instead"
	case isDefault && errors.Is(err, syscall.ECONNREFUSED):
		remedy = "for signpost serve on another port, add --data DIR"
	case at != "" && (isTLSFailure(err) || !strings.Contains(at, "://")):
		remedy = "for the pool port of signpost serve, add --data DIR"
	default:
		return err
	}
	if strings.HasSuffix(said, ".") {
		return fmt.Errorf("%w %s", err, strings.ToUpper(remedy[:1])+remedy[1:])
	}
	return fmt.Errorf("%w; %s", err, remedy)
}

// isTLSFailure reports whether either side has rejected the other's certificate.
func isTLSFailure(err error) bool {
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "remote error" { // how crypto/tls reports an alert
		return true
	}
	return errors.As(err, new(*tls.CertificateVerificationError))
}
