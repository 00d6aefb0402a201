package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"text/template"

	"github.com/google/go-cmp/cmp"
	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	utilyaml "k8s.io/apimachinery/pkg/util/yaml"
	"sigs.k8s.io/yaml"
)

const chartDir = "../cmd/signpost/deploy/helm/signpost"

// chartFuncs implements the Helm template functions that the chart uses.
var chartFuncs = template.FuncMap{
	"quote": strconv.Quote,
	"toYaml": func(v any) (string, error) {
		b, err := yaml.Marshal(v)
		return strings.TrimSuffix(string(b), "\n"), err
	},
	"nindent": func(spaces int, text string) string {
		line := "\n" + strings.Repeat(" ", spaces)
		return line + strings.ReplaceAll(text, "\n", line)
	},
	"dict": func(pairs ...string) map[string]string {
		d := make(map[string]string)
		for pair := range slices.Chunk(pairs, 2) {
			d[pair[0]] = pair[1]
		}
		return d
	},
	"default": func(other, value any) any {
		if value == "" {
			return other
		}
		return value
	},
	"int": func(v any) int {
		n, _ := strconv.Atoi(fmt.Sprint(v)) // 0 if v is not a number, as in Helm
		return n
	},
	"get": func(from map[string]any, key string) any {
		if value, ok := from[key]; ok {
			return value
		}
		return ""
	},
	"toString":   func(v any) string { return fmt.Sprint(v) },
	"hasPrefix":  func(prefix, s string) bool { return strings.HasPrefix(s, prefix) },
	"trimPrefix": func(prefix, s string) string { return strings.TrimPrefix(s, prefix) },
	"regexMatch": regexp.MatchString,
	"list":       func(all ...any) []any { return all },
	"append":     func(list []any, v any) []any { return append(list, v) },
	"untilStep": func(from, to, _ int) (all []int) {
		for n := from; n < to; n++ {
			all = append(all, n)
		}
		return all
	},
	"lookup": func(_, _, _, _ string) any { return nil }, // there is no cluster
	"fail":   func(why string) (string, error) { return "", errors.New(why) },
}

// chartFiles gives templates access to the chart's files, like Helm's .Files.
type chartFiles struct{ t *testing.T }

func (f chartFiles) Get(name string) string {
	text, err := os.ReadFile(filepath.Join(chartDir, name))
	if err != nil {
		f.t.Error(err)
	}
	return string(text)
}

// values holds the chart's values, keyed by the dotted names that --set accepts, such as image.tag.
type values map[string]any

