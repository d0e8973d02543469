package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/sallyport-gateway/sallyport/node/config"
)

func TestOnlyATerminalGetsShortReadableLogs(t *testing.T) {
	const (
		warning = `TIME WARN slow\x1b disk  node=a took="2 s"` + "\n"
		text    = "TIME INFO started\n" + warning
		json    = `{"time":"TIME","level":"INFO","msg":"started"}` + "\n" +
			`{"time":"TIME","level":"WARN","msg":"slow\u001b disk","node":"a","took":"2 s"}` + "\n"
	)
	clock := regexp.MustCompile(`[-\dT]*\d\d:\d\d:\d\d[^" ]*`)
	for name, c := range map[string]struct {
		isTerminal bool
		flag, env  string
		want       string
	}{
		"file":                     {want: json},
		"terminal":                 {isTerminal: true, want: warning},
		"terminal, level by flag":  {isTerminal: true, flag: "--log-level=info", want: text},
		"terminal, level variable": {isTerminal: true, env: "SALLYPORT_LOG_LEVEL=info", want: text},
		"terminal, JSON":           {isTerminal: true, flag: "--log-format=json", want: json},
		"file, text":               {flag: "--log-format=text", want: text},
	} {
		flags := pflag.NewFlagSet("", pflag.ContinueOnError)
		settings := config.AddFlags(flags)
		if err := flags.Parse(strings.Fields("--data-dir=d " + c.flag)); err != nil {
			t.Fatal(err)
		}
		cfg, err := settings.Load([]string{c.env})
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		log := nodeLogger(&out, cfg, c.isTerminal)
		log.Info("started")
		log.With("node", "a").Warn("slow\x1b disk", "took", "2 s")
		if got := clock.ReplaceAllString(out.String(), "TIME"); got != c.want {
			t.Errorf("%s: the log is\n%swant\n%s", name, got, c.want)
		}
	}
}
