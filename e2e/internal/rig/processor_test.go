package rig

import "testing"

func TestDescribeCPU(t *testing.T) {
	for _, tc := range []struct{ cpuinfo, want string }{
		{
			"cpu family\t: 6\nmodel\t\t: 85\nmodel name\t: Intel(R) Xeon(R) Processor\nflags\t\t: fpu avx2\n",
			"2 cores of Intel Xeon Processor (family 6, model 85) without SHA instructions",
		},
		{
			"cpu family\t: 25\nmodel\t\t: 1\nmodel name\t: AMD EPYC\nflags\t\t: fpu sha_ni avx2\n",
			"2 cores of AMD EPYC (family 25, model 1) with SHA instructions",
		},
		{
			"Features\t: fp sha1 sha2\nCPU implementer\t: 0x41\nCPU part\t: 0xd0c\n",
			"2 cores of Arm (implementer 0x41, part 0xd0c) with SHA instructions",
		},
		{"", "2 cores of an unknown model"},
	} {
		if got := describeCPU(tc.cpuinfo, 2); got != tc.want {
			t.Errorf("got %q, want %q", got, tc.want)
		}
	}
}
