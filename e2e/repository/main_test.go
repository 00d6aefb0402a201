package repository

import (
	"log"
	"os"
	"testing"
)

// TestMain runs the tests in the directory doc, so that the path of a page is the same as in a link.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../doc"); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
