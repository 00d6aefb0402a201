package assigner

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/delivery"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestStories runs the scripts in testdata/stories, each in its own synctest bubble. See testdata/README.md for the commands.
func TestStories(t *testing.T) {
	files, err := filepath.Glob("testdata/stories/*")
	if err != nil || len(files) == 0 {
		t.Fatalf("no stories: %v", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &story{t: t, fakes: make(map[string]*fakeIndexer), ours: make(map[string]*oursIndexer)}
				defer s.stop()
				datadriven.RunTest(t, file, func(t *testing.T, td *datadriven.TestData) string {
					return s.do(td)
				})
			})
		})
	}
}

// story is a pool of fake indexers, and optionally a running assigner.
type story struct {
	t       *testing.T
	fakes   map[string]*fakeIndexer
	ours    map[string]*oursIndexer // the fakes that have the roles API
	members []admin.PoolMember
	intents string // path of the intents file; empty for none

	callTimeout time.Duration // zero for a second

	announces AnnounceConfig
	journal   delivery.JournalConfig                                        // journal settings other than the directory
	primary   func(ctx context.Context, u string) error                     // answers a standby's health checks of the primary
	other     func(ctx context.Context, u string, a message.Announce) error // receives announces that are forwarded outside the pool

	assigner *Assigner
	registry *prometheus.Registry
	cancel   context.CancelFunc
	ended    chan error
}

func (s *story) do(td *datadriven.TestData) string {
	switch td.Cmd {
	case "pool":
		return s.pool(td.Input)
	case "start":
		return s.start(td)
	case "stop":
		return s.stop()
	case "announce":
		return s.announce(td)
	case "indexer":
		return s.change(td)
	case "wait":
		d, err := time.ParseDuration(td.CmdArgs[0].Key)
		if err != nil {
			td.Fatalf(s.t, "%v", err)
		}
		time.Sleep(d)
		synctest.Wait()
		return s.show()
	case "calls":
		return s.calls()
	case "wish":
		return s.wish(td)
	case "plan":
		return s.plan()
	case "explain":
		return s.explain(td)
	case "states":
		return s.states()
	}
	td.Fatalf(s.t, "unknown command %s", td.Cmd)
	return ""
}

// pool sets the members. Each line of input has the form "name [ours] [valid-id] [standby] [preset=publisher,...]".
func (s *story) pool(input string) string {
	s.members = nil
	for line := range strings.Lines(input) {
		s.members = append(s.members, s.member(strings.Fields(line)))
	}
	if s.assigner == nil {
		return "ok"
	}
	if err := s.assigner.SetPool(s.members); err != nil {
		return err.Error()
	}
	return "ok"
}

// member returns the member that fields describe, and creates its fake indexer if necessary.
func (s *story) member(fields []string) admin.PoolMember {
	name := fields[0]
	m := admin.PoolMember{Find: url("find", name), Ingest: url("ingest", name), Admin: url("admin", name)}
	for _, f := range fields[1:] {
		if f == "ours" && s.ours[name] == nil {
			s.fakes[name] = newFake(peer.ID(name))
			s.fakes[name].fakes, s.fakes[name].head = s.byURL, s.served
			s.ours[name] = newOurs(s.fakes[name])
			s.ours[name].others = func() []*oursIndexer { return s.oursExcept(name) }
			continue
		}
		if f == "valid-id" { // use a real peer ID, so that an intents file that names this indexer can be parsed
			s.fakes[name].id = realID(s.t, int64(name[0]))
		}
		if presets, ok := strings.CutPrefix(f, "preset="); ok {
			m.Preset = ids(strings.ReplaceAll(presets, ",", " "))
		}
		m.Standby = m.Standby || f == "standby"
	}
	if s.fakes[name] == nil {
		s.fakes[name] = newFake(peer.ID(name))
		s.fakes[name].fakes, s.fakes[name].head = s.byURL, s.served
	}
	return m
}

func (s *story) oursExcept(name string) (others []*oursIndexer) {
	for other, o := range s.ours {
		if other != name {
			others = append(others, o)
		}
	}
	return others
}

// served returns a head that one of the fake indexers has received for the publisher, or cid.Undef if none has received one.
func (s *story) served(publisher peer.ID) (head cid.Cid) {
	for _, f := range s.fakes {
		f.set(func() {
			if f.heads[publisher].Defined() {
				head = f.heads[publisher]
			}
		})
	}
	return head
}

