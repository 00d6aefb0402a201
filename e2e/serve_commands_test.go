package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// commandHelp returns the help text of each command, by a name such as "pool list".
func commandHelp(t *testing.T) map[string]string {
	t.Helper()
	page, err := os.ReadFile("../doc/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	help := make(map[string]string)
	for _, section := range strings.Split(string(page), "\n## signpost ")[1:] {
		name, text, _ := strings.Cut(section, "\n")
		help[name] = text
	}
	return help
}

// callsMember reports whether a command's --data names a running member.
func callsMember(help string) bool {
	_, shared, _ := strings.Cut(help, "SHARED OPTIONS:")
	shared, _, _ = strings.Cut(shared, "\n\n")
	hasAdmin := strings.Contains(help, "\n   --admin ") || strings.Contains(help, "\n   --admin\n") // which implies --data
	return hasAdmin || slices.Contains(strings.Fields(shared), "--data") || strings.Contains(help, "data DIR of signpost serve")
}

// splitByOwnership waits until two of three machines have indexed a chain, and returns them and the third.
func splitByOwnership(t *testing.T, machines []*harness.Served, c *harness.Chain) (owners []*harness.Served, other *harness.Served) {
	t.Helper()
	harness.Eventually(t, "two machines have the chain", func() error {
		owners = nil
		for _, m := range machines {
			if strings.Contains(m.Run(t, "status", "--publisher", c.ID.String(), "--admin", m.Pool).Stdout, c.Head.String()) {
				owners = append(owners, m)
			} else {
				other = m
			}
		}
		if len(owners) != 2 {
			return fmt.Errorf("%d have it", len(owners))
		}
		return nil
	})
	return owners, other
}

// fetchersAmong returns the owners that fetch a chain from its publisher, once there is only one: the reader.
func fetchersAmong(t *testing.T, owners []*harness.Served, c *harness.Chain) (fetchers []*harness.Served) {
	t.Helper()
	harness.Eventually(t, "the chain has a reader", func() error {
		var explained assigner.Explanation
		if err := json.Unmarshal([]byte(owners[0].Run(t, "pool", "explain", c.ID.String(), "--json").Stdout), &explained); err != nil {
			return err
		}
		fetchers = slices.DeleteFunc(slices.Clone(owners), func(m *harness.Served) bool {
			reads := func(p assigner.Place) bool { return p.Reads && p.Indexer.String() == m.ID }
			return !slices.ContainsFunc(explained.Places, reads)
		})
		if len(fetchers) != 1 {
			return fmt.Errorf("got %+v", explained.Places)
		}
		return nil
	})
	return fetchers
}

func TestEveryCommandWorksOnEveryMember(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	machines := harness.StartServePool(t, dir)
	b := publishAndFind(t, machines[0].HTTP, "every command")
	owners, _ := splitByOwnership(t, machines, b.Chain)
	for _, m := range machines {
		m.AwaitOutput(t, "status "+b.ID.String(), b.Head.String()) // a new pool confirms a head only after a delay
	}
	tests := []struct {
		line string
		code int
		want string
	}{
		{"find CID", 0, "PUB"},
		{"announce --publisher PUB --addr ADDR --probe", 0, "seen from"},
		{"status", 0, "PUB"},
		{"status PUB", 0, "HEAD"},
		{"status HEAD", 0, "indexed"},
		{"status CID", 0, "Clients find it."},
		{"status --state all", 0, "PUB"},
		{"status --publisher PUB", 0, "at OWNER:"},
		{"store status", 0, "only to the indexer of this machine"},
		{"store compact", 0, "compact done"},
		{"store check", 0, "0 damages"},
		{"store repair", 0, "0 damages"},
		{"store mark-whole", 0, "complete"},
		{"snapshot DEST/one", 0, ""},
		{"unfreeze", 0, "was not frozen"},
		{"policy block STRANGER", 0, "STRANGER"},
		{"policy show", 0, "STRANGER"},
		{"policy allow STRANGER", 0, "STRANGER"},
		{"policy publish STRANGER PUB", 0, "STRANGER"},
		{"pool deny STRANGER", 0, "STRANGER"},
		{"pool allow STRANGER", 0, "STRANGER"},
		{"pool list", 0, "OWNER"},
		{"pool events", 0, "PUB"},
		{"pool history OWNER", 0, "active"},
		{"pool plan", 0, ""},
		{"pool explain PUB", 0, "owner"},
		{"pool tasks", 0, ""},
		{"pool advice", 0, ""},
		{"pool advice exempt SELF", 0, ""},
		{"pool advice include SELF", 0, ""},
		{"pool name PUB example", 0, "example"},
		{"pool replication PUB 2", 0, ""},
		{"pool assign PUB", 0, ""},
		{"pool rebalance off", 0, ""},
		{"pool clean", 0, ""},
		{"pool discard PUB OWNER --dry-run", 0, "discards its replica"},
		{"pool snapshot DEST/all", 0, "OWNER"},
		{"pool rotate-token", 0, "OWNER"},
		{"pool add find=http://OWNER ingest=http://OWNER admin=http://OWNER", 1, "--join"},
		{"pool remove OWNER --dry-run", 1, "too few replicas"},
		{"pool confirm absent", 1, "absent"},
		{"pool tasks pause absent", 1, "absent"},
		{"pool tasks resume absent", 1, "absent"},
		{"pool tasks retry absent", 1, "absent"},
		{"pool tasks skip absent --reason test", 1, "absent"},
		{"pool tasks end absent", 1, "absent"},
		{"pool withdraw absent", 1, "absent"},
		{"ad resync STRANGER", 1, "no indexer of the pool has this publisher"},
		{"ad requeue HEAD", 1, "HEAD"},
		{"ad skip --publisher PUB HEAD", 1, "HEAD"},
		// These come last, because they change the state of the pool.
		{"ad resync example", 0, "FETCHER"},
		{"store reindex", 0, "reprocessing"},
		{"pool move PUB OWNER OWNER", 1, ""},
		{"pool drain SELF", 0, ""},
		{"pool undrain SELF", 0, ""},
		{"freeze", 0, "is frozen"},
		{"pool unfreeze SELF", 0, ""},
		{"pool freeze SELF", 0, "is frozen"},
		{"unfreeze", 0, "ingests new content again"},
	}
	// TestManualUnderServe runs these, which take long or can be run only once.
	covered := []string{"store remove-unfollowed", "health", "pool page", "pool upgrade", "pool reindex", "store remove-provider"}
	stranger, fetcher := harness.NewChain(t, "stranger").ID, fetchersAmong(t, owners, b.Chain)[0]
	for _, test := range tests {
		covered = append(covered, test.line)
		for _, m := range machines {
			fill := strings.NewReplacer("PUB", b.ID.String(), "HEAD", b.Head.String(), "CID", harness.Raw(b.Ads[0].Multihashes[0]).String(),
				"ADDR", b.Addr.String(), "OWNER", owners[0].Pool, "SELF", m.Pool, "STRANGER", stranger.String(), "DEST", m.Dir+"-backup",
				"FETCHER", fetcher.Pool)
			m.Expect(t, fill.Replace(test.line), test.code, fill.Replace(test.want))
			if test.line == "ad resync example" {
				m.AwaitIdle(t, b.Chain)
			}
		}
	}
	for name, help := range commandHelp(t) {
		if callsMember(help) && !slices.ContainsFunc(covered, func(line string) bool { return strings.HasPrefix(line+" ", name+" ") }) {
			t.Errorf("signpost %s has --data, but this test does not run it", name)
		}
	}
}

func TestCommandsFindTheRightMember(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	machines := harness.StartServePool(t, dir)
	b := publishAndFind(t, machines[0].HTTP, "right member")
	id := b.ID.String()
	owners, other := splitByOwnership(t, machines, b.Chain)

	// The publisher does not serve the entries of its next advertisement yet.
	mhs := harness.Multihashes("late", 3)
	stuck := b.Push(b.Ad("late", harness.NewChain(t, "elsewhere").Entries(mhs, 10)[0])).String()
	b.Announce(other.HTTP)
	fetchers := fetchersAmong(t, owners, b.Chain)
	var fetcherAddrs []string
	for _, m := range fetchers {
		other.AwaitOutput(t, "status --publisher "+id+" --admin "+m.Pool, "delayed     ad "+stuck)
		fetcherAddrs = append(fetcherAddrs, m.Pool)
	}
	other.Expect(t, "status --publisher "+id, 0, owners[0].Pool, owners[1].Pool, "delayed     ad "+stuck)
	watch := harness.Spawn(t, dir, "watch", "status", "--publisher", id, "--watch", "--json", "--data", other.Dir)
	watch.Await(0, "progress of an owner", func(line []byte) bool {
		var p struct{ Indexer string }
		return json.Unmarshal(line, &p) == nil && p.Indexer == owners[1].Pool
	})
	watch.Stop()
	other.Expect(t, "ad skip --publisher "+id+" "+stuck, 0, fetcherAddrs...)
	for _, owner := range owners {
		other.AwaitOutput(t, "status --publisher "+id+" --admin "+owner.Pool, "all known advertisements are processed")
	}
	b.Entries(mhs, 10)
	other.Expect(t, "ad requeue "+stuck, 0, "will be retried at")
	other.AwaitOutput(t, "find "+harness.Raw(mhs[0]).String(), id)
	for _, owner := range owners {
		owner.AwaitOutput(t, "store status --json", `"Records":2,`)
	}

	// A command that names an indexer applies only to that one.
	owners[0].Expect(t, "ad resync "+id+" --admin "+other.Pool, 1, "never reached")

	other.Expect(t, "freeze", 0)
	owners[0].Expect(t, "unfreeze", 1, other.Pool+" is frozen", "--admin "+other.Pool, "--data "+owners[0].Dir)
	owners[0].Expect(t, "unfreeze --admin "+owners[0].Pool, 0, "was not frozen")
	owners[0].Expect(t, "unfreeze --admin "+other.Pool, 0, "ingests new content again")

	owners[0].Kill()
	harness.Eventually(t, "an assigner knows the owners", func() error {
		if out := other.Run(t, "status", "--publisher", id).Stdout; !strings.Contains(out, "at "+owners[1].Pool+":") {
			return fmt.Errorf("got:\n%s", out)
		}
		return nil
	})
	// The log brings the resync to the other owner when that returns.
	other.Expect(t, "ad resync "+id, 0, "at "+owners[1].Pool+", for all replicas")
}

func TestCommandsOnAMemberThatIsCutOff(t *testing.T) {
	t.Parallel()
	machines := harness.StartServePool(t, harness.WorkDir(t))
	var primary, standby, last *harness.Served
	harness.Eventually(t, "the machines agree on two assigners", func() error {
		primary, standby, last = nil, nil, nil
		for _, m := range machines {
			d, err := membership.ReadDirectory(m.Dir)
			switch {
			case err != nil:
				return err
			case d.Assigners.Primary.String() == m.ID:
				primary = m
			case d.Assigners.Standby.String() == m.ID:
				standby = m
			case d.Assigners.Standby != "":
				last = m
			}
		}
		if primary == nil || standby == nil || last == nil {
			return errors.New("a role is vacant")
		}
		return nil
	})
	primary.Signal(syscall.SIGSTOP)
	last.AwaitOutput(t, "pool list", last.Pool)
	standby.Signal(syscall.SIGSTOP)
	last.Expect(t, "health", 3, "cut off", primary.Pool, "this machine's indexer reports")
	last.Expect(t, "pool rebalance off", 1, "cut off")
	last.Expect(t, "store status", 0, "postings")
	last.Kill()
	last.Expect(t, "health", 3, "is signpost serve running")
}

func TestCommandsReachTheOwnPublicPortWithTLS(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	s := harness.StartServed(t, dir, "index", append(harness.NewAuthority(t, dir, "ca").Issue("index"), "--allow-private")...)
	b := harness.NewLedger(t, "behind TLS")
	b.Publish(1)
	id := b.ID.String()
	s.Expect(t, "announce --publisher "+id+" --addr "+b.Addr.String(), 0, "https://")
	s.AwaitOutput(t, "find "+harness.Raw(b.Ads[0].Multihashes[0]).String(), id)
	s.AwaitOutput(t, "status "+id, "Clients find all")
}

func TestCommandsClaimOnlyContentThatIsFound(t *testing.T) {
	t.Parallel()
	for _, cause := range []string{"deleted", "blocked", "denied provider", "denied content"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			dir := harness.WorkDir(t)
			write := func(name, text string) string {
				path := filepath.Join(dir, name)
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
				return path
			}
			s := harness.StartServed(t, dir, "index", "--allow-private", "--denylist", write("denylist", ""))
			publisher := []string{"publish", "--data", filepath.Join(dir, "publisher"), "--listen", harness.FreeAddr(t),
				"--listen-p2p", "none",
				"--announce", s.HTTP, "--find", s.HTTP}
			publish := slices.Concat(publisher, []string{"--wait", write("file", cause)})
			first := harness.CommandOK(t, publish...)
			printed := func(pattern *regexp.Regexp) string { return pattern.FindStringSubmatch(first.Stdout + first.Stderr)[1] }
			id, root := printed(serving), printed(published)
			s.AwaitOutput(t, "status --state all --json", `"Finds":"all"`)
			switch cause {
			case "deleted":
				s.Expect(t, "store remove-provider "+id, 0)
			case "blocked":
				s.Expect(t, "policy block "+id, 0)
			case "denied provider":
				write("denylist", "provider "+id+" a reason\n")
			case "denied content":
				write("denylist", "multihash "+root+" a reason\n")
			}
			claim := regexp.MustCompile(`Clients find (it|all)|"Finds":"all"`)
			for _, subject := range []string{root, id, printed(announced), "--state=all"} {
				harness.Eventually(t, "status "+subject+" makes no claim", func() error {
					if out := s.Run(t, "status", subject, "--json").Stdout; out == "" || claim.MatchString(out) {
						return fmt.Errorf("got %q", out)
					}
					return nil
				})
			}
			if r := harness.Command(t, publish...); r.Code != 1 || strings.Contains(r.Stdout+r.Stderr, "indexed head") {
				t.Errorf("publish --wait: got %+v, want exit code 1", r)
			}
			if r := harness.CommandOK(t, append(publisher, "--list", "--json")...); !strings.Contains(r.Stdout, `"indexed":[]`) {
				t.Errorf("publish --list: got %s, want no index", r.Stdout)
			}
		})
	}
}
