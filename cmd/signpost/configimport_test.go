package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/signpost-index/signpost/cmd/signpost/internal/configconv"
)

// productionIndexer is a storetheindex configuration that resembles deployed ones. It has an admin port on all interfaces, absolute paths,
// and settings of older releases.
const productionIndexer = `{
  "Version": 2,
  "Identity": {"PeerID": "$A", "PrivKey": "s3cr3t"},
  "Addresses": {"Admin": "/ip4/0.0.0.0/tcp/3002", "Finder": "/ip4/0.0.0.0/tcp/3000", "NoResourceManager": true},
  "Bootstrap": {"Peers": ["/dns4/a.example/tcp/3003/p2p/$A"], "MinimumPeers": 2},
  "Datastore": {"Dir": "/volume/datastore", "Type": "levelds"},
  "Discovery": {"FilterIPs": true, "PollInterval": "2h", "UseAssigner": true, "LotusGateway": "wss://lotus.example",
    "PollOverrides": [{"ProviderID": "$A", "Interval": "1h"}], "Policy": {"Allow": true, "Except": ["$B"]}},
  "Indexer": {"FreezeAtPercent": 90.5, "CacheSize": 1000, "PebbleBlockCacheSize": "4Gi", "DHStoreURL": ""},
  "Ingest": {"HttpSyncTimeout": "90s", "MinimumKeyLength": 8, "AdvertisementMirror": {"Read": false, "Write": true,
    "Storage": {"Type": "s3", "S3": {"BucketName": "ads", "Region": "eu-west-1", "AccessKey": "x", "SecretKey": "s3cr3t"}}}},
  "Logging": {"Level": "INFO", "Loggers": {"basichost": "warn"}},
  "Peering": {"Peers": ["/dns4/b.example/tcp/3003/p2p/$B"]},
  "Novelty": {"On": true}
}`

const productionAssigner = `{
  "Version": 1,
  "Assignment": {"Replication": 2, "PollInterval": "5m0s", "Policy": {"Allow": false, "Except": ["$A"]}, "ResendPubsub": true,
    "ForwardAnnounceURLs": ["http://other.example:3001"],
    "IndexerPool": [
      {"AdminURL": "http://10.0.0.1:3002", "FindURL": "http://10.0.0.1:3000", "IngestURL": "10.0.0.1:3001", "PresetPeers": ["$A"]},
      {"AdminURL": "http://10.0.0.2:3002", "FindURL": "http://10.0.0.2:3000", "IngestURL": "http://10.0.0.2:3001"}]},
  "Bootstrap": {"Peers": ["/dns4/a.example/tcp/3003/p2p/$A"]},
  "Daemon": {"HTTPAddr": "/ip4/0.0.0.0/tcp/3001", "P2PAddr": "/ip4/0.0.0.0/tcp/3003"}
}`

// convertConfig runs `config import` in an empty directory, runs the sed command that its notes suggest, if any, and checks that
// `config check` accepts the result. It returns the converted settings and the notes from stderr.
func convertConfig(t *testing.T, config string) (converted map[string]string, notes string) {
	t.Helper()
	withoutSettings(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("config", []byte(withPeers(config)), 0o600); err != nil {
		t.Fatal(err)
	}
	code, out, notes := runCommand("config", "import", "config")
	if code != 0 || strings.Contains(out+notes, "s3cr3t") {
		t.Fatalf("config import: exit code %d, want 0 and no secret in the output:\n%s%s", code, out, notes)
	}
	if err := os.WriteFile("signpost.yaml", []byte(out), 0o600); err != nil {
		t.Fatal(err)
	}
	if command := regexp.MustCompile(`(?m)^to do: .*: (sed .*)$`).FindStringSubmatch(notes); command != nil {
		if out, err := exec.Command("sh", "-ec", command[1]).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", command[1], err, out)
		}
	}
	if code, _, errs := runCommand("config", "check", "--config", "signpost.yaml"); code != 0 {
		t.Errorf("config check: exit code %d: %s\n%s%s", code, errs, out, notes)
	}
	var sections map[string]map[string]any
	if err := yaml.Unmarshal([]byte(out), &sections); err != nil {
		t.Fatal(err)
	}
	converted = make(map[string]string)
	for _, section := range sections {
		for name, value := range section {
			converted[name] = fmt.Sprint(value)
		}
	}
	return converted, notes
}

