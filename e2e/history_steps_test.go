package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/signpost-index/signpost/assigner"
)

// kinds are all kinds of steps.
var kinds []kind

func init() {
	onMember := func(do func(w *world, ix *worldIndexer) string) func(*world, []string) string {
		return func(w *world, args []string) string {
			if ix := w.members[args[0]]; ix != nil && !ix.removed {
				return do(w, ix)
			}
			return "-"
		}
	}
	// asks has the operator give a command, and remember what it does to the indexer.
	asks := func(command string, does func(*worldIndexer)) func(*world, []string) string {
		return onMember(func(w *world, ix *worldIndexer) string {
			said := w.operator(command, ix.ID)
			if succeeded(said) {
				does(ix)
			}
			return said
		})
	}
	// onPublisher has a publisher do something, unless it is gone for good. Operators may still
	// ask for something about it.
	onPublisher := func(do func(w *world, p *worldPublisher, args []string) string) func(*world, []string) string {
		return func(w *world, args []string) string {
			if p := w.publishers[args[0]]; !p.gone {
				return do(w, p, args[1:])
			}
			return "-"
		}
	}
	about := func(do func(w *world, p *worldPublisher, args []string) string) func(*world, []string) string {
		return func(w *world, args []string) string { return do(w, w.publishers[args[0]], args[1:]) }
	}
	none := func(*sketch) string { return "" }
	kinds = []kind{
		{"publish", 6, func(s *sketch) string { return fmt.Sprint(s.publisher(), " ", []int{1, 30, 300, 1000}[s.IntN(4)]) }, onPublisher(func(w *world, p *worldPublisher, args []string) string {
			w.put(p, number(args))
			w.tell(p)
			return ""
		})},
		{"withdraw", 3, func(s *sketch) string { return fmt.Sprint(s.publisher(), " ", s.IntN(100)) }, onPublisher(onRecord(true))},
		{"update", 2, func(s *sketch) string { return fmt.Sprint(s.publisher(), " ", s.IntN(100)) }, onPublisher(onRecord(false))},

		{"share", 2, none, func(w *world, _ []string) string { return w.share() }},
		{"unshare", 1, none, func(w *world, _ []string) string { return w.unshare() }},

		{"add", 2, (*sketch).newMember, func(w *world, args []string) string { return w.join(args[0]) }},
		{"join-with-content", 3, func(s *sketch) string {
			return fmt.Sprint(s.newMember(), " ", s.publisher(), " ", joinOrigins[s.IntN(len(joinOrigins))])
		}, func(w *world, args []string) string {
			return w.joinWithContent(args[0], w.publishers[args[1]], args[2])
		}},
		{"add-reference", 1, (*sketch).newMember, func(w *world, args []string) string { return w.joinReference(args[0]) }},
		{"drain", 3, (*sketch).leaves, asks("drain", func(ix *worldIndexer) { ix.draining = true })},
		{"undrain", 1, (*sketch).member, asks("undrain", func(ix *worldIndexer) { ix.draining = false })},
		{"freeze", 1, (*sketch).member, asks("freeze", func(ix *worldIndexer) { ix.frozen = true })},
		{"unfreeze", 1, (*sketch).member, asks("unfreeze", func(ix *worldIndexer) { ix.frozen = false })},
		{"remove", 3, (*sketch).left, onMember(func(w *world, ix *worldIndexer) string {
			said := w.operator("remove", ix.ID)
			if succeeded(said) {
				ix.removed = true
				w.rewritePool()
				ix.end()
			}
			return said
		})},
		{"unlist", 1, (*sketch).leaves, onMember((*world).unlist)},
		// A drain during which the source or the target of a copy is killed, or the source is taken away.
		{"break-copy", 3, func(s *sketch) string { return s.leaves() + " " + []string{"source", "target", "unlist"}[s.IntN(3)] }, func(w *world, args []string) string {
			if ix := w.members[args[0]]; ix != nil && !ix.removed && !ix.reference && ix.running() {
				return w.breakCopy(ix, args[1])
			}
			return "-"
		}},

		{"kill", 2, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			switch {
			case !ix.running():
				return "-"
			case ix.reference: // killed, it forgets what it has not written to its disk, and does not say so
				ix.end()
			default:
				ix.kill()
			}
			w.calm, ix.failedAt = time.Now(), time.Now()
			return ""
		})},
		{"start", 2, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			if !ix.running() && !ix.lost {
				ix.comeBack()
				w.calm = time.Now()
			}
			return ""
		})},
		{"stop", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			ix.end()
			w.calm = time.Now()
			return ""
		})},
		{"hang", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			if !ix.running() {
				return "-"
			}
			w.crash(ix, "hang")
			w.observe(8 * time.Second)
			w.wake(ix)
			return ""
		})},
		{"full", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			return w.restartWith(ix, "--disk-quota", "1", "--freeze-at", "90")
		})},
		{"larger-disk", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			return w.restartWith(ix, "--disk-quota", "0", "--freeze-at", "-1") + w.operator("unfreeze", ix.ID)
		})},
		{"lose", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			w.wipe(ix)
			ix.lost = true
			return ""
		})},
		{"retire", 3, (*sketch).left, onMember(func(w *world, ix *worldIndexer) string {
			// An operator who believes "drained" takes the machine away.
			if ix.lost || w.operated().stateIs(ix.indexer, assigner.StateDrained) != nil {
				return "-"
			}
			before := w.diskLost
			w.wipe(ix)
			ix.lost, w.diskLost = true, before
			return "it was drained"
		})},
		{"empty-disk", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			if ix.lost || ix.reference {
				return "-"
			}
			w.wipe(ix)
			ix.ID, ix.draining, ix.frozen = "", false, false                      // it is another indexer to the pool
			ix.extra = append(ix.extra, "--disk-quota", "0", "--freeze-at", "-1") // the new disk has room
			ix.comeBack()
			w.calm, w.emptied = time.Now(), time.Now()
			return ""
		})},
		{"snapshot", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			if !ix.running() || ix.reference {
				return "-"
			}
			ix.backup = ix.dir + "-backup"
			commandOK(w.trial, "snapshot", ix.backup, "--with-keys", "--index-secret", w.secret, "--admin", ix.Admin)
			return ""
		})},
		{"restore", 1, (*sketch).member, onMember(func(w *world, ix *worldIndexer) string {
			if ix.backup == "" {
				return "-"
			}
			w.wipe(ix)
			commandOK(w.trial, "restore", ix.backup, "--data", ix.dir, "--index-secret", w.secret)
			ix.comeBack()
			ix.lost, w.rolledBack = false, true
			w.calm = time.Now()
			return ""
		})},
		{"lose-assigner", 1, none, func(w *world, _ []string) string {
			said := w.endAssigner(w.assigners[0], "lose")
			w.resumeAssigner(w.assigners[0])
			return said
		}},
		{"bind", 1, func(s *sketch) string { return s.publisher() + " " + s.member() }, about(func(w *world, p *worldPublisher, args []string) string {
			if ix := w.members[args[0]]; ix == nil || ix.removed || ix.lost {
				return "-"
			}
			return w.bind(p, args[0])
		})},
		{"free", 1, (*sketch).publisher, about(func(w *world, p *worldPublisher, _ []string) string { return w.bind(p, "") })},
		{"copies", 1, func(s *sketch) string { return fmt.Sprint(s.publisher(), " ", s.IntN(3)) }, about(func(w *world, p *worldPublisher, args []string) string {
			return w.operator("replication", p.id.String(), args[0])
		})},
		{"clean", 1, none, func(w *world, _ []string) string { return w.operator("clean") }},
		{"upgrade", 1, (*sketch).member, onMember((*world).upgradeOne)},

		{"away", 1, (*sketch).publisher, onPublisher(func(w *world, p *worldPublisher, _ []string) string {
			p.at.Store(false)
			return ""
		})},
		{"back", 1, (*sketch).publisher, onPublisher(func(w *world, p *worldPublisher, _ []string) string {
			p.at.Store(true)
			w.tell(p)
			w.calm = time.Now()
			return ""
		})},
		{"gone", 1, func(*sketch) string { return historyPublishers[len(historyPublishers)-1] }, onPublisher(func(w *world, p *worldPublisher, _ []string) string {
			// For good, once all that it has published is indexed.
			said := w.settle()
			p.gone = true
			p.at.Store(false)
			return said
		})},
		{"move", 1, (*sketch).publisher, onPublisher(func(w *world, p *worldPublisher, _ []string) string {
			p.listen()
			w.tell(p)
			w.calm = time.Now()
			return ""
		})},
		{"rewind", 1, func(s *sketch) string { return fmt.Sprint(s.publisher(), " ", 1+s.IntN(4)) }, onPublisher(func(w *world, p *worldPublisher, args []string) string {
			w.restore(p, number(args))
			w.put(p, 20)
			w.tell(p)
			return ""
		})},
		{"fork", 1, (*sketch).publisher, onPublisher(func(w *world, p *worldPublisher, _ []string) string {
			w.restore(p, len(p.ads))
			w.put(p, 20)
			w.tell(p)
			return ""
		})},
		{"restart-assigner", 1, none, func(w *world, _ []string) string {
			a := w.active()
			a.assigner.kill()
			a.restartAssigner(w.trial)
			w.calm = time.Now()
			return ""
		}},
		{"new-frontend", 2, (*sketch).frontend, func(w *world, args []string) string {
			w.frontends[args[0]].kill()
			w.startFrontend(args[0])
			return ""
		}},
		{"wait", 3, func(s *sketch) string { return fmt.Sprint(1 + s.IntN(8)) }, func(w *world, args []string) string {
			w.observe(time.Duration(number(args)) * time.Second)
			return ""
		}},
		{"settle", 0, none, func(w *world, _ []string) string { return w.settle() }},
		{"pool", 0, none, func(*world, []string) string { return "" }}, // see shape
	}
	kinds = append(kinds, failoverKinds()...)
}

