package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// Scripts depend on the commands and flags of every release.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	for _, release := range []string{"9d8203c", "d9c4b41", "396e3517", "08ce1e20", "becfa175", "2521c43a", "6a459a44"} {
		t.Run(release, func(t *testing.T) { checkReleasedFlags(t, "testdata/"+release+"/flags.txt") })
	}
}

func checkReleasedFlags(t *testing.T, file string) {
	released, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var command, help string
	for line := range strings.Lines(string(released)) {
		line = strings.TrimSpace(line)
		if next, ok := strings.CutPrefix(line, "## "); ok {
			var out bytes.Buffer
			command = "sallyport " + next
			run(t.Context(), Build{Version: "test"}, append(strings.Fields(next), "--help"), nil, &out, &out)
			if help = out.String(); !strings.Contains(help, command) {
				t.Errorf("the command %s no longer exists", command)
			}
		} else if !strings.Contains(help, " "+strings.Replace(line, ",", ", ", 1)+" ") {
			t.Errorf("%s no longer has the flag %s", command, line)
		}
	}
}
