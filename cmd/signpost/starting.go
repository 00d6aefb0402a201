package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/upgradegate"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/network/standin"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file has what clients and commands see of a daemon that is still starting.

const (
	// startPatience is how long requests wait for a starting daemon before they get 503. An ordinary start is shorter.
	startPatience = 5 * time.Second

	// startingPrefix begins the response of a starting daemon. The response is public, so it names no other machine.
	startingPrefix = "the daemon is starting: "
)

// startup responds with 503 on a daemon's listeners until their servers run. The zero value is ready for use.
type startup struct {
	ports     map[string]*standin.Listener // by flag
	cause     atomic.Pointer[string]       // why the daemon waits for other machines; nil or empty if it does not
	gate      atomic.Pointer[http.Handler] // serves upgradegate.Path on the admin port; may be nil
	impatient []context.CancelFunc         // each ends the startPatience of one port
}

// noteWaiting makes the listeners respond immediately with a cause, because the daemon may wait indefinitely. "" ends the wait.
func (st *startup) noteWaiting(cause string) {
	st.cause.Store(&cause)
	if cause == "" {
		return
	}
	for _, respond := range st.impatient {
		respond()
	}
}

// end leaves all further connections to the daemon's servers, except at the ports of the given flags. It must be called before the daemon
// says that it is ready.
func (st *startup) end(except ...string) {
	for flag, port := range st.ports {
		if !slices.Contains(except, flag) {
			port.TakeOver()
		}
	}
}

func (st *startup) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Connection", "close") // the next request must be able to reach the real server
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Retry-After", "1")
	w.Header().Set(httpheader.ErrorKind, httpheader.KindStarting)
	state := "it is not ready yet; see its log"
	if cause := st.cause.Load(); cause != nil && *cause != "" {
		state = *cause
	}
	api.Error(w, http.StatusServiceUnavailable, startingPrefix+state)
}

// handler returns the handler for the port of a flag.
func (st *startup) handler(flag string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gate := st.gate.Load(); gate != nil && flag == flagListenAdmin && r.URL.Path == upgradegate.Path {
			w.Header().Set("Connection", "close")
			(*gate).ServeHTTP(w, r)
			return
		}
		st.ServeHTTP(w, r)
	})
}

// withStandIn returns the listener for the server of a port. Until that server runs, s.startup responds there.
func (s *service) withStandIn(flag string, ln *net.TCPListener) net.Listener {
	port := &standin.Listener{TCPListener: ln}
	running, stop := context.WithCancel(context.Background())
	patient, respond := context.WithCancel(running)
	if s.startup.ports == nil {
		s.startup.ports = make(map[string]*standin.Listener)
	}
	s.startup.ports[flag], s.startup.impatient = port, append(s.startup.impatient, respond)
	var server sync.WaitGroup
	server.Go(func() {
		wait.For(patient, startPatience)
		ln := s.tls.Listen(port.StandIn(), flag == flagListenAdmin)
		_ = api.Serve(running, ln, s.startup.handler(flag), s.log) // the real server reports a failure of the port
	})
	s.closers = append(s.closers, func() error {
		stop()
		server.Wait()
		return nil
	})
	return port
}

// warnIfLoopback logs a warning if the host name in a listener's flag has turned out to be a loopback address. Debian and Ubuntu map a
// machine's own name to 127.0.1.1.
func (s *service) warnIfLoopback(flag string, bound net.Addr) {
	name, port, _ := net.SplitHostPort(s.c.String(flag)) // checkListen has validated it
	if bound.(*net.TCPAddr).IP.IsLoopback() && !userinput.LocalHost(name) {
		s.log.Warn("other machines cannot reach a listener, because its host name is a loopback address on this machine (see /etc/hosts); "+
			"give this machine's IP address, or only :"+port, "flag", "--"+flag, "name", name, "address", bound)
	}
}

// startingMessage returns the text of the response behind err if that is from a starting daemon, and otherwise "".
func startingMessage(err error) string {
	if status, ok := errors.AsType[*api.StatusError](err); ok && status.Kind == httpheader.KindStarting {
		return status.Body
	}
	return ""
}

// isWaitingToJoin reports whether the daemon needs a pool, and is not a member yet. It writes nothing to its data directory until then.
func (d *daemon) isWaitingToJoin() bool {
	if !d.joins || d.Role == "frontend" || !filepath.IsAbs(d.dataDir) {
		return false
	}
	// The daemon may be in a container, with other files. Systems without /proc have no such containers.
	dir := d.dataDir
	if _, err := os.Stat("/proc/self/root"); err == nil {
		root := fmt.Sprintf("/proc/%d/root", d.PID)
		if _, err := os.Stat(root); err != nil {
			return false
		}
		dir = root + dir
	}
	_, err := membership.ReadDirectory(dir)
	return errors.Is(err, membership.ErrNoMember)
}

// openMember is like membership.NewClient, but its error has an exit code, and says so if the directory's daemon is waiting to join.
func openMember(c *cli.Context, dir string) (*membership.Client, error) {
	client, err := membership.NewClient(dir)
	if err == nil {
		return client, nil
	}
	if errors.Is(err, membership.ErrNoMember) {
		daemons, _ := localDaemons(c.Context) // without them, the original error is the best explanation
		for _, d := range daemons {
			if !isSameDir(d.dataDir, dir) || !d.isWaitingToJoin() {
				continue
			}
			code := exitFailed
			if c.Command.Name == "health" {
				code = exitUnknown
			}
			return nil, cli.Exit(fmt.Sprintf("--%s %s: %s%s", flagData, text.Name(dir), startingPrefix, membership.WaitingToJoin), code)
		}
	}
	return nil, cli.Exit(fmt.Errorf("--%s %s: %w", flagData, text.Name(dir), err), exitMisused)
}

// isSameDir reports whether two paths name the same directory, which need not exist.
func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	if errA == nil && errB == nil {
		return os.SameFile(infoA, infoB)
	}
	absolute, err := filepath.Abs(b)
	return err == nil && filepath.Clean(a) == absolute
}
