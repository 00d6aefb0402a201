package sim

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

var plots = flag.String("plots", "", "directory to write the plots of doc/reference/scale.md to")

// TestMain skips all simulations with -short, because each takes seconds of CPU time.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		fmt.Println("pools in virtual time are not run with -short")
		return
	}
	os.Exit(m.Run())
}

// soak reports whether the simulations should run at full size.
func soak() bool { return os.Getenv("SIGNPOST_SOAK") != "" }

// plot writes p as an SVG file to the directory that the -plots flag names. It does nothing if the flag is not set.
func plot(t *testing.T, p Plot, name string) {
	if *plots == "" {
		return
	}
	if err := os.WriteFile(*plots+"/scale-"+name+".svg", p.SVG(), 0o644); err != nil {
		t.Fatal(err)
	}
}