func TestConfigImportKeepsTheMeaning(t *testing.T) {
	const absent = ""
	type want = map[string]string
	for name, tc := range map[string]struct {
		config   string
		settings want
		notes    []string
	}{
		"production indexer": {productionIndexer, want{
			"assigned-only": "true", "freeze-at": "90.5", "poll-interval": "2h0m0s", "fetch-timeout": "1m30s", "log-level": "info",
			"gossip-peer": "[/dns4/a.example/tcp/3003/p2p/$A /dns4/b.example/tcp/3003/p2p/$B]", "mirror-from": "s3://ads?region=eu-west-1",
		}, []string{
			"admin-token-file", `"AllowExcept":["$B"]`, "any-publisher", "Discovery.PollOverrides", "Identity", "store-memory",
			"AWS_ACCESS_KEY_ID", "Ingest.MinimumKeyLength", "Logging.Loggers", "Discovery.LotusGateway, Novelty: ",
		}},
		"production assigner": {productionAssigner, want{
			"replication": "2", "pool": "pool.txt", "intents": "intents.txt", "forward-gossip": "true", "poll-interval": absent,
			"forward-announce": "[http://other.example:3001]", "gossip-peer": "[/dns4/a.example/tcp/3003/p2p/$A]",
		}, []string{"signpost pool deny all; signpost pool allow $A", "PresetReplication", "Assignment.PollInterval"}},
		"defaults": {`{"Version": 2}`, want{"freeze-at": "95", "remove-after": "336h0m0s", "fetch-timeout": absent},
			[]string{"Bootstrap.Peers", "allow-private", "any-publisher", "HttpSyncTimeout"}},
		"zero means the default, not never": {
			`{"Discovery": {"PollInterval": "0s", "PollRetryAfter": "0s", "PollStopAfter": "0s", "DeactivateAfter": "0s"}}`,
			want{"poll-interval": "24h0m0s", "poll-retry": "5h0m0s", "deactivate-after": "336h0m0s", "remove-after": "336h0m0s"}, nil,
		},
		"removal waits for deactivation": {`{"Discovery": {"PollStopAfter": "24h"}}`, want{"remove-after": "168h0m0s"}, nil},
		"polls are a minute apart":       {`{"Discovery": {"PollRetryAfter": "100ms"}}`, want{"poll-retry": "1m0s"}, nil},
		"keys in any case":               {`{"discovery": {"useassigner": true}}`, want{"assigned-only": "true"}, nil},
		"nobody is allowed":              {`{"Discovery": {"Policy": {"Allow": false}}}`, nil, []string{`"Allow":false`}},
		"a threshold above 100":          {`{"Indexer": {"FreezeAtPercent": 101}}`, want{"freeze-at": "-1"}, nil},
		"a level above error":            {`{"Logging": {"Level": "Fatal"}}`, want{"log-level": "error"}, nil},
		"bootstrapping is off": {
			`{"Bootstrap": {"Peers": ["/dns4/a.example/tcp/1/p2p/$A"], "MinimumPeers": 0}}`, want{"gossip-peer": absent}, nil,
		},
		"libp2p is off": {
			`{"Addresses": {"P2PAddr": "none"}, "Peering": {"Peers": ["/dns4/a.example/tcp/1/p2p/$A"]}}`,
			want{"listen-p2p": "none", "gossip-peer": absent}, []string{"did not ingest"},
		},
		"QUIC": {`{"Addresses": {"P2PAddr": "/ip4/127.0.0.1/udp/0/quic-v1"}}`, want{"listen-p2p": "127.0.0.1:0"}, []string{"TCP"}},
		"a disabled mirror": {
			`{"Ingest": {"AdvertisementMirror": {"Read": true, "Retrieval": {"Type": "none", "Local": {"BasePath": "/mirror"}}}}}`,
			want{"mirror-from": absent}, nil,
		},
		"the mirrors of newer releases": {
			`{"Addresses": {"CarMirror": "/ip4/0.0.0.0/tcp/3005"}, "Ingest": {"AdvertisementMirror": {"LocalMode": "readwrite",
				"Local": {"Type": "local", "Local": {"BasePath": "/mirror"}}, "FallbackRetrieval": true,
				"External": [{"Type": "http", "HTTP": {"BaseURL": "http://10.0.0.9:3005/carmirror/"}}]}}}`,
			want{"mirror-from": "http://10.0.0.9:3005/carmirror/"}, []string{"listen-mirror", "not /mirror", "FallbackRetrieval"},
		},
		"a main mirror is read before external ones": {
			`{"Ingest": {"AdvertisementMirror": {"MainMode": "readwrite", "Main": {"Type": "s3", "S3": {"BucketName": "own"}},
				"External": [{"Type": "http", "HTTP": {"BaseURL": "http://10.0.0.9/"}}]}}}`,
			want{"mirror-from": "s3://own"}, []string{"not http://10.0.0.9/", "does not write"},
		},
		"a main mirror that is only written": {
			`{"Ingest": {"AdvertisementMirror": {"MainMode": "write", "Main": {"Type": "s3", "S3": {"BucketName": "own"}},
				"External": [{"Type": "http", "HTTP": {"BaseURL": "http://10.0.0.9/"}}]}}}`,
			want{"mirror-from": "http://10.0.0.9/"}, []string{"not s3://own", "does not write"},
		},
		"a disabled main mirror": {
			`{"Ingest": {"AdvertisementMirror": {"MainMode": "none", "Main": {"Type": "s3", "S3": {"BucketName": "own"}}}}}`,
			want{"mirror-from": absent}, nil,
		},
		"an empty pool": {`{"Assignment": {"Replication": -1}}`, want{"replication": "1", "pool": "pool.txt"}, []string{"no indexer"}},
		"more replicas than indexers": {
			`{"Assignment": {"Replication": 3, "IndexerPool": [{"AdminURL": "a:2", "FindURL": "a:3", "IngestURL": "a:1"}]}}`,
			want{"replication": "1"}, nil,
		},
		"an assigner without listeners": {
			`{"Daemon": {"HTTPAddr": "none", "P2PAddr": "none"}, "Assignment": {"ResendPubsub": true, "ResendHttp": false}}`,
			want{"forward-gossip": absent}, []string{"Daemon.HTTPAddr", "ResendHttp"},
		},
		"repeated and bad forwarding URLs": {
			`{"Assignment": {"ForwardAnnounceURLs": ["http://a", "ftp://b", "http://a"]}}`,
			want{"forward-announce": "[http://a]"}, []string{"ftp://b"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			got, notes := convertConfig(t, tc.config)
			for flag, value := range tc.settings {
				if got[flag] != withPeers(value) {
					t.Errorf("%s is %q, want %q", flag, got[flag], withPeers(value))
				}
			}
			for _, note := range tc.notes {
				if !strings.Contains(notes, withPeers(note)) {
					t.Errorf("the notes do not mention %q:\n%s", withPeers(note), notes)
				}
			}
		})
	}
}

