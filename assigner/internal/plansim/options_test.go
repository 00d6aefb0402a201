package plansim

import (
	"bytes"
	"flag"
	"os"
	"testing"
)

var plots = flag.String("plots", "", "directory to write the plots to")

// soak reports whether the simulations should run at full size.
func soak() bool { return os.Getenv("SIGNPOST_SOAK") != "" }

// plot renders p as SVG. If the -plots flag names a directory, plot also writes the file there.
func plot(t *testing.T, p Plot, name string) {
	svg := p.SVG()
	if bytes.Contains(svg, []byte("NaN")) {
		t.Fatalf("the plot %q has coordinates that are not numbers", name)
	}
	if *plots == "" {
		return
	}
	if err := os.WriteFile(*plots+"/scale-"+name+".svg", svg, 0o644); err != nil {
		t.Fatal(err)
	}
}
