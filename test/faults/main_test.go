//go:build faults

package faults

import (
	"fmt"
	"os"
	"testing"
)

// statusUnsettled is the exit status of the re-executed test binary if it may create Linux namespaces but not configure them. That happens
// to ordinary users on Ubuntu 24.04.
const statusUnsettled = 77

func TestMain(m *testing.M) {
	switch {
	case insideNamespaces():
		if err := settle(); err != nil {
			fmt.Fprintln(os.Stderr, "faults:", err)
			os.Exit(statusUnsettled)
		}
	case os.Getenv("FAULTS_NETWORK") != "proxy":
		status, err := runInside()
		if err == nil {
			os.Exit(status)
		}
		reportUntested("power loss and the other faults that need namespaces: %v", err)
	}
	go machine.watch()
	m.Run()
	for _, line := range epilogue.Lines() {
		fmt.Println(line)
	}
}
