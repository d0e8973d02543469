package cli

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// Users' scripts depend on the command line, so no command or flag that has been released may be removed.
func TestReleasedCommandsAndFlagsStillExist(t *testing.T) {
	for _, release := range []string{"0.1.0-dev", "0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0"} {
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
			help = strings.Join(strings.Fields(out.String()), " ") + " " // without its line breaks
			if !strings.Contains(help, command) {
				t.Errorf("the command %s no longer exists", command)
			}
		} else if !strings.Contains(help, " "+strings.Replace(line, ",", ", ", 1)+" ") {
			t.Errorf("%s no longer has the flag %s", command, line)
		}
	}
}
