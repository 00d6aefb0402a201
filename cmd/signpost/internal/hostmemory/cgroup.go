package hostmemory

import (
	"io/fs"
	"path"
	"slices"
	"strings"
)

// cgroupLimit returns the lowest limit of the process's control groups. See cgroups(7) for the format of /proc/self/cgroup.
func cgroupLimit(root fs.FS) int64 {
	limit := unlimited
	mounts := memoryMounts(read(root, "/proc/self/mountinfo"))
	for line := range strings.Lines(read(root, "/proc/self/cgroup")) {
		fields := strings.SplitN(strings.TrimSuffix(line, "\n"), ":", 3) // the group's path can contain colons
		if len(fields) < 3 {
			continue
		}
		controllers, group := fields[1], fields[2]
		isV2 := controllers == ""
		if !isV2 && !listsMemory(controllers) {
			continue
		}
		for _, m := range mounts {
			if m.isV2 == isV2 {
				limit = min(limit, m.limitOf(root, group))
			}
		}
	}
	return limit
}

func listsMemory(commaSeparated string) bool {
	return slices.Contains(strings.Split(commaSeparated, ","), "memory")
}

// mount is a mounted hierarchy of control groups.
type mount struct {
	group string // the group that appears at dir
	dir   string
	isV2  bool
}

// memoryMounts returns the hierarchies that can have the memory controller. See proc_pid_mountinfo(5) for the format.
func memoryMounts(mountinfo string) (mounts []mount) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for line := range strings.Lines(mountinfo) {
		before, after, _ := strings.Cut(line, " - ")
		location, system := strings.Fields(before), strings.Fields(after)
		if len(location) < 5 || len(system) == 0 {
			continue
		}
		kind, options := system[0], system[len(system)-1]
		if kind == "cgroup2" || kind == "cgroup" && listsMemory(options) {
			mounts = append(mounts, mount{group: unescape(location[3]), dir: unescape(location[4]), isV2: kind == "cgroup2"})
		}
	}
	return mounts
}

// limitOf returns the lowest limit of a group and of those of its ancestors that the mount shows.
func (m mount) limitOf(root fs.FS, group string) int64 {
	limit := unlimited
	below, isShown := strings.CutPrefix(group+"/", strings.TrimSuffix(m.group, "/")+"/")
	if !isShown || strings.HasPrefix(below, "../") {
		return limit
	}
	for ; ; below = path.Dir(below) {
		number := func(file, label string) int64 { return numberAfter(read(root, path.Join(m.dir, below, file)), label) }
		if m.isV2 {
			// Above memory.high, the kernel does not kill a process, but throttles it until it is useless.
			limit = min(limit, number("memory.max", ""), number("memory.high", ""))
		} else {
			// The hierarchical limit includes the ancestors outside a container.
			limit = min(limit, number("memory.limit_in_bytes", ""), number("memory.stat", "hierarchical_memory_limit "))
		}
		if below == path.Dir(below) {
			return limit
		}
	}
}