// onRecord removes or changes one of the records that a publisher has not withdrawn.
func onRecord(remove bool) func(*world, *worldPublisher, []string) string {
	return func(w *world, p *worldPublisher, args []string) string {
		var live []*record
		for _, r := range p.records {
			if !r.withdrawn {
				live = append(live, r)
			}
		}
		if len(live) == 0 {
			return "-"
		}
		r := live[number(args)%len(live)]
		w.change(p, r, remove)
		w.tell(p)
		return r.name
	}
}

// unlist has an operator take an indexer out of the pool file, and the machine away.
func (w *world) unlist(ix *worldIndexer) string {
	lines := w.listed()
	if ix.listedLater {
		return "-"
	}
	if len(lines) == 1 || !slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, ix.Admin) }) {
		return "-"
	}
	ix.removed, w.diskLost, w.calm = true, true, time.Now()
	w.rewritePool()
	ix.end()
	return ""
}

// breakCopy drains an indexer, and does something as soon as another one copies from it. What is copied is
// small, so the copy may be over by then.
func (w *world) breakCopy(ix *worldIndexer, what string) string {
	copies := func() []string {
		text, err := os.ReadFile(ix.stderr)
		if err != nil {
			w.Fatal(err)
		}
		return strings.Split(string(text), "another indexer copies content")[1:]
	}
	before := len(copies())
	said := w.operator("drain", ix.ID)
	if !succeeded(said) {
		return said
	}
	ix.draining = true
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
		now := copies()
		if len(now) == before {
			continue
		}
		switch what {
		case "unlist":
			return "copied; " + w.unlist(ix)
		case "target":
			for _, other := range w.members {
				if other != ix && !other.reference && other.running() && strings.Contains(strings.SplitN(now[len(now)-1], "\n", 2)[0], other.ID) {
					other.kill()
				}
			}
		default:
			ix.kill()
		}
		w.calm = time.Now()
		return "copied"
	}
	return "not copied"
}

