package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	psnet "github.com/shirou/gopsutil/v4/net"
	"github.com/shirou/gopsutil/v4/process"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/network/httpheader"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// Exit codes of signpost health, which follow the convention of monitoring plugins.
const (
	exitWarning  = 1
	exitCritical = 2
	exitUnknown  = 3
)

const (
	flagCodes = "codes"
)

func healthCommand() *cli.Command {
	return &cli.Command{
		Name:      "health",
		Usage:     "show the problems of the daemons on this machine, or of a pool",
		ArgsUsage: "[URL]",
		Description: "For operators and monitoring programs. Example:\n" +
			"  signpost health\n" +
			"  signpost health --data /var/lib/signpost\n" +
			"  signpost health http://ASSIGNER:3004\n\n" +
			"With --data, the command reports on the pool of the signpost serve that uses that directory.\n" +
			"Without URL, the command queries all daemons on this machine, except those in containers with\n" +
			"their own network. URL is the admin URL of an assigner or indexer, or the --listen-metrics URL\n" +
			"of a frontend. An assigner also reports the conditions of its indexers and frontends.\n\n" +
			"The exit code is 0 if nothing needs action, 1 for a warning, 2 if something is critical, and 3\n" +
			"if a daemon does not respond. doc/reference/health.md explains each condition.",
		Flags: []cli.Flag{
			stringFlag(flagAdmin, "", "`URL` of the daemon to query, instead of the argument"),
			tokenFlag(),
			boolFlag(flagCodes, "list all conditions that a daemon can report"),
		},
		Action: runHealth,
	}
}

func runHealth(c *cli.Context) error {
	if c.Bool(flagCodes) {
		return show(c, health.Definitions(), func(s screen.Layout) string {
			var rows [][]any
			for _, d := range health.Definitions() {
				rows = append(rows, []any{d.Severity, d.Code, d.Roles, d.Meaning, d.Remedy})
			}
			return s.Table([]string{"severity", "code", "daemons", screen.Below + "meaning", screen.Below + "what to do"}, rows)
		})
	}
	token, err := readToken(c.String(flagAdminToken))
	if err != nil {
		return err
	}
	at := cmp.Or(c.Args().First(), c.String(flagAdmin))
	hc := poolClient(c)
	defer hc.CloseIdleConnections()
	if at == "" {
		daemons, err := askLocal(c.Context, hc, token)
		if err != nil {
			return cli.Exit(err, exitUnknown)
		}
		for _, d := range daemons {
			completeReport(cmp.Or(directorySetup(d.dataDir), credentials(c)), d.URL, d.Report)
		}
		delete(c.App.Metadata, metaSetup) // each daemon has its own
		daemons = withAssignersVerdicts(daemons)
		return showHealth(c, daemons, daemons)
	}
	if member := memberOf(c); member != nil && !c.Args().Present() {
		return runMemberHealth(c, hc, member)
	}
	if _, err := api.ParseBaseURL(at); err != nil {
		return misused("health: %w", err)
	}
	r, err := health.Ask(c.Context, hc, at, token)
	if err != nil {
		return cli.Exit(fmt.Errorf("ask for health: %w; give the admin URL of an indexer or assigner, or the metrics URL of a frontend",
			err), exitUnknown)
	}
	completeReport(setupOf(c.App), at, r)
	return showHealth(c, r, []daemon{{Report: r}})
}

var exitCodes = map[health.Severity]int{health.Critical: exitCritical, health.Warning: exitWarning}

// showHealth prints the daemons' reports, and returns an error that carries the corresponding exit code.
func showHealth(c *cli.Context, answer any, daemons []daemon) error {
	code := 0
	for _, d := range daemons {
		code = max(code, exitCodes[d.Severity])
		if d.Error != "" {
			code = exitUnknown
		}
	}
	return cmp.Or(show(c, answer, func(s screen.Layout) string {
		text := firstLine(daemons) + "\n" + problemLines(s, problemsOf(daemons))
		if daemons[0].PID == 0 {
			return text
		}
		var rows [][]any
		for _, d := range daemons {
			rows = append(rows, []any{d.Role, d.PID, d.URL, cmp.Or(d.Error, d.Note, string(d.Severity), "ok")})
		}
		return text + "\n" + s.Table([]string{"daemon", "process", "url", "says"}, rows)
	}), error(cli.Exit("", code)))
}

// withAssignersVerdicts returns a copy of the reports in which an indexer's condition has the severity Info if its assigner
// relays it with that severity. Only the assigner knows whether a dead or broken publisher is the cause.
func withAssignersVerdicts(daemons []daemon) []daemon {
	var notes []health.Condition
	for _, d := range daemons {
		for _, c := range d.Conditions {
			if c.From != "" && c.Severity == health.Info {
				notes = append(notes, c)
			}
		}
	}
	daemons = slices.Clone(daemons)
	for n := range daemons {
		d := &daemons[n]
		conditions := slices.Clone(d.Conditions)
		for i, c := range conditions {
			at := slices.IndexFunc(notes, func(note health.Condition) bool { return note.Code == c.Code && note.From == text.Host(d.URL) })
			if at >= 0 {
				conditions[i] = notes[at]
			}
		}
		if !slices.Equal(conditions, d.Conditions) {
			d.Conditions, d.Severity = conditions, health.ReportOf(conditions).Severity
		}
	}
	return daemons
}

