// Testreport runs go test with the given arguments, and shows its progress. By itself, go test reports packages in the order of its
// arguments, so that a slow one hides all later results, and it mentions skipped tests only with -v.
package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
)

func main() {
	// Ctrl-C also reaches go test, which needs a reader for its output until it has removed its temporary files.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "go test:", err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	// These flags are last, because -C must be first. Vet would analyse every dependency, which make check does already.
	cmd := exec.Command("go", slices.Concat([]string{"test"}, args, []string{"-json", "-vet=off"})...)
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return err
	}
	newReport(out, args).follow(events)
	return cmd.Wait()
}