func chartValues(t *testing.T) values {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(chartDir, "values.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var tree map[string]any
	if err := yaml.UnmarshalStrict(raw, &tree); err != nil {
		t.Fatal(err)
	}
	v := make(values)
	v.add("", tree)
	return v
}

// add flattens a tree of values into v. It does not descend into maps that are empty or named "resources", because users may put arbitrary
// keys there.
func (v values) add(name string, value any) {
	tree, ok := value.(map[string]any)
	if !ok || len(tree) == 0 || strings.HasSuffix(name, ".resources") {
		v[name] = value
		return
	}
	for key, below := range tree {
		v.add(strings.TrimPrefix(name+"."+key, "."), below)
	}
}

func (v values) with(changed values) values {
	v = maps.Clone(v)
	maps.Copy(v, changed)
	return v
}

func (v values) tree() map[string]any {
	root := make(map[string]any)
	for name, value := range v {
		at, keys := root, strings.Split(name, ".")
		for _, key := range keys[:len(keys)-1] {
			if at[key] == nil {
				at[key] = make(map[string]any)
			}
			at = at[key].(map[string]any)
		}
		at[keys[len(keys)-1]] = value
	}
	return root
}

// renderChart renders the chart's templates and returns the non-empty results by file name.
func renderChart(t *testing.T, v values) map[string]string {
	t.Helper()
	files, err := renderChartIn(t, v, chartFuncs, "missingkey=error")
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// renderChartIn is like renderChart, but uses the template functions in funcs, whose "lookup" entry can simulate a cluster. The argument
// option is passed to Template.Option; Helm uses missingkey=zero.
func renderChartIn(t *testing.T, v values, funcs template.FuncMap, option string) (map[string]string, error) {
	t.Helper()
	templates, err := template.New("").Funcs(funcs).Option(option).ParseGlob(filepath.Join(chartDir, "templates", "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for _, file := range templates.Templates() {
		var text strings.Builder
		if err := file.Execute(&text, map[string]any{
			"Values": v.tree(), "Files": chartFiles{t}, "Release": map[string]any{"Namespace": "signpost", "IsInstall": true},
			"Chart": map[string]any{"AppVersion": ""},
		}); err != nil {
			return nil, err
		}
		if strings.TrimSpace(text.String()) != "" {
			files[file.Name()] = text.String()
		}
	}
	return files, nil
}

// schema returns a JSON schema that makes Helm reject unknown values. Without it, a misspelled name would be ignored, and could
// create volumes of an unintended size.
func (v values) schema() any {
	object := func() map[string]any {
		return map[string]any{"type": "object", "additionalProperties": false, "properties": make(map[string]any)}
	}
	root := object()
	root["properties"].(map[string]any)["global"] = map[string]any{} // defined by Helm
	for name := range v {
		at, keys := root, strings.Split(name, ".")
		for _, key := range keys[:len(keys)-1] {
			properties := at["properties"].(map[string]any)
			if properties[key] == nil {
				properties[key] = object()
			}
			at = properties[key].(map[string]any)
		}
		at["properties"].(map[string]any)[keys[len(keys)-1]] = map[string]any{}
	}
	return root
}

// TestKustomizeFilesAreTheChart checks that the Kustomize files equal the chart's templates rendered with the default values.
// "make golden" regenerates them, along with the schema of the values.
func TestKustomizeFilesAreTheChart(t *testing.T) {
	v := chartValues(t)
	schema, err := json.MarshalIndent(v.schema(), "", " ")
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{filepath.Join(chartDir, "values.schema.json"): string(schema) + "\n"}
	for name, text := range renderChart(t, v) {
		want[filepath.Join(manifestDir, name)] = "# Written by make golden from ../helm/signpost/templates/" + name + ": change it there.\n" + text
	}
	for name, text := range want {
		if os.Getenv("SIGNPOST_GOLDEN") == "write" {
			if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		has, err := os.ReadFile(name)
		if diff := cmp.Diff(text, string(has)); err != nil || diff != "" {
			t.Errorf("%s: %v; run make golden (-chart +file):\n%s", name, err, diff)
		}
	}
}

// chosen is a realistic set of values that an operator might override.
var chosen = values{
	"image.repository": "registry.example.com/signpost", "image.tag": "v1.2.3", "image.pullPolicy": "Always", "imagePullSecrets": []any{map[string]any{"name": "registry"}},
	"secret":           "ours",
	"indexer.replicas": 5, "indexer.storage.size": "4Ti", "indexer.storage.className": "fast",
	// Override every key of the default resources, because Helm merges this map with the default instead of replacing it.
	"indexer.resources": map[string]any{"limits": map[string]any{"memory": "16Gi"}, "requests": map[string]any{"cpu": "4", "memory": "8Gi"}},
	"indexer.extraArgs": []any{"--store-memory=4GiB", "--mirror=s3://ads"}, "indexer.extraPodSpec": map[string]any{"priorityClassName": "high"},
	"indexer.extraEnv":      []any{map[string]any{"name": "AWS_ACCESS_KEY_ID", "valueFrom": map[string]any{"secretKeyRef": map[string]any{"name": "aws", "key": "id"}}}},
	"assigner.service.type": "LoadBalancer", "assigner.extraArgs": []any{"--replication=2"}, "frontend.service.annotations": map[string]any{"a": "b"},
	"frontend.ingress.host": "index.example.com", "frontend.ingress.className": "nginx", "frontend.ingress.tlsSecret": "cert",
}

// TestChartTakesValues checks that an operator's values end up in valid Kubernetes objects, and that every value has an effect.
func TestChartTakesValues(t *testing.T) {
	v := chartValues(t)
	for name := range chosen {
		if _, ok := v[name]; !ok {
			t.Errorf("the chart has no value %s", name)
		}
	}
	v = v.with(chosen)
	files := renderChart(t, v)
	m := parseManifests(t, files)
	for _, w := range m.workloads() {
		c := w.container()
		if c.Image != "registry.example.com/signpost:v1.2.3" || c.ImagePullPolicy != "Always" || w.pod.Spec.ImagePullSecrets[0].Name != "registry" {
			t.Errorf("%s: image %s, %s, %v", w.name, c.Image, c.ImagePullPolicy, w.pod.Spec.ImagePullSecrets)
		}
		if last := w.pod.Spec.Volumes[len(w.pod.Spec.Volumes)-1]; last.Secret == nil || last.Secret.SecretName != "ours" {
			t.Errorf("%s: secret %+v", w.name, last)
		}
		flags := parsedFlags(t, c.Args)
		if c.Args[0] == "assigner" && flags["replication"] != "2" {
			t.Errorf("%s: --replication is %s", w.name, flags["replication"])
		}
		if c.Args[0] != "indexer" {
			continue
		}
		claim := w.claims[0].Spec
		if flags["store-memory"] != "4GiB" || flags["mirror"] != "s3://ads" || c.Env[0].ValueFrom.SecretKeyRef.Name != "aws" || w.pod.Spec.PriorityClassName != "high" ||
			c.Resources.Limits.Memory().String() != "16Gi" || claim.Resources.Requests.Storage().String() != "4Ti" || *claim.StorageClassName != "fast" {
			t.Errorf("%s: %+v, %+v", w.name, c, claim)
		}
	}
	if len(m.ingresses) != 1 || m.ingresses[0].Spec.Rules[0].Host != "index.example.com" || !m.serves("http://"+m.ingresses[0].Spec.Rules[0].HTTP.Paths[0].Backend.Service.Name+":80") {
		t.Errorf("ingresses: %+v", m.ingresses)
	}
	for name, value := range v {
		var other any = "other"
		switch value.(type) {
		case []any:
			other = []any{"other"}
		case map[string]any:
			other = map[string]any{"other": "value"}
		}
		more := v.with(values{"frontend.autoscaling.enabled": true, "monitoring.enabled": true, "zones.enabled": true})
		if maps.Equal(files, renderChart(t, v.with(values{name: other}))) && maps.Equal(renderChart(t, more), renderChart(t, more.with(values{name: other}))) {
			t.Errorf("the value %s changes nothing", name)
		}
	}
}

func TestChartTellsPodsTheirZone(t *testing.T) {
	extra := []any{map[string]any{"name": "EXTRA", "value": "kept"}}
	v := chartValues(t).with(values{"zones.enabled": true, "indexer.extraEnv": extra})
	for _, w := range parseManifests(t, renderChart(t, v)).workloads() {
		c := w.container()
		if c.Args[0] == "assigner" {
			continue
		}
		const want = "metadata.labels['topology.kubernetes.io/zone']"
		if len(c.Env) == 0 || c.Env[0].Name != "SIGNPOST_ZONE" || c.Env[0].ValueFrom.FieldRef.FieldPath != want {
			t.Errorf("%s: got the environment %+v, want SIGNPOST_ZONE from %s", w.name, c.Env, want)
		}
		if c.Args[0] == "indexer" && len(c.Env) != 2 {
			t.Errorf("%s: got the environment %+v, want extraEnv too", w.name, c.Env)
		}
	}
}

// TestChartSpreadsPodsWithoutZoneLabels checks that the spread over nodes never depends on a zone label. The scheduler ignores all of a
// pod's spread constraints for a node that lacks the label of one of them.
func TestChartSpreadsPodsWithoutZoneLabels(t *testing.T) {
	ownAffinity := map[string]any{"affinity": map[string]any{"nodeAffinity": map[string]any{}}}
	for name, changed := range map[string]values{
		"by default":               {},
		"with zones":               {"zones.enabled": true},
		"with the user's affinity": {"indexer.extraPodSpec": ownAffinity, "frontend.extraPodSpec": ownAffinity},
	} {
		for _, w := range parseManifests(t, renderChart(t, chartValues(t).with(changed))).workloads() {
			var keys []string
			if constraints := w.pod.Spec.TopologySpreadConstraints; len(constraints) == 1 {
				keys = append(keys, constraints[0].TopologyKey)
			}
			if affinity := w.pod.Spec.Affinity; affinity != nil && affinity.PodAntiAffinity != nil {
				for _, term := range affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution {
					keys = append(keys, term.PodAffinityTerm.TopologyKey)
				}
			}
			if !slices.Contains(keys, "kubernetes.io/hostname") {
				t.Errorf("%s, %s is spread by %q, want by host name", name, w.name, keys)
			}
		}
	}
}

// TestChartAutoscalesFrontend checks that with autoscaling enabled, the autoscaler alone controls the number of frontend pods.
func TestChartAutoscalesFrontend(t *testing.T) {
	m := parseManifests(t, renderChart(t, chartValues(t).with(values{"frontend.autoscaling.enabled": true})))
	if len(m.scalers) != 1 || m.scalers[0].Spec.ScaleTargetRef.Name != m.deploys[0].Name || m.deploys[0].Spec.Replicas != nil {
		t.Errorf("%+v scales %+v", m.scalers, m.deploys[0])
	}
}

// TestPrometheusRulesAreTheAlerts checks that the chart's rules equal doc/reference/alerts.yml, and that one PodMonitor scrapes all pods.
func TestPrometheusRulesAreTheAlerts(t *testing.T) {
	raw, err := os.ReadFile("../doc/reference/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	var alerts any
	if err := yaml.Unmarshal(raw, &alerts); err != nil {
		t.Fatal(err)
	}
	all := objects(t, renderChart(t, chartValues(t).with(values{"monitoring.enabled": true}))["monitoring.yaml"])
	if diff := cmp.Diff(alerts, all["PrometheusRule signpost"].(map[string]any)["spec"]); diff != "" {
		t.Error(diff)
	}
	var monitor struct {
		Spec struct {
			JobLabel            string
			Selector            metav1.LabelSelector
			PodMetricsEndpoints []struct{ Port string }
		}
	}
	if again, err := yaml.Marshal(all["PodMonitor signpost"]); err != nil || yaml.Unmarshal(again, &monitor) != nil {
		t.Fatal(err)
	}
	m := readManifests(t)
	if found := m.selected(t, "the monitor", &monitor.Spec.Selector); len(found) != len(m.workloads()) || found[0].pod.Labels[monitor.Spec.JobLabel] != "signpost" {
		t.Errorf("%+v finds %d workloads", monitor, len(found))
	}
	for _, w := range m.workloads() {
		if _, ok := w.port(intstr.FromString(monitor.Spec.PodMetricsEndpoints[0].Port)); !ok {
			t.Errorf("%s has no port for %+v", w.name, monitor)
		}
	}
}

// TestChartDrainsBeforeScaleDown checks that scaling from five indexers to three first drains the last two pods. If they cannot
// be drained, Helm must reject the upgrade.
func TestChartDrainsBeforeScaleDown(t *testing.T) {
	missing, funcs := "", maps.Clone(chartFuncs)
	funcs["lookup"] = func(_, kind, _, name string) map[string]any {
		switch {
		case name == missing, kind == "Deployment":
			return nil
		case kind == "Pod":
			return map[string]any{"metadata": map[string]any{"name": name}, "status": map[string]any{"podIP": "10.0.0." + name[len(name)-1:]}}
		}
		containers := []any{map[string]any{"image": "signpost:running", "imagePullPolicy": "Always"}}
		return map[string]any{"spec": map[string]any{"replicas": 5, "template": map[string]any{"spec": map[string]any{"containers": containers}}}}
	}
	jobs := func(replicas int) ([]*batchv1.Job, error) {
		files, err := renderChartIn(t, chartValues(t).with(values{"indexer.replicas": replicas}), funcs, "missingkey=zero")
		if err != nil {
			return nil, err
		}
		return parseManifests(t, files).jobs, nil
	}
	few, err := jobs(3)
	if err != nil || len(few) != 1 {
		t.Fatalf("%d jobs, %v", len(few), err)
	}
	pod := few[0].Spec.Template.Spec
	for i, admin := range []string{"http://10.0.0.3:3002", "http://10.0.0.4:3002"} {
		drain, wait := pod.InitContainers[i], pod.Containers[i]
		if !slices.Equal(drain.Args, []string{"pool", "drain", admin}) || !slices.Equal(wait.Args, []string{"pool", "remove", "--dry-run", admin}) || wait.Image != "signpost:running" {
			t.Errorf("%q, then %q of %s", drain.Args, wait.Args, wait.Image)
		}
	}
	if all, err := jobs(5); err != nil || len(all) != 0 || len(pod.Containers) != 2 {
		t.Errorf("pods that stay are drained: %v", err)
	}
	if _, err := jobs(0); err == nil || !strings.Contains(err.Error(), "at least one indexer must remain") {
		t.Errorf("no indexer: %v", err)
	}
	missing = "signpost-indexer-4"
	if _, err := jobs(3); err == nil || !strings.Contains(err.Error(), missing+" is not running") {
		t.Errorf("without %s: %v", missing, err)
	}
}

// TestChartAcceptsSettingsOfOlderReleases checks that an installation of an older release can be upgraded. The chart must render without
// the values that were added since, because "helm upgrade --reuse-values" omits them. Each assigner must also keep its own Service, because
// publishers may announce to that name.
func TestChartAcceptsSettingsOfOlderReleases(t *testing.T) {
	v := chartValues(t)
	maps.DeleteFunc(v, func(name string, _ any) bool {
		return strings.HasPrefix(name, "frontend.autoscaling.") || strings.HasPrefix(name, "monitoring.") ||
			strings.HasPrefix(name, "zones.") || name == "frontend.filterMemory"
	})
	files, err := renderChartIn(t, v, chartFuncs, "missingkey=zero")
	if diff := cmp.Diff(renderChart(t, chartValues(t)), files); err != nil || diff != "" {
		t.Errorf("%v %s", err, diff)
	}
	for _, name := range []string{"signpost-assigner", "signpost-assigner-standby"} {
		if !readManifests(t).serves("http://" + name + ":3001") {
			t.Errorf("there is no service %s", name)
		}
	}
}

// TestChartOmitsFiltersOnlyForNewSmallPools checks that the chart disables the frontend's filters by default only when it installs a
// small pool. An upgrade must never change --filter-memory unless the operator asks for it.
func TestChartOmitsFiltersOnlyForNewSmallPools(t *testing.T) {
	for name, c := range map[string]struct {
		noCluster bool
		running   []any // arguments of the running frontends
		values    values
		want      string
	}{
		"new pool":                  {want: "0"},
		"new pool of five":          {values: values{"indexer.replicas": 5}, want: "1GiB"},
		"new pool with shards":      {values: values{"frontend.extraArgs": []any{"--frontends=http://frontends:3000"}}, want: "1GiB"},
		"new pool with filters":     {values: values{"frontend.filterMemory": "4GiB"}, want: "4GiB"},
		"bytes in a values file":    {values: values{"frontend.filterMemory": float64(2 << 30)}, want: "2147483648"},
		"helm template":             {noCluster: true, want: "1GiB"},
		"upgrade with filters":      {running: []any{"frontend", "--filter-memory=1GiB"}, want: "1GiB"},
		"upgrade without filters":   {running: []any{"frontend", "--filter-memory=0"}, values: values{"indexer.replicas": 5}, want: "0"},
		"upgrade drops extraArgs":   {running: []any{"frontend", "--filter-memory=1GiB", "--filter-memory=0"}, want: "1GiB"},
		"upgrade turns filters off": {running: []any{"frontend", "--filter-memory=1GiB"}, values: values{"frontend.filterMemory": 0}, want: "0"},
	} {
		funcs := maps.Clone(chartFuncs)
		funcs["lookup"] = func(_, kind, _, _ string) map[string]any {
			switch {
			case kind == "Secret" && !c.noCluster:
				return map[string]any{"kind": kind}
			case kind == "Deployment" && c.running != nil:
				containers := []any{map[string]any{"name": "signpost", "args": c.running}}
				return map[string]any{"spec": map[string]any{"template": map[string]any{"spec": map[string]any{"containers": containers}}}}
			}
			return nil
		}
		files, err := renderChartIn(t, chartValues(t).with(c.values), funcs, "missingkey=zero")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		args := parseManifests(t, files).deploys[0].Spec.Template.Spec.Containers[0].Args
		if got := parsedFlags(t, args)["filter-memory"]; got != c.want {
			t.Errorf("%s: got --filter-memory=%s, want %s", name, got, c.want)
		}
	}
}

// TestHelmRendersTheSame checks that the real Helm binary accepts the chart, and renders the same objects as renderChart. SIGNPOST_HELM is
// the path of that binary, which "make chart" builds.
func TestHelmRendersTheSame(t *testing.T) {
	helm := os.Getenv("SIGNPOST_HELM")
	if helm == "" {
		t.Skip("make chart runs it")
	}
	run := func(args ...string) []byte {
		var stderr bytes.Buffer
		cmd := exec.Command(helm, args...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("helm %q: %v\n%s%s", args, err, out, &stderr)
		}
		return out
	}
	for _, v := range []values{chartValues(t), chartValues(t).with(chosen)} {
		raw, err := yaml.Marshal(v.tree())
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(file, raw, 0o600); err != nil {
			t.Fatal(err)
		}
		t.Logf("%s", run("lint", "--strict", chartDir, "--values", file))
		got := objects(t, string(run("template", "signpost", chartDir, "--values", file)))
		want := objects(t, strings.Join(slices.Collect(maps.Values(renderChart(t, v))), "\n---\n"))
		if diff := cmp.Diff(want, got); diff != "" || len(want) < 10 {
			t.Errorf("%d objects (-ours +Helm):\n%s", len(want), diff)
		}
	}
	if out, err := exec.Command(helm, "template", chartDir, "--set", "indexer.storageSize=1Ti").CombinedOutput(); err == nil || !strings.Contains(string(out), "storageSize") {
		t.Errorf("a value that is not there: %v, %s", err, out)
	}
}

// objects parses the YAML documents in text, and returns them keyed by kind and name.
func objects(t *testing.T, text string) map[string]any {
	t.Helper()
	all := make(map[string]any)
	for docs := utilyaml.NewYAMLToJSONDecoder(strings.NewReader(text)); ; {
		var object map[string]any
		if err := docs.Decode(&object); err != nil {
			if len(all) == 0 || err.Error() != "EOF" {
				t.Fatal(err)
			}
			return all
		}
		if object != nil {
			all[object["kind"].(string)+" "+object["metadata"].(map[string]any)["name"].(string)] = object
		}
	}
}
