package host

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/sallyport-gateway/sallyport/internal/mcp"
)

const (
	// maxMessage is the gateway's limit too.
	maxMessage = 16 << 20
	// A process floods if its output, apart from responses, exceeds this rate and burst. A line counts once, and again for each floodUnit
	// bytes.
	floodRate, floodBurst, floodUnit = 1000, 20000, 4 << 10
	// Lines beyond this rate and burst are counted instead of logged.
	logRate, logBurst = 20, 500
	maxLoggedLine     = 4 << 10
)

var errFlood = errors.New("floods its output")

// output reads what a process writes.
type output struct {
	fail          func(error)
	log           *slog.Logger
	masker        *strings.Replacer
	flood, logged *rate.Limiter
}

func newOutput(log *slog.Logger, masker *strings.Replacer, fail func(error)) *output {
	return &output{fail, log, masker, rate.NewLimiter(floodRate, floodBurst), rate.NewLimiter(logRate, logBurst)}
}

// readMessages passes the messages on a server's standard output to its router.
func (o *output) readMessages(stdout io.Reader, p *process) {
	isCorrupt := false // later lines must not race with the failure
	o.readLines(stdout, func(line []byte) (isExpected bool) {
		if isCorrupt || len(bytes.TrimSpace(line)) == 0 {
			return false
		}
		m, err := mcp.ParseEnvelope(bytes.Clone(line))
		if err == nil {
			return p.router.dispatch(m)
		}
		o.logLine("stdout", line)
		if ignore := p.key.server.IgnoreNonJSON; ignore != nil && !*ignore {
			isCorrupt = true
			o.fail(errors.New("wrote text that is not JSON-RPC to its standard output: the host's log has it (see ignoreNonJSON)"))
		}
		return false
	})
}

func (o *output) logStream(name string, in io.Reader) {
	skipped := 0
	report := func() {
		if skipped > 0 {
			o.log.Warn("the server wrote more lines than the log takes", "skipped", skipped)
		}
		skipped = 0
	}
	defer report()
	o.readLines(in, func(line []byte) bool {
		if o.logLine(name, line) {
			report()
		} else {
			skipped++
		}
		return false
	})
}

// readLines calls handle for each line, until the end of the input or a flood.
func (o *output) readLines(in io.Reader, handle func(line []byte) (isExpected bool)) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxMessage)
	for lines.Scan() {
		if !handle(lines.Bytes()) && !o.flood.AllowN(time.Now(), 1+len(lines.Bytes())/floodUnit) {
			o.fail(errFlood)
			return
		}
	}
	if errors.Is(lines.Err(), bufio.ErrTooLong) {
		o.fail(fmt.Errorf("%w: it wrote a line of more than %d MiB", errFlood, maxMessage>>20))
	}
}

func (o *output) logLine(stream string, line []byte) (logged bool) {
	if !o.logged.Allow() {
		return false
	}
	text := o.masker.Replace(string(line)) // before the cut, which could split a secret
	o.log.Info("server output", "stream", stream, "line", text[:min(len(text), maxLoggedLine)])
	return true
}
