package hostmemory

import (
	"testing"
	"testing/fstest"
)

func TestTheLowestLimitIsFound(t *testing.T) {
	const (
		machine, limited = 8 << 30, 512 << 20
		limit, v1None    = "536870912\n", "9223372036854771712\n"

		groups, mounts = "proc/self/cgroup", "proc/self/mountinfo"
		v2Mount        = "30 23 0:26 / /cg rw,nosuid shared:4 - cgroup2 cgroup2 rw\n"
		v1Mount        = "31 23 0:27 / /v1 rw - cgroup cgroup rw,cpu,memory\n"
	)
	type files = map[string]string
	for name, tc := range map[string]struct {
		files files
		want  int64
	}{
		"no limit":      {files{"cg/a/b/memory.max": "max\n", "cg/a/b/memory.high": "max\n"}, machine},
		"MemoryMax":     {files{"cg/a/b/memory.max": limit}, limited},
		"MemoryHigh":    {files{"cg/a/b/memory.max": "1073741824\n", "cg/a/b/memory.high": limit}, limited},
		"slice":         {files{"cg/a/b/memory.high": "max\n", "cg/a/memory.high": limit}, limited},
		"other group":   {files{"cg/a/c/memory.max": limit}, machine},
		"namespace":     {files{groups: "0::/\n", "cg/memory.max": limit}, limited},
		"colons":        {files{groups: "0::/pod.slice:cri:0a\n", "cg/pod.slice:cri:0a/memory.max": limit}, limited},
		"odd mounts":    {files{mounts: "nonsense\n1 2 0:3 / /x rw - tmpfs  rw\n" + v2Mount, "cg/a/b/memory.max": limit}, limited},
		"escapes":       {files{mounts: `1 2 0:3 / /c\040g rw - cgroup2 none rw`, "c g/a/memory.max": limit}, limited},
		"second mount":  {files{mounts: "1 2 0:3 /z /other rw - cgroup2 none rw\n" + v2Mount, "cg/a/memory.max": limit}, limited},
		"similar name":  {files{groups: "0::/ab\n", mounts: "1 2 0:3 /a /cg rw - cgroup2 none rw\n", "cg/memory.max": limit}, machine},
		"outside":       {files{groups: "0::/../x\n", "cg/memory.max": limit}, machine},
		"LXC":           {files{"proc/meminfo": "MemTotal:         524288 kB\n"}, limited},
		"hidden total":  {files{"proc/meminfo": "", "cg/a/b/memory.max": limit}, limited},
		"nothing known": {files{"proc/meminfo": "", groups: "", mounts: ""}, unlimited},
		"v1, no limit":  {files{groups: "4:cpu,memory:/a\n", mounts: v1Mount, "v1/a/memory.limit_in_bytes": v1None}, machine},
		"v1 beside v2": {files{
			groups: "5:pids:/x:y\n4:cpu,memory:/a:b\n0::/a\n", mounts: v2Mount + v1Mount, "v1/a:b/memory.limit_in_bytes": limit,
		}, limited},
		"v1, hidden ancestor": {files{
			groups: "4:memory:/docker/1\n", mounts: "1 2 0:3 /docker/1 /v1 ro - cgroup cgroup rw,memory\n",
			"v1/memory.limit_in_bytes": v1None, "v1/memory.stat": "cache 1\nhierarchical_memory_limit " + limit,
		}, limited},
		"LimitDATA": {files{"proc/self/limits": "Max data size  536870912  unlimited  bytes\n"}, limited},
		"LimitAS": {files{
			"proc/self/limits": "Max data size  unlimited  unlimited  bytes\nMax address space  1610612736  unlimited  bytes\n",
			"proc/self/status": "VmSize:\t 1049600 kB\nVmData:\t    1024 kB\n",
		}, limited},
	} {
		root := make(fstest.MapFS)
		for _, layer := range []files{{"proc/meminfo": "MemTotal: 8388608 kB\n", groups: "0::/a/b\n", mounts: v2Mount}, tc.files} {
			for file, content := range layer {
				root[file] = &fstest.MapFile{Data: []byte(content)}
			}
		}
		if got := limitIn(root); got != tc.want {
			t.Errorf("%s: got %d bytes, want %d", name, got, tc.want)
		}
	}
}