// wipe ends an indexer and removes its data.
func (w *world) wipe(ix *worldIndexer) {
	if ix.running() {
		ix.kill()
		ix.failedAt = time.Now()
	}
	if err := os.RemoveAll(ix.dir); err != nil {
		w.Fatal(err)
	}
	w.diskLost, w.calm = true, time.Now()
}

// upgradeOne has the operator upgrade one indexer, while lookups may fail.
func (w *world) upgradeOne(ix *worldIndexer) string {
	if !ix.running() || ix.reference {
		return "-"
	}
	r := newRestarter(w.trial)
	cmd := w.operated().upgrade(w.trial, "upgrade", "--exec", r.command(),
		"--min-copies", "0", "--down-for", "2s", "--back-within", "30s", ix.ID)
	for {
		select {
		case a := <-r.asks:
			ix.stop()
			ix.restart()
			a.done <- ""
		case <-cmd.exited:
			if cmd.err != nil {
				// Nothing holds up the next one.
				return fmt.Sprint(cmd.err, ": ", cmd.logTail(), w.operator("tasks"))
			}
			return "upgraded"
		case <-time.After(time.Minute):
			cmd.kill()
			return "not within a minute; " + w.endTasks()
		}
	}
}

// endTasks gives up the upgrade under way: without its command it would keep an indexer from
// taking content, as it waits for the restart.
func (w *world) endTasks() (said string) {
	c := w.clientOf(w.operated())
	page, err := c.Tasks(w.Context())
	if err != nil {
		return err.Error()
	}
	for _, t := range page.Tasks {
		if t.Kind == assigner.TaskUpgrade && t.State != assigner.TaskDone && t.State != assigner.TaskEnded {
			done, err := c.ChangeTask(w.Context(), t.ID, "end", "", assigner.Wish{})
			said += fmt.Sprint(done.Text, err)
		}
	}
	return said
}

// restartWith restarts an indexer with other flags. It freezes by itself if its quota is used.
func (w *world) restartWith(ix *worldIndexer, flags ...string) string {
	if ix.lost || ix.reference {
		return "-"
	}
	ix.end()
	ix.extra = append(ix.extra, flags...)
	ix.restart()
	w.calm, ix.frozen = time.Now(), flags[1] != "0"
	return ""
}

// end stops an indexer, if it runs.
func (ix *worldIndexer) end() {
	switch {
	case !ix.running():
	case ix.reference: // its status says nothing
		ix.signal(syscall.SIGTERM)
		select {
		case <-ix.exited:
		case <-time.After(stopPatience):
			ix.kill()
		}
	default:
		ix.stop()
	}
}
