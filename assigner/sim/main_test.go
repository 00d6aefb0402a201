package sim

import (
	"flag"
	"fmt"
	"os"
	"testing"
)

var plots = flag.String("plots", "", "directory to write the plots of doc/reference/scale.md to")

// TestMain leaves the pools out of the short form: each takes a processor for seconds.
func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		fmt.Println("pools in virtual time are not run with -short")
		return
	}
	os.Exit(m.Run())
}

// soak tells whether the full sizes are to be run.
func soak() bool { return os.Getenv("SIGNPOST_SOAK") != "" }

// plot writes a plot if that was asked for.
func plot(t *testing.T, p Plot, name string) {
	if *plots == "" {
		return
	}
	if err := os.WriteFile(*plots+"/scale-"+name+".svg", p.SVG(), 0o644); err != nil {
		t.Fatal(err)
	}
}
