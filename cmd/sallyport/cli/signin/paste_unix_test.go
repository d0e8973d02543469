//go:build unix

package signin

import (
	"fmt"
	"os"
	"testing"
)

func TestSignInDoesNotConsumeAScriptsStdin(t *testing.T) {
	in, script, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	defer script.Close()
	if NewPaste(in, t.Fatalf) == nil {
		t.Error("got no Paste for an empty pipe, want one, as for ssh without a terminal")
	}
	fmt.Fprintln(script, "echo the next command")
	if NewPaste(in, t.Fatalf) != nil {
		t.Error("got a Paste for a pipe that holds a script, want none")
	}
}