func TestConfigImportWritesThePool(t *testing.T) {
	convertConfig(t, productionAssigner)
	got, err := os.ReadFile("pool.txt")
	want := withPeers("find=http://10.0.0.1:3000 ingest=http://10.0.0.1:3001 admin=http://10.0.0.1:3002 preset=$A\n" +
		"find=http://10.0.0.2:3000 ingest=http://10.0.0.2:3001 admin=http://10.0.0.2:3002\n")
	if diff := cmp.Diff(want, string(got)); err != nil || diff != "" {
		t.Errorf("pool.txt: %v (-want +got):\n%s", err, diff)
	}
}

// TestConfigImportReportsWhatConfigCheckRejects checks that `config import` lists a to-do for a value that `config check` would reject.
// It uses an invalid peer address, which the conversion copies unchanged.
func TestConfigImportReportsWhatConfigCheckRejects(t *testing.T) {
	withoutSettings(t)
	t.Chdir(t.TempDir())
	if err := os.WriteFile("config", []byte(`{"Peering": {"Peers": ["/dns4/a.example/tcp/1"]}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, out, errs := runCommand("config", "import", "config", "--json")
	var got struct{ ToDo []string }
	err := json.Unmarshal([]byte(out), &got)
	if err != nil || !slices.ContainsFunc(got.ToDo, func(s string) bool { return strings.Contains(s, "/p2p/PEERID") }) {
		t.Errorf("want a to-do for the peer address without an ID, got %v:\n%s%s", err, out, errs)
	}
}

func TestConfigImportRejectsOtherFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, config := range []string{`{"name": "something else"}`, `indexer: {}`, `{"Discovery": {"PollInterval": "daily"}}`} {
		if err := os.WriteFile("config", []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		if code, out, _ := runCommand("config", "import", "config"); code != 2 {
			t.Errorf("%s: exit code %d, want 2:\n%s", config, code, out)
		}
	}
}

// TestConfigImportDocsListEverySetting checks that the reference page puts each setting in the right table, and
// that the conversion really produces each flag that the page promises.
func TestConfigImportDocsListEverySetting(t *testing.T) {
	page, err := os.ReadFile("../../doc/reference/storetheindex.md")
	if err != nil {
		t.Fatal(err)
	}
	column := func(heading string, n int) (names []string) {
		_, section, _ := strings.Cut(string(page), "### "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n#")
		for line := range strings.Lines(section) {
			if cells := strings.Split(line, "|"); len(cells) > n+1 {
				for _, m := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(cells[n], -1) {
					names = append(names, m[1])
				}
			}
		}
		slices.Sort(names)
		return names
	}
	converted, reported := configconv.SettingNames()
	for heading, want := range map[string][]string{"Converted settings": converted, "Reported settings": reported} {
		if diff := cmp.Diff(slices.Sorted(slices.Values(want)), column(heading, 1)); diff != "" {
			t.Errorf("%s (-code +page):\n%s", heading, diff)
		}
	}
	indexer, _ := convertConfig(t, productionIndexer)
	assigner, _ := convertConfig(t, productionAssigner)
	for _, flag := range column("Converted settings", 2) {
		if name := strings.TrimPrefix(flag, "--"); indexer[name] == "" && assigner[name] == "" {
			t.Errorf("the page promises %s, but config import does not set it", flag)
		}
	}
}

// TestConfigImportAvoidsPortsOfOldIndexer checks that config import replaces the ports that the old indexer is using, and that an
// indexer refuses to start on such a port.
func TestConfigImportAvoidsPortsOfOldIndexer(t *testing.T) {
	withoutSettings(t)
	t.Chdir(t.TempDir())
	old, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	_, port, _ := net.SplitHostPort(old.Addr().String())
	config := fmt.Sprintf(`{"Addresses": {"Finder": "none", "Ingest": "none", "Admin": "/ip4/127.0.0.1/tcp/%s", "P2PAddr": "/ip4/127.0.0.1/tcp/%s"}}`, port, port)
	if err := os.WriteFile("config", []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	var out, errs bytes.Buffer
	if code := run([]string{"signpost", "config", "import", "config"}, &out, &errs); code != 0 {
		t.Fatalf("exit status %d: %s", code, errs.String())
	}
	var got struct{ Indexer map[string]string }
	if err := yaml.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	admin, p2p := got.Indexer[flagListenAdmin], got.Indexer[flagListenP2P]
	if !isFree(admin) || !isFree(p2p) || admin == p2p || !strings.Contains(errs.String(), "port "+port) {
		t.Errorf("beside a program at %s:\n%s%s", old.Addr(), out.String(), errs.String())
	}
	errs.Reset()
	if code := run([]string{"signpost", "indexer", "--data", "data", "--listen-find", "none", "--listen-ingest", "none", "--listen-admin", "none",
		"--listen-p2p", old.Addr().String()}, &out, &errs); code != exitFailed || !strings.Contains(errs.String(), old.Addr().String()) {
		t.Errorf("an indexer at the gossip port of another program: %d %s", code, errs.String())
	}
}