// problemsOf merges the conditions of all daemons and groups them by cause.
func problemsOf(daemons []daemon) []health.Problem {
	var all []health.Condition
	for _, d := range daemons {
		earlier := all
		for _, h := range d.Conditions { // an indexer and its assigner may report the same condition
			h.From = cmp.Or(h.From, text.Host(d.URL))
			if !slices.ContainsFunc(earlier, func(e health.Condition) bool { return e.Code == h.Code && e.From == h.From }) {
				all = append(all, h)
			}
		}
	}
	return health.Problems(all)
}

// summary returns the same headline as the pool page, such as "1 critical, 2 warnings".
func summary(daemons []daemon) string {
	count, doubt, unknown := make(map[health.Severity]int), "", 0
	for _, p := range problemsOf(daemons) {
		count[p.Severity]++
	}
	for _, d := range daemons {
		doubt = cmp.Or(doubt, api.PlainText(d.Doubt, 0))
		if d.Error != "" {
			unknown++
		}
	}
	said := cmp.Or(health.Tally(count), doubt)
	if unknown > 0 {
		return strings.TrimPrefix(said+", "+text.Count(unknown, "daemon")+" not known", ", ")
	}
	return cmp.Or(said, "ok")
}

// firstLine returns the summary, followed by an assigner's statement of whether the pool would survive the loss of an indexer.
func firstLine(daemons []daemon) string {
	i := slices.IndexFunc(daemons, func(d daemon) bool { return d.Survival != "" })
	if i < 0 {
		return summary(daemons)
	}
	return summary(daemons) + "; " + api.PlainText(daemons[i].Survival, 0)
}

func problemLines(s screen.Layout, found []health.Problem) string {
	var t screen.Text
	for _, p := range found {
		t.WriteString("\n" + s.Paint(api.PlainText(string(p.Severity), maxStateShown)))
		t.Line("%*s%s  since %s", 10-len(p.Severity), "", p.Code, p.Since.Format(time.RFC3339))
		t.Line("          %s", p.Meaning)
		for _, c := range p.At {
			if c.Code != p.Code {
				c.Detail = string(c.Code) + ": " + cmp.Or(c.Detail, c.Meaning)
			} else if strings.Contains(c.Detail, c.From) {
				c.From = ""
			}
			t.Line("          %s", strings.Trim(c.From+": "+c.Detail, ": "))
		}
		t.Line("          do: %s", s.Suggest(p.Commands.In(p.Remedy)))
	}
	return t.String()
}

const (
	// localTimeout is the timeout for querying a local daemon.
	localTimeout = 5 * time.Second
	// maxProbe limits the response size of requests that only check whether a daemon is running.
	maxProbe = 1 << 20
)

// daemon is a signpost process on this machine.
type daemon struct {
	Role string
	PID  int
	URL  string `json:",omitempty"` // base URL at which the daemon serves its health report
	health.Report
	Note  string `json:",omitempty"` // why the report is incomplete
	Error string `json:",omitempty"`

	listeners []string // host:port
	dataDir   string   // empty if it is not known
	joins     bool     // it is signpost serve, or has --join
}

// askLocal concurrently fetches the health of all daemons on this machine.
func askLocal(ctx context.Context, hc *http.Client, token string) ([]daemon, error) {
	daemons, err := localDaemons(ctx)
	if err != nil {
		return nil, fmt.Errorf("find the daemons of this machine: %w; give the URL of one instead", err)
	}
	if len(daemons) == 0 {
		return nil, errors.New("no signpost daemon runs on this machine; give the admin URL of an assigner or indexer")
	}
	var all sync.WaitGroup
	for n := range daemons {
		all.Go(func() { daemons[n].fetchHealth(ctx, hc, token) })
	}
	all.Wait()
	return daemons, nil
}