func url(api, name string) string { return "http://" + api + "." + name }

func (s *story) name(u string) string { return u[strings.LastIndexByte(u, '.')+1:] }

func (s *story) byURL(u string) *fakeIndexer { return s.fakes[s.name(u)] }

func (s *story) start(td *datadriven.TestData) string {
	s.registry = prometheus.NewRegistry()
	cfg := Config{
		Listener: newIdleListener(), Members: s.members, Replication: 1, Registerer: s.registry,
		PollInterval: 2 * time.Second, CallTimeout: cmp.Or(s.callTimeout, time.Second),
		Announces: s.announces, Operating: Operating{IntentsFile: s.intents},
	}
	td.MaybeScanArgs(s.t, "replication", &cfg.Replication)
	td.MaybeScanArgs(s.t, "moves", &cfg.Moves)
	var err error
	s.assigner, err = open(cfg, dependencies{
		connect: func(m admin.PoolMember, _ string) (pool.Client, error) {
			if o := s.ours[s.name(m.Admin)]; o != nil {
				return o, nil
			}
			return s.byURL(m.Admin), nil
		},
		healthy: s.primary,
		journal: s.journal,
		send: func(ctx context.Context, u string, a message.Announce) error {
			u = strings.TrimSuffix(u, "/announce")
			err := error(nil)
			if o := s.ours[s.name(u)]; o != nil {
				err = o.announced(ctx, a)
			} else if f := s.byURL(u); f != nil {
				err = f.announced(ctx, a)
			} else {
				err = s.other(ctx, u, a) // the URL is not an indexer's, so the receiver is another assigner
			}
			if err == message.ErrNotAllowed {
				return &message.StatusError{Code: 403}
			}
			return err
		},
		forward: func(ctx context.Context, u string, a message.Announce) error { return s.other(ctx, u, a) },
	})
	if err != nil {
		return err.Error()
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	s.cancel, s.ended = cancel, make(chan error, 1)
	go func(a *Assigner) { s.ended <- a.Run(ctx) }(s.assigner)
	synctest.Wait()
	return "ok"
}

func (s *story) stop() string {
	if s.assigner == nil {
		return "ok"
	}
	s.cancel()
	s.assigner = nil
	if err := <-s.ended; err != nil {
		return err.Error()
	}
	return "ok"
}

// announce sends an announce for each argument of the form "publisher@head".
func (s *story) announce(td *datadriven.TestData) string {
	for _, arg := range td.CmdArgs {
		publisher, headWord, _ := strings.Cut(arg.Key, "@")
		if err := s.assigner.announces.Hear(s.t.Context(), announceOf(peer.ID(publisher), headWord)); err != nil {
			return err.Error()
		}
	}
	return "ok"
}

// change modifies a fake indexer. Its arguments are the indexer's name, an action such as "freeze", and any publishers
// that the action applies to.
func (s *story) change(td *datadriven.TestData) string {
	f := s.fakes[td.CmdArgs[0].Key]
	what := td.CmdArgs[1].Key
	var publishers []peer.ID
	for _, arg := range td.CmdArgs[2:] {
		publishers = append(publishers, peer.ID(arg.Key))
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if o := s.ours[td.CmdArgs[0].Key]; o != nil && o.change(what, publishers) {
		return "ok"
	}
	switch what {
	case "freeze":
		f.frozen = true
	case "strict":
		f.strict = true
	case "assigned", "unassign", "refuse", "allow", "nocontent", "lags", "applies":
		for _, p := range publishers {
			switch what {
			case "assigned":
				f.assigned[p], f.content[p] = "", true
			case "nocontent":
				delete(f.content, p)
			case "unassign":
				delete(f.assigned, p)
			case "lags", "applies":
				f.slow[p] = what == "lags"
			default:
				f.refuses[p] = what == "refuse"
			}
		}
	case "preferred":
		f.preferred = publishers
	default:
		f.mode = mode(what)
	}
	return "ok"
}

// show formats the pool, with one indexer per line.
func (s *story) show() string {
	var b strings.Builder
	for _, name := range s.names() {
		if o := s.ours[name]; o != nil {
			fmt.Fprintln(&b, name+strings.TrimPrefix(o.String(), string(o.id)))
			continue
		}
		fmt.Fprintln(&b, s.fakes[name])
	}
	return b.String()
}

func (s *story) names() []string {
	var names []string
	for name := range s.fakes {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// calls returns the sorted steps that the indexers have executed since the previous call.
func (s *story) calls() string {
	var all []string
	for name, f := range s.fakes {
		f.set(func() {
			for _, what := range f.did {
				all = append(all, name+": "+what)
			}
			f.did = nil
		})
	}
	if len(all) == 0 {
		return "none"
	}
	slices.Sort(all)
	return strings.Join(all, "\n")
}

// states formats the member states and publisher counts of the pool page.
func (s *story) states() string {
	members, publishers, unplaced := s.assigner.members(time.Now())
	var b strings.Builder
	for _, m := range members {
		fmt.Fprintf(&b, "%s %s %d\n", strings.TrimPrefix(m.Admin, "http://admin."), m.State, m.Publishers)
	}
	fmt.Fprintf(&b, "publishers=%d unplaced=%d\n", publishers, unplaced)
	return b.String()
}

// wish applies an operator's command, such as "drain name", "undrain name", "pin publisher name...", "copies publisher=n",
// or "rebalance-off".
func (s *story) wish(td *datadriven.TestData) string {
	synctest.Wait() // this command may add to s.fakes, so wait until the assigner has stopped reading it
	args := td.CmdArgs
	err := s.assigner.intents.Change(func(in *intents.Requests) error {
		switch args[0].Key {
		case "drain":
			return in.Drain(intents.Drain{Indexer: s.fakes[args[1].Key].id})
		case "add":
			words := []string{args[1].Key}
			for _, a := range args[2:] {
				words = append(words, a.Key)
			}
			return in.Add(admin.PoolLine{PoolMember: s.member(words)})
		case "remove":
			return in.Remove(intents.Removal{Admin: url("admin", args[1].Key)}, false)
		case "undrain":
			return in.Undrain(s.fakes[args[1].Key].id)
		case "pin":
			var to []peer.ID
			for _, a := range args[2:] {
				to = append(to, peer.ID(a.Key))
			}
			in.Pins = append(slices.Clone(in.Pins), intents.Pin{Publisher: peer.ID(args[1].Key), Indexers: to})
			return nil
		case "copies":
			n, err := strconv.Atoi(args[1].Vals[0])
			in.Copies = append(slices.Clone(in.Copies), intents.Copies{Publisher: peer.ID(args[1].Key), Copies: n})
			return err
		case "rebalance-off":
			in.NoRebalance = true
			return nil
		}
		return fmt.Errorf("no such wish")
	})
	if err != nil {
		return err.Error()
	}
	return "ok"
}

// plan formats the steps that the assigner would plan now.
func (s *story) plan() string {
	if steps := plan.Decide(s.assigner.pool.Planner.Peek(time.Now())).Steps; len(steps) > 0 {
		return signs(steps)
	}
	return "nothing"
}

// explain formats the result of Explain for a publisher: which indexers have it, the planned steps, and what it is waiting for.
func (s *story) explain(td *datadriven.TestData) string {
	x := s.assigner.explain(peer.ID(td.CmdArgs[0].Key))
	var b strings.Builder
	fmt.Fprintf(&b, "wished %d, whole %d\n", x.Wished, x.Whole)
	for _, p := range x.Places {
		fmt.Fprintf(&b, "%s %s %s\n", p.Role, string(p.Indexer), p.State)
	}
	for _, p := range x.Steps {
		fmt.Fprintf(&b, "%s %s: %s\n", p.Kind, string(p.Indexer), p.Why)
	}
	if x.Waiting != "" {
		fmt.Fprintf(&b, "waiting: %s\n", x.Waiting)
	}
	return b.String()
}

// ids returns a peer ID for each word. The words are the raw bytes of the IDs, so the IDs sort like the words.
func ids(words string) []peer.ID {
	var out []peer.ID
	for w := range strings.FieldsSeq(words) {
		out = append(out, peer.ID(w))
	}
	return out
}

// signs formats steps as "p>A" (assign), "p>A<F" (handoff) and "p!A" (release).
func signs(steps []plan.Step) string {
	sign := map[plan.Kind]string{plan.Assign: ">", plan.Handoff: ">", plan.Release: "!"}
	var words []string
	for _, s := range steps {
		w := string(s.Publisher) + sign[s.Kind] + string(s.Indexer)
		if s.Kind == plan.Handoff {
			w += "<" + string(s.From)
		}
		words = append(words, w)
	}
	return strings.Join(words, " ")
}
