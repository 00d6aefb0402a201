package rig

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
)

// Processor describes this machine's CPU, for the caption of a table of measurements.
func Processor() string {
	cpuinfo, _ := os.ReadFile("/proc/cpuinfo") // without the file, the model is reported as unknown
	return describeCPU(string(cpuinfo), runtime.NumCPU())
}

// describeCPU returns the name of the CPU, given the contents of /proc/cpuinfo. It includes the model number, because virtual
// machines often report a generic name. It also mentions SHA instructions, on which the cost of verifying blocks depends.
func describeCPU(cpuinfo string, cores int) string {
	fields := make(map[string]string)
	for line := range strings.Lines(cpuinfo) {
		key, value, _ := strings.Cut(line, ":")
		fields[strings.TrimSpace(key)] = strings.TrimSpace(value)
	}

	count := fmt.Sprint(cores, " cores")
	if cores == 1 {
		count = "1 core"
	}
	var name string
	var hasSHA bool
	switch {
	case fields["cpu family"] != "":
		brand := strings.NewReplacer("(R)", "", "(TM)", "").Replace(fields["model name"])
		name = fmt.Sprintf("%s (family %s, model %s)", brand, fields["cpu family"], fields["model"])
		hasSHA = slices.Contains(strings.Fields(fields["flags"]), "sha_ni")
	case fields["CPU part"] != "":
		name = fmt.Sprintf("Arm (implementer %s, part %s)", fields["CPU implementer"], fields["CPU part"])
		hasSHA = slices.Contains(strings.Fields(fields["Features"]), "sha2")
	default:
		return count + " of an unknown model"
	}
	if hasSHA {
		return fmt.Sprintf("%s of %s with SHA instructions", count, name)
	}
	return fmt.Sprintf("%s of %s without SHA instructions", count, name)
}