// fetchHealth fetches the daemon's health report. Only one of the daemon's listeners serves the report, and the others
// may accept a connection and never respond. It therefore queries all listeners concurrently.
func (d *daemon) fetchHealth(ctx context.Context, hc *http.Client, token string) {
	d.Error = "none of the daemon's listeners serves a health report"
	if len(d.listeners) == 0 {
		d.Error = "the daemon's listeners are not visible to this user: run this command as root, or as the daemon's user"
	}
	ctx, cancel := context.WithTimeout(ctx, localTimeout)
	defer cancel()
	if member, err := membership.NewClient(d.dataDir); err == nil {
		d.fetchPoolHealth(ctx, member)
		return
	}
	if d.isWaitingToJoin() {
		d.Error = startingPrefix + membership.WaitingToJoin
		return
	}
	if d.Role == "serve" {
		d.Error = "its data directory is not known or not readable: run this command with --" + flagData + " DIR as the daemon's user"
		return
	}
	type answer struct {
		url string
		health.Report
		err   error
		plain bool // the listener has no health report, but is a frontend that answers /health
	}
	answers := make(chan answer, len(d.listeners))
	for _, at := range d.listeners {
		go func() {
			u := "http://" + at
			r, err := health.Ask(ctx, hc, u, token)
			if err == nil && d.Role == "dev" { // in signpost dev, only the assigner's report is complete
				err = checkReachable(ctx, hc, u, assigner.PoolPath)
			}
			answers <- answer{u, r, err, err != nil && d.Role == "frontend" && checkReachable(ctx, hc, u, "/health") == nil}
		}()
	}
	for range d.listeners {
		a := <-answers
		var status *api.StatusError
		refused := errors.As(a.err, &status)
		switch {
		case a.err == nil:
			d.URL, d.Report, d.Note, d.Error = a.url, a.Report, "", ""
			return
		case startingMessage(a.err) != "":
			d.URL, d.Error = a.url, startingMessage(a.err)
			return
		case a.plain:
			d.URL, d.Note, d.Error = a.url, "ok: it answers lookups; for a full report, start it with --"+flagMetrics, ""
		case refused && status.Kind == httpheader.KindUnauthorized: // a 401 from the admin API, not from the relay
			d.URL, d.Error = a.url, "rejected the token: give the correct --"+flagAdminToken
			return
		case refused && status.Status == http.StatusBadRequest: // plain HTTP to a TLS listener
			d.Error = "uses TLS: give its URL, https://NAME:PORT, with the name in its certificate"
		case ctx.Err() != nil && d.Note == "":
			d.Error = "does not answer"
		}
	}
}

// fetchPoolHealth fetches the report of the pool that the daemon has joined with a token.
func (d *daemon) fetchPoolHealth(ctx context.Context, member *membership.Client) {
	defer member.HTTP.CloseIdleConnections()
	report, err := health.Ask(ctx, member.HTTP, member.Local.URL(membership.Pool), "")
	d.URL, d.Report, d.Error = member.Local.URL(membership.Admin), report, ""
	if err != nil {
		d.Error = err.Error()
	}
}

// checkReachable requests the given path from the daemon at the base URL u, and returns an error if the request fails.
func checkReachable(ctx context.Context, hc *http.Client, u, path string) error {
	s, err := fetch.At(u, hc, "")
	if err == nil {
		_, err = s.Do(ctx, fetch.Ask{Path: path, Limit: maxProbe}, nil)
	}
	return err
}

// localDaemons finds the signpost daemons on this machine. It omits signpost publish, which serves no health report,
// and daemons in other network namespaces, such as those of containers.
func localDaemons(ctx context.Context) ([]daemon, error) {
	procs, err := process.ProcessesWithContext(ctx)
	if err != nil {
		return nil, err
	}
	daemons := []daemon{}
	for _, p := range procs {
		name, err := p.NameWithContext(ctx)
		if err != nil || int(p.Pid) == os.Getpid() || !strings.HasPrefix(name, "signpost") {
			continue
		}
		args, err := p.CmdlineSliceWithContext(ctx)
		if err != nil {
			continue
		}
		n := slices.IndexFunc(args, func(arg string) bool { _, known := roles().Named(arg); return known })
		if n < 0 || args[n] == "publish" || inOtherNetwork(p.Pid) {
			continue
		}
		flags := flagsOf(ctx, p, args[n], args)
		d := daemon{Role: args[n], PID: int(p.Pid), dataDir: flags.path(flagData)}
		d.joins = d.Role == "serve" || flags.value(flagJoin) != ""
		sockets, _ := p.ConnectionsWithContext(ctx) // empty for another user's process
		for _, s := range sockets {
			if s.Status == "LISTEN" {
				d.listeners = append(d.listeners, dialable(s.Laddr))
			}
		}
		slices.Sort(d.listeners)
		daemons = append(daemons, d)
	}
	return daemons, nil
}

// inOtherNetwork reports whether a process is known to be in another network namespace. Its addresses would then lead to other
// programs here, or to none.
func inOtherNetwork(pid int32) bool {
	own, ownErr := os.Readlink("/proc/self/ns/net")
	other, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
	return ownErr == nil && err == nil && own != other
}

// dialable returns an address at which to dial a listener. It replaces a wildcard address with loopback.
func dialable(a psnet.Addr) string {
	ip := a.IP
	if parsed := net.ParseIP(ip); parsed == nil || parsed.IsUnspecified() {
		ip = "127.0.0.1"
	}
	return net.JoinHostPort(ip, strconv.FormatUint(uint64(a.Port), 10))
}
