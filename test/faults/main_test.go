//go:build faults

package faults

import (
	"fmt"
	"os"
	"testing"
)

func TestMain(m *testing.M) {
	switch {
	case insideNamespaces():
		if err := settle(); err != nil {
			fmt.Fprintln(os.Stderr, "faults:", err)
			os.Exit(1)
		}
	case os.Getenv("FAULTS_NETWORK") != "proxy":
		status, err := runInside()
		if err == nil {
			os.Exit(status)
		}
		fmt.Fprintln(os.Stderr, "faults: without namespaces:", err)
	}
	m.Run()
	for _, line := range keptFolders {
		fmt.Println(line)
	}
}
