package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/failure"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/features/metering"
	"github.com/signpost-index/signpost/internal/features/statelist"
)

// outsideText has every kind of character that must not reach a terminal, and tries to start a line of its own.
const outsideText = "OUTSIDE: \x1b[2J\x1b]0;title\x07\r\u009b\u202e\xff\nFORGED"

const outsideAd = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"

var outsideLookup = "/multihash/" + cid.MustParse(outsideAd).Hash().B58String()

// outsideAnswers has the type of the response for each pattern of paths.
var outsideAnswers = map[string]any{
	"/announce":                   ipnihttp.Verdict{},
	outsideLookup:                 find.Response{},
	"/providers":                  []find.ProviderInfo{},
	"/sync/status/ad/":            adstatus.Ad{},
	"/sync/status/":               ingest.SyncStatus{},
	"/signpost/v1/poolstate":      struct{}{},
	"/providers/":                 find.ProviderInfo{},
	"/stats":                      find.Stats{},
	"/status":                     admin.Status{},
	"/ingest/assigned":            []admin.Assignment{},
	metering.Path:                 metering.Report{},
	statelist.Path:                []statelist.Entry{},
	"/signpost/v1/events":         assigner.EventPage{},
	"/signpost/v1/health":         health.Report{},
	"/signpost/v1/intents":        assigner.IntentsPage{},
	"/signpost/v1/node":           admin.NodeStatus{},
	"/signpost/v1/policy":         admin.Policy{},
	"/signpost/v1/pool":           assigner.PoolPage{},
	"/signpost/v1/pool/":          assigner.Done{},
	"/signpost/v1/pool/advice":    assigner.Advice{},
	"/signpost/v1/pool/explain":   assigner.Explanation{},
	"/signpost/v1/pool/plan":      assigner.PlanPage{},
	"GET /signpost/v1/pool/tasks": assigner.TasksPage{},
	"/signpost/v1/progress/":      admin.Progress{},
	"/signpost/v1/publishers":     []admin.Publisher{},
	"/signpost/v1/publishers/":    admin.Publisher{},
	"/signpost/v1/store":          admin.StoreStatus{},
	"/signpost/v1/store/":         admin.StoreJob{},
}

// fillWithOutsideText sets every string below v to outsideText, every boolean to truth, and all other values to something valid.
func fillWithOutsideText(t *testing.T, v reflect.Value, truth bool) {
	switch p := v.Addr().Interface().(type) {
	case *peer.ID:
		*p = mustPeer(t, idA)
	case *cid.Cid:
		*p = cid.MustParse(outsideAd)
	case *multihash.Multihash:
		*p = cid.MustParse(outsideAd).Hash()
	case *multiaddr.Multiaddr:
		*p = multiaddr.StringCast("/dns/" + outsideText)
	case *time.Time:
		*p = time.Now()
	case *admin.PoolLine:
		p.PoolMember = admin.PoolMember{Find: "http://a:1", Ingest: "http://a:2", Admin: "http://a:3"}
	case *json.RawMessage:
	default:
		fillByKind(t, v, truth)
	}
}

func fillByKind(t *testing.T, v reflect.Value, truth bool) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		v.SetString(outsideText)
	case kind == reflect.Bool:
		v.SetBool(truth)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillWithOutsideText(t, v.Elem(), truth)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillWithOutsideText(t, v.Index(0), truth)
	case kind == reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillWithOutsideText(t, key, truth)
		fillWithOutsideText(t, value, truth)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			if field.CanSet() {
				fillWithOutsideText(t, field, truth)
			}
		}
	}
}

