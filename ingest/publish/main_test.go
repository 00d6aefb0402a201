package publish

import (
	"fmt"
	"os"
	"os/signal"
	"testing"

	"go.uber.org/goleak"
)

// TestMain runs the tests. If a test has started this binary as a child process, it runs hold or churn instead.
func TestMain(m *testing.M) {
	if dir := os.Getenv("SIGNPOST_TEST_HOLD"); dir != "" {
		os.Exit(hold(dir))
	}
	if dir := os.Getenv("SIGNPOST_TEST_CHURN"); dir != "" {
		os.Exit(churn(dir))
	}
	goleak.VerifyTestMain(m)
}

// hold opens dir, prints "open" and waits for an interrupt.
func hold(dir string) int {
	interrupted := make(chan os.Signal, 1)
	signal.Notify(interrupted, os.Interrupt)
	p, err := Open(Config{Dir: dir, Key: testKey(1)})
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer p.Close()
	fmt.Println("open")
	<-interrupted
	return 0
}