// serveOutsideText starts a server that responds to the paths in answers, and refuses other requests with outsideText.
func serveOutsideText(t *testing.T, answers map[string]any, truth bool) string {
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { http.Error(w, outsideText, http.StatusBadRequest) })
	for pattern, answer := range answers {
		v := reflect.New(reflect.TypeOf(answer))
		fillWithOutsideText(t, v.Elem(), truth)
		body, err := json.Marshal(v.Interface())
		if err != nil {
			t.Fatal(err)
		}
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(body)
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

// clientCommands returns a command line for each command that has --admin, with the word URL for the server.
func clientCommands(above string, commands []*cli.Command) (lines []string) {
	for _, c := range commands {
		line := above + c.Name + " "
		lines = append(lines, clientCommands(line, c.Subcommands)...)
		isAdmin := func(f cli.Flag) bool { return f.Names()[0] == flagAdmin }
		if c.Name == "snapshot" || !slices.ContainsFunc(c.Flags, isAdmin) { // a snapshot would create a directory
			continue
		}
		required, _, _ := strings.Cut(c.ArgsUsage, "[")
		for word := range strings.FieldsSeq(required) {
			if strings.HasPrefix(word, "CID") {
				line += outsideAd + " "
			} else {
				line += idA + " "
			}
		}
		lines = append(lines, line+"--admin URL")
	}
	return lines
}

func checkPrinted(t *testing.T, source, printed string) {
	t.Helper()
	for line := range strings.SplitSeq(printed, "\n") {
		if !utf8.ValidString(line) || strings.ContainsFunc(line, func(r rune) bool { return !unicode.IsPrint(r) }) {
			t.Errorf("%s: got unprintable characters in %q", source, line)
		}
		if strings.HasPrefix(strings.ToUpper(strings.TrimSpace(line)), "FORGED") {
			t.Errorf("%s: outside text has started the line %q", source, line)
		}
	}
}

// TestCommandsPrintNoControlCharactersOfServers runs the commands that call a server against servers that put outsideText into every
// string of their responses, and into their errors.
func TestCommandsPrintNoControlCharactersOfServers(t *testing.T) {
	reports := []string{
		"health URL", "find " + outsideAd + " --find URL", "status --find URL", "status " + idA + " --find URL",
		"status --state all --admin URL", "status --publisher " + idA + " --admin URL", "pool list --wide --admin URL",
		"announce --to URL --publisher " + idA + " --head " + outsideAd + " --addr /ip4/127.0.0.1/tcp/1/http --probe",
	}
	lines := append(clientCommands("", newApp(nil, nil).Commands), reports...)
	// These wait for a task to end, which the servers never report.
	waits := func(line string) bool {
		return strings.HasPrefix(line, "pool upgrade") || strings.HasPrefix(line, "pool reindex")
	}
	lines = slices.DeleteFunc(lines, waits)
	servers := []string{
		serveOutsideText(t, outsideAnswers, true),
		serveOutsideText(t, outsideAnswers, false),
		serveOutsideText(t, nil, false),
	}
	for _, line := range lines {
		var printed strings.Builder
		for _, url := range servers {
			run(strings.Fields("signpost "+strings.Replace(line, "URL", url, 1)), &printed, &printed)
		}
		checkPrinted(t, line, printed.String())
		if slices.Contains(reports, line) && !strings.Contains(printed.String(), "OUTSIDE") {
			t.Errorf("%s: got no text of the servers in %q", line, printed.String())
		}
	}
}

func TestOnlyJoinedErrorsHaveSeveralLines(t *testing.T) {
	err := fmt.Errorf("fetch %s: %w; retry", "a\nb", errors.Join(errors.New("one\ntwo"), fmt.Errorf("three: %w", errors.New("x\ny"))))
	if got, want := failure.Text(err), "fetch a b: one two\nthree: x y; retry"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLogsQuoteOutsideText(t *testing.T) {
	var printed strings.Builder
	app := &cli.App{Flags: []cli.Flag{stringFlag(flagLogLevel, "info", "")}, Action: func(c *cli.Context) error {
		log, _, err := newLoggerTo(c, &printed)
		if err == nil {
			log.With("scope", outsideText).Warn(outsideText, "err", errors.New(outsideText), "list", []string{outsideText})
		}
		return err
	}}
	if err := app.Run([]string{"signpost"}); err != nil || strings.Count(printed.String(), "OUTSIDE") != 4 {
		t.Fatalf("got %v and the log %q", err, printed.String())
	}
	checkPrinted(t, "the log", printed.String())
}
